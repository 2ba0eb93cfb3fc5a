/** Collects the results of an entry's SQL strings, within a limit of their total size. */
import { Buffer } from "node:buffer";
import type { ResultFormat } from "../../../command/request.ts";
import { DROPPED } from "../../../command/results_budget.ts";
import {
  JSON_BYTES_MAX,
  KEPT_ANSWER_BYTES_MAX,
} from "../../shared/determinism/replicated_limits.ts";
import { errorResult, joinResults } from "../../results/result_encoder.ts";

/** A UTF-16 code unit has at most so many bytes in UTF-8. */
const UNIT_BYTES_MAX = 3;

export class ResultList {
  readonly #format: ResultFormat;
  readonly #sizeMax: number;
  readonly #results: string[] = [];
  /** Of all results so far, including those that were replaced. */
  #size = 0;

  /** @param sizeMax this node's limit; Infinity without `ApplyRules.dropsLargeResults`. */
  constructor(format: ResultFormat, sizeMax: number) {
    this.#format = format;
    this.#sizeMax = Math.max(sizeMax, KEPT_ANSWER_BYTES_MAX);
  }

  get count(): number {
    return this.#results.length;
  }

  /** How many bytes the next result may have. One that could be stored is always encoded. */
  get room(): number {
    return Math.max(this.#sizeMax - this.#size, KEPT_ANSWER_BYTES_MAX);
  }

  /** Whether any node may have dropped the results. It is the same on all, whatever their limits. */
  get isDroppable(): boolean {
    return this.#sizeMax !== Infinity && this.#size > KEPT_ANSWER_BYTES_MAX;
  }

  /** Adds a result, which may be `DROPPED`, or replaces the one at position `at`. */
  add(result: string, at = this.count): void {
    if (this.#sizeMax === Infinity) return void (this.#results[at] = this.#bounded(result));
    this.#size += sizeOf(result);
    this.#results[at] = this.#size > this.#sizeMax ? DROPPED : result;
  }

  /** Like `add`, for a short text that does not count against the limit. */
  set(result: string, at = this.count): void {
    this.#results[at] = result;
  }

  takeLast(): string | undefined {
    return this.#results.pop();
  }

  /** Releases the results. @returns `DROPPED` if they have passed the limit. */
  takeText(): string {
    const results = this.#results.splice(0);
    return this.#size > this.#sizeMax ? DROPPED : joinResults(results, this.#format);
  }

  /** Up to apply version 7, an error replaces a result that would make the total too long for a string. */
  #bounded(result: string): string {
    if (this.#size + result.length <= JSON_BYTES_MAX) {
      this.#size += result.length;
      return result;
    }
    const message = `result is too large: a write may have ${JSON_BYTES_MAX} bytes of JSON`;
    return errorResult(message, this.#format, { isQuery: true });
  }
}

/** Counting bytes takes time, so it is done only for a result that another node may have dropped. */
function sizeOf(result: string): number {
  if (result === DROPPED) return Infinity;
  const isShort = result.length * UNIT_BYTES_MAX <= KEPT_ANSWER_BYTES_MAX;
  return isShort ? result.length : Buffer.byteLength(result);
}
