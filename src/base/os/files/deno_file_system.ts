/**
 * The real file system, through Deno's API. A positional read or write is a seek followed by a
 * transfer on an unshared handle, hence the assertion of one operation at a time. The two calls
 * cost about 2 µs on a page cache hit. There is no buffering and there are no retries.
 */
import { closeSync, openSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { assert } from "../../errors/assert.ts";
import { FatalError, isOutOfSpace, messageOf, OperatingError } from "../../errors/errors.ts";
import {
  type DirectoryLock,
  type File,
  type FileAccess,
  type FileSystem,
  joinPath,
  type Mount,
  parentPath,
  pathsDownTo,
  type SyncOptions,
} from "./file_system.ts";
import { InlineSyncPolicy } from "./inline_sync_policy.ts";

/** The file that is locked on behalf of its directory. It remains after the lock is released. */
const LOCK_FILE_NAME = "LOCK";
const EXCLUSIVE = true;
/** Mode of new directories: other users must not read the database. */
const PRIVATE_MODE = 0o700;

/** The log and backups contain client data, which other users must not read. */
const CREATE: Deno.OpenOptions = { read: true, write: true, createNew: true, mode: 0o600 };

/** @see sqlite/build/write_and_sync.c */
type WriteAndSync = (
  descriptor: number,
  bytes: BufferSource,
  size: number,
  position: number,
) => Promise<number>;

/** Any number of instances may exist. */
export class DenoFileSystem implements FileSystem, Mount {
  readonly #writeAndSync: WriteAndSync | undefined;

  constructor(writeAndSync?: WriteAndSync) {
    this.#writeAndSync = writeAndSync;
  }

  openSync(path: string, access: FileAccess): File {
    return this.#open("open", path, { read: true, write: access === "write" });
  }

  createSync(path: string): File {
    return this.#open("create", path, CREATE);
  }

  async create(path: string): Promise<File> {
    const file = await attemptAsync("create", path, () => Deno.open(path, CREATE));
    return new DenoFile(path, file, this.#writeAndSync);
  }

  async open(path: string): Promise<File> {
    return new DenoFile(path, await attemptAsync("open", path, () => Deno.open(path)), undefined);
  }

  #open(operation: string, path: string, options: Deno.OpenOptions): File {
    const file = attempt(operation, path, () => Deno.openSync(path, options));
    return new DenoFile(path, file, options.write === true ? this.#writeAndSync : undefined);
  }

  removeSync(path: string): void {
    try {
      Deno.removeSync(path);
    } catch (error) {
      throw fatalError("remove", path, error);
    }
  }

  async remove(path: string): Promise<void> {
    await attemptFatal("remove", path, () => Deno.remove(path));
  }

  async rename(from: string, to: string): Promise<void> {
    await attemptFatal(`rename to ${to}`, from, () => Deno.rename(from, to));
  }

  async makeDirectory(path: string): Promise<void> {
    // Sync the parent of every new directory. Always sync the parent of the last component: an
    // earlier process may have crashed between creating and syncing it.
    const unsynced = new Set([parentPath(path)]);
    for (const part of pathsDownTo(path)) {
      if (!await this.exists(part)) unsynced.add(parentPath(part));
    }
    await attemptAsync(
      "make directory",
      path,
      () => Deno.mkdir(path, { recursive: true, mode: PRIVATE_MODE }),
    );
    for (const parent of unsynced) await syncParent(parent);
  }

  async listFiles(path: string): Promise<readonly string[]> {
    return await attemptAsync("list", path, async () => {
      const names: string[] = [];
      for await (const entry of Deno.readDir(path)) if (entry.isFile) names.push(entry.name);
      return names.sort();
    });
  }

  async exists(path: string): Promise<boolean> {
    return await attemptAsync("stat", path, async () => {
      try {
        await Deno.lstat(path);
        return true;
      } catch (error) {
        if (error instanceof Deno.errors.NotFound) return false;
        throw error;
      }
    });
  }

  async syncDirectory(path: string): Promise<void> {
    await attemptFatal("sync directory", path, () => syncDirectory(path));
  }

  async freeBytes(path: string): Promise<number> {
    const stats = await attemptAsync("read free space of", path, () => statfs(path));
    return stats.blocks === 0 ? Infinity : stats.bavail * stats.bsize;
  }

  async lockDirectory(path: string): Promise<DirectoryLock> {
    const lockPath = joinPath(path, LOCK_FILE_NAME);
    const file = await attemptAsync(
      "lock",
      lockPath,
      // Any user who can read the file could lock it and keep the node from starting.
      () => Deno.open(lockPath, { write: true, create: true, mode: 0o600 }),
    );
    const taken = attempt("lock", lockPath, () => file.tryLockSync(EXCLUSIVE));
    if (!taken) {
      file.close();
      throw new FatalError(1, `Cannot lock ${path}: another process uses this data directory`);
    }
    return new DenoDirectoryLock(file);
  }
}

class DenoDirectoryLock implements DirectoryLock {
  #file: Deno.FsFile | undefined;

  constructor(file: Deno.FsFile) {
    this.#file = file;
  }

  release(): void {
    this.#file?.close();
    this.#file = undefined;
  }
}

class DenoFile implements File {
  readonly path: string;
  readonly #file: Deno.FsFile;
  /** True while an asynchronous operation is pending and owns the file position. */
  #isBusy = false;
  #isClosed = false;
  readonly #syncPolicy = new InlineSyncPolicy();
  /** Deno does not tell the descriptor of `#file`, so this is a second one. */
  readonly #native:
    | { readonly descriptor: number; readonly writeAndSync: WriteAndSync }
    | undefined;
  /** Whether the last operation was a write that has synced the file. */
  #isSynced = false;

  constructor(path: string, file: Deno.FsFile, writeAndSync: WriteAndSync | undefined) {
    this.#native = writeAndSync &&
      { writeAndSync, descriptor: attempt("open", path, () => openSync(path, "r+")) };
    this.path = path;
    this.#file = file;
  }

  sizeSync(): number {
    this.#beginOperation();
    return attempt("stat", this.path, () => this.#file.statSync().size);
  }

  readSync(into: Uint8Array, position: number): number {
    this.#beginOperation();
    return attempt("read", this.path, () => {
      this.#file.seekSync(position, Deno.SeekMode.Start);
      let done = 0;
      while (done < into.length) {
        const count = this.#file.readSync(done === 0 ? into : into.subarray(done));
        if (count === null || count === 0) break;
        done += count;
      }
      return done;
    });
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    return await this.#exclusively(() =>
      attemptAsync("read", this.path, async () => {
        this.#file.seekSync(position, Deno.SeekMode.Start);
        let done = 0;
        while (done < into.length) {
          const count = await this.#file.read(into.subarray(done));
          if (count === null || count === 0) break;
          done += count;
        }
        return done;
      })
    );
  }

  writeSync(bytes: Uint8Array, position: number): void {
    this.#beginOperation();
    attempt("write", this.path, () => {
      this.#file.seekSync(position, Deno.SeekMode.Start);
      let done = this.#file.writeSync(bytes);
      while (done < bytes.length) done += this.#file.writeSync(bytes.subarray(done));
    });
  }

  async write(bytes: Uint8Array, position: number, { isSyncNext = false } = {}): Promise<void> {
    if (isSyncNext && this.#native !== undefined) {
      const { descriptor, writeAndSync } = this.#native;
      const code = await this.#exclusively(() =>
        writeAndSync(descriptor, bytes as BufferSource, bytes.length, position)
      );
      if (code > 0) throw fatalError("fdatasync", this.path, new Error(`os error ${code}`));
      this.#isSynced = code === 0;
      // Otherwise the plain write names the cause.
      if (this.#isSynced) return;
    }
    await this.#exclusively(() =>
      attemptAsync("write", this.path, async () => {
        this.#file.seekSync(position, Deno.SeekMode.Start);
        let done = 0;
        while (done < bytes.length) done += await this.#file.write(bytes.subarray(done));
      })
    );
  }

  async syncData(options: SyncOptions = { mayBlock: false }): Promise<void> {
    if (this.#isSynced) return;
    const isInline = options.mayBlock && this.#syncPolicy.isDiskFast;
    const startedMs = performance.now();
    await this.#exclusively(() =>
      attemptFatal("fdatasync", this.path, async () => {
        if (isInline) this.#file.syncDataSync();
        else await this.#file.syncData();
      })
    );
    this.#syncPolicy.recordSync(performance.now() - startedMs);
  }

  async sync(): Promise<void> {
    await this.#exclusively(() => attemptFatal("fsync", this.path, () => this.#file.sync()));
  }

  truncateSync(sizeBytes: number): void {
    this.#beginOperation();
    attempt("truncate", this.path, () => this.#file.truncateSync(sizeBytes));
  }

  close(): void {
    assert(!this.#isBusy, "DenoFile.close: an operation is pending");
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#file.close();
    if (this.#native !== undefined) closeSync(this.#native.descriptor);
  }

  #beginOperation(): void {
    this.#isSynced = false;
    assert(!this.#isBusy, "DenoFile: an operation is pending");
    assert(!this.#isClosed, "DenoFile: the file is closed");
  }

  async #exclusively<T>(work: () => Promise<T>): Promise<T> {
    this.#beginOperation();
    this.#isBusy = true;
    try {
      return await work();
    } finally {
      this.#isBusy = false;
    }
  }
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await Deno.open(path);
  try {
    await directory.sync();
  } finally {
    directory.close();
  }
}

async function syncParent(path: string): Promise<void> {
  await attemptFatal("sync directory", path, async () => {
    try {
      await syncDirectory(path);
    } catch (error) {
      // An ancestor directory that only root may list, such as /root, cannot be synced.
      if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
    }
  });
}

function attempt<T>(operation: string, path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw fileError(operation, path, error);
  }
}

async function attemptAsync<T>(
  operation: string,
  path: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw fileError(operation, path, error);
  }
}

/**
 * Like `attemptAsync`, but a full disk is fatal too: syncs, renames and removals must not be left
 * half done.
 */
async function attemptFatal(
  operation: string,
  path: string,
  work: () => Promise<void>,
): Promise<void> {
  try {
    await work();
  } catch (error) {
    throw fatalError(operation, path, error);
  }
}

function fileError(operation: string, path: string, error: unknown): Error {
  if (!isOutOfSpace(error)) return fatalError(operation, path, error);
  const message = `Cannot ${operation} ${path}: ${messageOf(error)}`;
  return new OperatingError("disk_full", message, { cause: error });
}

function fatalError(operation: string, path: string, error: unknown): FatalError {
  const isForbidden = error instanceof Deno.errors.PermissionDenied;
  const remedy = isForbidden ? "; it must be owned by the user that runs the node" : "";
  const message = `Cannot ${operation} ${path}: ${messageOf(error)}${remedy}`;
  return new FatalError(74, message, { cause: error });
}
