/**
 * Stores backups as files in a directory. A backup is written to a temporary file, and renamed into
 * place once all of it is on disk.
 */
import { withReadOnlyAdvice } from "../../base/errors/errors.ts";
import { journalPaths, staleJournalText } from "../../base/names/journal_files.ts";
import { joinPath, type Mount } from "../../base/os/files/file_system.ts";
import type { FolderSettings } from "./settings.ts";
import {
  AlreadyExistsError,
  type BackupStorage,
  NotFoundError,
  type SaveOptions,
} from "./storage.ts";

/** Size of each read. */
const CHUNK_BYTES = 256 * 1024;

/** Suffix of the temporary file. */
const UNFINISHED = ".unfinished";

/** Dependencies of `FolderStorage`. */
export interface FolderStorageOptions {
  readonly nodeId: string;
  readonly fileSystem: Mount;
  /** Called before each write. @throws {OperatingError} `disk_full` if the space is reserved. */
  readonly assertFreeSpace: (sizeBytes: number) => void;
}

export class FolderStorage implements BackupStorage {
  readonly place: string;
  readonly #folder: string;
  /**
   * The start of the temporary files' paths. A save takes the first path that is free, so it replaces
   * any leftover from a crash. The paths differ between nodes, because a new leader may start a backup
   * in a shared directory while the old leader is still writing.
   */
  readonly #unfinishedStart: string;
  /** The temporary files of the saves in flight. */
  readonly #unfinished = new Set<string>();
  readonly #fileSystem: Mount;
  readonly #assertFreeSpace: FolderStorageOptions["assertFreeSpace"];

  constructor(
    { folder, name }: FolderSettings,
    { nodeId, fileSystem, assertFreeSpace }: FolderStorageOptions,
  ) {
    this.place = joinPath(folder, name);
    this.#folder = folder;
    this.#unfinishedStart = `${this.place}.${encodeURIComponent(nodeId)}`;
    this.#fileSystem = fileSystem;
    this.#assertFreeSpace = assertFreeSpace;
  }

  async save(
    content: ReadableStream<Uint8Array>,
    { name, signal, ifAbsent = false }: SaveOptions,
  ): Promise<number> {
    const chunks = content.values();
    const unfinished = this.#takeUnfinished();
    try {
      await this.#fileSystem.makeDirectory(this.#folder);
      await this.#removeIfExists(unfinished);
      const sizeBytes = await this.#write(unfinished, { chunks, signal });
      const path = joinPath(this.#folder, name);
      if (ifAbsent && await this.#fileSystem.exists(path)) {
        throw new AlreadyExistsError(`${path} exists`);
      }
      for (const journal of journalPaths(path)) {
        if (await this.#fileSystem.exists(journal)) throw new Error(staleJournalText(journal));
      }
      await this.#fileSystem.rename(unfinished, path);
      await this.#fileSystem.syncDirectory(this.#folder);
      return sizeBytes;
    } catch (error) {
      if (error instanceof Error && !(error instanceof DOMException)) {
        error.message = withReadOnlyAdvice(error.message);
      }
      await this.#removeIfExists(unfinished);
      throw error;
    } finally {
      this.#unfinished.delete(unfinished);
      await chunks.return?.();
    }
  }

  async read(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<ReadableStream<Uint8Array>> {
    const path = joinPath(this.#folder, name);
    await this.#assertExists(path);
    return ReadableStream.from(this.#chunks(path, signal));
  }

  async list(): Promise<readonly string[]> {
    if (!(await this.#fileSystem.exists(this.#folder))) return [];
    return await this.#fileSystem.listFiles(this.#folder);
  }

  /** The directory is not synced: a backup that reappears after a power cut does no harm. */
  async remove({ name }: { readonly name: string }): Promise<void> {
    await this.#removeIfExists(joinPath(this.#folder, name));
  }

  #takeUnfinished(): string {
    let path = this.#unfinishedStart + UNFINISHED;
    // No encoded node id has a plus sign.
    for (let number = 2; this.#unfinished.has(path); number++) {
      path = `${this.#unfinishedStart}+${number}${UNFINISHED}`;
    }
    this.#unfinished.add(path);
    return path;
  }

  async #assertExists(path: string): Promise<void> {
    if (!(await this.#fileSystem.exists(path))) throw new NotFoundError("no such file");
  }

  async *#chunks(path: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const file = await this.#fileSystem.open(path).catch(async (error) => {
      // Another process may just have deleted it, as a leader does with the segments that it has merged.
      await this.#assertExists(path);
      throw error;
    });
    try {
      for (let at = 0;;) {
        signal.throwIfAborted();
        const chunk = new Uint8Array(CHUNK_BYTES);
        const sizeBytes = await file.read(chunk, at);
        if (sizeBytes === 0) return;
        at += sizeBytes;
        yield chunk.subarray(0, sizeBytes);
      }
    } finally {
      await file.close();
    }
  }

  async #write(path: string, { chunks, signal }: {
    readonly chunks: AsyncIterable<Uint8Array>;
    readonly signal: AbortSignal;
  }): Promise<number> {
    const file = await this.#fileSystem.create(path);
    let sizeBytes = 0;
    try {
      for await (const chunk of chunks) {
        signal.throwIfAborted();
        this.#assertFreeSpace(chunk.length);
        await file.write(chunk, sizeBytes);
        sizeBytes += chunk.length;
      }
      await file.sync();
      return sizeBytes;
    } finally {
      await file.close();
    }
  }

  async #removeIfExists(path: string): Promise<void> {
    if (await this.#fileSystem.exists(path)) await this.#fileSystem.remove(path);
  }
}
