/** A set that forgets its oldest items. */

/** Adds `item`, and removes the oldest one if the set then has more than `countMax`. */
export function addBounded<Item>(set: Set<Item>, item: Item, countMax: number): void {
  for (const oldest of set.add(item)) {
    if (set.size <= countMax) return;
    set.delete(oldest);
  }
}
