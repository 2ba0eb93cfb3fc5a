/**
 * Warns repeatedly while a node has no leader. Such a node accepts no writes, and only its log
 * explains why.
 */
import { NO_NODE } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";

/** The time without a leader before the first warning, and the interval between later ones. */
export const LEADERLESS_ALARM_MS = 10_000;
export const LEADERLESS_ALARM_REPEAT_MS = 60_000;

/** One per node. */
export class LeaderlessAlarm implements NodeObserver {
  readonly #node: Pick<Node, "leaderId">;
  readonly #isRemoved: () => boolean;
  readonly #warn: () => void;
  #nextMs: number | undefined;

  /** @param options `isRemoved` suppresses the warning: a removed node expects no leader. */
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
    if (this.#node.leaderId !== NO_NODE || this.#isRemoved()) {
      this.#nextMs = undefined;
      return;
    }
    this.#nextMs ??= nowMs + LEADERLESS_ALARM_MS;
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + LEADERLESS_ALARM_REPEAT_MS;
    this.#warn();
  }
}
