/** One kind of background work on the history's storage: one run at a time, and its last error. */
import { AssertionError } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import { messageOf } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { Clock } from "../../base/os/clock.ts";

/** The pause after a failure. */
export const RETRY_MS = 1_000;

const COPY_RETRY_MS = 5_000;
const COPY_RETRY_FACTOR = 4;
const COPY_RETRY_MS_MAX = 600_000;

/** The longer pause for work of which each attempt copies a large database. */
export function copyRetryMs(durationMs: number): number {
  return Math.min(Math.max(COPY_RETRY_MS, COPY_RETRY_FACTOR * durationMs), COPY_RETRY_MS_MAX);
}

export interface StorageTaskOptions {
  readonly clock: Clock;
  /** The pause after a run that has failed this long after its last progress. */
  readonly retryMs: (durationMs: number) => number;
  /**
   * A run without progress for this long counts as a failure, and goes on: a request may be in its
   * retries, and a call into a hung mount cannot be aborted.
   */
  readonly overdueMs: number;
  /** Called for the first of consecutive failures. */
  readonly onFailing: (reason: string) => void;
}

export class StorageTask {
  readonly #options: StorageTaskOptions;
  #isRunning = false;
  #progressMs = 0;
  #retryAtMs = 0;
  /** When the last run began. */
  startedMs = -Infinity;
  /** Empty if the last run succeeded. */
  error = "";
  failureCount = 0;

  constructor(options: StorageTaskOptions) {
    this.#options = options;
  }

  /** Reports a run that is overdue. @returns whether another may start. */
  poll(nowMs: number): boolean {
    if (!this.#isRunning) return nowMs >= this.#retryAtMs;
    if (nowMs - this.#progressMs >= this.#options.overdueMs) {
      this.onProgress();
      this.#fail(
        `a request to the storage has not succeeded within ${
          formatDuration(this.#options.overdueMs)
        }`,
      );
    }
    return false;
  }

  onProgress(): void {
    this.#progressMs = this.#options.clock.monotonicMs();
  }

  /** @param isWanted false once a failure no longer matters, as after a change of leader. */
  start(work: () => Promise<void>, isWanted: () => boolean): void {
    this.startedMs = this.#options.clock.monotonicMs();
    this.#isRunning = true;
    this.onProgress();
    runInBackground(this.#run(work, isWanted), requestFailure);
  }

  /** A bug is also counted as an internal error, and the work is retried like after a failure. */
  async #run(work: () => Promise<void>, isWanted: () => boolean): Promise<void> {
    const { clock, retryMs } = this.#options;
    try {
      await work();
      this.error = "";
    } catch (error) {
      if (!isWanted()) return;
      this.#retryAtMs = clock.monotonicMs() + retryMs(clock.monotonicMs() - this.#progressMs);
      this.#fail(messageOf(error));
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
    } finally {
      this.#isRunning = false;
    }
  }

  #fail(reason: string): void {
    this.failureCount += 1;
    if (this.error === "") this.#options.onFailing(reason);
    this.error = reason;
  }
}
