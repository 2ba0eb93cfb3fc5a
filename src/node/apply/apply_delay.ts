/**
 * How long a follower lets committed entries gather before it applies them. Its leader answers the clients, so
 * nobody waits for them here but reads that ask for an index; and a batch costs two switches of threads and a
 * transaction, whatever its size.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entry } from "../../raft/types.ts";

/** The longest that committed entries wait, and the most that wait: what is reached first ends it. */
export const APPLY_DELAY_MS = 10;
export const APPLY_DELAY_BYTES_MAX = 64 * 1024;

/** See the file's header. One per node. */
export class ApplyDelay {
  readonly #clock: Clock;
  readonly #onOver: () => void;
  #timer: Timer | undefined;
  #bytes = 0;

  /** `onOver` is called when entries have waited long enough. */
  constructor(clock: Clock, onOver: () => void) {
    this.#clock = clock;
    this.#onOver = onOver;
  }

  /** Whether what is committed waits for more. */
  get isRunning(): boolean {
    return this.#timer !== undefined;
  }

  /** `entries` have come, which may wait. Others may build on a configuration: it is applied at once (rule D2). */
  onAdded(entries: readonly Entry[]): void {
    if (this.#timer === undefined) {
      this.#bytes = 0;
      this.#timer = this.#clock.startTimer(APPLY_DELAY_MS, () => {
        this.#timer = undefined;
        this.#onOver();
      });
    }
    for (const { size, kind } of entries) {
      this.#bytes += size;
      if (kind === "conf_change" || this.#bytes > APPLY_DELAY_BYTES_MAX) return this.end();
    }
  }

  /** Nothing waits any longer, and no timer runs on. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
