/**
 * Tracks whether this node may lack entries that were committed during a gap: before it started,
 * during a long time without a leader, while its process was suspended, or in quarantine. Having an
 * entry of the leader's term proves nothing, because a node that returns within the term has one
 * already and may have nothing after it. So the node asks the leader for a read index, and is not
 * ready until it has caught up.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { ELECTION_TIMEOUT_MS, LEADER_SILENCE_MS_MAX } from "../../limits.ts";

export interface MissedEntriesOptions {
  readonly status: { readonly leaderId: NodeId; readonly leaderContactAgeMs: number | undefined };
  /** `isCaughtUp` may have changed. */
  readonly onChanged: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class MissedEntries {
  readonly #options: MissedEntriesOptions;
  /** The number of gaps, including the one before startup. */
  #gaps = 1;
  /** The number of gaps after which the node has caught up. */
  #filled = 0;
  #ledTerm = 0;
  #isAsking = false;
  #sinceMs = -Infinity;
  #tickedMs = Infinity;

  constructor(options: MissedEntriesOptions) {
    this.#options = options;
  }

  /** Whether the node has caught up after every gap. */
  get isCaughtUp(): boolean {
    return this.#filled === this.#gaps;
  }

  /** The monotonic time since which entries may be missing; Infinity if none are. */
  get sinceMs(): number {
    return this.isCaughtUp ? Infinity : this.#sinceMs;
  }

  /**
   * This node is the leader, so it has everything committed before its term. That counts once per
   * term: if it was suspended since, another node may be the leader.
   */
  onLeading(term: number): void {
    if (term === this.#ledTerm) return;
    this.#ledTerm = term;
    this.#filled = this.#gaps;
  }

  /** `catchUp` gets a read index from the leader and waits until it is applied. Call again after a failure. */
  ask(catchUp: () => Promise<unknown>): void {
    if (!this.#isAsking) runInBackground(this.#ask(catchUp), this.#options.onFatal);
  }

  /**
   * Records a gap: nothing was received since `sinceMs`, or the database was replaced by one that
   * may be older.
   */
  onGap(sinceMs: number): void {
    if (this.isCaughtUp) this.#sinceMs = sinceMs;
    this.#gaps += 1;
  }

  /**
   * Records a gap after an election timeout without a leader; a leadership transfer is shorter.
   * Called on each tick and leader change.
   */
  poll(nowMs: number): void {
    const { leaderId, leaderContactAgeMs: ageMs = Infinity } = this.#options.status;
    if (leaderId === NO_NODE && ageMs >= ELECTION_TIMEOUT_MS) this.onGap(nowMs - ageMs);
  }

  /** A late tick means that this node was suspended, and its leader may have been replaced. */
  tick(nowMs: number): void {
    this.poll(nowMs);
    const tickedMs = this.#tickedMs;
    this.#tickedMs = nowMs;
    // As long as a leader may be silent. A shorter limit would make readiness flap on a busy host.
    if (nowMs - tickedMs < LEADER_SILENCE_MS_MAX) return;
    this.onGap(tickedMs);
    this.#options.onChanged();
  }

  async #ask(catchUp: () => Promise<unknown>): Promise<void> {
    const { onChanged } = this.#options;
    const gaps = this.#gaps;
    this.#isAsking = true;
    try {
      await catchUp();
      this.#filled = Math.max(this.#filled, gaps);
      onChanged();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      this.#isAsking = false;
    }
  }
}
