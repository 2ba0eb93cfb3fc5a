/**
 * Tells the operator who leads, whenever that is somebody new or the same one anew, and for how long this node knew of no
 * leader before. Not here: a node that stays without one (leaderless_alarm.ts).
 */
import type { NodeId } from "../../base/ids.ts";
import type { Clock } from "../../os/clock.ts";
import { NOBODY } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";

/** A leader that this node has learned of. */
export interface LeaderChange {
  readonly leaderId: NodeId;
  /** Since it has lost the last one, or has started. Whole milliseconds. */
  readonly leaderlessMs: number;
}

/** See the file's header. One per node. */
export class LeaderChanges implements NodeObserver {
  readonly #node: Pick<Node, "leaderId">;
  readonly #clock: Clock;
  readonly #tell: (change: LeaderChange) => void;
  #leaderId: NodeId = NOBODY;
  /** Since when `#leaderId` is what it is. */
  #sinceMs: number;

  constructor(options: {
    readonly node: Pick<Node, "leaderId">;
    readonly clock: Clock;
    readonly tell: (change: LeaderChange) => void;
  }) {
    this.#node = options.node;
    this.#clock = options.clock;
    this.#tell = options.tell;
    this.#sinceMs = options.clock.monotonicMs();
  }

  onRoleChanged(): void {
    const { leaderId } = this.#node;
    if (leaderId === this.#leaderId) return;
    const nowMs = this.#clock.monotonicMs();
    const leaderlessMs = this.#leaderId === NOBODY ? Math.round(nowMs - this.#sinceMs) : 0;
    this.#leaderId = leaderId;
    this.#sinceMs = nowMs;
    if (leaderId !== NOBODY) this.#tell({ leaderId, leaderlessMs });
  }
}
