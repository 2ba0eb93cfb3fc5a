/**
 * Re-reads the Raft log in the background at a bounded rate, so that a corrupt entry is found while
 * it can be repaired, not when a restart or a slow follower needs it.
 *
 * Applied entries are also reflected in the database. Once a newer database is durable, no node
 * needs the corrupt part of the log: a follower gets a snapshot instead. So the repair involves no
 * other node and also works in a single-node cluster. Corruption found while serving a slow
 * follower is repaired immediately.
 *
 * Unapplied entries are not scrubbed. The database itself is compared between replicas
 * (replica_watch.ts).
 */
import { runInBackground } from "../../../base/async/background.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { NodeObserver } from "../../member/node.ts";

/** Bytes read per step, which blocks the main thread for about a millisecond. */
const SCRUB_SLICE_BYTES = 64 * 1024;

/** Pause between steps, which limits the rate to 0.6 MB per second. */
export const SCRUB_SLICE_MS = 100;

/** The result of verifying a range of entries. */
export interface LogCheck {
  /** The index after the last entry read. */
  readonly to: LogIndex;
  /** Describes the corruption, with file and offset; undefined if the entries are intact. */
  readonly damage: string | undefined;
}

/** The part of the log's interface that the scrubber uses. */
export interface VerifiableLog {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /**
   * Reads entries `[from, to)`, stopping after about `sizeBytesMax`. Corruption is returned and
   * does not put the log in a failed state.
   */
  verify(
    range: { readonly from: LogIndex; readonly to: LogIndex; readonly sizeBytesMax: number },
  ): Promise<LogCheck>;
  /** Starts a new segment file for subsequent writes. */
  cut(): void;
}

export interface LogScrubberOptions {
  readonly log: VerifiableLog;
  readonly appliedIndex: () => LogIndex;
  /**
   * Makes the database durable and compacts the log up to it. May be called repeatedly, and may do
   * nothing for now.
   */
  readonly repair: () => Promise<void>;
  readonly clock: Clock;
  /** Pause before each pass over the whole log. */
  readonly intervalMs: number;
  /** Called once for each corruption found. */
  readonly onFound: (damage: string) => void;
  /** Called when a full pass after a corruption finds the log intact. */
  readonly onRepaired: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** Verifies the applied part of the log in repeated passes. One per node. */
export class LogScrubber implements NodeObserver {
  readonly #options: LogScrubberOptions;
  /** The next index to read in this pass; 0 before the pass starts. */
  #next: LogIndex = logIndex(0);
  /**
   * The end of this pass. Later entries are left to the next pass; otherwise a pass would never
   * finish under constant writes.
   */
  #end: LogIndex = logIndex(0);
  #damage: string | undefined;
  /** Corruption reported through `onLogDamaged` and not yet handled. */
  #reportedDamage: string | undefined;
  #passCount = 0;
  #timer: Timer | undefined;
  #running: Promise<void> = Promise.resolve();
  #isStepping = false;
  #isStopped = false;

  constructor(options: LogScrubberOptions) {
    this.#options = options;
  }

  /** For /status and /metrics. `passes` counts those that found the log intact. */
  status(): { readonly damage: string; readonly passes: number } {
    return { damage: this.#damage ?? "", passes: this.#passCount };
  }

  /** Schedules the first pass after one interval. */
  start(): void {
    this.#schedule(this.#options.intervalMs);
  }

  /**
   * Handles corruption that another reader found in applied entries. Ignored while a repair is in
   * progress, because the next pass finds whatever remains. Otherwise a follower that keeps
   * retrying would trigger a database copy each time.
   */
  onLogDamaged(damage: string): void {
    if (this.#damage !== undefined) return;
    this.#reportedDamage = damage;
    if (!this.#isStepping) this.#schedule(0);
  }

  /** Stops scrubbing, and waits for the read or repair in progress. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#running;
  }

  #schedule(delayMs: number): void {
    if (this.#isStopped) return;
    const { clock, onFatal } = this.#options;
    this.#timer?.cancel();
    this.#timer = clock.startTimer(this.#reportedDamage === undefined ? delayMs : 0, () => {
      this.#isStepping = true;
      this.#running = this.#step().finally(() => {
        this.#isStepping = false;
      });
      runInBackground(this.#running, onFatal);
    });
  }

  async #step(): Promise<void> {
    const { log, appliedIndex } = this.#options;
    if (this.#reportedDamage !== undefined) return await this.#onDamage(this.#reportedDamage);
    const known = logIndex(Math.min(log.lastIndex, appliedIndex()) + 1);
    if (this.#next === 0) this.#end = known;
    const from = logIndex(Math.max(this.#next, log.firstIndex));
    // A snapshot may have replaced the log in the meantime.
    const to = logIndex(Math.min(this.#end, known));
    if (from >= to) return this.#endPass();
    const check = await log.verify({ from, to, sizeBytesMax: SCRUB_SLICE_BYTES });
    if (check.damage !== undefined) return await this.#onDamage(check.damage);
    // The entries were removed during the read; leave the rest to the next pass.
    if (check.to === from) return this.#endPass();
    this.#next = check.to;
    this.#schedule(SCRUB_SLICE_MS);
  }

  #endPass(): void {
    this.#next = logIndex(0);
    this.#passCount += 1;
    if (this.#damage !== undefined) {
      this.#damage = undefined;
      this.#options.onRepaired();
    }
    this.#schedule(this.#options.intervalMs);
  }

  async #onDamage(damage: string): Promise<void> {
    this.#reportedDamage = undefined;
    if (this.#damage !== damage) this.#options.onFound(damage);
    this.#damage = damage;
    this.#options.log.cut();
    await this.#options.repair();
    this.#next = logIndex(0);
    this.#schedule(this.#options.intervalMs);
  }
}
