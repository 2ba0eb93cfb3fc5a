/**
 * When a scan of a state file goes on, rests and ends (state_scan_worker.ts). A table is read in one transaction,
 * rests included, so a rest ends when the writer waits for readers (rule D3): behind a slice that took the disk
 * a second it would last for nine.
 */
import { SCAN_REST_FACTOR, SCAN_SLICE_MS, WAL_GATE_RETRY_MS } from "../limits.ts";
import type { ReadGate } from "../reader/read_gate.ts";

/** What the pace needs. */
export interface ScanPaceOptions {
  readonly gate: ReadGate;
  readonly isStopped: () => boolean;
  readonly nowMs: () => number;
  /** Blocks the thread for so long, or until the scan is stopped. */
  readonly waitMs: (durationMs: number) => void;
}

/** See the file's header. One per scan. */
export class ScanPace {
  /** Without rests: what it reads is too much to be read between two checkpoints otherwise. */
  isHurried = false;
  readonly #options: ScanPaceOptions;
  #sinceMs: number;

  constructor(options: ScanPaceOptions) {
    this.#options = options;
    this.#sinceMs = options.nowMs();
  }

  get isStopped(): boolean {
    return this.#options.isStopped();
  }

  /** Rests when it is time to. @returns whether the scan goes on. */
  rest(): boolean {
    const { gate, nowMs, waitMs } = this.#options;
    const tookMs = nowMs() - this.#sinceMs;
    if (!this.isHurried && tookMs >= SCAN_SLICE_MS) {
      const endMs = nowMs() + tookMs * SCAN_REST_FACTOR;
      for (let leftMs = endMs - nowMs(); leftMs > 0; leftMs = endMs - nowMs()) {
        if (gate.isClosed || this.isStopped) break;
        waitMs(Math.min(leftMs, WAL_GATE_RETRY_MS));
      }
      this.#sinceMs = nowMs();
    }
    return !this.isStopped;
  }

  /** As `rest`. @returns whether the read goes on, too. */
  mayGoOn(): boolean {
    return this.rest() && !this.#options.gate.isClosed;
  }
}
