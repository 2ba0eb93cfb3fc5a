/** Remembers which results a client has seen, to check that its statements still give the same. */
import { type EntryChain, isSameEntryChain, nextEntryChain } from "../../base/entry_chain.ts";

const UTF8 = new TextEncoder();

/** A hash of a sequence of results. */
export class SeenResults {
  #chain: EntryChain = { high: 0, low: 0 };

  add(result: string): void {
    this.#chain = nextEntryChain(this.#chain, { index: 0, term: 0, payload: UTF8.encode(result) });
  }

  matches(results: readonly string[]): boolean {
    const again = new SeenResults();
    for (const result of results) again.add(result);
    return isSameEntryChain(again.#chain, this.#chain);
  }
}
