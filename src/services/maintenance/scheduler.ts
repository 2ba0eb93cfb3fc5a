/**
 * Schedules periodic maintenance on the leader: VACUUM (`--auto-vacuum-int`) and query planner
 * statistics (`--auto-optimize-int`).
 *
 * Periods are aligned to the Unix epoch, and the first write in a new period makes a job due. The
 * time of the last write is stored in the replicated database, so a cluster runs each job once per
 * period, and restarts do not postpone it. A job can become due twice if leadership changes at that
 * moment, or if old entries are reapplied after a reboot; the second run then finds little to do.
 */
import { failureOf, OperatingError } from "../../base/errors/errors.ts";
import { type Clock, sleepOrStop } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { type MaintainedDatabase, optimize, type Task, vacuum } from "./tasks.ts";
import { metricText, outcomeSamples } from "../../base/telemetry/prometheus.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/** Bounds of the interval for checking whether a job is due, a quarter of the shortest period. */
const POLL_MS_MAX = 10_000;
const POLL_MS_MIN = 100;

/** A failed job is retried after this fraction of its period. */
const RETRY_SHARE = 1 / 8;

/** The database, and the node state that decides when a job is due. */
export interface MaintenanceSource extends MaintainedDatabase {
  /** Time of the last write, in replicated time (T1): Unix milliseconds, or 0 if there was none. */
  writtenMs(): number;
  /** Whether this node is the leader, and so runs the jobs. */
  isLeading(): boolean;
  /** The named databases that were written after `index`, and the index to pass next time. */
  writtenAfter?(
    index: number,
  ): { readonly databases: readonly MaintainedDatabase[]; readonly index: number };
}

interface Job {
  readonly name: "vacuum" | "optimize";
  readonly task: Task;
  readonly periodMs: number;
  /** Number of the period that contains the last observed write. */
  period: number;
  /** When the job is due, on the monotonic clock; undefined if it is not scheduled. */
  dueMs: number | undefined;
  /** When this node last completed the job, in Unix milliseconds; 0 if never. */
  lastMs: number;
  /** The named databases are done up to this entry. */
  index: number;
  readonly counts: { done: number; needless: number; failed: number };
}

/** Runs the maintenance jobs when they are due. One per process. */
export class MaintenanceScheduler {
  readonly #jobs: readonly Job[];
  readonly #clock: Clock;
  readonly #logger: Logger;

  /** A period of 0 disables the job. */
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
      index: 0,
      counts: { done: 0, needless: 0, failed: 0 },
    }));
    this.#clock = options.clock;
    this.#logger = options.logger.forComponent("upkeep");
  }

  /** Runs until `stop` aborts. `openedMs` is the value of `writtenMs` when the node was opened. */
  async run(
    source: MaintenanceSource,
    { openedMs, stop }: { readonly openedMs: number; readonly stop: AbortSignal },
  ): Promise<void> {
    const jobs = this.#jobs;
    if (jobs.length === 0) return;
    for (const job of jobs) job.period = Math.floor(openedMs / job.periodMs);
    const shortestMs = Math.min(...jobs.map(({ periodMs }) => periodMs));
    const pollMs = Math.max(POLL_MS_MIN, Math.min(POLL_MS_MAX, shortestMs / 4));
    while (!stop.aborted) {
      for (const job of jobs) {
        this.#updateDue(job, source);
        if (job.dueMs === undefined || job.dueMs > this.#clock.monotonicMs()) continue;
        await this.#runJob(job, source, stop);
      }
      await sleepOrStop(this.#clock, pollMs, stop);
    }
  }

  /** Fields for the `store` section of /status. The VACUUM fields are named as in rqlite. */
  status(): { readonly [section: string]: { readonly [name: string]: string } } {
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

  /** Followers track the period too, but only the leader runs the job. */
  #updateDue(job: Job, source: MaintenanceSource): void {
    const period = Math.floor(source.writtenMs() / job.periodMs);
    // Period 0 means that the database had never been written; its first write triggers nothing.
    if (period > job.period && job.period > 0) job.dueMs = this.#clock.monotonicMs();
    job.period = period;
    if (!source.isLeading()) job.dueMs = undefined;
  }

  async #runJob(job: Job, source: MaintenanceSource, stop: AbortSignal): Promise<void> {
    const { name, periodMs, counts } = job;
    const startedMs = this.#clock.monotonicMs();
    job.dueMs = undefined;
    try {
      const isDone = await runOnAll(job, source, stop);
      counts[isDone ? "done" : "needless"] += 1;
      if (!isDone) return;
      job.lastMs = this.#clock.wallMs();
      const durationMs = Math.round(this.#clock.monotonicMs() - startedMs);
      EXPVAR.store[`num_auto_${name}s`] += 1;
      EXPVAR.store[`auto_${name}_duration`] = durationMs;
      this.#logger.info("Periodic maintenance completed", { job: name, ms: durationMs });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      const { code, message: reason } = error;
      if (stop.aborted || code === "not_leader") return;
      counts.failed += 1;
      EXPVAR.store[`num_auto_${name}s_failed`] += 1;
      job.dueMs = startedMs + periodMs * RETRY_SHARE;
      this.#logger.warn("Periodic maintenance failed; will retry", { job: name, reason });
    }
  }
}

/** A failure in one database is reported after the others are done. */
async function runOnAll(job: Job, source: MaintenanceSource, stop: AbortSignal): Promise<boolean> {
  const { databases = [], index = 0 } = source.writtenAfter?.(job.index) ?? {};
  let isDone = false;
  let failure: OperatingError | undefined;
  for (const database of [source, ...databases]) {
    const failed = await failureOf(
      job.task(database, stop).then((hasWorked) => isDone ||= hasWorked),
    );
    failure ??= failed;
    if (stop.aborted || !source.isLeading()) break;
  }
  if (failure !== undefined) throw failure;
  if (!stop.aborted && source.isLeading()) job.index = index;
  return isDone;
}
