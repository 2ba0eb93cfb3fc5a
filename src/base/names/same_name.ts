/** Compares the names of tables and columns. SQLite ignores the case of ASCII letters only. */

export function foldName(name: string): string {
  return name.replace(/[A-Z]+/g, (text) => text.toLowerCase());
}

export function isSameName(one: string, other: string): boolean {
  return one.length === other.length && foldName(one) === foldName(other);
}
