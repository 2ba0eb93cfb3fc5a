/**
 * Reserves file descriptors for starting worker threads.
 *
 * Defect (Deno 2.9.6): a new worker opens about a dozen files. If the process is out of file
 * descriptors, Deno does not throw: it exits, or loads only part of the worker's program.
 *
 * Workaround: keep files open and close them just before a worker starts. Connections can exhaust
 * all other descriptors, but can take these only while they are lent.
 *
 * Remove this file when Deno reports such a failed start as an error that can be handled.
 */
import type { Clock } from "../clock.ts";

/** More descriptors than three threads need while they start. */
export const RESERVE_FILES = 48;
const RETRY_MS = 1_000;
const PATH = "/dev/null";

/** The reserve. One per process that starts threads while serving. */
export class FileReserve implements Disposable {
  readonly #clock: Clock;
  readonly #path: string;
  readonly #files: Deno.FsFile[] = [];
  #borrowers = 0;
  #isClosed = false;

  /** Tests set `path`, the file that is opened repeatedly. */
  constructor(clock: Clock, path = PATH) {
    this.#clock = clock;
    this.#path = path;
    this.#fill();
  }

  /** The number of descriptors currently held. */
  get size(): number {
    return this.#files.length;
  }

  /**
   * Releases the reserve and runs `start`. Refills the reserve once the promise that `untilOf`
   * derives from the result has settled.
   */
  lend<T>(start: () => T, untilOf: (started: T) => Promise<unknown>): T {
    this.#borrowers += 1;
    this.#release();
    const giveBack = (): void => {
      this.#borrowers -= 1;
      this.#fill();
    };
    try {
      const started = start();
      untilOf(started).then(giveBack, giveBack);
      return started;
    } catch (error) {
      giveBack();
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#isClosed = true;
    this.#release();
  }

  #release(): void {
    for (const file of this.#files.splice(0)) file.close();
  }

  /** Opens as many files as possible, and retries later for the rest. */
  #fill(): void {
    if (this.#isClosed || this.#borrowers > 0) return;
    try {
      while (this.#files.length < RESERVE_FILES) this.#files.push(Deno.openSync(this.#path));
    } catch {
      // Any error is tolerable here: the process also works without a reserve.
      this.#clock.startTimer(RETRY_MS, () => this.#fill());
    }
  }
}
