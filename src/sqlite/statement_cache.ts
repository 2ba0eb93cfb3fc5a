/**
 * Caches prepared statements by their SQL, so that a repeated request is not parsed again.
 *
 * It uses two generations instead of exact LRU order: a statement used since the last rotation
 * survives the next one, and a hit costs only a lookup. The cache owns its statements. The caller
 * runs one, resets it, and stops using it before asking for the next.
 */
import type { Connection, Prepared } from "./connection.ts";
import {
  CACHED_SQL_LENGTH_MAX,
  CACHED_STATEMENT_BYTES_MAX,
  CACHED_STATEMENTS_BYTES_MAX,
} from "./limits.ts";
import { SqlText } from "./sql_text.ts";
import { StatementStatus } from "./statement.ts";

/** A cached statement, with its memory use at the time it was prepared. */
interface Cached extends Prepared {
  readonly sizeBytes: number;
  readonly sql: string;
}

export class StatementCache {
  /**
   * Identifies the connection's current settings. A statement serves only those under which it was
   * prepared: SQLite would compile it again, but only once it runs.
   */
  settings = "";
  readonly #connection: Connection;
  readonly #generationCountMax: number;
  #young = new Map<string, Cached>();
  #old = new Map<string, Cached>();
  /** Total size of the statements added to the young generation, including any removed since. */
  #youngBytes = 0;
  /** A new key has to be copied and hashed, which takes longer than a small INSERT. */
  #last = { settings: "", sql: "", key: ";" };

  /** @param statementCountMax Maximum number of cached statements; at least 2. */
  constructor(connection: Connection, statementCountMax: number) {
    this.#connection = connection;
    this.#generationCountMax = Math.max(1, Math.floor(statementCountMax / 2));
  }

  /**
   * Returns the first statement of `sql`, reset and unbound, and the offset of the next one for
   * `Connection.prepareNext`. If `isCached` is false, the statement is not cached (it is too large,
   * or the cached one is running) and the caller must finalize it.
   * @throws as `Connection.prepareNext` and `SqlText`.
   */
  prepare(sql: string): Prepared & { readonly isCached: boolean } {
    // Looking up a long text would hash all of it.
    const isShort = sql.length <= CACHED_SQL_LENGTH_MAX;
    const key = isShort ? this.#keyOf(sql) : "";
    const cached = isShort ? this.#young.get(key) ?? this.#promote(key) : undefined;
    if (cached !== undefined && cached.statement?.isBusy !== true) {
      cached.statement?.clearBindings();
      return { statement: cached.statement, tail: cached.tail, isCached: true };
    }
    const persistent = cached === undefined && isShort;
    const prepared = this.#connection.prepareNext(new SqlText(sql), 0, { persistent });
    const sizeBytes = persistent ? sizeOf(prepared) : 0;
    const isCached = persistent && sizeBytes <= CACHED_STATEMENT_BYTES_MAX;
    if (isCached) this.#keep(key, { ...prepared, sizeBytes, sql });
    return { statement: prepared.statement, tail: prepared.tail, isCached };
  }

  /** Removes a statement from the cache. The caller now owns it and must finalize it. */
  release(sql: string): void {
    const key = this.#keyOf(sql);
    if (!this.#young.delete(key)) this.#old.delete(key);
  }

  /** Removes a statement from the cache and finalizes it, for all settings. */
  forget(sql: string): void {
    for (const generation of [this.#young, this.#old]) {
      for (const [key, cached] of generation) {
        if (cached.sql !== sql) continue;
        generation.delete(key);
        cached.statement?.finalize();
      }
    }
  }

  /** Finalizes all statements. */
  clear(): void {
    finalizeAll(this.#young);
    finalizeAll(this.#old);
    this.#youngBytes = 0;
  }

  /** Number of cached statements. */
  get count(): number {
    return this.#young.size + this.#old.size;
  }

  #keyOf(sql: string): string {
    const { settings } = this;
    if (sql !== this.#last.sql || settings !== this.#last.settings) {
      this.#last = { settings, sql, key: `${settings};${sql}` };
    }
    return this.#last.key;
  }

  #promote(key: string): Cached | undefined {
    const prepared = this.#old.get(key);
    if (prepared === undefined) return undefined;
    this.#old.delete(key);
    this.#keep(key, prepared);
    return prepared;
  }

  #keep(key: string, cached: Cached): void {
    const sizeBytes = this.#youngBytes + cached.sizeBytes;
    const isFull = this.#young.size >= this.#generationCountMax ||
      sizeBytes > CACHED_STATEMENTS_BYTES_MAX / 2;
    if (isFull) {
      finalizeAll(this.#old);
      [this.#old, this.#young] = [this.#young, this.#old];
      this.#youngBytes = 0;
    }
    this.#young.set(key, cached);
    this.#youngBytes += cached.sizeBytes;
  }
}

function sizeOf({ statement }: Prepared): number {
  return statement?.status(StatementStatus.MEMORY_USED) ?? 0;
}

function finalizeAll(statements: Map<string, Prepared>): void {
  for (const { statement } of statements.values()) statement?.finalize();
  statements.clear();
}
