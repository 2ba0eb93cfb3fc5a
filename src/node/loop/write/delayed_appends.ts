/**
 * Limits how long the Raft core delays appends (raft/replication/replication.ts): a commit index
 * that no entries follow, and entries for the followers that a quorum does not need.
 */
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { Raft } from "../../../raft/raft.ts";

/**
 * The longest delay of an append. It also bounds the extra latency of a write when a follower
 * suddenly becomes slow.
 */
export const APPEND_DELAY_MS = 20;

/** One per node. */
export class DelayedAppends {
  readonly #raft: Pick<Raft, "hasDelayed" | "flushDelayed">;
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #timer: Timer | undefined;
  /** When the Raft core began to delay appends; undefined if none is delayed. */
  #sinceMs: number | undefined;

  /** `onDue` is called when the Raft core has messages to send. */
  constructor(
    raft: Pick<Raft, "hasDelayed" | "flushDelayed">,
    clock: Clock,
    onDue: () => void,
  ) {
    this.#raft = raft;
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Called at the end of each turn of the event loop. */
  onTurn(): void {
    if (!this.#raft.hasDelayed) {
      this.#sinceMs = undefined;
      return;
    }
    this.#sinceMs ??= this.#clock.monotonicMs();
    if (this.#timer === undefined) this.#wait(APPEND_DELAY_MS);
  }

  /** One timer serves many writes: a timer per write would cost as much as the message it saves. */
  #wait(delayMs: number): void {
    this.#timer = this.#clock.startTimer(delayMs, () => {
      this.#timer = undefined;
      if (this.#sinceMs === undefined) return;
      const leftMs = this.#sinceMs + APPEND_DELAY_MS - this.#clock.monotonicMs();
      // Round up, or a fractional remainder might never elapse.
      if (leftMs > 0) return this.#wait(Math.ceil(leftMs));
      this.#raft.flushDelayed();
      this.#onDue();
    });
  }

  /** Cancels the timer. */
  stop(): void {
    this.#timer?.cancel();
  }
}
