/** Keeps one thread for the next job, because starting it takes longer than a small job. */
import type { Clock, Timer } from "./clock.ts";
import { WorkerThread } from "./deno_worker_thread.ts";
import type { Methods } from "./thread_channel.ts";

const IDLE_MS_MAX = 10_000;

export class ReusedThread<Service extends Methods<Service>> {
  readonly #source: URL;
  readonly #clock: Clock;
  #idle: { readonly thread: WorkerThread<Service>; readonly timer: Timer } | undefined;

  constructor(source: URL, clock: Clock) {
    this.#source = source;
    this.#clock = clock;
  }

  /** A job that comes while the thread is busy gets another. A failure ends its thread. */
  async use<Result>(
    work: (thread: WorkerThread<Service>) => Promise<Result>,
  ): Promise<Result> {
    using unlessDone = new DisposableStack();
    const thread = unlessDone.use(
      this.#takeIdle() ?? new WorkerThread<Service>(this.#source),
    );
    const result = await work(thread);
    unlessDone.move();
    this.endIdle();
    this.#idle = { thread, timer: this.#clock.startTimer(IDLE_MS_MAX, () => this.endIdle()) };
    return result;
  }

  endIdle(): void {
    this.#takeIdle()?.[Symbol.dispose]();
  }

  #takeIdle(): WorkerThread<Service> | undefined {
    const idle = this.#idle;
    this.#idle = undefined;
    idle?.timer.cancel();
    return idle?.thread;
  }
}
