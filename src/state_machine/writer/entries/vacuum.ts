/**
 * VACUUM is the only statement that runs outside a transaction (one commit per entry, A2). It needs
 * the database's size again on disk, for the WAL, and again for the new copy: in a temporary file
 * (Q14) if there is space for one, and otherwise in memory.
 *
 * It renumbers implicit rowids, so it must run on every replica or on none. A replica without the
 * disk space would be blocked for good, because no later entry could free any. Above a certain size
 * VACUUM therefore waits for a decision, like a long write (A4), but before it starts.
 */
import { assert } from "../../../base/errors/assert.ts";
import type { Shortage } from "../../../node/ports/apply.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { letVacuumAddChecksums } from "../../../sqlite/page_checksums.ts";
import { VACUUM_BYTES, VACUUM_FACTOR } from "../../shared/determinism/replicated_limits.ts";
import type { InternalStatement, SqlSession } from "../../sql/sql_session.ts";
import type { TemporaryStorage } from "./temporary_storage.ts";
import { levelRulesOf } from "../../shared/determinism/apply_rules.ts";

/**
 * VACUUM may use this multiple of a long write's memory, because its size is known in advance. An
 * in-memory database then exists three times: the original, the WAL, and the new copy.
 */
const VACUUM_MEMORY_FACTOR = 1.5;

/** One per writer. */
export class Vacuum {
  readonly #session: SqlSession;
  readonly #pageCount: InternalStatement;
  readonly #pageSize: InternalStatement;
  readonly #freeBytes: () => number;
  readonly #temporary: TemporaryStorage;

  constructor(session: SqlSession, options: {
    /** Free space on the database's file system. */
    readonly freeBytes: () => number;
    readonly temporary: TemporaryStorage;
  }) {
    this.#temporary = options.temporary;
    this.#session = session;
    this.#pageCount = session.ownLazily("PRAGMA main.page_count");
    this.#pageSize = session.ownLazily("PRAGMA main.page_size");
    this.#freeBytes = options.freeBytes;
  }

  #sizeBytes(): number {
    return this.#pageCount.number() * this.#pageSize.number();
  }

  #usesFile(): boolean {
    return this.#temporary.canHoldCopy(this.#sizeBytes() + VACUUM_BYTES);
  }

  /** Whether the database is so large that no replica may vacuum it without a decision. */
  needsDecision(): boolean {
    return this.#sizeBytes() > VACUUM_BYTES;
  }

  /**
   * What this node lacks for the VACUUM, if anything. `memoryBytes` is the limit of a long write.
   * A small database lacks nothing, because other replicas may have vacuumed it without a decision.
   */
  shortage(memoryBytes: number): Shortage | undefined {
    const sizeBytes = this.#sizeBytes();
    if (sizeBytes <= VACUUM_BYTES * VACUUM_FACTOR) return undefined;
    if (!this.#usesFile() && sizeBytes > VACUUM_MEMORY_FACTOR * memoryBytes) return "memory";
    return sizeBytes + VACUUM_BYTES > this.#freeBytes() ? "disk" : undefined;
  }

  /**
   * Runs VACUUM, which also gives the file page checksums (S7).
   * @returns the error message if SQLite rejects it.
   * @throws {SqliteError} for other errors, such as a full disk.
   */
  run(sql: string, featureLevel: number): string | undefined {
    if (levelRulesOf(featureLevel).addsChecksums) letVacuumAddChecksums(this.#session.connection);
    return this.#usesFile() ? this.#run(sql) : this.#temporary.inMemory(() => this.#run(sql));
  }

  #run(sql: string): string | undefined {
    const { authorizer, connection } = this.#session;
    assert(connection.isAutocommit, "Vacuum: within a transaction");
    try {
      // Compile under the normal rules. Only VACUUM's internal statements bypass the authorizer.
      // This can fail: SQLite rejects some trailing text that the entry runner takes for blank.
      using statement = connection.prepare(sql);
      authorizer.isVacuum = true;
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
