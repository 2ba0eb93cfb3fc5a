/**
 * The results of the recent writes with a request id (X3). Every write may have one, so they are
 * forgotten after a short time, a generation at once. An id says how old its request is, so one that
 * may have been forgotten is recognized, and never applied twice.
 *
 * They are rows of `sqlite_dust_key`, whose `user` is a colon and the number of their generation. No
 * user's name has a colon.
 */
import type { Connection } from "../../sqlite/connection.ts";
import {
  ID_GENERATION,
  ID_SWEEP,
  KEY_OVERHEAD_BYTES,
} from "../shared/determinism/replicated_limits.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";
import type { StoreContext } from "./store_context.ts";
import { notKept, OUTCOME, type StoredResult, type StoredRow } from "./stored_result.ts";

/** True for the rows of this file. */
export const IS_RECENT_ID = "(user >= ':' AND user < '::')";

/** The row with the `Generations`. It follows the newest id, so that a write changes only one page. */
const GENERATIONS_USER = ":999999999";
const READ_GENERATIONS =
  `SELECT answer FROM sqlite_dust_key WHERE user='${GENERATIONS_USER}' AND key=''`;

/** Stored as a JSON array. */
type Generations = readonly [
  /** Of all rows, also the forgotten ones that are not deleted yet. */
  totalBytes: number,
  /** Of the current generation: its number, its size, and its start on the log clock and in replicated time. */
  number: number,
  sizeBytes: number,
  startClockMs: number,
  startMs: number,
  /** The start of the generation before, from which on every id is remembered. */
  rememberedMs: number,
];

/** One per writer. */
export class RecentIds {
  readonly #context: StoreContext;
  readonly #find: InternalStatement;
  readonly #findAny: InternalStatement;
  readonly #add: InternalStatement;
  readonly #sweep: InternalStatement;
  readonly #read: InternalStatement;
  /** Cached from the table, including the open transaction. Undefined if not loaded. */
  #cached: Generations | undefined;

  constructor(context: StoreContext) {
    const own = (sql: string): InternalStatement => context.session.ownLazily(sql);
    this.#context = context;
    this.#find = own(`SELECT raft_index, outcome, answer, request FROM sqlite_dust_key
      WHERE user=? AND key=?`);
    // A position follows a key after a comma, and a user after a colon.
    this.#findAny = own(`SELECT raft_index, outcome, '' FROM sqlite_dust_key WHERE user=?1 AND
      key > ?2 || ',' AND key < ?2 || ';' AND substr(key, length(?2) + 1, 1) IN (',', ':') LIMIT 1`);
    this.#add = own("INSERT OR REPLACE INTO sqlite_dust_key VALUES(?, ?, ?, ?, ?, ?)");
    this.#sweep = own(`DELETE FROM sqlite_dust_key WHERE (user, key) IN (SELECT user, key
      FROM sqlite_dust_key WHERE user > ':' AND user < ? ORDER BY user, key LIMIT ?)
      RETURNING length(key) + octet_length(answer)`);
    this.#read = own(READ_GENERATIONS);
  }

  /** Must be called after a rollback. */
  forget(): void {
    this.#cached = undefined;
  }

  /** About the space that the rows take. */
  get sizeBytes(): number {
    return this.#generations[0];
  }

  /** @returns the stored result, followed by the hash of its request. */
  find(id: string, sinceMs: number): StoredRow | "forgotten" | undefined {
    return this.#findWith(this.#find, id, sinceMs);
  }

  /** Like `find`, for any id that begins with this key. */
  findAny(key: string, sinceMs: number): StoredRow | "forgotten" | undefined {
    return this.#findWith(this.#findAny, key, sinceMs);
  }

  #findWith(
    query: InternalStatement,
    id: string,
    sinceMs: number,
  ): StoredRow | "forgotten" | undefined {
    const [, number, , , , rememberedMs] = this.#generations;
    const row = query.rows(userOf(number), id)[0] ?? query.rows(userOf(number - 1), id)[0];
    // The limit applies only after the time was set back (T1).
    const limitMs = this.#context.record.lastTimeMs - ID_GENERATION.msMin;
    return row ?? (sinceMs < Math.min(rememberedMs, limitMs) ? "forgotten" : undefined);
  }

  /** @param draw is random, and the same on all replicas. */
  add(
    id: string,
    { request, result, draw }: {
      readonly request: string;
      readonly result: StoredResult;
      readonly draw: number;
    },
  ): void {
    const [before, number, sizeBytes, ...times] = this.#current();
    const fits = sizeBytes < ID_GENERATION.bytesMax ||
      result.sizeBytes <= ID_GENERATION.smallResultBytes;
    const { index, outcome, text, sizeBytes: textBytes } = fits ? result : notKept(result.index);
    this.#add.run(userOf(number), id, request, index, outcome, text);
    const added = KEY_OVERHEAD_BYTES + id.length + textBytes;
    const swept = draw % ID_SWEEP.interval === 0 && before > sizeBytes
      ? this.#sweep.rows(userOf(number - 1), ID_SWEEP.count)
      : [];
    const deleted = swept.reduce((sum, [size]) => sum + KEY_OVERHEAD_BYTES + Number(size), 0);
    this.#cached = [before + added - deleted, number, sizeBytes + added, ...times];
    this.#add.run(GENERATIONS_USER, "", "", index, OUTCOME.results, JSON.stringify(this.#cached));
  }

  /** Begins a new generation if it is time. */
  #current(): Generations {
    const [totalBytes, number, sizeBytes, startClockMs, startMs] = this.#generations;
    const { logClockMs, lastTimeMs } = this.#context.record;
    const { msMin, msMax, bytesMax } = ID_GENERATION;
    const isOver = logClockMs - startClockMs >= (sizeBytes < bytesMax ? msMax : msMin);
    if (!isOver && sizeBytes > 0) return this.#generations;
    return [totalBytes, number + 1, 0, logClockMs, lastTimeMs, startMs];
  }

  get #generations(): Generations {
    return this.#cached ??= parse(this.#read.rows()[0]?.[0]);
  }
}

/** Makes a new file refuse the ids from before this time, whose writes a lost file may have applied. */
export function forgetIdsBefore(connection: Connection, timeMs: number): void {
  const generations: Generations = [0, 1, 0, 0, timeMs, timeMs];
  const sql = "INSERT INTO sqlite_dust_key VALUES(?, '', '', 0, ?, ?)";
  connection.query(sql, GENERATIONS_USER, OUTCOME.results, JSON.stringify(generations));
}

/** Reads `RecentIds.sizeBytes` on any connection. */
export function readRecentIdBytes(session: SqlSession): number {
  return parse(session.trusted(() => session.connection.query(READ_GENERATIONS))[0]?.[0])[0];
}

function parse(text: unknown): Generations {
  return typeof text === "string" ? JSON.parse(text) : [0, 1, 0, 0, 0, 0];
}

/** Sorts by the number. */
function userOf(generation: number): string {
  return `:${String(generation).padStart(8, "0")}`;
}
