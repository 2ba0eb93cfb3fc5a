/**
 * Limits how often a follower applies, to form larger batches. A batch costs two thread switches and
 * a transaction regardless of its size. The leader responds to writing clients, so on a follower only
 * reads that need an index wait for apply. The first entries after a pause are not delayed.
 */
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { Entry } from "../../../raft/types.ts";

/** The delay ends when either the time limit or the size limit is reached. */
export const APPLY_DELAY_MS = 50;
export const APPLY_DELAY_BYTES_MAX = 64 * 1024;

/** One per node. */
export class ApplyDelay {
  readonly #clock: Clock;
  readonly #onOver: () => void;
  /** Runs for APPLY_DELAY_MS after a batch. New entries are delayed while it runs. */
  #timer: Timer | undefined;
  #bytes = 0;
  /** Whether committed entries are being delayed. */
  isHolding = false;

  /** `onOver` is called when the delay expires. */
  constructor(clock: Clock, onOver: () => void) {
    this.#clock = clock;
    this.#onOver = onOver;
  }

  /**
   * Starts or continues the delay for `entries`. A configuration change ends it, because later
   * changes may build on it (durable commit index, D2).
   */
  onAdded(entries: readonly Entry[]): void {
    if (this.#timer === undefined) return this.#arm();
    if (!this.isHolding) this.#bytes = 0;
    this.isHolding = true;
    for (const { size, kind } of entries) {
      this.#bytes += size;
      if (kind === "conf_change" || this.#bytes > APPLY_DELAY_BYTES_MAX) this.isHolding = false;
    }
  }

  /** Ends the delay and cancels its timer. */
  end(): void {
    this.isHolding = false;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #arm(): void {
    this.#timer = this.#clock.startTimer(APPLY_DELAY_MS, () => {
      this.#timer = undefined;
      if (!this.isHolding) return;
      this.isHolding = false;
      this.#arm();
      this.#onOver();
    });
  }
}
