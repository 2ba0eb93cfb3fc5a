/**
 * Warns on the leader when the replicated time (T1) is far ahead of the voters' clocks. That
 * happens after a clock was wrong; the replicated time then advances at half speed until the clocks
 * catch up.
 */
import type { Node, NodeObserver } from "../node.ts";
import { TIME_AHEAD_MS_MAX } from "../write/proposed_time.ts";

const CHECK_MS = 1_000;

/** The interval between warnings. */
const REPEAT_MS = 60_000;

export interface TimeAlarmOptions extends Pick<Node, "status" | "gauges"> {
  readonly warn: (aheadMs: number) => void;
}

/** One per node. */
export class TimeAlarm implements NodeObserver {
  readonly #options: TimeAlarmOptions;
  #nextMs = 0;

  constructor(options: TimeAlarmOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { status, gauges, warn } = this.#options;
    // Until the node is ready, its database may have the time of an old entry.
    if (nowMs < this.#nextMs || !status.isLeader || !status.isReady) return;
    const { aheadMs } = gauges.stamps;
    const isAhead = aheadMs > TIME_AHEAD_MS_MAX;
    this.#nextMs = nowMs + (isAhead ? REPEAT_MS : CHECK_MS);
    if (isAhead) warn(aheadMs);
  }
}
