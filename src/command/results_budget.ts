/**
 * Limits the total size of write results that are returned together. Many long results would
 * exceed the node's memory and crash the process. The budget affects only what is returned, never
 * what is written.
 */

/** The total characters of long results, on a node that is large enough. A single result may exceed it. */
export const RESULTS_TOTAL_LENGTH_MAX = 64 * 1024 * 1024;

/** Results up to this length always fit and do not count against the budget. */
export const SHORT_RESULTS_LENGTH_MAX = 64 * 1024;

/**
 * The error returned instead of results that do not fit. Its code is `conflict`, as for a retried
 * write that was applied earlier but whose result cannot be repeated.
 */
export const RESULTS_DROPPED_MESSAGE =
  "The request has run, but its results were dropped: they are too large, alone or with concurrent results";

/** Stands for results that the writer has not encoded, because they are too large. It is no JSON. */
export const DROPPED = "dropped";

export class ResultsBudget {
  readonly #lengthMax: number;
  #length = 0;

  /** @param singleMax the node's limit for the results of one write. */
  constructor(singleMax: number) {
    this.#lengthMax = Math.min(singleMax, RESULTS_TOTAL_LENGTH_MAX);
  }

  /** Reserves `length` characters of the budget. @returns false if they do not fit. */
  take(length: number): boolean {
    if (length <= SHORT_RESULTS_LENGTH_MAX) return true;
    if (this.#length > 0 && this.#length + length > this.#lengthMax) return false;
    this.#length += length;
    return true;
  }
}
