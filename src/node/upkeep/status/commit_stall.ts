/** Explains, in the log and in /status, why a leader's entries are not being committed. */
import type { Node, NodeObserver } from "../../member/node.ts";
import type { MemberStatus } from "../../../raft/status.ts";

/** How long the oldest uncommitted entry may wait. A leader without a quorum steps down sooner. */
export const COMMIT_STALL_MS = 3_000;

const REPEAT_MS = 60_000;

export interface CommitStallOptions
  extends Pick<Node, "status" | "members" | "leadership" | "links" | "gauges"> {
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
    const { status, members, leadership, gauges: { lastIndex } } = this.#options;
    const commit = status.commitIndex;
    const voters = leadership.progress().filter(({ isLearner, match }) =>
      !isLearner && match < lastIndex
    );
    const states = voters.map((voter) => {
      const name = members.row(voter.id)?.name ?? voter.id;
      return `${name} ${this.#stateOf(voter)}`;
    });
    return `entry ${commit + 1} is not on a majority of the voters: ${states.join("; ")}`;
  }

  onTick(nowMs: number): void {
    const { status: { isLeader, commitIndex: commit }, gauges, onStall, onEnd } = this.#options;
    if (!isLeader || commit === gauges.lastIndex || commit !== this.#commit) {
      if (this.#reportedMs !== undefined && isLeader) onEnd();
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
    const { status, links, gauges } = this.#options;
    if (id === status.id) {
      return gauges.appendQueue.isDiskFull ? "has a full disk" : "is waiting for its disk";
    }
    const link = links.linkTo(id);
    if (link === "down") return "is unreachable";
    if (link === "stalled") return "gets heartbeats but no entries: check the network's MTU";
    if (link === "lossy") return "is behind a link that loses packets";
    if (state === "snapshot") return "needs a snapshot first";
    if (state === "probe") return "has not reported where its log ends";
    const report = links.reportOf(id);
    const isDiskWell = report?.isFit === true && report.logWaitMs < COMMIT_STALL_MS / 2;
    const cause = isDiskWell ? "the rest is still on its way" : "its disk may be full or slow";
    return `has stored entries only up to ${match}: ${cause}`;
  }
}
