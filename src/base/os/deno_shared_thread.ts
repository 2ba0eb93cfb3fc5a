/** Runs many short jobs on one thread, in turn. Starting a thread for each would take longer than the jobs. */
import type { Clock } from "./clock.ts";
import { ReusedThread } from "./deno_reused_thread.ts";
import type { ArgumentOf, ResultOf } from "./thread_channel.ts";
import { TaskQueue } from "../async/task_queue.ts";

export class SharedThread<Run extends (job: never) => unknown> {
  readonly #thread: ReusedThread<{ readonly run: Run }>;
  readonly #jobs = new TaskQueue();

  /** @param source an entry point with the method `run`. */
  constructor(source: URL, clock: Clock) {
    this.#thread = new ReusedThread(source, clock);
  }

  run(job: ArgumentOf<Run>): Promise<ResultOf<Run>> {
    return this.#jobs.run(() => this.runAlone(job));
  }

  /** For a long job, which neither waits for the others nor holds them up. */
  runAlone(job: ArgumentOf<Run>): Promise<ResultOf<Run>> {
    return this.#thread.use((thread) => thread.call("run", job));
  }

  endAll(): void {
    this.#thread.endAll();
  }
}
