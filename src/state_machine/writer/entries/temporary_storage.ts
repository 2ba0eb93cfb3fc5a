/**
 * Where the writer keeps sorts, temporary tables and statement journals that outgrow their cache
 * (temporary storage, Q14). With a folder they go to files, so a write of any size needs little
 * memory. SQLite unlinks each file as soon as it has created it, so a crash leaves none behind.
 * Results are the same either way.
 */
import { freeBytesOf } from "../../../base/os/files/deno_disk_space.ts";
import type { SqlSession } from "../../sql/sql_session.ts";

export interface TemporaryFolder {
  readonly path: string;
  /** Whether the folder shares its free space with the database. */
  readonly isBesideDatabase: boolean;
  /** For tests. By default the file system is queried. */
  readonly freeBytes?: () => number;
}

/** One per writer. */
export class TemporaryStorage {
  readonly #session: SqlSession;
  readonly #folder: TemporaryFolder | undefined;

  /** Without a folder, everything stays in memory. The folder is set for the whole process. */
  constructor(session: SqlSession, folder: TemporaryFolder | undefined) {
    this.#session = session;
    this.#folder = folder;
    if (folder !== undefined) {
      this.#pragma(`temp_store_directory='${folder.path.replaceAll("'", "''")}'`);
    }
    this.#useDefault();
  }

  /** Free space for temporary files; `Infinity` if there are none. */
  freeBytes(): number {
    const folder = this.#folder;
    return folder === undefined ? Infinity : folder.freeBytes?.() ?? freeBytesOf(folder.path);
  }

  /**
   * Whether temporary files can hold `sizeBytes` while the database's WAL grows by the same amount.
   */
  canHoldCopy(sizeBytes: number): boolean {
    if (this.#folder === undefined) return false;
    return sizeBytes * (this.#folder.isBesideDatabase ? 2 : 1) <= this.freeBytes();
  }

  /** Runs `work` with temporary storage in memory. Call outside a transaction. */
  inMemory<Result>(work: () => Result): Result {
    this.#pragma("temp_store=MEMORY");
    try {
      return work();
    } finally {
      this.#useDefault();
    }
  }

  /** Whether a client may have changed the temporary database since the last `dropObjects`. */
  get hasObjects(): boolean {
    return this.#session.authorizer.hasUsedTemporary;
  }

  /**
   * Closes the temporary database, which SQLite does when `temp_store` changes. Dropping the objects
   * one by one would run foreign key actions and leave its `sqlite_sequence` and its free pages.
   * Call outside a transaction.
   */
  dropObjects(): void {
    this.#session.cache.clear();
    this.#pragma("temp_store=DEFAULT");
    this.#useDefault();
    this.#session.authorizer.hasUsedTemporary = false;
  }

  #useDefault(): void {
    this.#pragma(`temp_store=${this.#folder === undefined ? "MEMORY" : "FILE"}`);
  }

  #pragma(text: string): void {
    this.#session.trusted(() => this.#session.connection.exec(`PRAGMA ${text}`));
  }
}
