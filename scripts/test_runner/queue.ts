/**
 * Runs one job of the test runner for each core. An idle core does not admit another: jobs that wait
 * now all compute later, and their nodes then get too little processor time for the timeouts that the
 * tests assert. Background jobs use the idle time instead.
 */

const CORES = Math.min(navigator.hardwareConcurrency, 8);

/** Starts the jobs in their order, `width` at a time. */
export async function runQueue<Job>(
  jobs: readonly Job[],
  run: (job: Job) => Promise<void>,
  width: number = CORES,
): Promise<void> {
  const waiting = jobs.values();
  await Promise.all(Array.from({ length: width }, async () => {
    for (const job of waiting) await run(job);
  }));
}
