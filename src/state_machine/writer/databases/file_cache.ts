/** The named databases that the writer thread has open. It closes the one that was used least recently. */
import { fileBytes } from "../../../os/files/deno_disk_space.ts";
import type { DatabaseFile } from "../../catalog/catalog_paths.ts";
import { DamagedFile, openChecked, requireDamage } from "../../file_damage.ts";
import type { OpenFile } from "./open_file.ts";

/** The next connection reads the whole WAL, and does not know when a checkpoint is due. */
const CLOSED_WAL_BYTES_MAX = 256 * 1024;

export class FileCache implements Disposable {
  readonly #open: (file: DatabaseFile) => OpenFile;
  readonly #capacity: number;
  /** By id, in the order of their last use. */
  readonly #files = new Map<number, OpenFile>();
  /** Those that were used since the last `maintain`, or that it has not finished with. */
  readonly #used = new Set<OpenFile>();
  /** By id: the damage that checkpoints have found. */
  readonly #findings = new Map<number, string>();
  /** Into how many parts the budget for page caches is divided. It doubles, so that few opens resize all. */
  shareCount = 1;

  constructor(open: (file: DatabaseFile) => OpenFile, capacity: number) {
    this.#open = open;
    this.#capacity = capacity;
  }

  /** The result is valid until the next call. @throws {DamagedFile}, or what `open` throws. */
  use(file: DatabaseFile): OpenFile {
    const found = this.#files.get(file.id) ?? this.#add(file);
    this.#files.delete(file.id);
    this.#files.set(file.id, found);
    this.#used.add(found);
    found.checkNames();
    return found;
  }

  /** @see Writer.rollback */
  rollback(transactionId: number): void {
    for (const file of this.#files.values()) {
      if (!file.writer.isInTransaction) continue;
      file.writer.rollback(transactionId);
      this.#used.add(file);
    }
  }

  /** @see OpenFile.maintain */
  maintain(): boolean {
    for (const file of this.#used) {
      this.#checkpoint(file, () => file.maintain() || this.#used.delete(file));
    }
    return this.#used.size > 0;
  }

  /** Does nothing if it is not open. */
  close(id: number): void {
    const file = this.#files.get(id);
    this.#files.delete(id);
    this.#findings.delete(id);
    if (file === undefined) return;
    this.#used.delete(file);
    this.#checkpoint(file, () => file[Symbol.dispose]());
  }

  [Symbol.dispose](): void {
    for (const id of this.#files.keys()) this.close(id);
  }

  #add(file: DatabaseFile): OpenFile {
    if (this.#files.size >= this.#capacity) this.#evict();
    if (this.#files.size >= this.shareCount) {
      this.shareCount *= 2;
      for (const { checkpointer } of this.#files.values()) checkpointer.fitCache();
    }
    const finding = this.#findings.get(file.id);
    if (finding !== undefined) throw new DamagedFile(file.path, finding);
    return openChecked(file.path, () => this.#open(file));
  }

  /** Damage that a checkpoint finds concerns the next use of that file, and not the current entry. */
  #checkpoint(file: OpenFile, work: () => unknown): void {
    try {
      work();
    } catch (error) {
      const cause = requireDamage(error);
      for (const [id, each] of this.#files) {
        if (each !== file) continue;
        this.close(id);
        this.#findings.set(id, cause);
      }
    }
  }

  /** If all are busy, the oldest transaction is suspended, and its owner sends it again. */
  #evict(): void {
    const idle = this.#files.entries().find(([, { writer, checkpointer }]) =>
      !writer.isInTransaction && !checkpointer.isWaiting
    );
    const [id, file] = idle ??
      this.#files.entries().next().value as [number, OpenFile];
    const { writer, checkpointer } = file;
    writer.rollback();
    if (fileBytes(`${writer.connection.path}-wal`) > CLOSED_WAL_BYTES_MAX) {
      this.#checkpoint(file, () => checkpointer.tryTruncating(0));
    }
    if (this.#files.has(id)) this.close(id);
  }
}
