/**
 * Delays apply on a follower to form larger batches. A batch costs two thread switches and a
 * transaction regardless of its size. The leader responds to writing clients, so on a follower only
 * reads that need an index wait for apply.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entry } from "../../raft/types.ts";

/** The delay ends when no entries have been committed for this long. */
export const APPLY_DELAY_MS = 10;

/** While entries keep arriving, the delay ends at the first of these limits. */
export const APPLY_DELAY_MS_MAX = 50;
export const APPLY_DELAY_BYTES_MAX = 64 * 1024;

/** One per node. */
export class ApplyDelay {
  readonly #clock: Clock;
  readonly #onOver: () => void;
  #timer: Timer | undefined;
  #bytes = 0;
  #startedMs = 0;
  #lastAddedMs = 0;

  /** `onOver` is called when the delay expires. */
  constructor(clock: Clock, onOver: () => void) {
    this.#clock = clock;
    this.#onOver = onOver;
  }

  /** Whether committed entries are being delayed. */
  get isRunning(): boolean {
    return this.#timer !== undefined;
  }

  /**
   * Starts or continues the delay for `entries`. A configuration change ends it, because later
   * changes may build on it (durable commit index, D2).
   */
  onAdded(entries: readonly Entry[]): void {
    this.#lastAddedMs = this.#clock.monotonicMs();
    if (this.#timer === undefined) {
      this.#bytes = 0;
      this.#startedMs = this.#lastAddedMs;
      this.#wait(APPLY_DELAY_MS);
    }
    for (const { size, kind } of entries) {
      this.#bytes += size;
      if (kind === "conf_change" || this.#bytes > APPLY_DELAY_BYTES_MAX) return this.end();
    }
  }

  #wait(delayMs: number): void {
    this.#timer = this.#clock.startTimer(delayMs, () => {
      const endMs = Math.min(
        this.#lastAddedMs + APPLY_DELAY_MS,
        this.#startedMs + APPLY_DELAY_MS_MAX,
      );
      const leftMs = Math.floor(endMs - this.#clock.monotonicMs());
      if (leftMs > 0) return this.#wait(leftMs);
      this.#timer = undefined;
      this.#onOver();
    });
  }

  /** Ends the delay and cancels its timer. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
