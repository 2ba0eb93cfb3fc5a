/**
 * The staleness of a follower's data, for `freshness_strict`: the time since it last had everything
 * that the leader had committed. Heartbeats carry the leader's commit index, because a follower
 * that is far behind cannot tell from its own log what it lacks.
 */
import type { LogIndex } from "../../../base/names/ids.ts";
import type { HeartbeatMessage } from "../../../raft/message.ts";

interface Announcement {
  readonly commit: number;
  readonly receivedMs: number;
}

const NO_ANNOUNCEMENT: Announcement = { commit: 0, receivedMs: -Infinity };

/** One per node. Times are milliseconds on the monotonic clock. */
export class DataAge {
  #newest = NO_ANNOUNCEMENT;
  /**
   * The oldest announcement that apply has not reached. Under load, apply never reaches the newest
   * one.
   */
  #awaited: Announcement | undefined;
  #completeMs = -Infinity;

  /** Records a heartbeat from the leader, which arrived at `now.ms`. */
  onHeartbeat(
    { commit, leaderCommit }: HeartbeatMessage,
    now: { readonly ms: number; readonly appliedIndex: LogIndex },
  ): void {
    this.#newest = { commit: leaderCommit ?? commit, receivedMs: now.ms };
    // A new leader announces its last index, which its successor's log may never reach.
    if (this.#newest.commit < (this.#awaited?.commit ?? Infinity)) this.#awaited = this.#newest;
    this.onApplied(now.appliedIndex);
  }

  /** Records that the data was current until `nowMs`, because this node was the leader. */
  onComplete(nowMs: number): void {
    this.#completeMs = nowMs;
  }

  /** Entries up to `index` are applied here. */
  onApplied(index: LogIndex): void {
    if (this.#awaited === undefined || index < this.#awaited.commit) return;
    const hasAll = index >= this.#newest.commit;
    const { receivedMs } = hasAll ? this.#newest : this.#awaited;
    this.#completeMs = Math.max(this.#completeMs, receivedMs);
    this.#awaited = hasAll ? undefined : this.#newest;
  }

  /** Infinity if the node has never been up to date. */
  ageMs(nowMs: number): number {
    return nowMs - this.#completeMs;
  }
}
