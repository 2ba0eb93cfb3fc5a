/** Keeps threads for the next jobs. Starting one takes longer than a small job, and leaves memory behind. */
import type { Clock, Timer } from "./clock.ts";
import { WorkerThread } from "./deno_worker_thread.ts";
import { IdleLimit } from "./idle_limit.ts";
import type { Methods } from "./thread_channel.ts";

export class ReusedThread<Service extends Methods<Service>> {
  readonly #source: URL;
  readonly #clock: Clock;
  readonly #idleLimit = new IdleLimit();
  /** With the timers that end them. The last is used first, so that spare ones do end. */
  readonly #idle = new Map<WorkerThread<Service>, Timer>();
  /** Running threads that return to the pool after their job. `endAll` clears it. */
  readonly #busy = new Set<WorkerThread<Service>>();

  constructor(source: URL, clock: Clock) {
    this.#source = source;
    this.#clock = clock;
  }

  use<Result>(work: (thread: WorkerThread<Service>) => Promise<Result>): Promise<Result> {
    return this.finish(this.begin(), work);
  }

  /** For a job of several calls, which `finish` ends. If all threads are busy, it gets another. */
  begin(): WorkerThread<Service> {
    const idle = [...this.#idle.keys()].at(-1);
    const thread = idle === undefined ? new WorkerThread<Service>(this.#source) : this.#take(idle);
    this.#busy.add(thread);
    return thread;
  }

  /** Does the rest of a job. A failure ends its thread. */
  async finish<Result>(
    thread: WorkerThread<Service>,
    work: (thread: WorkerThread<Service>) => Promise<Result>,
  ): Promise<Result> {
    using unlessKept = new DisposableStack();
    unlessKept.use(thread);
    unlessKept.defer(() => void this.#busy.delete(thread));
    const result = await work(thread);
    if (!this.#busy.delete(thread)) return result;
    unlessKept.move();
    const end = (): void => {
      this.#idleLimit.onReached();
      this.#take(thread)[Symbol.dispose]();
    };
    this.#idle.set(thread, this.#clock.startTimer(this.#idleLimit.ms, end));
    return result;
  }

  /** Ends the idle threads now, and the others after their jobs. */
  endAll(): void {
    this.#busy.clear();
    for (const thread of this.#idle.keys()) this.#take(thread)[Symbol.dispose]();
  }

  #take(thread: WorkerThread<Service>): WorkerThread<Service> {
    this.#idle.get(thread)?.cancel();
    this.#idle.delete(thread);
    return thread;
  }
}
