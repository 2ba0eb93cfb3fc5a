/**
 * The system clock. A timer keeps the process alive until it fires or is canceled. A delay beyond
 * the range of setTimeout (2^31 ms) fails an assertion instead of being truncated silently.
 */
import { clearImmediate, setImmediate } from "node:timers";
import { assert } from "../errors/assert.ts";
import type { Clock, Timer } from "./clock.ts";

const DELAY_MS_MAX = 0x7fff_ffff;

export class DenoClock implements Clock {
  readonly isZoneUtc: boolean;

  /** The process itself always runs in UTC; see deno_time_zone.ts. */
  constructor({ isZoneUtc } = { isZoneUtc: true }) {
    this.isZoneUtc = isZoneUtc;
  }

  monotonicMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  startTimer(delayMs: number, callback: () => void): Timer {
    assert(delayMs >= 0 && delayMs <= DELAY_MS_MAX, "DenoClock.startTimer: delay out of range");
    const id = setTimeout(callback, Math.ceil(delayMs));
    return { cancel: () => clearTimeout(id) };
  }

  atEndOfTurn(callback: () => void): Timer {
    const id = setImmediate(callback);
    return { cancel: () => clearImmediate(id) };
  }

  sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    if (signal?.aborted) {
      reject(signal.reason);
      return promise;
    }
    const onAbort = (): void => {
      timer.cancel();
      reject(signal?.reason);
    };
    const timer = this.startTimer(delayMs, () => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    });
    signal?.addEventListener("abort", onAbort, { once: true });
    return promise;
  }
}
