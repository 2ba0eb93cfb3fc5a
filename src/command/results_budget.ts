/**
 * Room for the results of writes that are answered together: of many long ones the runtime has neither the memory nor a
 * text that holds them all, and would end the process. What is written does not depend on it, only what is shown.
 */

/** Characters of long results together; one by itself may have more. */
export const RESULTS_TOGETHER_LENGTH_MAX = 64 * 1024 * 1024;

/** There is always room for results up to here. */
export const SHORT_RESULTS_LENGTH_MAX = 64 * 1024;

/** What is answered where there is none; its code is `conflict`, as for what was written before and is not repeated. */
export const NO_RESULTS_ROOM =
  "Cannot show the results of the write, which has happened: others have long ones, too";

/** See the file's header. */
export class ResultsRoom {
  #length = 0;

  /** Takes room for results of `length` characters. @returns false when there is none. */
  take(length: number): boolean {
    if (length <= SHORT_RESULTS_LENGTH_MAX) return true;
    if (this.#length > 0 && this.#length + length > RESULTS_TOGETHER_LENGTH_MAX) return false;
    this.#length += length;
    return true;
  }
}
