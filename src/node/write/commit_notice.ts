/**
 * When followers hear that entries are committed. Under load the next entries carry it; where none follow,
 * it goes by itself a little later: late enough that a client who writes one thing after another costs each
 * follower one message for a write instead of two, soon enough for those who read there.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import type { Raft } from "../../raft/raft.ts";

/** How long followers may go without word of a commit that no entries follow. */
export const COMMIT_NOTICE_MS = 5;

/** See the file's header. One per node. */
export class CommitNotice {
  readonly #raft: Pick<Raft, "hasUntoldCommit" | "tellCommit">;
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #timer: Timer | undefined;
  /** Since when followers lack something; undefined when they do not. */
  #sinceMs: number | undefined;

  /** `onDue` is called when the engine has something to send. */
  constructor(
    raft: Pick<Raft, "hasUntoldCommit" | "tellCommit">,
    clock: Clock,
    onDue: () => void,
  ) {
    this.#raft = raft;
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** A turn of the loop has ended. */
  onTurn(): void {
    if (!this.#raft.hasUntoldCommit) {
      this.#sinceMs = undefined;
      return;
    }
    this.#sinceMs ??= this.#clock.monotonicMs();
    if (this.#timer === undefined) this.#wait(COMMIT_NOTICE_MS);
  }

  /** One timer serves many writes: each would cost as much as its message. */
  #wait(delayMs: number): void {
    this.#timer = this.#clock.startTimer(delayMs, () => {
      this.#timer = undefined;
      if (this.#sinceMs === undefined) return;
      const leftMs = this.#sinceMs + COMMIT_NOTICE_MS - this.#clock.monotonicMs();
      // Whole, or what is left by rounding would take for ever to pass.
      if (leftMs > 0) return this.#wait(Math.ceil(leftMs));
      this.#raft.tellCommit();
      this.#onDue();
    });
  }

  /** No timer runs on. */
  stop(): void {
    this.#timer?.cancel();
  }
}
