/**
 * The hash chain (S3) values of the newest entries, in a ring buffer of 32-bit word pairs.
 * Invariant: the indexes `[from, to)` are contiguous and reach down to the commit index. The entry
 * after the commit index may be replaced at any time, and its replacement's chain continues there.
 */
import { assert } from "../base/errors/assert.ts";
import type { EntryChain } from "../base/checksums/entry_chain.ts";

const CAPACITY_INITIAL = 1024;

export class ChainWindow {
  /** Two words for each slot: high, low. The slot of an index is its value modulo the capacity. */
  #words = new Uint32Array(2 * CAPACITY_INITIAL);
  #from = 0;
  #to = 0;

  /** Discards all values and starts again at `index`. */
  reset(index: number, chain: EntryChain): void {
    this.#from = index;
    this.#to = index;
    this.add(index, chain);
  }

  /** Appends a value; `index` must directly follow the last one. */
  add(index: number, chain: EntryChain): void {
    assert(index === this.#to, "ChainWindow.add: not the next index");
    if (this.#to - this.#from === this.#capacity) this.#grow();
    const slot = 2 * (index % this.#capacity);
    this.#words[slot] = chain.high;
    this.#words[slot + 1] = chain.low;
    this.#to += 1;
  }

  /** The chain at `index`, or undefined when it is not held. */
  find(index: number): EntryChain | undefined {
    if (index < this.#from || index >= this.#to) return undefined;
    const slot = 2 * (index % this.#capacity);
    return { high: this.#words[slot] as number, low: this.#words[slot + 1] as number };
  }

  /** Drops the indexes after `index`, which must be in the window. */
  truncateAfter(index: number): void {
    assert(index >= this.#from && index < this.#to, "ChainWindow.truncateAfter: not held");
    this.#to = index + 1;
  }

  /** Drops the indexes below `index`, but always keeps the last one. */
  dropBelow(index: number): void {
    this.#from = Math.max(this.#from, Math.min(index, this.#to - 1));
  }

  get #capacity(): number {
    return this.#words.length / 2;
  }

  #grow(): void {
    const old = this.#words;
    const oldCapacity = this.#capacity;
    this.#words = new Uint32Array(2 * old.length);
    for (let index = this.#from; index < this.#to; index++) {
      const oldSlot = 2 * (index % oldCapacity);
      const slot = 2 * (index % this.#capacity);
      this.#words[slot] = old[oldSlot] as number;
      this.#words[slot + 1] = old[oldSlot + 1] as number;
    }
  }
}
