/** Runs a step of a start on its own thread (startup_worker.ts). */
import { WorkerThread } from "../../base/os/deno_worker_thread.ts";
import type { ArgumentOf, ResultOf } from "../../base/os/thread_channel.ts";
import type { StartupService } from "../jobs/copy/startup_worker.ts";

/** @throws {OperatingError} or {FatalError} */
export async function onStartupThread<Step extends keyof StartupService>(
  step: Step,
  argument: ArgumentOf<StartupService[Step]>,
): Promise<ResultOf<StartupService[Step]>> {
  using thread = new WorkerThread<StartupService>(
    new URL("../jobs/copy/startup_worker.ts", import.meta.url),
  );
  return await thread.call(step, argument);
}
