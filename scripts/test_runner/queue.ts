/**
 * Decides how many jobs of the test runner run at once. Some tests compute and others mostly wait
 * for a timeout, so a fixed number either leaves cores idle or starves the nodes of a cluster.
 */
import { cpus } from "node:os";

const CORES = navigator.hardwareConcurrency;

/** This many always run. The extra one fills the short waits of the others. */
const RUNNING_MIN = Math.min(CORES + 1, 8);
/** Jobs that wait now may all compute later, and their clusters must then still elect in time. */
const RUNNING_MAX = Math.min(2 * CORES + 1, 16);

const SAMPLE_MS = 1_000;
/** A further job starts after each sample in which the machine had this many cores to spare. */
const IDLE_CORES_MIN = 0.25;

/** Starts the tasks in their order. @returns their results, in the same order. */
export async function runQueue<Result>(
  tasks: readonly (() => Promise<Result>)[],
): Promise<Result[]> {
  const started: Promise<Result>[] = [];
  let running = 0;
  let wake = Promise.withResolvers<void>();
  let hasIdleCore = false;
  let idleMs = totalIdleMs();
  const sampler = setInterval(() => {
    const beforeMs = idleMs;
    idleMs = totalIdleMs();
    hasIdleCore = idleMs - beforeMs >= IDLE_CORES_MIN * SAMPLE_MS;
    wake.resolve();
  }, SAMPLE_MS);
  for (const task of tasks) {
    while (running >= (hasIdleCore ? RUNNING_MAX : RUNNING_MIN)) {
      await (wake = Promise.withResolvers()).promise;
    }
    hasIdleCore = false;
    running += 1;
    started.push(
      task().finally(() => {
        running -= 1;
        wake.resolve();
      }),
    );
  }
  clearInterval(sampler);
  return await Promise.all(started);
}

function totalIdleMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0);
}
