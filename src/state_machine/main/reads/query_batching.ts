/**
 * Decides how many queries to send to a reader thread in one message, since a message costs both
 * threads more than a point read does.
 *
 * While queries are fast, several go to one thread even if others are idle, and a busy thread gets
 * another batch only when enough queries are waiting. Once queries take as long as a message, each
 * goes to any thread with capacity.
 */
import { QUICK_QUERY_BATCH_MIN, QUICK_QUERY_MS } from "../../shared/limits.ts";

/** Weight of the latest batch in the moving average. */
const BATCH_WEIGHT = 1 / 8;

/** Tracks the average query duration of one pool. */
export class QueryBatchSizer {
  /** Moving average of the time per query. Queries are assumed slow until measured. */
  #meanMs = 10 * QUICK_QUERY_MS;

  /** Records that a reader took `busyMs` for a batch of `count` queries. */
  recordBatch(busyMs: number, count: number): void {
    if (count > 0) this.#meanMs += (busyMs / count - this.#meanMs) * BATCH_WEIGHT;
  }

  /** The minimum batch size that is worth a message, provided that many queries are waiting. */
  get batchSizeMin(): number {
    return this.#meanMs <= QUICK_QUERY_MS ? QUICK_QUERY_BATCH_MIN : 1;
  }
}
