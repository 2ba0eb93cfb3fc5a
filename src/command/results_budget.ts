/**
 * Limits the total size of write results that are returned together. Many long results would
 * exceed Deno's memory or maximum string length and crash the process. The budget affects only
 * what is returned, never what is written.
 */

/** The total characters of long results. A single result may exceed it. */
export const RESULTS_TOTAL_LENGTH_MAX = 64 * 1024 * 1024;

/** Results up to this length always fit and do not count against the budget. */
export const SHORT_RESULTS_LENGTH_MAX = 64 * 1024;

/**
 * The error returned instead of results that do not fit. Its code is `conflict`, as for a retried
 * write that was applied earlier but whose result cannot be repeated.
 */
export const RESULTS_DROPPED_MESSAGE =
  "The request has run, but its results were dropped: concurrent results are too large";

export class ResultsBudget {
  #length = 0;

  /** Reserves `length` characters of the budget. @returns false if they do not fit. */
  take(length: number): boolean {
    if (length <= SHORT_RESULTS_LENGTH_MAX) return true;
    if (this.#length > 0 && this.#length + length > RESULTS_TOTAL_LENGTH_MAX) return false;
    this.#length += length;
    return true;
  }
}
