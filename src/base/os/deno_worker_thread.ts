/**
 * The one way to call a thread; only the writer has its own. An entry point, named
 * `*_worker.ts`, offers methods with `serveThread`, or a single job with `serveJob`.
 *
 * A thread that runs SQLite cannot take messages meanwhile, and terminating it does not stop a
 * statement. Such work is canceled through shared memory, as with `JobControl`.
 */
import { FatalError } from "../errors/errors.ts";
import { endWorker, openParentPort, startWorker, threadName } from "./deno_thread_life.ts";
import {
  type ArgumentOf,
  type Methods,
  type ResultOf,
  ThreadChannel,
  type ThreadChannelOptions,
} from "./thread_channel.ts";

/** The service of a thread that is never called. */
export type NoMethods = Record<never, never>;

/** The main thread's handle on a worker thread. */
export class WorkerThread<Remote extends Methods<Remote>, Local extends Methods<Local> = NoMethods>
  extends ThreadChannel<Remote, Local>
  implements Disposable {
  readonly #worker: Worker;

  constructor(source: URL, options: Partial<ThreadChannelOptions<Local>> = {}) {
    const worker = startWorker(source);
    super(worker, { service: {} as Local, ...options });
    this.#worker = worker;
    worker.onerror = (event) => {
      event.preventDefault();
      this.onLost(new FatalError(74, `The ${threadName(source)} thread failed: ${event.message}`));
    };
  }

  /** Ends the thread. It still starts the pending calls, but they never settle. */
  [Symbol.dispose](): void {
    endWorker(this.#worker);
  }
}

/** Called by an entry point. @returns its channel to the main thread. */
export function serveThread<Main extends Methods<Main> = NoMethods, Service = unknown>(
  options: ThreadChannelOptions<Service>,
): ThreadChannel<Main, NoMethods> {
  return new ThreadChannel<Main, NoMethods>(
    openParentPort(),
    options as ThreadChannelOptions<NoMethods>,
  );
}

/** Runs a job on a new thread, whose entry point passes `Run` to `serveJob`. */
export async function runOnThread<Run extends (job: never) => unknown>(
  source: URL,
  job: ArgumentOf<Run>,
): Promise<ResultOf<Run>> {
  using thread = new WorkerThread<{ readonly run: Run }>(source);
  return await thread.call("run", job);
}

/** @param explain translates what `run` throws. */
export function serveJob(
  run: (job: never) => unknown,
  explain?: (error: unknown) => unknown,
): void {
  serveThread({ service: { run }, explain });
}
