/**
 * Turns of those who want to write. Transactions that write at the same time often see each other's effects, such as the
 * next rowid, and then only one of them can be committed. So on one node they go one after another; whoever takes too
 * long is overtaken, which loses nothing but the chance to be undisturbed.
 */
import type { Clock } from "../../os/clock.ts";

/** How long one may keep others waiting. */
export const TURN_MS_MAX = 5_000;

/** See the file's header. */
export class Turns {
  readonly #clock: Clock;
  /** Resolves when the last one that has asked is done, or was overtaken. */
  #last: Promise<void> = Promise.resolve();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits for a turn, as long as one takes at most. @returns what ends it; again is allowed. */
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
