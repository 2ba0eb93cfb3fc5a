/**
 * Makes the interactive write transactions on one node take turns. Concurrent transactions often
 * conflict, for example over the next rowid, and then only one can commit. A transaction that takes
 * too long loses its turn. That is safe: it only becomes more likely to conflict.
 */
import type { Clock } from "../../os/clock.ts";

/** How long one transaction may block the others. */
export const TURN_MS_MAX = 5_000;

/** A first-in, first-out advisory lock that expires after TURN_MS_MAX. */
export class WriteTurns {
  readonly #clock: Clock;
  /** Resolves when the most recently requested turn ends or expires. */
  #last: Promise<void> = Promise.resolve();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits up to TURN_MS_MAX for a turn. @returns an idempotent function that ends the turn. */
  async take(): Promise<() => void> {
    const before = this.#last;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#last = promise;
    const late = Promise.withResolvers<void>();
    const waiting = this.#clock.startTimer(TURN_MS_MAX, late.resolve);
    await Promise.race([before, late.promise]);
    waiting.cancel();
    const timer = this.#clock.startTimer(TURN_MS_MAX, resolve);
    return () => {
      timer.cancel();
      resolve();
    };
  }
}
