/**
 * Bounds how far the majority's apply lags behind the leader's, because a new leader must work off
 * its backlog before it can answer. While the lag is too large, the leader holds back the results of
 * costly writes, in proportion to their cost. That slows their clients and no others.
 */
import type { Clock } from "../../../base/os/clock.ts";
import type { ApplyOutcome } from "../../ports/apply.ts";

/** Includes the age of the members' reports, which is up to 200 ms. */
export const APPLY_LAG_MS_MAX = 400;

/** Followers apply cheaper batches faster than the leader, by joining them. */
const COSTLY_MS_MIN = 10;

/** The longest hold, as a multiple of the cost, and well within the timeout of a forwarded write. */
const HOLD_FACTOR = 8;
const HOLD_MS_MAX = 4_000;

/** Of a majority that does not advance at all, only the oldest batches matter. */
const BATCHES_MAX = 1_024;

export class WritePacer {
  readonly #hasMajorityApplied: (index: number) => boolean;
  /** Costly batches that a majority has not applied, and when this node did. */
  readonly #batches: { readonly index: number; readonly atMs: number }[] = [];
  readonly #holds = new Set<{ readonly untilMs: number; readonly release: () => void }>();

  constructor(hasMajorityApplied: (index: number) => boolean) {
    this.#hasMajorityApplied = hasMajorityApplied;
  }

  /** @returns what the batch's results must wait for, if anything. */
  onApplied(
    { appliedIndex, costMs = 0 }: Pick<ApplyOutcome, "appliedIndex" | "costMs">,
    clock: Pick<Clock, "monotonicMs">,
  ): Promise<void> | undefined {
    if (costMs < COSTLY_MS_MIN) return undefined;
    const nowMs = clock.monotonicMs();
    if (this.#batches.length < BATCHES_MAX) {
      this.#batches.push({ index: appliedIndex, atMs: nowMs });
    }
    if (!this.#isLagging(nowMs)) return undefined;
    const untilMs = nowMs + Math.min(HOLD_FACTOR * costMs, HOLD_MS_MAX);
    return new Promise((release) => this.#holds.add({ untilMs, release }));
  }

  /** Call at every tick, and with Infinity to release all results. */
  poll(nowMs: number): void {
    const isLagging = this.#isLagging(nowMs);
    for (const hold of this.#holds) {
      if (isLagging && nowMs < hold.untilMs) continue;
      this.#holds.delete(hold);
      hold.release();
    }
  }

  #isLagging(nowMs: number): boolean {
    for (let oldest = this.#batches[0]; oldest !== undefined; oldest = this.#batches[0]) {
      if (!this.#hasMajorityApplied(oldest.index)) return nowMs - oldest.atMs > APPLY_LAG_MS_MAX;
      this.#batches.shift();
    }
    return false;
  }
}
