/** Explains, in the log and in /status, why a leader's entries are not being committed. */
import type { NodeId } from "../../base/ids.ts";
import type { EventLoop } from "../event_loop.ts";
import type { NodeObserver } from "../node.ts";
import type { MemberStatus } from "../../raft/status.ts";

/** How long the oldest uncommitted entry may wait. A leader without a quorum steps down sooner. */
export const COMMIT_STALL_MS = 3_000;

const REPEAT_MS = 60_000;

export interface CommitStallOptions {
  readonly loop: Pick<EventLoop, "members" | "raft"> & {
    readonly appendQueue: { readonly isDiskFull: boolean };
  };
  readonly isConnected: (member: NodeId) => boolean;
  /** Called when a stall is found, and every minute while it lasts. */
  readonly onStall: (reason: string) => void;
  /** Called when a reported stall ends with a commit. */
  readonly onEnd: () => void;
}

/** One per node. */
export class CommitStall implements NodeObserver {
  readonly #options: CommitStallOptions;
  #commit = 0;
  /** The last tick at which this node had nothing to commit, or had just committed. */
  #progressMs = Infinity;
  #reportedMs: number | undefined;

  constructor(options: CommitStallOptions) {
    this.#options = options;
  }

  /** What each voter that lacks the next entry is doing; empty unless commits are stalled. */
  get reason(): string {
    if (this.#reportedMs === undefined) return "";
    const { raft, members: table } = this.#options.loop;
    const { members, commit, lastIndex } = raft.status();
    const voters = members.filter(({ isLearner, match }) => !isLearner && match < lastIndex);
    const states = voters.map((voter) => {
      const name = table.members.find(({ nodeId }) => nodeId === voter.id)?.name ?? voter.id;
      return `${name} ${this.#stateOf(voter)}`;
    });
    return `entry ${commit + 1} is not on a majority of the voters: ${states.join("; ")}`;
  }

  onTick(nowMs: number): void {
    const { loop: { raft }, onStall, onEnd } = this.#options;
    const { commit, lastIndex } = raft.state.log;
    if (raft.role !== "leader" || commit === lastIndex || commit !== this.#commit) {
      if (this.#reportedMs !== undefined && raft.role === "leader") onEnd();
      this.#commit = commit;
      this.#progressMs = nowMs;
      this.#reportedMs = undefined;
      return;
    }
    this.#progressMs = Math.min(this.#progressMs, nowMs);
    const isDue = nowMs - (this.#reportedMs ?? -Infinity) >= REPEAT_MS;
    if (nowMs - this.#progressMs < COMMIT_STALL_MS || !isDue) return;
    this.#reportedMs = nowMs;
    onStall(this.reason);
  }

  #stateOf({ id, state, match }: MemberStatus): string {
    const { loop, isConnected } = this.#options;
    if (id === loop.raft.id) {
      return loop.appendQueue.isDiskFull ? "has a full disk" : "is waiting for its disk";
    }
    if (!isConnected(id)) return "is unreachable";
    if (state === "snapshot") return "needs a snapshot first";
    if (state === "probe") return "has not reported where its log ends";
    return `has stored entries only up to ${match}: its disk may be full or slow`;
  }
}
