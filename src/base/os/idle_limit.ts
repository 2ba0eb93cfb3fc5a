/**
 * How long an idle thread waits for more work. It holds about 12 MB meanwhile. But Deno 2.9 keeps a dozen
 * small blocks of each thread that has ended, and they pin the pages of glibc's heaps around them. So each
 * thread that ends makes the next one of its kind wait longer, until work that repeats finds one waiting.
 */

const FIRST_MS = 10_000;
const STEP_MS = 1_000;

/** One for each kind of thread. */
export class IdleLimit {
  #ms = FIRST_MS;

  get ms(): number {
    return this.#ms;
  }

  /** Call when a thread ends because it has been idle for that long. */
  onReached(): void {
    this.#ms += STEP_MS;
  }
}
