/** One database's file on the writer thread: its writer, and the maintenance of its WAL. */
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { inodeOf } from "../../../base/os/files/deno_plain_file.ts";
import { checkpoint } from "../../../sqlite/wal.ts";
import { DamagedFile, TRUNCATED_FILE } from "../../shared/files/file_damage.ts";
import type { ReadGate } from "../../shared/connections/read_gate.ts";
import { BackgroundCheckpoint } from "../wal/background_checkpoint.ts";
import type { FreeSpaceGuard } from "../../shared/files/free_space_guard.ts";
import { WalCheckpointer } from "../wal/wal_checkpointer.ts";
import { FileWriter, type FileWriterOptions } from "../file_writer.ts";

/** The interval between checks that a file in use has not been deleted or replaced. */
export const NAMES_CHECK_MS = 100;

export interface Upkeep {
  readonly spaceGuard: FreeSpaceGuard;
  readonly gate: ReadGate;
  readonly cacheBytesFor: (sizes: { databaseBytes: number; freeBytes: number }) => number;
  readonly checkpointPagesMin?: () => number;
  readonly onBlockedByReaders: () => void;
}

export class OpenFile implements Disposable {
  readonly writer: FileWriter;
  readonly checkpointer: WalCheckpointer;
  readonly spaceGuard: FreeSpaceGuard;
  readonly #nowMs: () => number;
  /**
   * The inodes of the file and its WAL when they were opened; undefined for a file that need not be
   * durable.
   */
  readonly #inodes: string | undefined;
  #checkedMs: number;

  /** @throws as the constructor of `FileWriter`. */
  constructor(
    options: FileWriterOptions,
    { spaceGuard, gate, cacheBytesFor, checkpointPagesMin, onBlockedByReaders }: Upkeep,
  ) {
    const { library, path, synchronous, nowMs, sleepMs } = options;
    const writer = this.writer = new FileWriter({
      ...options,
      freeBytes: () => spaceGuard.freeBytes,
    });
    this.spaceGuard = spaceGuard;
    this.#nowMs = nowMs;
    this.#inodes = synchronous === "off" ? undefined : inodesOf(path);
    this.#checkedMs = nowMs();
    this.checkpointer = new WalCheckpointer({
      connection: writer.connection,
      fitCache: () => {
        const sizes = { databaseBytes: fileBytes(path), freeBytes: spaceGuard.freeBytes };
        return writer.resizeCache(cacheBytesFor(sizes));
      },
      checkpointPagesMin,
      startInBackground: () => new BackgroundCheckpoint({ library, path, synchronous }),
      gate,
      walBytes: () => fileBytes(`${path}-wal`),
      databaseBytes: () => fileBytes(path),
      digestWalBytesMax: () => spaceGuard.digestWalBytesMax(),
      nowMs,
      sleepMs,
      onFull: () => spaceGuard.releaseBallast(),
      onBlockedByReaders,
    });
  }

  /**
   * Checks that the file and its WAL have not been deleted or replaced. SQLite would keep writing
   * to a file that the next start cannot find.
   * @throws {DamagedFile}
   */
  checkNames(): void {
    const nowMs = this.#nowMs();
    if (nowMs - this.#checkedMs < NAMES_CHECK_MS) return;
    this.#assertNames();
    this.#checkedMs = nowMs;
  }

  /** Like `FileWriter.sync`, but a deleted file does not count as durable. @throws {DamagedFile} */
  sync(): number | undefined {
    const index = this.writer.sync();
    this.#assertNames();
    return index;
  }

  #assertNames(): void {
    const { connection } = this.writer;
    const { path } = connection;
    if (this.#inodes === undefined || inodesOf(path) === this.#inodes) return;
    // If only the WAL was deleted, checkpoint it: only this connection can still read it, and the
    // log may no longer have its commits.
    if (this.#inodes.startsWith(`${inodeOf(path)} `) && fileBytes(`${path}-wal`) === 0) {
      this.writer.rollback();
      checkpoint(connection, "truncate");
    }
    throw new DamagedFile(path, TRUNCATED_FILE);
  }

  /** Maintains the WAL and the ballast. @returns whether it must be called again soon. */
  maintain(): boolean {
    if (this.writer.isInTransaction) return false;
    const isLowOnSpace = !this.spaceGuard.hasFreeSpace();
    this.checkpointer.maintain({ isLowOnSpace });
    // Recreate the ballast immediately, before the next write uses the freed space.
    if (isLowOnSpace) this.spaceGuard.hasFreeSpace();
    return this.checkpointer.isWaiting;
  }

  [Symbol.dispose](): void {
    using _writer = this.writer;
    this.checkpointer.postpone();
    this.checkpointer.finish();
  }
}

function inodesOf(path: string): string {
  return `${inodeOf(path)} ${inodeOf(`${path}-wal`)}`;
}
