/**
 * VACUUM, the one statement that runs outside of transactions (rule A2), and what it needs: the database's size once more
 * on the disk, for the `-wal`, and once in memory (rule Q14).
 *
 * It renumbers implicit rowids, so it happens on every replica or on none: one with a full disk could not go on, and
 * nothing would bring room again. So from a size on it waits for a verdict, like an entry with too many steps (rule A4).
 */
import { assert } from "../../base/assert.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { VACUUM_BYTES, VACUUM_FACTOR } from "../determinism/replicated_limits.ts";
import type { OwnStatement, SqlSession } from "../sql/sql_session.ts";

/**
 * What came of trying an entry: it ends, or it uses up its time or steps, its memory, or the disk. `full_early`: the disk
 * filled so early that another replica may have applied the entry without a decision, so it must not be aborted.
 */
export type TrialOutcome = "ended" | "endless" | "oversized" | "full" | "full_early";

/** How an entry is tried. */
export interface TrialOptions {
  /** What it may take of the memory that the smallest of the members has; each may take the least of all (rule A4). */
  readonly memoryBytes: number;
}

/**
 * VACUUM may take as much memory as so many trials: its size is known before. Where the database is in memory, there it is
 * three times then: as it was, in the `-wal`, and as it will be.
 */
const VACUUM_TRIALS = 1.5;

/** One per writer. */
export class Vacuum {
  readonly #session: SqlSession;
  readonly #pageCount: OwnStatement;
  readonly #pageSize: OwnStatement;
  readonly #freeBytes: () => number;

  constructor(session: SqlSession, options: {
    /** Room on the database's file system. */
    readonly freeBytes: () => number;
  }) {
    this.#session = session;
    this.#pageCount = session.own("PRAGMA main.page_count");
    this.#pageSize = session.own("PRAGMA main.page_size");
    this.#freeBytes = options.freeBytes;
  }

  #sizeBytes(): number {
    return this.#pageCount.number() * this.#pageSize.number();
  }

  /** Whether it is so much that no replica may begin without a verdict. */
  needsVerdict(): boolean {
    return this.#sizeBytes() > VACUUM_BYTES;
  }

  /** The leader's word for a verdict. Below some size other replicas may have done it without one. */
  judge({ memoryBytes }: TrialOptions): TrialOutcome {
    const sizeBytes = this.#sizeBytes();
    if (sizeBytes <= VACUUM_BYTES * VACUUM_FACTOR) return "ended";
    if (sizeBytes > VACUUM_TRIALS * memoryBytes) return "oversized";
    return sizeBytes + VACUUM_BYTES > this.#freeBytes() ? "full" : "ended";
  }

  /** Runs it. @returns the error's text if SQLite refuses. @throws {SqliteError} when the disk is full, among others. */
  run(sql: string): string | undefined {
    const { authorizer, connection } = this.#session;
    assert(connection.isAutocommit, "Vacuum: within a transaction");
    // Compiled as everything is: what the authorizer lets pass is what this one statement does inside.
    using statement = connection.prepare(sql);
    authorizer.isVacuum = true;
    try {
      statement.run();
      return undefined;
    } catch (error) {
      if (error instanceof SqliteError && error.class === "result") return error.message;
      throw error;
    } finally {
      authorizer.isVacuum = false;
    }
  }
}
