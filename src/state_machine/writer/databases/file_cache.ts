/** The named databases that the writer thread has open. */
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { ConnectionBudget } from "../../shared/connections/connection_budget.ts";
import { connectionBytes, ConnectionCache } from "../../shared/connections/connection_cache.ts";
import { DamagedFile, openChecked, requireDamage } from "../../shared/files/file_damage.ts";
import type { OpenFile } from "./open_file.ts";

/**
 * A larger WAL is truncated before its file is closed: the next connection would read the whole
 * WAL, and would not know when a checkpoint is due.
 */
const CLOSED_WAL_BYTES_MAX = 256 * 1024;

export class FileCache implements Disposable {
  readonly #open: (file: DatabaseFile) => OpenFile;
  readonly #files: ConnectionCache<OpenFile>;
  /** The files that were used since the last `maintain`, or whose maintenance is unfinished. */
  readonly #used = new Map<number, OpenFile>();
  /** The damage that checkpoints have found, by database id. */
  readonly #findings = new Map<number, string>();
  /**
   * The number of shares into which the budget for page caches is divided. It is a power of 2, so
   * that opening a file rarely resizes all caches.
   */
  shareCount = 1;

  constructor(open: (file: DatabaseFile) => OpenFile, budget: ConnectionBudget) {
    this.#open = open;
    this.#files = new ConnectionCache({
      budget,
      sizeOf: ({ writer }) => connectionBytes(writer.connection),
      isBusy: ({ writer, checkpointer }) => writer.isInTransaction || checkpointer.isWaiting,
      close: (file, id) => this.#evict(file, id),
    });
  }

  get size(): number {
    return this.#files.size;
  }

  /** The result is valid until the next call. @throws {DamagedFile}, or what `open` throws. */
  use(file: DatabaseFile): OpenFile {
    const found = this.#files.use(file.id) ?? this.#add(file);
    this.#used.set(file.id, found);
    found.checkNames();
    return found;
  }

  /** @see FileWriter.rollback */
  rollback(transactionId: number): void {
    for (const [id, file] of this.#files.entries()) {
      if (!file.writer.isInTransaction) continue;
      file.writer.rollback(transactionId);
      this.#used.set(id, file);
    }
  }

  /** @see OpenFile.maintain */
  maintain(): boolean {
    for (const [id, file] of this.#used) {
      this.#checkpoint(id, () => file.maintain() || this.#used.delete(id));
    }
    return this.#used.size > 0;
  }

  /** @see ConnectionCache.tick */
  tick(): void {
    this.#files.tick();
  }

  /** @see ConnectionCache.closeSurplus */
  closeSurplus(): boolean {
    if (this.size > 0 && 4 * this.size <= this.shareCount) this.#divideCaches(this.shareCount / 2);
    return this.#files.closeSurplus();
  }

  /** Closes a database's file, if it is open. */
  close(id: number): void {
    const file = this.#files.remove(id);
    if (file !== undefined) this.#dispose(file, id);
    this.#findings.delete(id);
  }

  [Symbol.dispose](): void {
    for (const [id] of this.#files.entries()) this.close(id);
  }

  #add(file: DatabaseFile): OpenFile {
    const finding = this.#findings.get(file.id);
    if (finding !== undefined) throw new DamagedFile(file.path, finding);
    return this.#files.add(file.id, () => {
      if (this.size >= this.shareCount) this.#divideCaches(2 * this.shareCount);
      return openChecked(file.path, () => this.#open(file));
    });
  }

  #divideCaches(shareCount: number): void {
    this.shareCount = shareCount;
    for (const [, { checkpointer }] of this.#files.entries()) checkpointer.fitCache();
  }

  /**
   * Runs a checkpoint. Damage that it finds is reported at the next use of that file, and does not
   * fail the current entry.
   */
  #checkpoint(id: number, work: () => unknown): void {
    try {
      work();
    } catch (error) {
      const cause = requireDamage(error);
      this.close(id);
      this.#findings.set(id, cause);
    }
  }

  /**
   * Closes a file that the cache evicts. An open transaction is suspended, and its owner sends its
   * statements again.
   */
  #evict(file: OpenFile, id: number): void {
    const { writer, checkpointer } = file;
    writer.rollback();
    if (fileBytes(`${writer.connection.path}-wal`) > CLOSED_WAL_BYTES_MAX) {
      this.#checkpoint(id, () => checkpointer.tryTruncating(0));
    }
    this.#dispose(file, id);
  }

  #dispose(file: OpenFile, id: number): void {
    this.#used.delete(id);
    this.#checkpoint(id, () => file[Symbol.dispose]());
  }
}
