/** The two threads that turn a file into the database, for a load or a restore. */
import type { Clock, Timer } from "../../os/clock.ts";
import { runOnThread, WorkerThread } from "../../os/deno_worker_thread.ts";
import type { install, InstallJob, InstallReply } from "./install_worker.ts";
import type { PrepareJob, PrepareReply } from "./prepare_messages.ts";
import type { prepare, PrepareService } from "./prepare_worker.ts";

const PREPARE_WORKER = new URL("./prepare_worker.ts", import.meta.url);

const IDLE_MS_MAX = 10_000;

/** Keeps one thread for the next job, because starting it takes longer than a small fork. */
export class PrepareThreads {
  readonly #clock: Clock;
  #idle: { readonly thread: WorkerThread<PrepareService>; readonly timer: Timer } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async use<Result>(
    work: (thread: WorkerThread<PrepareService>) => Promise<Result>,
  ): Promise<Result> {
    using unlessDone = new DisposableStack();
    const thread = unlessDone.use(
      this.#takeIdle() ?? new WorkerThread<PrepareService>(PREPARE_WORKER),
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

  #takeIdle(): WorkerThread<PrepareService> | undefined {
    const idle = this.#idle;
    this.#idle = undefined;
    idle?.timer.cancel();
    return idle?.thread;
  }
}

/** @throws {OperatingError} which says what is wrong with the file. */
export function prepareOnThread(job: PrepareJob): Promise<PrepareReply> {
  return runOnThread<typeof prepare>(PREPARE_WORKER, job);
}

/** @throws {OperatingError} no generation is left then. */
export function installOnThread(job: InstallJob): Promise<InstallReply> {
  return runOnThread<typeof install>(new URL("./install_worker.ts", import.meta.url), job);
}
