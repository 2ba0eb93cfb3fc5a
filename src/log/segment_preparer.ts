/**
 * Preallocates the next segment file by zero-filling and syncing it. Appends then change neither
 * the file's size nor its blocks, so fdatasync suffices, and a full disk shows up here rather than
 * in the middle of a record. The file is written in the background in small chunks, each synced, so
 * that appends are not held up.
 *
 * Invariant: at most one file is ready or in progress. A full disk is not an error here: nothing is
 * preallocated, and a write that needs a segment creates a small one or fails with `disk_full`.
 */
import { runInBackground } from "../base/async/background.ts";
import { OperatingError } from "../base/errors/errors.ts";
import { type File, type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { PREPARE_CHUNK_BYTES } from "./limits.ts";

/** The suffix of the log's temporary files, which are removed at startup. */
export const TEMPORARY_SUFFIX = ".tmp";
/** A file is preallocated only if the free space is at least `freeFactor` times its size. */
const PURPOSES = {
  segment: { name: `prepared${TEMPORARY_SUFFIX}`, freeFactor: 2 },
  /** It only holds space (node/loop/log/drop_reserve.ts), and must leave enough for writes. */
  spare: { name: `spare${TEMPORARY_SUFFIX}`, freeFactor: 4 },
};

/** A zero-filled file under a temporary name, owned by the caller of `take`. */
export interface PreparedFile {
  readonly name: string;
  readonly file: File;
  readonly sizeBytes: number;
}

export class SegmentPreparer {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #sizeBytes: number;
  readonly #purpose: typeof PURPOSES.segment;
  #ready: PreparedFile | undefined;
  #running: Promise<void> | undefined;
  #failure: unknown;
  #isClosed = false;

  constructor(options: {
    readonly fileSystem: FileSystem;
    readonly directory: string;
    readonly sizeBytes: number;
    readonly purpose?: keyof typeof PURPOSES;
  }) {
    this.#purpose = PURPOSES[options.purpose ?? "segment"];
    this.#fileSystem = options.fileSystem;
    this.#directory = options.directory;
    this.#sizeBytes = options.sizeBytes;
  }

  /** Bytes of the file that is ready, or 0. */
  get readyBytes(): number {
    return this.#ready?.sizeBytes ?? 0;
  }

  /**
   * Starts preallocating unless a file is ready or in progress. A taken file must be renamed first.
   */
  start(): void {
    if (this.#isClosed || this.#ready !== undefined || this.#running !== undefined) return;
    this.#run(this.#prepare());
  }

  #run(work: Promise<void>): void {
    this.#running = work;
    runInBackground(work, (error) => {
      this.#failure = error;
    });
  }

  /** Returns the file if it has at least `bytes`. @throws {FatalError} if preallocation failed. */
  take(bytes: number): PreparedFile | undefined {
    this.assertHealthy();
    const ready = this.#ready;
    if (ready === undefined || ready.sizeBytes < bytes) return undefined;
    this.#ready = undefined;
    return ready;
  }

  /** @throws {FatalError} if preallocation failed: the disk cannot be trusted. */
  assertHealthy(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Resolves when no preallocation is in progress. */
  async settled(): Promise<void> {
    // Failures are recorded in #failure; this only waits for completion.
    if (this.#running !== undefined) await Promise.allSettled([this.#running]);
  }

  /** Stops preallocating and removes the unused file. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.settled();
    await this.#remove();
  }

  /** Starts removing the file, if one is ready. */
  discard(): void {
    if (this.#ready === undefined || this.#running !== undefined) return;
    this.#run(this.#remove().finally(() => this.#running = undefined));
  }

  async #remove(): Promise<void> {
    if (this.#ready === undefined) return;
    this.#ready.file.close();
    this.#ready = undefined;
    await this.#fileSystem.remove(joinPath(this.#directory, this.#purpose.name));
  }

  async #prepare(): Promise<void> {
    try {
      this.#ready = await this.#prepareFile();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      this.#running = undefined;
    }
  }

  /**
   * Returns undefined if free space is low. Stops filling the file early after `close`.
   * @throws {OperatingError} `disk_full`, after removing the partial file.
   */
  async #prepareFile(): Promise<PreparedFile | undefined> {
    // On a nearly full disk, this file would make other writes fail, only to be discarded itself.
    const freeBytes = await this.#fileSystem.freeBytes(this.#directory);
    if (freeBytes < this.#purpose.freeFactor * this.#sizeBytes) return undefined;
    const path = joinPath(this.#directory, this.#purpose.name);
    const file = await this.#fileSystem.create(path);
    try {
      const piece = new Uint8Array(Math.min(PREPARE_CHUNK_BYTES, this.#sizeBytes));
      for (let at = 0; at < this.#sizeBytes && !this.#isClosed; at += piece.length) {
        await file.write(piece.subarray(0, Math.min(piece.length, this.#sizeBytes - at)), at);
        await file.syncData();
      }
      await file.sync();
    } catch (error) {
      file.close();
      if (error instanceof OperatingError) await this.#fileSystem.remove(path);
      throw error;
    }
    return { name: this.#purpose.name, file, sizeBytes: this.#sizeBytes };
  }
}
