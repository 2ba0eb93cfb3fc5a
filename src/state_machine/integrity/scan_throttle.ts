/**
 * Throttles the integrity scan of a state file (state_scan_worker.ts) by pausing between slices of
 * work.
 *
 * Each table is read in one transaction, which stays open during pauses. A pause therefore ends as
 * soon as the writer waits for readers because of the WAL size limit (D3). Otherwise a slice that
 * took one second of disk time would block the writer for nine.
 */
import { SCAN_PAUSE_FACTOR, SCAN_SLICE_MS, WAL_GATE_RETRY_MS } from "../limits.ts";
import type { ReadGate } from "../reader/read_gate.ts";

export interface ScanThrottleOptions {
  readonly gate: ReadGate;
  readonly isStopped: () => boolean;
  readonly nowMs: () => number;
  /** Blocks the thread for `durationMs` or until the scan is stopped. */
  readonly waitMs: (durationMs: number) => void;
}

/** One instance per scan. */
export class ScanThrottle {
  /** Disables pauses, for a table that is otherwise too large to read between two checkpoints. */
  isUnthrottled = false;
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
    const { gate, nowMs, waitMs } = this.#options;
    const tookMs = nowMs() - this.#sinceMs;
    if (!this.isUnthrottled && tookMs >= SCAN_SLICE_MS) {
      const endMs = nowMs() + tookMs * SCAN_PAUSE_FACTOR;
      for (let leftMs = endMs - nowMs(); leftMs > 0; leftMs = endMs - nowMs()) {
        if (gate.isClosed || this.isStopped) break;
        waitMs(Math.min(leftMs, WAL_GATE_RETRY_MS));
      }
      this.#sinceMs = nowMs();
    }
    return !this.isStopped;
  }

  /** Like `pauseIfDue`, but also returns false if the read gate is closed and the read must end. */
  shouldContinue(): boolean {
    return this.pauseIfDue() && !this.#options.gate.isClosed;
  }
}
