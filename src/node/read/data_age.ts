/**
 * How old this follower's data may be (`freshness_strict`): since when it has all that its leader had committed.
 * Heartbeats tell how far that is, also to a follower whose log is far behind: what it holds itself says nothing
 * about what it lacks.
 */
import type { LogIndex } from "../../base/ids.ts";
import type { HeartbeatMessage } from "../../raft/message.ts";

interface Word {
  readonly commit: number;
  readonly toldMs: number;
}

const NO_WORD: Word = { commit: 0, toldMs: -Infinity };

/** See the file's header. One per node; times are on the monotonic clock, in milliseconds. */
export class DataAge {
  #newest = NO_WORD;
  /** The oldest one that is not fulfilled: under load the newest never is. */
  #awaited: Word | undefined;
  #completeMs = -Infinity;

  /** The leader's heartbeat has come, while entries up to `appliedIndex` are applied here. */
  onHeartbeat(
    { commit, leaderCommit }: HeartbeatMessage,
    now: { readonly ms: number; readonly appliedIndex: LogIndex },
  ): void {
    // A leader of an older build tells only what the receiver holds.
    this.#newest = { commit: leaderCommit ?? commit, toldMs: now.ms };
    // A new leader names the end of its log, which its successor's may never reach.
    if (this.#newest.commit < (this.#awaited?.commit ?? Infinity)) this.#awaited = this.#newest;
    this.onApplied(now.appliedIndex);
  }

  /** Nothing was missing until now: this node has led. */
  onComplete(nowMs: number): void {
    this.#completeMs = nowMs;
  }

  /** Entries up to `index` are applied here. */
  onApplied(index: LogIndex): void {
    if (this.#awaited === undefined || index < this.#awaited.commit) return;
    const hasAll = index >= this.#newest.commit;
    const { toldMs } = hasAll ? this.#newest : this.#awaited;
    this.#completeMs = Math.max(this.#completeMs, toldMs);
    this.#awaited = hasAll ? undefined : this.#newest;
  }

  /** Infinity while the node has never had all of it. */
  ageMs(nowMs: number): number {
    return nowMs - this.#completeMs;
  }
}
