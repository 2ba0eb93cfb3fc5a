/**
 * Warns on the leader when the replicated time (T1) is far ahead of the voters' clocks. That
 * happens after a clock was wrong; the replicated time then advances at half speed until the clocks
 * catch up.
 */
import type { Node, NodeObserver } from "../node.ts";
import { TIME_AHEAD_MS_MAX } from "../write/proposed_time.ts";

/** The interval between checks, and so between warnings. */
const ALARM_MS = 60_000;

/** One per node. */
export class TimeAlarm implements NodeObserver {
  readonly #node: Node;
  readonly #warn: (aheadMs: number) => void;
  #nextMs = 0;

  constructor(options: { readonly node: Node; readonly warn: (aheadMs: number) => void }) {
    this.#node = options.node;
    this.#warn = options.warn;
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextMs || !this.#node.isLeader) return;
    this.#nextMs = nowMs + ALARM_MS;
    const { timeAheadMs } = this.#node.loop;
    if (timeAheadMs > TIME_AHEAD_MS_MAX) this.#warn(timeAheadMs);
  }
}
