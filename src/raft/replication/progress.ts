/**
 * The leader's view of one peer's log, and the flow control for sending to it.
 *
 * Invariants: match < next; `match` never decreases within a term; `sentCommit` is the commit index
 * in the last message sent.
 */
import { assert } from "../../base/errors/assert.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { Inflights } from "./inflights.ts";
import { NO_INDEX } from "../types.ts";

/**
 * How the leader replicates to a peer.
 * - `probe`: `next` is a guess. Sends one append, then pauses until an append or heartbeat
 *   response.
 * - `replicate`: pipelines appends. `next` runs ahead of `match` as far as the window allows.
 * - `snapshot`: a snapshot is in flight, and no appends are sent.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** The limits of the in-flight window of a new `Progress`. */
export interface WindowLimits {
  readonly inflightAppendsMax: number;
  readonly inflightBytesMax: number;
}

/** The replication progress of one peer. Mutable; owned by one leader. */
export class Progress {
  readonly inflights: Inflights;
  state: ProgressState = "probe";
  /** The last entry known to be the same as the leader's, and durable at the peer. */
  match: LogIndex = NO_INDEX;
  /** The next entry to send, at least 1. */
  next: LogIndex;
  /** Whether the peer was heard from since the last quorum check. */
  isActive: boolean;
  /** In the `snapshot` state, the index of the in-flight snapshot. Otherwise 0. */
  pendingSnapshot: LogIndex = NO_INDEX;
  /**
   * The index at which the peer requested a snapshot, or 0. Later entries are withheld until the
   * snapshot is sent.
   */
  requestedSnapshot: LogIndex = NO_INDEX;
  /** Set while storage is fetching entries for this peer (see `raft.entriesFetched`). */
  isFetching = false;
  /** With batched appends: an append is due with the next Ready, `always` even without entries. */
  appendDue: "no" | "if_entries" | "always" = "no";
  /** Whether the last commit has happened without this peer. */
  isLate = false;
  /** Positive for a few ticks after the peer has asked for a read index. */
  demandTicks = 0;
  #isFlowPaused = false;
  #sentCommit: LogIndex = NO_INDEX;

  constructor(
    options: { readonly next: LogIndex; readonly isActive: boolean; readonly window: WindowLimits },
  ) {
    this.next = options.next;
    this.isActive = options.isActive;
    this.inflights = new Inflights({
      countMax: options.window.inflightAppendsMax,
      sizeBytesMax: options.window.inflightBytesMax,
    });
  }

  /** Whether appends must wait. */
  get isPaused(): boolean {
    return this.state === "snapshot" || this.#isFlowPaused;
  }

  /** Starts pipelining appends from the first entry that is not known to match. */
  becomeReplicate(): void {
    this.#reset("replicate");
    this.next = logIndex(this.match + 1);
  }

  /** Starts probing, from after the pending snapshot if there is one. */
  becomeProbe(): void {
    const snapshotIndex = this.state === "snapshot" ? this.pendingSnapshot : NO_INDEX;
    this.#reset("probe");
    this.next = logIndex(Math.max(this.match, snapshotIndex) + 1);
    this.#limitSentCommit();
  }

  /** Pauses appends while the snapshot at `index` is in flight. */
  becomeSnapshot(index: LogIndex): void {
    this.#reset("snapshot");
    this.pendingSnapshot = index;
    this.requestedSnapshot = NO_INDEX;
    this.next = logIndex(index + 1);
    this.#sentCommit = index;
  }

  /** The snapshot did not arrive: the next probe starts from what is known to match. */
  forgetPendingSnapshot(): void {
    this.pendingSnapshot = NO_INDEX;
  }

  #reset(state: ProgressState): void {
    this.state = state;
    this.pendingSnapshot = NO_INDEX;
    this.#isFlowPaused = false;
    this.isFetching = false;
    this.inflights.reset();
  }

  /** Records a sent append of `count` entries, possibly zero, starting at `next`. */
  sentEntries(append: { readonly count: number; readonly sizeBytes: number }): void {
    assert(this.state !== "snapshot", "Progress.sentEntries: a snapshot is in flight");
    if (this.state === "probe") {
      if (append.count > 0) this.#isFlowPaused = true;
      return;
    }
    if (append.count > 0) {
      this.next = logIndex(this.next + append.count);
      this.inflights.add({ last: logIndex(this.next - 1), sizeBytes: append.sizeBytes });
    }
    this.#isFlowPaused = this.inflights.isFull;
  }

  /** Records the commit index just sent to the peer. */
  sentCommitIndex(commit: LogIndex): void {
    this.#sentCommit = commit;
  }

  /** Whether sending `commit` could advance the peer's commit index beyond the last one sent. */
  canBumpCommit(commit: LogIndex): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** Whether `commit` has not been sent to the peer yet. */
  canLearnCommit(commit: LogIndex): boolean {
    return commit > this.#sentCommit;
  }

  /** Pauses appends until the peer responds. */
  pause(): void {
    this.#isFlowPaused = true;
  }

  /** Allows one append after the peer has responded, even if the window is full. */
  resume(): void {
    this.#isFlowPaused = false;
  }

  /** Records that the peer acknowledged `index`. @returns whether `match` advanced. */
  maybeUpdate(index: LogIndex): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = logIndex(Math.max(this.next, index + 1));
    this.#isFlowPaused = false;
    return true;
  }

  /**
   * Lowers `next` after a rejection. `rejected` is the `prevIndex` that the peer did not find, and
   * `hint` is where it suggests retrying.
   * @returns false if the rejection is stale.
   */
  maybeDecrease(rejection: { readonly rejected: LogIndex; readonly hint: LogIndex }): boolean {
    if (this.state === "replicate") {
      if (rejection.rejected <= this.match) return false;
      this.next = logIndex(this.match + 1);
    } else {
      if (this.next - 1 !== rejection.rejected) return false;
      const wanted = Math.min(rejection.rejected, rejection.hint + 1);
      this.next = logIndex(Math.max(wanted, this.match + 1));
      this.#isFlowPaused = false;
    }
    this.#limitSentCommit();
    return true;
  }

  #limitSentCommit(): void {
    if (this.#sentCommit >= this.next) this.#sentCommit = logIndex(this.next - 1);
  }
}

/** Formats like `StateReplicate match=11 next=15 paused inflight=3[full]`. */
export function progressText(
  progress: Progress,
  options: { readonly isLearner: boolean },
): string {
  const { inflights } = progress;
  let text = `${STATE_NAMES[progress.state]} match=${progress.match} next=${progress.next}`;
  if (options.isLearner) text += " learner";
  if (progress.isPaused) text += " paused";
  if (progress.pendingSnapshot > 0) text += ` pendingSnap=${progress.pendingSnapshot}`;
  if (!progress.isActive) text += " inactive";
  if (inflights.count > 0) {
    text += ` inflight=${inflights.count}${inflights.isFull ? "[full]" : ""}`;
  }
  return text;
}

const STATE_NAMES = {
  probe: "StateProbe",
  replicate: "StateReplicate",
  snapshot: "StateSnapshot",
} as const;
