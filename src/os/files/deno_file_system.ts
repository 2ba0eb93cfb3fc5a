/**
 * The file system of the machine, through Deno. Positional reads and writes are a seek and a transfer
 * on a handle that nobody else uses (hence one operation at a time, asserted here); both together
 * cost about 2 µs when the page cache answers. No memory of its own, no retries.
 */
import { statfs } from "node:fs/promises";
import { assert } from "../../base/assert.ts";
import { FatalError, isNoRoom, messageOf, OperatingError } from "../../base/errors.ts";
import {
  type DirectoryLock,
  type File,
  type FileAccess,
  type FileSystem,
  joinPath,
  parentPath,
  pathsDownTo,
  type SyncOptions,
} from "./file_system.ts";
import { SpareFiles } from "../deno_workarounds/deno_spare_files.ts";
import { SyncPace } from "./inline_sync_policy.ts";

/** The file whose lock stands for its directory. It stays when the lock is released. */
const LOCK_FILE_NAME = "LOCK";
const EXCLUSIVE = true;
/** Of folders that are made: what a database holds is nobody else's to read. */
const PRIVATE_MODE = 0o700;

/** The file system of this process. Any number may exist; one that holds a lock keeps spare files. */
export class DenoFileSystem implements FileSystem {
  readonly #spares = new SpareFiles();

  openSync(path: string, access: FileAccess): File {
    return this.#open("open", path, { read: true, write: access === "write" });
  }

  createSync(path: string): File {
    // What clients have written, in the log or in a backup, is nobody else's on this machine.
    return this.#open("create", path, { read: true, write: true, createNew: true, mode: 0o600 });
  }

  #open(operation: string, path: string, options: Deno.OpenOptions): File {
    const file = attempt(operation, path, () => this.#spares.open(path, options));
    return new DenoFile(path, file, () => this.#spares.refill());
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
    // The parents of what is new; and of the last part always: a crash may have come before its sync.
    const unsynced = new Set([parentPath(path)]);
    for (const part of pathsDownTo(path)) {
      if (!await this.exists(part)) unsynced.add(parentPath(part));
    }
    await attemptAsync(
      "make directory",
      path,
      () => Deno.mkdir(path, { recursive: true, mode: PRIVATE_MODE }),
    );
    for (const parent of unsynced) await syncParent(parent, this.#spares);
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
    await attemptFatal("sync directory", path, () => syncDirectory(path, this.#spares));
  }

  async freeBytes(path: string): Promise<number> {
    const facts = await attemptAsync("read free space of", path, () => statfs(path));
    return facts.blocks === 0 ? Infinity : facts.bavail * facts.bsize;
  }

  async lockDirectory(path: string): Promise<DirectoryLock> {
    const lockPath = joinPath(path, LOCK_FILE_NAME);
    const file = await attemptAsync(
      "lock",
      lockPath,
      // Whoever may read it can lock it, and keep the node from starting.
      () => Deno.open(lockPath, { write: true, create: true, mode: 0o600 }),
    );
    const taken = attempt("lock", lockPath, () => file.tryLockSync(EXCLUSIVE));
    if (!taken) {
      file.close();
      throw new FatalError(1, `Cannot lock ${path}: another process uses this data directory`);
    }
    this.#spares.fill();
    return new DenoDirectoryLock(file, this.#spares);
  }
}

class DenoDirectoryLock implements DirectoryLock {
  #file: Deno.FsFile | undefined;
  readonly #spares: SpareFiles;

  constructor(file: Deno.FsFile, spares: SpareFiles) {
    this.#file = file;
    this.#spares = spares;
  }

  release(): void {
    this.#spares.release();
    this.#file?.close();
    this.#file = undefined;
  }
}

class DenoFile implements File {
  readonly path: string;
  readonly #file: Deno.FsFile;
  /** True while a promise of this file is pending: the position of the handle belongs to it. */
  #isBusy = false;
  #isClosed = false;
  readonly #pace = new SyncPace();
  readonly #onClosed: () => void;

  constructor(path: string, file: Deno.FsFile, onClosed: () => void) {
    this.path = path;
    this.#file = file;
    this.#onClosed = onClosed;
  }

  sizeSync(): number {
    this.#assertFree();
    return attempt("stat", this.path, () => this.#file.statSync().size);
  }

  readSync(into: Uint8Array, position: number): number {
    this.#assertFree();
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
    return await this.#alone(() =>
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
    this.#assertFree();
    attempt("write", this.path, () => {
      this.#file.seekSync(position, Deno.SeekMode.Start);
      let done = this.#file.writeSync(bytes);
      while (done < bytes.length) done += this.#file.writeSync(bytes.subarray(done));
    });
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    await this.#alone(() =>
      attemptAsync("write", this.path, async () => {
        this.#file.seekSync(position, Deno.SeekMode.Start);
        let done = 0;
        while (done < bytes.length) done += await this.#file.write(bytes.subarray(done));
      })
    );
  }

  async syncData(options: SyncOptions = { mayBlock: false }): Promise<void> {
    const isHere = options.mayBlock && this.#pace.isQuick;
    const startedMs = performance.now();
    await this.#alone(() =>
      attemptFatal("fdatasync", this.path, async () => {
        if (isHere) this.#file.syncDataSync();
        else await this.#file.syncData();
      })
    );
    this.#pace.took(performance.now() - startedMs);
  }

  async sync(): Promise<void> {
    await this.#alone(() => attemptFatal("fsync", this.path, () => this.#file.sync()));
  }

  truncateSync(sizeBytes: number): void {
    this.#assertFree();
    attempt("truncate", this.path, () => this.#file.truncateSync(sizeBytes));
  }

  close(): void {
    assert(!this.#isBusy, "DenoFile.close: an operation is pending");
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#file.close();
    this.#onClosed();
  }

  #assertFree(): void {
    assert(!this.#isBusy, "DenoFile: an operation is pending");
    assert(!this.#isClosed, "DenoFile: the file is closed");
  }

  async #alone<T>(work: () => Promise<T>): Promise<T> {
    this.#assertFree();
    this.#isBusy = true;
    try {
      return await work();
    } finally {
      this.#isBusy = false;
    }
  }
}

async function syncDirectory(path: string, spares: SpareFiles): Promise<void> {
  const directory = spares.open(path, { read: true });
  try {
    await directory.sync();
  } finally {
    directory.close();
    spares.refill();
  }
}

async function syncParent(path: string, spares: SpareFiles): Promise<void> {
  await attemptFatal("sync directory", path, async () => {
    try {
      await syncDirectory(path, spares);
    } catch (error) {
      // A directory above ours that only root may list, like /root's: there is no way to sync it.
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

/** As `attemptAsync`, where lack of room is fatal, too: syncs, renames and removals must not half happen. */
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
  if (!isNoRoom(error)) return fatalError(operation, path, error);
  const message = `Cannot ${operation} ${path}: ${messageOf(error)}`;
  return new OperatingError("disk_full", message, { cause: error });
}

function fatalError(operation: string, path: string, error: unknown): FatalError {
  const isForbidden = error instanceof Deno.errors.PermissionDenied;
  const remedy = isForbidden ? "; it has to belong to the user that runs the node" : "";
  const message = `Cannot ${operation} ${path}: ${messageOf(error)}${remedy}`;
  return new FatalError(74, message, { cause: error });
}
