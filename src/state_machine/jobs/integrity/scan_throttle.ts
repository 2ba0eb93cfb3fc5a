/**
 * Throttles the integrity scan of a state file (state_scan_worker.ts) by pausing between slices of
 * work.
 *
 * Each table is read in one transaction, which stays open during pauses. Once that holds back a
 * checkpoint (D3), the pauses are postponed until the table is done.
 */
import { SCAN_SLICE_MS } from "../../shared/limits.ts";
import type { ReadGate } from "../../shared/connections/read_gate.ts";

export const SCAN_POLL_MS = 100;

export interface ScanThrottleOptions {
  /** Undefined for a file that is not written. */
  readonly gate: ReadGate | undefined;
  /** A pause is this many times as long as the work before it. */
  readonly pauseFactor: number;
  readonly isStopped: () => boolean;
  readonly nowMs: () => number;
  /** Blocks the thread for `durationMs` or until the scan is stopped. */
  readonly waitMs: (durationMs: number) => void;
}

/** One instance per scan. */
export class ScanThrottle {
  /** Pauses that were postponed. */
  owedMs = 0;
  readonly #options: ScanThrottleOptions;
  #sinceMs: number;

  constructor(options: ScanThrottleOptions) {
    this.#options = options;
    this.#sinceMs = options.nowMs();
  }

  get isStopped(): boolean {
    return this.#options.isStopped();
  }

  /**
   * Pauses if a slice of work is complete.
   * @returns false if the scan was stopped.
   */
  pauseIfDue(): boolean {
    const { gate, nowMs } = this.#options;
    if (nowMs() - this.#sinceMs >= SCAN_SLICE_MS) {
      this.pause(() => gate !== undefined && (gate.isClosed || gate.isWalHeld));
    }
    return !this.isStopped;
  }

  /** Pauses for all work so far. Outside a transaction, nothing is urgent. */
  pause(isUrgent = (): boolean => false): void {
    const { pauseFactor, nowMs, waitMs } = this.#options;
    const endMs = nowMs() + (nowMs() - this.#sinceMs) * pauseFactor + this.owedMs;
    while (nowMs() < endMs && !isUrgent() && !this.isStopped) {
      waitMs(Math.min(endMs - nowMs(), SCAN_POLL_MS));
    }
    this.#sinceMs = nowMs();
    this.owedMs = Math.max(0, endMs - this.#sinceMs);
  }

  /** Like `pauseIfDue`, but also returns false if the read gate is closed and the read must end. */
  shouldContinue(): boolean {
    return this.pauseIfDue() && this.#options.gate?.isClosed !== true;
  }
}
