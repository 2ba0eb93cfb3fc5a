/**
 * What a node does about its own disk when that stays full (rule A3): it tells the operator, and a leader hands over,
 * since it refuses the writes of all nodes while others may have room. Whoever is next in the order of ids gets it, so
 * that all are tried where several are full; where all are, leadership goes round once and then rests for a while.
 */
import type { NodeId } from "../../base/ids.ts";
import { majoritySize } from "../../raft/membership/quorum.ts";
import { NOBODY } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";

/** How long a disk may be full before anything is done about it. */
export const FULL_DISK_PATIENCE_MS = 3_000;

/** Pause before a leader hands over once more. */
export const FULL_DISK_HAND_OVER_AGAIN_MS = 60_000;

/** See the file's header. One per node. */
export class FullDisk implements NodeObserver {
  readonly #node: Node;
  readonly #tell: (change: "full" | "has_room") => void;
  #sinceMs: number | undefined;
  #isTold = false;
  #nextHandOverMs = 0;

  constructor(
    options: { readonly node: Node; readonly tell: (change: "full" | "has_room") => void },
  ) {
    this.#node = options.node;
    this.#tell = options.tell;
  }

  onTick(nowMs: number): void {
    if (this.#node.hasRoom) {
      this.#sinceMs = undefined;
      if (this.#isTold) this.#tell("has_room");
      this.#isTold = false;
      return;
    }
    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs < FULL_DISK_PATIENCE_MS) return;
    if (!this.#isTold) this.#tell("full");
    this.#isTold = true;
    if (nowMs >= this.#nextHandOverMs) this.#maybeHandOver(nowMs);
  }

  #maybeHandOver(nowMs: number): void {
    const { raft } = this.#node.loop;
    if (!this.#node.isLeader || raft.state.transferee !== NOBODY) return;
    const { id, lastIndex, configuration, members } = raft.status();
    // Who has no room for entries either is behind.
    const able = members.filter((member) =>
      member.id !== id && member.isActive && !member.isLearner && member.match === lastIndex
    ).map((member): NodeId => member.id);
    // This node may find no room for its vote: without it the others have to be enough.
    const { voters, votersOutgoing } = configuration;
    if (votersOutgoing.length > 0 || able.length < majoritySize(voters)) return;
    const successor = able.find((each) => each > id) ?? able[0];
    if (successor === undefined) return;
    this.#nextHandOverMs = nowMs + FULL_DISK_HAND_OVER_AGAIN_MS;
    this.#node.loop.transferLeadership(successor);
  }
}
