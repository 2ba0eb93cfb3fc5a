/**
 * Reports each new or re-elected leader, and how long this node had no leader before.
 * leaderless_alarm.ts covers a node that stays without one.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { NodeObserver } from "../../member/node.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

export interface LeaderChange {
  readonly leaderId: NodeId;
  /** The last leader that this process knew before, which may be the same; NO_NODE for none. */
  readonly previousId: NodeId;
  /** Whole milliseconds since this node lost the previous leader, or since it started. */
  readonly leaderlessMs: number;
}

export interface LeaderChangesOptions {
  readonly status: Pick<NodeStatus, "leaderId">;
  readonly clock: Clock;
  readonly onChange: (change: LeaderChange) => void;
}

/** One per node. */
export class LeaderChanges implements NodeObserver {
  readonly #options: LeaderChangesOptions;
  #leaderId: NodeId = NO_NODE;
  #previousId: NodeId = NO_NODE;
  /** When `#leaderId` last changed. */
  #sinceMs: number;

  constructor(options: LeaderChangesOptions) {
    this.#options = options;
    this.#sinceMs = options.clock.monotonicMs();
  }

  onRoleChanged(): void {
    const { leaderId } = this.#options.status;
    if (leaderId === this.#leaderId) return;
    const nowMs = this.#options.clock.monotonicMs();
    const leaderlessMs = this.#leaderId === NO_NODE ? Math.round(nowMs - this.#sinceMs) : 0;
    this.#leaderId = leaderId;
    this.#sinceMs = nowMs;
    if (leaderId === NO_NODE) return;
    EXPVAR.store.leader_changes_observed += 1;
    this.#options.onChange({ leaderId, previousId: this.#previousId, leaderlessMs });
    this.#previousId = leaderId;
  }
}
