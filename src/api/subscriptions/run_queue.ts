/**
 * Decides when live queries run, so that they take a bounded share of the node. Writes that arrive
 * while a query waits cost it no further run.
 *
 * Quick queries run in groups, and slow ones one at a time beside them. Each lane then pauses in
 * proportion to the time that it took.
 */
import { runInBackground } from "../../base/async/background.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { Clock } from "../../base/os/clock.ts";
import { RETRY_MS } from "./limits.ts";

/** A run that takes longer makes its query slow, until a run is quick again. */
const QUICK_MS_MAX = 25;

const QUICK = { groupSize: 32, pauseFactor: 1 } as const;
const SLOW = { groupSize: 1, pauseFactor: 2 } as const;

/** Also the shortest interval between two results of a query. */
const PAUSE_MS_MIN = 5;

export interface Job {
  /** Set by the queue. */
  isSlow: boolean;
  /** Never rejects. @returns false if the node could not serve it. */
  run(): Promise<boolean>;
}

interface Lane {
  readonly groupSize: number;
  readonly pauseFactor: number;
  readonly jobs: Set<Job>;
  isWorking: boolean;
}

export class RunQueue {
  readonly #clock: Clock;
  readonly #quick: Lane = { ...QUICK, jobs: new Set(), isWorking: false };
  readonly #slow: Lane = { ...SLOW, jobs: new Set(), isWorking: false };
  runCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs the job once, some time after this call. */
  add(job: Job): void {
    const lane = job.isSlow ? this.#slow : this.#quick;
    lane.jobs.add(job);
    if (lane.isWorking) return;
    lane.isWorking = true;
    runInBackground(this.#work(lane), requestFailure);
  }

  async #work(lane: Lane): Promise<void> {
    const clock = this.#clock;
    // The jobs that the same write concerns form one group.
    await undefined;
    try {
      while (lane.jobs.size > 0) {
        const group = [...lane.jobs.values().take(lane.groupSize)];
        const startedMs = clock.monotonicMs();
        const isServed = await this.#runGroup(group, lane);
        const pauseMs = (clock.monotonicMs() - startedMs) * lane.pauseFactor;
        await clock.sleep(Math.max(pauseMs, isServed ? PAUSE_MS_MIN : RETRY_MS));
      }
    } finally {
      lane.isWorking = false;
    }
  }

  /** The quick lane does not wait for jobs that turn out to be slow. */
  async #runGroup(group: readonly Job[], lane: Lane): Promise<boolean> {
    const running = new Set(group);
    const { promise: overdue, resolve } = Promise.withResolvers<boolean[]>();
    const timer = this.#clock.startTimer(QUICK_MS_MAX, () => {
      for (const job of running) job.isSlow = true;
      if (lane === this.#quick) resolve([]);
    });
    this.runCount += group.length;
    const runs = group.map((job) => {
      lane.jobs.delete(job);
      job.isSlow = false;
      return job.run().finally(() => running.delete(job));
    });
    const outcomes = await Promise.race([Promise.all(runs), overdue]);
    timer.cancel();
    return !outcomes.includes(false);
  }
}
