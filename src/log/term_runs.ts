/**
 * Run-length encodes the terms of the log's entries, so memory grows with elections, not entries.
 * Invariant: runs are strictly increasing in first index and in term. The first run starts at the
 * point before the first entry, so that its term is known too.
 */
import { assert, assertDefined } from "../base/errors/assert.ts";
import type { LogIndex, Term } from "../base/names/ids.ts";

interface TermRun {
  readonly firstIndex: number;
  readonly term: Term;
}

/** Does not track the last index; the caller does. */
export class TermRuns {
  #runs: TermRun[] = [];

  /** Discards all runs and starts again at `index`. */
  reset(index: LogIndex, term: Term): void {
    this.#runs = [{ firstIndex: index, term }];
  }

  /** Records the term of a newly appended entry. */
  add(index: LogIndex, term: Term): void {
    const last = assertDefined(this.#runs.at(-1), "TermRuns.add: not reset yet");
    assert(index > last.firstIndex, "TermRuns.add: index goes back");
    assert(term >= last.term, "TermRuns.add: term goes back");
    if (term > last.term) this.#runs.push({ firstIndex: index, term });
  }

  /** Drops the entries after `index`. */
  truncateAfter(index: LogIndex): void {
    while (this.#runs.length > 1 && (this.#runs.at(-1)?.firstIndex ?? 0) > index) this.#runs.pop();
  }

  /** Drops the entries below `index`, so that the first run starts at `index`. */
  dropBelow(index: LogIndex): void {
    const term = this.find(index);
    if (term === undefined) return;
    const kept = this.#runs.findIndex((run) => run.firstIndex > index);
    this.#runs.splice(0, kept < 0 ? this.#runs.length : kept, { firstIndex: index, term });
  }

  /** The term at `index`, which must not be past the last entry. Undefined before the first run. */
  find(index: LogIndex): Term | undefined {
    let low = 0;
    let high = this.#runs.length;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (assertDefined(this.#runs[middle], "TermRuns.find: hole").firstIndex <= index) {
        low = middle + 1;
      } else high = middle;
    }
    return this.#runs[low - 1]?.term;
  }
}
