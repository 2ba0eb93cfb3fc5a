/** Trims what is keyed by ids that are never reused, such as those of members and databases. */

/** Deletes all keys but those in `kept`. */
export function retainKeys<Key>(
  collection: Map<Key, unknown> | Set<Key>,
  kept: Iterable<Key>,
): void {
  const keys = new Set(kept);
  for (const key of collection.keys()) if (!keys.has(key)) collection.delete(key);
}
