/**
 * Re-reads the database file in the background at a bounded rate, so that a corrupt page is found
 * before a query or a restart needs it. The scan also compares indexes with their tables, which the
 * replicas' digests do not cover.
 *
 * A corrupt durable copy is replaced by a new one. damage_watch.ts deals with a corrupt live file.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { unlessFailed } from "../../../base/errors/errors.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { StateScan } from "../../ports/integrity.ts";

/** Pause after a scan, in scrub intervals: a scan costs far more than a pass over the log. */
const SCAN_PAUSE_INTERVALS = 30;

/** Pause before scanning the copy that replaced a corrupt one. */
export const RESCAN_DELAY_MS = 5_000;

export interface StateScrubberOptions {
  /** See `StateMachinePort.scan`. */
  readonly scan: () => Promise<StateScan | undefined>;
  /** How long ago the whole file was last found intact, if this process has. */
  readonly verifiedAgeMs: () => number | undefined;
  /** What is known to be wrong with the live files. */
  readonly liveDamage?: () => string | undefined;
  /** Makes a new durable copy. May do nothing for now. */
  readonly replaceCopy: () => Promise<void>;
  /** Called after each scan of the default database's live file that was complete or has found damage. */
  readonly onLiveScanned: (damage: string | undefined) => void;
  readonly clock: Clock;
  /** Delay before the first scan. Later scans are SCAN_PAUSE_INTERVALS times as far apart. */
  readonly intervalMs: number;
  /** Called once for each corruption found in a copy. */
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

  /** For /status and /metrics. */
  status(): {
    readonly damage: string;
    readonly passes: number;
    readonly verified_age_seconds: number;
  } {
    const age = ageSeconds(this.#options.verifiedAgeMs());
    return {
      damage: this.#damage ?? this.#options.liveDamage?.() ?? "",
      passes: this.#passCount,
      verified_age_seconds: age,
    };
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
    if (scan?.isCopy && scan.damage !== undefined) {
      return await this.#replaceCopy(`${scan.path}: ${scan.damage}`);
    }
    if (scan?.isCopy === false && (scan.isComplete || scan.damage !== undefined)) {
      this.#options.onLiveScanned(scan.damage);
    }
    if (scan?.isComplete === true) this.#onIntact();
    this.#schedule(Math.max(this.#pauseMs, scan?.owedMs ?? 0));
  }

  #onIntact(): void {
    this.#passCount += 1;
    if (this.#damage === undefined) return;
    this.#damage = undefined;
    this.#options.onRepaired();
  }

  async #replaceCopy(damage: string): Promise<void> {
    const { onFound, replaceCopy } = this.#options;
    if (this.#damage !== damage) onFound(damage);
    this.#damage = damage;
    // Without a leader or free space, it is retried after the next scan.
    await unlessFailed(replaceCopy());
    this.#schedule(RESCAN_DELAY_MS);
  }
}

/** An age for /status and /metrics. */
export function ageSeconds(ageMs: number | undefined): number {
  return ageMs === undefined ? -1 : Math.round(ageMs / 1000);
}
