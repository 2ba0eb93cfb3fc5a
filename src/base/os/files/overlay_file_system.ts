/**
 * An in-memory overlay on another file system, for a dry run of what startup does to a directory.
 * In-place writes are kept in memory and visible to reads, removals only hide files, and syncs do
 * nothing. Creating a file fails as on a full disk, since nothing would ever read it.
 *
 * Invariant: the underlying file system is only read, listed and queried, never modified.
 */
import { FatalError, OperatingError } from "../../errors/errors.ts";
import {
  type DirectoryLock,
  type File,
  type FileAccess,
  type FileSystem,
  joinPath,
} from "./file_system.ts";

/** One in-memory write. Patches are applied in the order in which they were written. */
interface Patch {
  readonly position: number;
  readonly bytes: Uint8Array;
}

/** Keeps all written bytes in memory, so it is suitable only for small repairs. */
export class OverlayFileSystem implements FileSystem {
  readonly #base: FileSystem;
  readonly #onRead: (bytes: number) => void;
  readonly #patches = new Map<string, Patch[]>();
  readonly #removed = new Set<string>();

  /** `onRead` is called with the size of every read, so that a long check can report progress. */
  constructor(base: FileSystem, onRead: (bytes: number) => void = () => {}) {
    this.#base = base;
    this.#onRead = onRead;
  }

  openSync(path: string, _access: FileAccess): File {
    if (this.#removed.has(path)) throw new FatalError(74, `Cannot open ${path}: it was removed`);
    const patches = this.#patches.get(path) ?? [];
    this.#patches.set(path, patches);
    const file = this.#base.openSync(path, "read");
    return new OverlayFile({ file, patches, onRead: this.#onRead });
  }

  createSync(path: string): File {
    throw new OperatingError("disk_full", `Cannot create ${path}: this is a read-only dry run`);
  }

  create(path: string): Promise<File> {
    return Promise.try(() => this.createSync(path));
  }

  removeSync(path: string): void {
    this.#removed.add(path);
  }

  remove(path: string): Promise<void> {
    this.#removed.add(path);
    return Promise.resolve();
  }

  rename(from: string, to: string): Promise<void> {
    return Promise.reject(
      new FatalError(74, `Cannot rename ${from} to ${to}: this is a read-only dry run`),
    );
  }

  makeDirectory(_path: string): Promise<void> {
    return Promise.resolve();
  }

  async listFiles(path: string): Promise<readonly string[]> {
    const names = await this.#base.listFiles(path);
    return names.filter((name) => !this.#removed.has(joinPath(path, name)));
  }

  async exists(path: string): Promise<boolean> {
    return !this.#removed.has(path) && await this.#base.exists(path);
  }

  syncDirectory(_path: string): Promise<void> {
    return Promise.resolve();
  }

  async freeBytes(path: string): Promise<number> {
    return await this.#base.freeBytes(path);
  }

  /** Unsupported: taking the lock may create the lock file. */
  lockDirectory(path: string): Promise<DirectoryLock> {
    return Promise.reject(new FatalError(74, `Cannot lock ${path}: this is a read-only dry run`));
  }
}

class OverlayFile implements File {
  readonly path: string;
  readonly #file: File;
  readonly #patches: Patch[];
  readonly #onRead: (bytes: number) => void;

  constructor(
    { file, patches, onRead }: {
      readonly file: File;
      readonly patches: Patch[];
      readonly onRead: (bytes: number) => void;
    },
  ) {
    this.path = file.path;
    this.#file = file;
    this.#patches = patches;
    this.#onRead = onRead;
  }

  sizeSync(): number {
    return this.#file.sizeSync();
  }

  readSync(into: Uint8Array, position: number): number {
    const count = this.#file.readSync(into, position);
    return this.#patched(into.subarray(0, count), position);
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    const count = await this.#file.read(into, position);
    return this.#patched(into.subarray(0, count), position);
  }

  writeSync(bytes: Uint8Array, position: number): void {
    if (position + bytes.length > this.#file.sizeSync()) {
      throw new OperatingError(
        "disk_full",
        `Cannot extend ${this.path}: this is a read-only dry run`,
      );
    }
    this.#patches.push({ position, bytes: bytes.slice() });
  }

  write(bytes: Uint8Array, position: number): Promise<void> {
    this.writeSync(bytes, position);
    return Promise.resolve();
  }

  syncData(): Promise<void> {
    return Promise.resolve();
  }

  sync(): Promise<void> {
    return Promise.resolve();
  }

  truncateSync(_sizeBytes: number): void {
    throw new OperatingError(
      "disk_full",
      `Cannot resize ${this.path}: this is a read-only dry run`,
    );
  }

  close(): void {
    this.#file.close();
  }

  /** Applies the patches to the bytes just read. @returns the number of bytes read. */
  #patched(into: Uint8Array, position: number): number {
    for (const { position: at, bytes } of this.#patches) {
      const from = Math.max(at, position);
      const to = Math.min(at + bytes.length, position + into.length);
      if (from < to) into.set(bytes.subarray(from - at, to - at), from - position);
    }
    this.#onRead(into.length);
    return into.length;
  }
}
