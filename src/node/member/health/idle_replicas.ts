/**
 * Saves the traffic of a read replica that has nothing to do (N5). The replica says so in its reports.
 * While it has all entries, it gets fewer heartbeats, and it and the voters exchange fewer reports.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { ProgressReport } from "../../ports/peers.ts";
import type { Members } from "../../loop/membership/applied_members.ts";

/** Leaves time for a retransmission within a relay lease (F5). */
export const IDLE_HEARTBEAT_MS = 700;

/** How long after its last entry or forwarded request a replica is idle. */
const BUSY_MS = 3_000;

export interface IdleReplicasOptions {
  readonly loop: {
    readonly members: Members;
    readonly role: { readonly leader: NodeId };
    readonly lastIndex: number;
    readonly applyQueue: { readonly appliedIndex: number };
  };
  readonly clock: Clock;
}

/** One per node. */
export class IdleReplicas {
  readonly #options: IdleReplicasOptions;
  #lastIndex = 0;
  #busyUntilMs = 0;
  /** When this node last said that it is idle. */
  #idleMs = -Infinity;
  /** When this node last sent a heartbeat to each member that is idle. */
  readonly #heartbeatMs = new Map<NodeId, number>();

  constructor(options: IdleReplicasOptions) {
    this.#options = options;
  }

  /** Whether this node is an idle read replica. Call it for each round of reports. */
  pollOwn(): boolean {
    const { loop: { members, role, lastIndex, applyQueue }, clock } = this.#options;
    if (lastIndex !== this.#lastIndex || applyQueue.appliedIndex < lastIndex) this.wake();
    this.#lastIndex = lastIndex;
    const isIdle = members.row(members.self)?.isReadOnly === true && !members.isVoter &&
      role.leader !== NO_NODE && clock.monotonicMs() >= this.#busyUntilMs;
    if (isIdle) this.#idleMs = clock.monotonicMs();
    return isIdle;
  }

  /** Whether the leader may still be sending this node fewer heartbeats. */
  get wasIdle(): boolean {
    return this.#options.clock.monotonicMs() - this.#idleMs < 2 * IDLE_HEARTBEAT_MS;
  }

  /** Keeps this node from being idle for a while. */
  wake(forMs = BUSY_MS): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#options.clock.monotonicMs() + forMs);
  }

  /** Whether the report is from an idle read replica with all of this node's entries. */
  isIdle(report: ProgressReport | undefined): boolean {
    return report?.isIdle === true && report.passedIndex >= this.#options.loop.lastIndex;
  }

  /** Asked before each heartbeat. Raft tolerates its loss. */
  omitsHeartbeat(to: NodeId, report: ProgressReport | undefined): boolean {
    if (!this.isIdle(report)) {
      this.#heartbeatMs.delete(to);
      return false;
    }
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - (this.#heartbeatMs.get(to) ?? -Infinity) < IDLE_HEARTBEAT_MS) return true;
    this.#heartbeatMs.set(to, nowMs);
    return false;
  }
}
