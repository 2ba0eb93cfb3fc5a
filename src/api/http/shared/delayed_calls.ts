/**
 * Cheap timeouts that are almost always canceled, used to detect slow requests, bodies and readers.
 * They share one timer and never read the clock, because a timer or a clock read per request would
 * cost more than the rest of the request's bookkeeping.
 *
 * Invariant: the timer runs while any call is pending. It lasts one delay, then runs the calls that
 * were pending when it started.
 */
import { InFlightMap } from "../../../base/collections/in_flight_map.ts";
import type { Clock } from "../../../base/os/clock.ts";

/** A set of pending calls that share one delay. */
export class DelayedCalls {
  readonly #clock: Clock;
  readonly #delayMs: number;
  /** In insertion order. */
  readonly #waiting = new InFlightMap<() => void>();
  #lastNumber = 0;
  /** The newest call at the time the timer started. */
  #dueNumber = 0;
  #armed = false;

  constructor(options: { readonly clock: Clock; readonly delayMs: number }) {
    this.#clock = options.clock;
    this.#delayMs = options.delayMs;
  }

  /**
   * Calls `callback` after one to two delays, unless canceled. The callback must not throw.
   * @returns the call's number, starting at 1.
   */
  add(callback: () => void): number {
    this.#lastNumber += 1;
    this.#waiting.set(this.#lastNumber, callback);
    if (!this.#armed) this.#arm();
    return this.#lastNumber;
  }

  /** Cancels a call. @returns false if it has already run. */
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
