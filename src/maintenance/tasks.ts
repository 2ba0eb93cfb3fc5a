/**
 * What upkeep does: VACUUM, and ANALYZE of tables whose statistics are missing or old, as PRAGMA optimize would do. That one
 * goes by what its connection has done before, which differs among replicas; these are writes like any client's.
 * All writes wait for either, so neither runs where it gains little.
 */
import { isCode, type OperatingError } from "../base/errors.ts";

type Row = readonly unknown[];

/** The leader's database. */
export interface Upkept {
  /** The rows of each statement; undefined for one that fails or takes longer. @throws {OperatingError} */
  read(
    statements: readonly string[],
    options: { readonly timeoutMs: number },
  ): Promise<readonly (readonly Row[] | undefined)[]>;
  /** One entry of the log. @throws {OperatingError} `conflict` when a statement fails. */
  write(statements: readonly string[]): Promise<void>;
}

/** Does what is needed. @returns false when nothing was. @throws {OperatingError} */
export type Task = (database: Upkept, stop: AbortSignal) => Promise<boolean>;

const READ_MS_MAX = 10_000;

/** Part of the file's pages that must be free for VACUUM. Later writes use them again in any case. */
const FREE_SHARE_MIN = 0.05;

/** Rows of each index that are looked at: as many as PRAGMA optimize takes. */
const ANALYSIS_LIMIT = 2_000;

/** How long counting a table's rows may take: all writes wait for about as long with each of its indexes. */
const COUNT_MS_MAX = 1_000;

/** Statistics are old once a table has so many times the rows, or the other way round. */
const GROWTH_MIN = 10;

/** As a function it would give way to a client's table of its name. */
const TABLES = "PRAGMA main.table_list";
const INDEXES = "SELECT tbl_name, name FROM sqlite_schema WHERE type='index'";
/** The first number is that of the rows. */
const STATISTICS = "SELECT tbl, idx, CAST(stat AS INTEGER) FROM sqlite_stat1";

/** Gives free pages back, if they are worth it. */
export const vacuum: Task = async (database) => {
  const [free, all] = await database.read(["PRAGMA freelist_count", "PRAGMA page_count"], {
    timeoutMs: READ_MS_MAX,
  });
  const freeShare = Number(free?.[0]?.[0]) / Number(all?.[0]?.[0]);
  if (!(freeShare >= FREE_SHARE_MIN)) return false;
  await database.write(["VACUUM"]);
  return true;
};

/** Has the query planner know how large tables are and how much each index tells apart. */
export const optimize: Task = async (database, stop) => {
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
  let hasDone = false;
  let failure: OperatingError | undefined;
  for (const [, table, type] of tables) {
    if (stop.aborted) break;
    // Those of full-text indexes and the like are theirs.
    if (type !== "table" || String(table).startsWith("sqlite_")) continue;
    const name = `main."${String(table).replaceAll('"', '""')}"`;
    const [rows] = await database.read([`SELECT count(*) FROM ${name}`], {
      timeoutMs: COUNT_MS_MAX,
    });
    if (rows === undefined) continue;
    const before = isIncomplete.has(table) ? 0 : counts.get(table) ?? 0;
    if (!isOld({ before, now: Number(rows[0]?.[0]) })) continue;
    try {
      await database.write([`PRAGMA analysis_limit=${ANALYSIS_LIMIT}`, `ANALYZE ${name}`]);
      hasDone = true;
    } catch (error) {
      // The other tables are none the worse.
      if (!isCode(error, "conflict")) throw error;
      failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
  return hasDone;
};

function isOld({ before, now }: { readonly before: number; readonly now: number }): boolean {
  return before !== now && Math.max(before, now) >= GROWTH_MIN * Math.min(before, now);
}
