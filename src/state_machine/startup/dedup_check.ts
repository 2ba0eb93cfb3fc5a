/**
 * A read-only consistency check of the tables of dedup_store.ts: each key appears once in log
 * order, numbers and running totals have no gaps, and no result belongs to an entry beyond the
 * applied index.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { IS_RECENT_ID } from "../system_tables/recent_ids.ts";

/** Each query counts the rows that violate one invariant. */
const CHECKS: readonly (readonly [string, string])[] = [
  [
    "idempotency keys missing from the key table or its expiry table",
    `SELECT abs((SELECT count(*) FROM sqlite_dust_key WHERE NOT ${IS_RECENT_ID})` +
    " - (SELECT count(*) FROM sqlite_dust_key_age))",
  ],
  [
    "expiry rows without an idempotency key",
    "SELECT count(*) FROM sqlite_dust_key_age a LEFT JOIN sqlite_dust_key k" +
    " ON a.user=k.user AND a.key=k.key WHERE k.key IS NULL",
  ],
  [
    "gaps in the sequence of idempotency keys",
    "SELECT count(*) FROM (SELECT number - lag(number) OVER w AS step," +
    " total_bytes - size_bytes - lag(total_bytes) OVER w AS excess" +
    " FROM sqlite_dust_key_age WINDOW w AS (ORDER BY number)) WHERE step<>1 OR excess<>0",
  ],
  [
    "idempotency keys of unapplied entries",
    "SELECT count(*) FROM sqlite_dust_key" +
    " WHERE raft_index > (SELECT applied_index FROM sqlite_dust_state)",
  ],
  [
    "stored results that no session needs",
    "SELECT count(*) FROM sqlite_dust_answer a LEFT JOIN sqlite_dust_session s USING(node_id)" +
    " WHERE s.node_id IS NULL OR a.sequence < s.lowest",
  ],
  [
    "stored results of unapplied entries",
    "SELECT count(*) FROM sqlite_dust_answer" +
    " WHERE raft_index > (SELECT applied_index FROM sqlite_dust_state)",
  ],
];

/** Returns one line per violated invariant. @throws {SqliteError} if the tables cannot be read. */
export function checkDedupTables(connection: Connection): readonly string[] {
  const problems: string[] = [];
  for (const [what, sql] of CHECKS) {
    const [[count] = []] = connection.query(sql);
    if (count !== 0) problems.push(`${count} ${what}`);
  }
  return problems;
}
