/**
 * Warns repeatedly while a node has no leader. Such a node accepts no writes, and only its log
 * explains why.
 */
import { NO_NODE } from "../../../raft/types.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

/** The time without a leader before the first warning, and the interval between later ones. */
export const LEADERLESS_ALARM_MS = 10_000;
export const LEADERLESS_ALARM_REPEAT_MS = 60_000;

export interface LeaderlessAlarmOptions {
  readonly status: Pick<NodeStatus, "leaderId">;
  /** Suppresses the warning: a removed node expects no leader. */
  readonly isRemoved: () => boolean;
  readonly warn: () => void;
}

/** One per node. */
export class LeaderlessAlarm implements NodeObserver {
  readonly #options: LeaderlessAlarmOptions;
  #nextMs: number | undefined;

  constructor(options: LeaderlessAlarmOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    if (this.#options.status.leaderId !== NO_NODE || this.#options.isRemoved()) {
      this.#nextMs = undefined;
      return;
    }
    this.#nextMs ??= nowMs + LEADERLESS_ALARM_MS;
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + LEADERLESS_ALARM_REPEAT_MS;
    this.#options.warn();
  }
}
