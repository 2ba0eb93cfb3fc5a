/** Remembers how long entries took to apply, which their size does not tell. */
import type { CatchUpCosts } from "../../node/ports/snapshots.ts";

/** A copy with its transfer and check, on a modest machine. */
const COPY_BYTES_PER_MS = 100_000;
const COPY_MS_MIN = 2_000;

/** Each mark stands for at least this much work. Old marks are thinned out. */
const MARK_MS = 100;
const MARKS_MAX = 1_024;

export class ApplyCosts implements CatchUpCosts {
  readonly #databaseBytes: () => number;
  #totalMs = 0;
  /** The total after the entry at each index, in ascending order. */
  #marks: { readonly index: number; readonly totalMs: number }[] = [];

  constructor(databaseBytes: () => number) {
    this.#databaseBytes = databaseBytes;
  }

  get copyMs(): number {
    return COPY_MS_MIN + this.#databaseBytes() / COPY_BYTES_PER_MS;
  }

  /** `index` is the last of the batch. */
  record(index: number, costMs: number): void {
    this.#totalMs += costMs;
    if (this.#totalMs - (this.#marks.at(-1)?.totalMs ?? 0) < MARK_MS) return;
    if (this.#marks.push({ index, totalMs: this.#totalMs }) < MARKS_MAX) return;
    this.#marks = this.#marks.filter((_, at) => at % 2 === 1 || at >= MARKS_MAX / 2);
  }

  replayMs(index: number): number {
    return this.#totalMs - (this.#marks.findLast((mark) => mark.index <= index)?.totalMs ?? 0);
  }
}
