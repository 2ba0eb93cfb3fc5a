/**
 * Wakes the reads that wait for entries to be applied when a long write (A4) or an impairment (E7) holds up apply, so that
 * they can be served in another way.
 */

/** What a wait resolves to when it is given up. */
export const STALLED = Symbol("stalled");

/** One per node. Bounded by the number of requests in flight, which src/api/http limits. */
export class StalledReads {
  readonly #waiting = new Set<(stalled: typeof STALLED) => void>();

  /** Settles like `wait`, unless `wake` is called first. `wait` then goes on unobserved. */
  unlessStalled<Result>(wait: Promise<Result>): Promise<Result | typeof STALLED> {
    const { promise, resolve, reject } = Promise.withResolvers<Result | typeof STALLED>();
    this.#waiting.add(resolve);
    wait.then((result) => {
      this.#waiting.delete(resolve);
      resolve(result);
    }, (error) => {
      this.#waiting.delete(resolve);
      reject(error);
    });
    return promise;
  }

  wake(): void {
    for (const resolve of this.#waiting) resolve(STALLED);
    this.#waiting.clear();
  }
}
