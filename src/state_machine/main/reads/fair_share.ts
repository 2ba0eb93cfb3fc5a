/**
 * Schedules queries fairly among databases, so that the long queries of one database do not delay
 * the others.
 */
import type { PendingQuery } from "./pending_query.ts";

type Query = Pick<PendingQuery, "file">;

/** The number of queries by database id. The default database has the key undefined. */
export type QueryCounts = ReadonlyMap<number | undefined, number>;

export function countByDatabase(queries: readonly Query[]): QueryCounts {
  const counts = new Map<number | undefined, number>();
  for (const { file } of queries) counts.set(file?.id, (counts.get(file?.id) ?? 0) + 1);
  return counts;
}

/**
 * Moves to the front of the queue the first query of a database with the fewest running queries.
 */
export function preferLeastServed(queue: Query[], running: QueryCounts): void {
  let [best, bestCount] = [0, Infinity];
  for (let at = 0; at < queue.length && bestCount > 0; at++) {
    const count = running.get(queue[at]?.file?.id) ?? 0;
    if (count < bestCount) [best, bestCount] = [at, count];
  }
  if (best > 0) queue.unshift(...queue.splice(best, 1));
}
