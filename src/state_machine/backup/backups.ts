/**
 * Backups for clients, and what they load that is no plain SQL, on the main thread. For a backup a copy of the live file,
 * of one point in time and made like those for other nodes, goes to a thread that makes of it what was asked for, and
 * its result to the client as a stream. Each has a folder of its own in the data directory until it is sent, or its client has gone. What a crash leaves
 * there goes at the next start.
 */
import { OperatingError } from "../../base/errors.ts";
import type { Backup, BackupRequest, LoadSource } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import type { FileReserve } from "../../os/deno_workarounds/deno_file_reserve.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { askThread, type FailedReply } from "../thread_call.ts";
import { BackupDownloads } from "./backup_downloads.ts";
import { assertBackupRoom } from "./backup_space.ts";
import type { BackupJob, BackupReply } from "./backup_worker.ts";
import type { CopiedState } from "../storage/copy_thread.ts";
import { fileStream } from "./file_stream.ts";
import { BACKUPS_AT_ONCE_MAX } from "../limits.ts";
import type { LoadJob, LoadReply } from "./load_worker.ts";
import { makeBackupFolder, removeUnused } from "../storage/state_folders.ts";
import type { LiveState } from "../live_state.ts";

/** Two steps at a time are on the disk: the copy, and what is made of it. */
const FILES_AT_ONCE = 2;

const FILE_NAME = "db.sqlite";

/** See the file's header. One per state machine. */
export class Backups {
  readonly #files: FileReserve;
  readonly #copy: (path: string) => Promise<CopiedState>;
  readonly #downloads: BackupDownloads;
  #lastNumber = 0;
  /** Each kind has places of its own: who loads what takes long keeps nobody from a backup. */
  readonly #inFlight = { "back up": 0, load: 0 };

  constructor(options: {
    readonly clock: Clock;
    readonly files: FileReserve;
    /** Copies the live file as it is by then to a file that is not there yet. */
    readonly copy: (path: string) => Promise<CopiedState>;
  }) {
    this.#files = options.files;
    this.#copy = options.copy;
    this.#downloads = new BackupDownloads(options.clock);
  }

  /** @throws {OperatingError} `overloaded`, `disk_full`, `bad_request`; nothing is left behind then. */
  async make(live: LiveState, request: BackupRequest): Promise<Backup> {
    if (this.#inFlight["back up"] >= BACKUPS_AT_ONCE_MAX) await this.#downloads.endStalled();
    const { folder, end } = this.#begin("back up", live);
    try {
      const copyBytes = fileBytes(live.path) + fileBytes(`${live.path}-wal`);
      const isPlain = request.format !== "sql" && !request.vacuum && !request.compress;
      assertBackupRoom(folder, copyBytes * (isPlain ? 1 : FILES_AT_ONCE));
      const path = joinPath(folder, FILE_NAME);
      const { index } = await this.#copy(path);
      const job: BackupJob = { library: live.location, path, request };
      const worker = new URL("./backup_worker.ts", import.meta.url);
      const made = await this.#onThread<BackupReply>(worker, job);
      const sizeBytes = fileBytes(made.path);
      const open = (): ReadableStream<Uint8Array> => fileStream(made.path, end);
      const content = this.#downloads.watch(this.#files.lend(open, () => Promise.resolve()));
      return { content, sizeBytes, stateIndex: index };
    } catch (error) {
      await end();
      throw error;
    }
  }

  /**
   * Turns what a client loads into SQL that every replica can run (load_worker.ts); `content` is gone afterwards.
   * @throws {OperatingError} `overloaded`, `disk_full`, `too_large`, `bad_request` with what is wrong with it.
   */
  async read(
    live: LiveState,
    { kind, content }: LoadSource,
  ): Promise<Uint8Array<ArrayBuffer>> {
    const { folder, end } = this.#begin("load", live);
    try {
      assertBackupRoom(folder, content.length);
      const job: LoadJob = {
        library: live.location,
        path: joinPath(folder, FILE_NAME),
        kind,
        content,
      };
      const worker = new URL("./load_worker.ts", import.meta.url);
      return (await this.#onThread<LoadReply>(worker, job, [content.buffer])).sql;
    } finally {
      await end();
    }
  }

  #begin(
    kind: "back up" | "load",
    { dataDirectory }: LiveState,
  ): { readonly folder: string; readonly end: () => Promise<void> } {
    if (this.#inFlight[kind] >= BACKUPS_AT_ONCE_MAX) {
      const message = `Cannot ${kind}: ${this.#inFlight[kind]} others are under way`;
      throw new OperatingError("overloaded", message);
    }
    const folder = makeBackupFolder(dataDirectory, ++this.#lastNumber);
    this.#inFlight[kind] += 1;
    const end = async (): Promise<void> => {
      this.#inFlight[kind] -= 1;
      // It is listed first, which takes a file.
      await this.#files.lend(() => removeUnused(folder), (removed) => removed);
    };
    return { folder, end };
  }

  #onThread<Reply extends BackupReply | LoadReply>(
    url: URL,
    job: BackupJob | LoadJob,
    transfer: Transferable[] = [],
  ): Promise<Exclude<Reply, FailedReply>> {
    return this.#files.lend(() => askThread<Reply>(url, job, transfer), (thread) => thread);
  }
}
