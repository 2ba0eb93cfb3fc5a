/**
 * Tells the operator of a node that has had no leader for a while, and again as long as that lasts: it takes no writes
 * then, and nothing but its log says why.
 */
import { NOBODY } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";

/** Time without a leader until the first warning, and from one warning to the next. */
export const LEADERLESS_ALARM_MS = 10_000;
export const LEADERLESS_ALARM_AGAIN_MS = 60_000;

/** See the file's header. One per node. */
export class LeaderlessAlarm implements NodeObserver {
  readonly #node: Pick<Node, "leaderId">;
  readonly #isRemoved: () => boolean;
  readonly #warn: () => void;
  #nextMs: number | undefined;

  /** @param options `isRemoved`: whether this node is no member any more, which has no leader and misses none. */
  constructor(
    options: {
      readonly node: Pick<Node, "leaderId">;
      readonly isRemoved: () => boolean;
      readonly warn: () => void;
    },
  ) {
    this.#node = options.node;
    this.#isRemoved = options.isRemoved;
    this.#warn = options.warn;
  }

  onTick(nowMs: number): void {
    if (this.#node.leaderId !== NOBODY || this.#isRemoved()) {
      this.#nextMs = undefined;
      return;
    }
    this.#nextMs ??= nowMs + LEADERLESS_ALARM_MS;
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + LEADERLESS_ALARM_AGAIN_MS;
    this.#warn();
  }
}
