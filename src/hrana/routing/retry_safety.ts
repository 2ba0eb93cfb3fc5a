/**
 * Tells from a pipeline's requests whether it can have changed data, for when its response is lost.
 * In doubt, it can have.
 */
import { mayEndTransaction, transactionControlOf } from "../stream/control.ts";

/** The objects with `sql` or `sql_id` in a request that has not been validated. */
function sqlHoldersOf(request: unknown): readonly { sql?: unknown; condition?: unknown }[] {
  const { stmt, batch } = Object(request);
  const { steps } = Object(batch);
  if (!Array.isArray(steps)) return [Object(stmt ?? request)];
  return steps.map((step) => ({ ...Object(step).stmt, condition: Object(step).condition }));
}

/** Whether any SQL text in the requests, to be run or stored, may commit a transaction. */
export function mayCommit(requests: readonly unknown[]): boolean {
  const holders = requests.filter((each) => Object(each).type !== "close").flatMap(sqlHoldersOf);
  // Only what follows a ROLLBACK could commit.
  const { sql: last } = holders.at(-1) ?? {};
  if (typeof last === "string" && transactionControlOf(last) === "rollback") holders.pop();
  return holders.some(({ sql }) => typeof sql === "string" && mayEndTransaction(sql));
}

/** Whether the first statement that the requests run is an unconditional BEGIN. */
export function beginsTransactionFirst(requests: readonly unknown[]): boolean {
  const first = requests.find((each) => !["store_sql", "close_sql"].includes(Object(each).type));
  const [{ sql, condition = null } = {}] = sqlHoldersOf(first);
  return typeof sql === "string" && condition === null && transactionControlOf(sql) === "begin";
}
