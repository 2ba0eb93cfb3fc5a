/**
 * Tells followers about a new commit index. Under load the next entries carry it. If none follow,
 * it is sent separately after a short delay: long enough that sequential writes cost each follower
 * one message instead of two, and short enough for reads on followers.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import type { Raft } from "../../raft/raft.ts";

/** How long a commit index may stay unannounced when no entries follow. */
export const COMMIT_NOTICE_MS = 5;

/** One per node. */
export class CommitNotice {
  readonly #raft: Pick<Raft, "hasUnsentCommit" | "flushCommit">;
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #timer: Timer | undefined;
  /** Since when a commit index has been unannounced; undefined if none is. */
  #sinceMs: number | undefined;

  /** `onDue` is called when the Raft core has messages to send. */
  constructor(
    raft: Pick<Raft, "hasUnsentCommit" | "flushCommit">,
    clock: Clock,
    onDue: () => void,
  ) {
    this.#raft = raft;
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Called at the end of each turn of the event loop. */
  onTurn(): void {
    if (!this.#raft.hasUnsentCommit) {
      this.#sinceMs = undefined;
      return;
    }
    this.#sinceMs ??= this.#clock.monotonicMs();
    if (this.#timer === undefined) this.#wait(COMMIT_NOTICE_MS);
  }

  /** One timer serves many writes: a timer per write would cost as much as the message it saves. */
  #wait(delayMs: number): void {
    this.#timer = this.#clock.startTimer(delayMs, () => {
      this.#timer = undefined;
      if (this.#sinceMs === undefined) return;
      const leftMs = this.#sinceMs + COMMIT_NOTICE_MS - this.#clock.monotonicMs();
      // Round up, or a fractional remainder might never elapse.
      if (leftMs > 0) return this.#wait(Math.ceil(leftMs));
      this.#raft.flushCommit();
      this.#onDue();
    });
  }

  /** Cancels the timer. */
  stop(): void {
    this.#timer?.cancel();
  }
}
