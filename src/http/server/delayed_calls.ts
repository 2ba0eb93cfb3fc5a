/**
 * Callbacks that are due after some delay and are nearly always cancelled before: the watch on slow requests, bodies and
 * readers. One timer serves all of them and no clock is read, because either would cost more than the request's own
 * bookkeeping.
 *
 * Invariant: while any call waits, the timer runs. It lasts one delay, and calls those that were there when it began.
 */
import { InFlightMap } from "../../base/in_flight_map.ts";
import type { Clock } from "../../os/clock.ts";

/** Calls with one common delay. */
export class DelayedCalls {
  readonly #clock: Clock;
  readonly #delayMs: number;
  /** In the order in which they came. */
  readonly #waiting = new InFlightMap<() => void>();
  #lastNumber = 0;
  /** The last one that was there when the timer began. */
  #dueNumber = 0;
  #armed = false;

  constructor(options: { readonly clock: Clock; readonly delayMs: number }) {
    this.#clock = options.clock;
    this.#delayMs = options.delayMs;
  }

  /**
   * Calls `callback` after the delay, or up to twice as long, unless cancelled. It must not throw.
   * @returns the call's number, from 1 on.
   */
  add(callback: () => void): number {
    this.#lastNumber += 1;
    this.#waiting.set(this.#lastNumber, callback);
    if (!this.#armed) this.#arm();
    return this.#lastNumber;
  }

  /** The call will not come any more. @returns false when it already has. */
  cancel(number: number): boolean {
    return this.#waiting.delete(number);
  }

  #arm(): void {
    this.#armed = true;
    this.#dueNumber = this.#lastNumber;
    this.#clock.startTimer(this.#delayMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const dueNumber = this.#dueNumber;
    for (;;) {
      const { oldest } = this.#waiting;
      if (oldest === undefined || oldest.number > dueNumber) break;
      this.#waiting.delete(oldest.number);
      oldest.item();
    }
    this.#armed = this.#waiting.size > 0;
    if (this.#armed) this.#arm();
  }
}
