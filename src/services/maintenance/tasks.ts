/**
 * The maintenance tasks: VACUUM, and ANALYZE of tables whose statistics are missing or stale.
 * `PRAGMA optimize` itself is not deterministic, because it depends on the connection's query
 * history, which differs between replicas. These tasks issue ordinary replicated writes instead.
 * Both block all other writes, so each is skipped if it would gain little.
 */
import { isCode, type OperatingError } from "../../base/errors/errors.ts";
import { quoteName } from "../../base/names/quote_name.ts";

type Row = readonly unknown[];

/** The leader's database. */
export interface MaintainedDatabase {
  /**
   * Returns the rows of each statement, or undefined for one that fails or times out.
   * @throws {OperatingError}
   */
  read(
    statements: readonly string[],
    options: { readonly timeoutMs: number },
  ): Promise<readonly (readonly Row[] | undefined)[]>;
  /** Runs them as one log entry. @throws {OperatingError} `conflict` if a statement fails. */
  write(statements: readonly string[]): Promise<void>;
}

/** A maintenance task. @returns false if there was nothing to do. @throws {OperatingError} */
export type Task = (database: MaintainedDatabase, stop: AbortSignal) => Promise<boolean>;

const READ_MS_MAX = 10_000;

/** Minimum fraction of free pages for a VACUUM. Later writes reuse free pages anyway. */
const FREE_SHARE_MIN = 0.05;

/** Rows that ANALYZE samples per index; the same limit as in PRAGMA optimize. */
const ANALYSIS_LIMIT = 2_000;

/**
 * Tables whose rows take longer to count are skipped: ANALYZE would block all writes for about that
 * long for each of their indexes.
 */
const COUNT_MS_MAX = 1_000;

/** Statistics are stale once a table has grown or shrunk by this factor. */
const GROWTH_MIN = 10;

/** The function form, `pragma_table_list`, could be shadowed by a user table of that name. */
const TABLES = "PRAGMA main.table_list";
const INDEXES = "SELECT tbl_name, name FROM sqlite_schema WHERE type='index'";
/** The first number in `stat` is the row count. */
const STATISTICS = "SELECT tbl, idx, CAST(stat AS INTEGER) FROM sqlite_stat1";

/** Reclaims free pages, if there are enough of them. */
export const vacuum: Task = async (database) => {
  const [free, all] = await database.read(["PRAGMA freelist_count", "PRAGMA page_count"], {
    timeoutMs: READ_MS_MAX,
  });
  const freeShare = Number(free?.[0]?.[0]) / Number(all?.[0]?.[0]);
  if (!(freeShare >= FREE_SHARE_MIN)) return false;
  await database.write(["VACUUM"]);
  return true;
};

/** Updates the query planner's statistics on table sizes and index selectivity. */
export const optimize: Task = async (database, stop) =>
  await analyzeTables(database, { limit: ANALYSIS_LIMIT, countMsMax: COUNT_MS_MAX, stop }) > 0;

/**
 * Analyzes the tables whose statistics are missing or stale, and returns their number. `limit` is
 * SQLite's `analysis_limit`. With a `countMsMax` of 0, no table is skipped for its size.
 * @throws {OperatingError}
 */
export async function analyzeTables(
  database: MaintainedDatabase,
  { limit, countMsMax, stop }: {
    readonly limit: number;
    readonly countMsMax: number;
    readonly stop: AbortSignal;
  },
): Promise<number> {
  const [tables = [], indexes = [], statistics = []] = await database.read(
    [TABLES, INDEXES, STATISTICS],
    { timeoutMs: READ_MS_MAX },
  );
  const known = new Set(statistics.map(([, index]) => index));
  const isIncomplete = new Set(
    indexes.filter(([, index]) => !known.has(index)).map(([table]) => table),
  );
  const counts = new Map<unknown, number>();
  for (const [table, , count] of statistics) {
    counts.set(table, Math.max(Number(count), counts.get(table) ?? 0));
  }
  let analyzedCount = 0;
  let failure: OperatingError | undefined;
  for (const [, table, type] of tables) {
    if (stop.aborted) break;
    // Virtual tables, such as full-text indexes, manage their own shadow tables.
    if (type !== "table" || String(table).startsWith("sqlite_")) continue;
    const name = `main.${quoteName(String(table))}`;
    const [rows] = await database.read([`SELECT count(*) FROM ${name}`], {
      timeoutMs: countMsMax,
    });
    if (rows === undefined) continue;
    const before = isIncomplete.has(table) ? 0 : counts.get(table) ?? 0;
    if (!isStale({ before, now: Number(rows[0]?.[0]) })) continue;
    try {
      await database.write([`PRAGMA analysis_limit=${limit}`, `ANALYZE ${name}`]);
      analyzedCount += 1;
    } catch (error) {
      // Continue with the other tables, and report the first failure at the end.
      if (!isCode(error, "conflict")) throw error;
      failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
  return analyzedCount;
}

function isStale({ before, now }: { readonly before: number; readonly now: number }): boolean {
  return before !== now && Math.max(before, now) >= GROWTH_MIN * Math.min(before, now);
}
