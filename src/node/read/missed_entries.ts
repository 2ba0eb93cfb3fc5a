/**
 * Whether this node may lack what was committed while it took nothing: before its start, long without a leader, while its
 * process stood still, or in quarantine. The first entry of the leader's term does not tell: whoever comes back within
 * the term has that one at once, and maybe nothing behind it. So it asks its leader, and is not ready until it has
 * caught up.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { NOBODY } from "../../raft/types.ts";
import { ELECTION_TIMEOUT_MS, LEADER_SILENCE_MS_MAX } from "../limits.ts";

/** What it needs. */
export interface MissedEntriesOptions {
  readonly node: {
    readonly leaderId: NodeId;
    readonly leaderContactAgeMs: number | undefined;
    confirmRead(timeoutMs: number): Promise<void>;
  };
  /** `isNone` may be another one. */
  readonly onChanged: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** See the file's header. One per node. */
export class MissedEntries {
  readonly #options: MissedEntriesOptions;
  /** How often it has taken nothing for too long, the time before its start included. */
  #gaps = 1;
  /** After how many of them it has caught up. */
  #filled = 0;
  #ledTerm = 0;
  #isAsking = false;
  #sinceMs = -Infinity;
  #tickedMs = Infinity;

  constructor(options: MissedEntriesOptions) {
    this.#options = options;
  }

  /** Whether nothing is missing that was committed in such a time. */
  get isNone(): boolean {
    return this.#filled === this.#gaps;
  }

  /** Since when something may be missing, on the monotonic clock; Infinity for nothing. */
  get sinceMs(): number {
    return this.isNone ? Infinity : this.#sinceMs;
  }

  /**
   * This node leads, and has all that was committed before its term. Once for each: where it has stood still since,
   * another one may lead.
   */
  onLeading(term: number): void {
    if (term === this.#ledTerm) return;
    this.#ledTerm = term;
    this.#filled = this.#gaps;
  }

  /** Finds out what is missing, and waits for it. What the leader does not answer is to be asked again. */
  ask(): void {
    if (!this.#isAsking) runInBackground(this.#ask(), this.#options.onFatal);
  }

  /** Nothing has been taken since then, or the state is another one, which may be older. */
  onGap(sinceMs: number): void {
    if (this.isNone) this.#sinceMs = sinceMs;
    this.#gaps += 1;
  }

  /** Called at each tick, and whenever the leader is another one or none. A hand-over takes less. */
  look(nowMs: number): void {
    const { leaderId, leaderContactAgeMs: ageMs = Infinity } = this.#options.node;
    if (leaderId === NOBODY && ageMs >= ELECTION_TIMEOUT_MS) this.onGap(nowMs - ageMs);
  }

  /** A tick. One that comes late found a leader still known which others may have replaced meanwhile. */
  tick(nowMs: number): void {
    this.look(nowMs);
    const tickedMs = this.#tickedMs;
    this.#tickedMs = nowMs;
    // As long as a leader may be silent: on a busy machine nodes would be unready again and again.
    if (nowMs - tickedMs < LEADER_SILENCE_MS_MAX) return;
    this.onGap(tickedMs);
    this.#options.onChanged();
  }

  async #ask(): Promise<void> {
    const { node, onChanged } = this.#options;
    const gaps = this.#gaps;
    this.#isAsking = true;
    try {
      await node.confirmRead(Infinity);
      this.#filled = Math.max(this.#filled, gaps);
      onChanged();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      this.#isAsking = false;
    }
  }
}
