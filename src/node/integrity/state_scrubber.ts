/**
 * Re-reads the database file in the background at a bounded rate, so that a corrupt page is found
 * before a query or a restart needs it. The scan also compares indexes with their tables, which the
 * replicas' digests do not cover.
 *
 * A corrupt durable copy is replaced by a new one. A corrupt live file on disk stops the node if
 * the cluster has the same content; the next start re-seeds it from the leader (quarantine, V2). In
 * a single-node cluster, or while other nodes are re-seeding, the node reports the corruption and
 * keeps running. Intact data stays readable, and the operator chooses between REINDEX and restoring
 * a backup.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import { scanMetricsText } from "../status/node_metrics.ts";
import type { StateScan } from "../ports.ts";

/** Pause after a scan, in scrub intervals: a scan costs far more than a pass over the log. */
const SCAN_PAUSE_INTERVALS = 30;

/** Pause before scanning the copy that replaced a corrupt one. */
export const RESCAN_DELAY_MS = 5_000;

export interface StateScrubberOptions {
  /** See `StateMachinePort.scan`. */
  readonly scan: () => Promise<StateScan | undefined>;
  /** Makes a new durable copy. May do nothing for now. */
  readonly replaceCopy: () => Promise<void>;
  /** Exits the process, because the live file is corrupt and other nodes have its content. */
  readonly discardState: (damage: string) => void;
  /** Whether other nodes have the database and can spare this node during quarantine (V2). */
  readonly mayDiscardState: () => Promise<boolean>;
  readonly clock: Clock;
  /** Delay before the first scan. Later scans are SCAN_PAUSE_INTERVALS times as far apart. */
  readonly intervalMs: number;
  /** Called once for each corruption found. */
  readonly onFound: (damage: string) => void;
  /** Called when a full scan after a corruption finds the file intact. */
  readonly onRepaired: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** Schedules scans of the database file and handles their results. One per node. */
export class StateScrubber {
  readonly #options: StateScrubberOptions;
  readonly #pauseMs: number;
  #damage: string | undefined;
  #passCount = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: StateScrubberOptions) {
    this.#options = options;
    this.#pauseMs = SCAN_PAUSE_INTERVALS * options.intervalMs;
  }

  /** For /status. */
  status(): { readonly damage: string; readonly passes: number } {
    return { damage: this.#damage ?? "", passes: this.#passCount };
  }

  /** For /metrics. */
  metricsText(): string {
    return scanMetricsText({ isDamaged: this.#damage !== undefined, passCount: this.#passCount });
  }

  /** Schedules the first scan after one interval. */
  start(): void {
    this.#schedule(this.#options.intervalMs);
  }

  /** Schedules no more scans. The state machine aborts a running scan when it closes. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #schedule(delayMs: number): void {
    if (this.#isStopped) return;
    this.#timer = this.#options.clock.startTimer(delayMs, () => {
      runInBackground(this.#step(), this.#options.onFatal);
    });
  }

  async #step(): Promise<void> {
    const scan = await this.#options.scan();
    if (this.#isStopped) return;
    if (scan?.damage !== undefined) return await this.#onDamage({ ...scan, damage: scan.damage });
    if (scan?.isComplete === true) this.#onIntact();
    this.#schedule(this.#pauseMs);
  }

  #onIntact(): void {
    this.#passCount += 1;
    if (this.#damage === undefined) return;
    this.#damage = undefined;
    this.#options.onRepaired();
  }

  async #onDamage(scan: StateScan & { readonly damage: string }): Promise<void> {
    const { onFound, mayDiscardState, replaceCopy, discardState } = this.#options;
    const damage = `${scan.path}: ${scan.damage}`;
    if (this.#damage !== damage) onFound(damage);
    this.#damage = damage;
    if (!scan.isCopy) {
      return await mayDiscardState() ? discardState(damage) : this.#schedule(this.#pauseMs);
    }
    try {
      await replaceCopy();
    } catch (error) {
      // No leader or no free space: retry after the next scan.
      if (!(error instanceof OperatingError)) throw error;
    }
    this.#schedule(RESCAN_DELAY_MS);
  }
}
