/**
 * Upkeep by the leader: VACUUM (`--auto-vacuum-int`) and statistics for the query planner (`--auto-optimize-int`).
 *
 * Periods are those of the calendar, counted from 1970: the first write in a new one makes the work due. When the last one was
 * is in the replicated state. So a cluster does it once in each, and restarts do not put it off. Where leadership moves at that
 * moment, or old entries are applied again after a reboot, it may be due twice: the second time there is little to gain.
 */
import { OperatingError } from "../base/errors.ts";
import type { Clock } from "../os/clock.ts";
import type { Logger } from "../telemetry/logger.ts";
import { optimize, type Task, type Upkept, vacuum } from "./tasks.ts";
import { metricText, outcomeSamples } from "../telemetry/prometheus.ts";

/** How often it is looked whether something is due; more often where periods are short. */
const LOOK_MS_MAX = 10_000;
const LOOK_MS_MIN = 100;

/** Part of a period behind which work that has failed is tried again. */
const RETRY_SHARE = 1 / 8;

/** What is due by now, and done. */
export interface UpkeepSource extends Upkept {
  /** When the database was last written to, by the log's time (rule T1): milliseconds since 1970, 0 for never. */
  writtenMs(): number;
  /** Whether it is for this node to keep it up. */
  isLeading(): boolean;
}

interface Job {
  readonly name: "vacuum" | "optimize";
  readonly task: Task;
  readonly periodMs: number;
  /** Number of the period of the last write that was seen. */
  period: number;
  /** When it is to be done, on the monotonic clock; undefined while it is not. */
  dueMs: number | undefined;
  /** When this node has last done it, milliseconds since 1970; 0 for never. */
  lastMs: number;
  readonly counts: { done: number; needless: number; failed: number };
}

/** See the file's header. One per process. */
export class Upkeep {
  readonly #jobs: readonly Job[];
  readonly #clock: Clock;
  readonly #logger: Logger;

  /** A period of 0 is none. */
  constructor(options: {
    readonly vacuumMs: number;
    readonly optimizeMs: number;
    readonly clock: Clock;
    readonly logger: Logger;
  }) {
    const { vacuumMs, optimizeMs } = options;
    this.#jobs = [
      { name: "vacuum", task: vacuum, periodMs: vacuumMs } as const,
      { name: "optimize", task: optimize, periodMs: optimizeMs } as const,
    ].filter(({ periodMs }) => periodMs > 0).map((job) => ({
      ...job,
      period: 0,
      dueMs: undefined,
      lastMs: 0,
      counts: { done: 0, needless: 0, failed: 0 },
    }));
    this.#clock = options.clock;
    this.#logger = options.logger.forComponent("upkeep");
  }

  /** Ends when `stop` aborts. `openedMs` is what `writtenMs` was when the node was opened. */
  async run(
    source: UpkeepSource,
    { openedMs, stop }: { readonly openedMs: number; readonly stop: AbortSignal },
  ): Promise<void> {
    const jobs = this.#jobs;
    if (jobs.length === 0) return;
    for (const job of jobs) job.period = Math.floor(openedMs / job.periodMs);
    const shortestMs = Math.min(...jobs.map(({ periodMs }) => periodMs));
    const lookMs = Math.max(LOOK_MS_MIN, Math.min(LOOK_MS_MAX, shortestMs / 4));
    while (!stop.aborted) {
      for (const job of jobs) {
        this.#look(job, source);
        if (job.dueMs === undefined || job.dueMs > this.#clock.monotonicMs()) continue;
        await this.#do(job, source, stop);
      }
      await this.#rest(lookMs, stop);
    }
  }

  /** For /status, in the section `store`; those of VACUUM are rqlite's. */
  facts(): { readonly [section: string]: { readonly [name: string]: string } } {
    return Object.fromEntries(this.#jobs.map(({ name, periodMs, period, lastMs }) => [
      `auto_${name}`,
      {
        ...(lastMs === 0 ? {} : { [`last_${name}`]: new Date(lastMs).toISOString() }),
        ...(period === 0
          ? {}
          : { [`next_${name}_after`]: new Date((period + 1) * periodMs).toISOString() }),
      },
    ]));
  }

  /** For /metrics. */
  metricsText(): string {
    return metricText({
      name: "dust_upkeep_total",
      type: "counter",
      help: "Periodic VACUUM and statistics updates run by this node",
      samples: this.#jobs.flatMap(({ name, counts }) => outcomeSamples(counts, { job: name })),
    });
  }

  /** Other nodes count the periods as well, and leave the work to the leader. */
  #look(job: Job, source: UpkeepSource): void {
    const period = Math.floor(source.writtenMs() / job.periodMs);
    // Before the first write of all there was no period.
    if (period > job.period && job.period > 0) job.dueMs = this.#clock.monotonicMs();
    job.period = period;
    if (!source.isLeading()) job.dueMs = undefined;
  }

  async #do(job: Job, source: UpkeepSource, stop: AbortSignal): Promise<void> {
    const { name, task, periodMs, counts } = job;
    const startedMs = this.#clock.monotonicMs();
    job.dueMs = undefined;
    try {
      const isDone = await task(source, stop);
      counts[isDone ? "done" : "needless"] += 1;
      if (!isDone) return;
      job.lastMs = this.#clock.wallMs();
      const durationMs = Math.round(this.#clock.monotonicMs() - startedMs);
      this.#logger.info("Has done periodic upkeep", { job: name, ms: durationMs });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      const { code, message: reason } = error;
      if (stop.aborted || code === "not_leader") return;
      counts.failed += 1;
      job.dueMs = startedMs + periodMs * RETRY_SHARE;
      this.#logger.warn("Cannot do periodic upkeep, and tries again", { job: name, reason });
    }
  }

  async #rest(durationMs: number, stop: AbortSignal): Promise<void> {
    try {
      await this.#clock.sleep(durationMs, stop);
    } catch (error) {
      if (!stop.aborted) throw error;
    }
  }
}
