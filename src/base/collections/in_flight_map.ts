/**
 * An integer-keyed map for in-flight requests, calls and entries. A `Map` is slow when items are
 * added and removed thousands of times per second: V8 periodically replaces its hash table, and the
 * old table points to the new one. Once a table is promoted to the old generation, minor garbage
 * collections free neither its successors nor their items, and the heap grows until the next major
 * collection. That cost point reads 25% more CPU time.
 *
 * This is an open-addressing hash table with linear probing, whose entries also form a doubly
 * linked list. A removed entry holds no reference to other entries.
 */
import { assert } from "../errors/assert.ts";

const CAPACITY_MIN = 64;

interface Entry<Item> {
  readonly number: number;
  item: Item;
  before: Entry<Item> | undefined;
  after: Entry<Item> | undefined;
}

/** Maps non-negative integers to items, in insertion order. */
export class InFlightMap<Item> {
  #slots: (Entry<Item> | undefined)[] = new Array<undefined>(CAPACITY_MIN).fill(undefined);
  #size = 0;
  #oldest: Entry<Item> | undefined;
  #newest: Entry<Item> | undefined;

  get size(): number {
    return this.#size;
  }

  /** The first item in insertion order. */
  get oldest(): { readonly number: number; readonly item: Item } | undefined {
    return this.#oldest;
  }

  /** The last item in insertion order. */
  get newest(): { readonly number: number; readonly item: Item } | undefined {
    return this.#newest;
  }

  has(number: number): boolean {
    return this.#slots[this.#slotOf(number)] !== undefined;
  }

  get(number: number): Item | undefined {
    return this.#slots[this.#slotOf(number)]?.item;
  }

  /** Adds an item, or replaces the one with the same number. */
  set(number: number, item: Item): void {
    assert(Number.isSafeInteger(number) && number >= 0, "InFlightMap.set: invalid key");
    // Keep half of the slots free, so that probe sequences stay short.
    if (this.#size * 2 >= this.#slots.length) this.#grow();
    const at = this.#slotOf(number);
    const present = this.#slots[at];
    if (present !== undefined) {
      present.item = item;
      return;
    }
    const entry = { number, item, before: this.#newest, after: undefined };
    this.#slots[at] = entry;
    if (this.#newest === undefined) this.#oldest = entry;
    else this.#newest.after = entry;
    this.#newest = entry;
    this.#size += 1;
  }

  /** @returns whether the item existed. */
  delete(number: number): boolean {
    const at = this.#slotOf(number);
    const entry = this.#slots[at];
    if (entry === undefined) return false;
    const { before, after } = entry;
    if (before === undefined) this.#oldest = after;
    else before.after = after;
    if (after === undefined) this.#newest = before;
    else after.before = before;
    entry.before = entry.after = undefined;
    this.#size -= 1;
    this.#free(at);
    return true;
  }

  /** A copy of all items, oldest first. */
  items(): Item[] {
    const items: Item[] = [];
    for (let entry = this.#oldest; entry !== undefined; entry = entry.after) items.push(entry.item);
    return items;
  }

  /** The slot that holds this key, or the free slot where it would be inserted. */
  #slotOf(number: number): number {
    const last = this.#slots.length - 1;
    for (let at = number & last;; at = (at + 1) & last) {
      const entry = this.#slots[at];
      if (entry === undefined || entry.number === number) return at;
    }
  }

  /**
   * Frees a slot, shifting back later entries that the gap would make unreachable (Knuth, volume 3,
   * 6.4, algorithm R).
   */
  #free(gap: number): void {
    const last = this.#slots.length - 1;
    let free = gap;
    for (let at = (free + 1) & last;; at = (at + 1) & last) {
      const entry = this.#slots[at];
      if (entry === undefined) break;
      if (((at - entry.number) & last) < ((at - free) & last)) continue;
      this.#slots[free] = entry;
      free = at;
    }
    this.#slots[free] = undefined;
  }

  #grow(): void {
    this.#slots = new Array<undefined>(this.#slots.length * 2).fill(undefined);
    for (let entry = this.#oldest; entry !== undefined; entry = entry.after) {
      this.#slots[this.#slotOf(entry.number)] = entry;
    }
  }
}
