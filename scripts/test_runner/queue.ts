/**
 * Decides how many jobs of the test runner run at once. Some tests compute and others mostly wait
 * for a timeout, so a fixed number either leaves cores idle or starves the nodes of a cluster.
 */
import { cpus } from "node:os";

const CORES = Math.min(navigator.hardwareConcurrency, 8);

/** Jobs that wait now may all compute later, and their clusters must then still elect in time. */
const NODES_PER_CORE_MAX = 4.5;
const JOBS_PER_CORE_MAX = 2;

const SAMPLE_MS = 1_000;
/** A further job may start after each sample in which the machine had this many cores to spare. */
const IDLE_CORES_MIN = 0.4;

export interface Task {
  /** How many nodes it runs at a time. */
  readonly nodeCount: number;
  readonly run: () => Promise<void>;
}

/** Whether jobs with these numbers of nodes may run together. One job per core always may. */
export function mayRunTogether(
  nodeCounts: readonly number[],
  { cores, hasIdleCore }: { readonly cores: number; readonly hasIdleCore: boolean },
): boolean {
  if (nodeCounts.length <= cores) return true;
  return hasIdleCore && nodeCounts.length <= JOBS_PER_CORE_MAX * cores &&
    nodeCounts.reduce((sum, count) => sum + count) <= NODES_PER_CORE_MAX * cores;
}

/** Starts the tasks in their order. */
export async function runQueue(tasks: readonly Task[]): Promise<void> {
  const started: Promise<void>[] = [];
  const running = new Set<Task>();
  const machine = { cores: CORES, hasIdleCore: false };
  let wake = Promise.withResolvers<void>();
  let idleMs = totalIdleMs();
  const sampler = setInterval(() => {
    const beforeMs = idleMs;
    idleMs = totalIdleMs();
    machine.hasIdleCore = idleMs - beforeMs >= IDLE_CORES_MIN * SAMPLE_MS;
    wake.resolve();
  }, SAMPLE_MS);
  for (const task of tasks) {
    while (!mayRunTogether([...running, task].map(({ nodeCount }) => nodeCount), machine)) {
      await (wake = Promise.withResolvers()).promise;
    }
    machine.hasIdleCore = false;
    running.add(task);
    started.push(
      task.run().finally(() => {
        running.delete(task);
        wake.resolve();
      }),
    );
  }
  clearInterval(sampler);
  await Promise.all(started);
}

function totalIdleMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0);
}
