/**
 * Reacts to a disk that stays full (error classes, A3). The node logs it, and a leader transfers
 * leadership, because it rejects the whole cluster's writes while other nodes may have space. The
 * target is the next node in id order, so that all are tried if several are full. If all are full,
 * leadership goes around once and then pauses.
 */
import type { NodeId } from "../../base/ids.ts";
import { majoritySize } from "../../raft/membership/quorum.ts";
import { NO_NODE } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";

/** How long the disk must be full before the node reacts. */
export const FULL_DISK_GRACE_MS = 3_000;

/** The minimum interval between leadership transfers by this node. */
export const FULL_DISK_TRANSFER_INTERVAL_MS = 60_000;

/** One per node. */
export class FullDisk implements NodeObserver {
  readonly #node: Node;
  readonly #onChange: (change: "full" | "has_space") => void;
  #sinceMs: number | undefined;
  #isReported = false;
  #nextTransferMs = 0;

  constructor(
    options: { readonly node: Node; readonly onChange: (change: "full" | "has_space") => void },
  ) {
    this.#node = options.node;
    this.#onChange = options.onChange;
  }

  onTick(nowMs: number): void {
    if (this.#node.hasFreeSpace) {
      this.#sinceMs = undefined;
      if (this.#isReported) this.#onChange("has_space");
      this.#isReported = false;
      return;
    }
    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs < FULL_DISK_GRACE_MS) return;
    if (!this.#isReported) this.#onChange("full");
    this.#isReported = true;
    if (nowMs >= this.#nextTransferMs) this.#maybeTransferLeadership(nowMs);
  }

  #maybeTransferLeadership(nowMs: number): void {
    const { raft } = this.#node.loop;
    if (!this.#node.isLeader || raft.state.transferee !== NO_NODE) return;
    const { id, lastIndex, configuration, members } = raft.status();
    // A member whose disk is also full cannot append, so it lags and is excluded here.
    const able = members.filter((member) =>
      member.id !== id && member.isActive && !member.isLearner && member.match === lastIndex
    ).map((member): NodeId => member.id);
    // This node may be unable to persist its vote, so the others must be a majority without it.
    const { voters, votersOutgoing } = configuration;
    if (votersOutgoing.length > 0 || able.length < majoritySize(voters)) return;
    const successor = able.find((each) => each > id) ?? able[0];
    if (successor === undefined) return;
    this.#nextTransferMs = nowMs + FULL_DISK_TRANSFER_INTERVAL_MS;
    this.#node.loop.transferLeadership(successor);
  }
}
