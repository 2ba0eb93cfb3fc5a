/**
 * The list of SQLite extensions that a database uses, as text: one `NAME SHA256` line per file,
 * sorted by name, which is also the load order. The hash covers the file's bytes, because a
 * function that computed different results on one member would make that replica diverge.
 */

export interface Extension {
  /** The file name, from which SQLite derives the entry point. */
  readonly name: string;
  /** Hexadecimal. */
  readonly sha256: string;
}

/** The list of a database without extensions. */
export const NO_EXTENSIONS = "";

export const EXTENSIONS_MAX = 64;

const LINE = /^([\w.+-]{1,100}) ([0-9a-f]{64})$/;

/** Whether `name` is a safe extension file name. It becomes part of a path on each member. */
export function isExtensionName(name: string): boolean {
  return LINE.test(`${name} ${"0".repeat(64)}`) && !name.startsWith(".");
}

/** The names in a list, for display. Empty if the list is missing or invalid. */
export function extensionNames(text = NO_EXTENSIONS): readonly string[] {
  return parseExtensions(text)?.map(({ name }) => name) ?? [];
}

/** Formats a list from extensions with distinct names, given in any order. */
export function formatExtensions(extensions: readonly Extension[]): string {
  return extensions.map(({ name, sha256 }) => `${name} ${sha256}\n`).sort().join("");
}

/** Returns undefined if `text` is not a valid list. */
export function parseExtensions(text: string): readonly Extension[] | undefined {
  const lines = text.split("\n");
  if (lines.pop() !== "" || lines.length > EXTENSIONS_MAX) return undefined;
  const extensions: Extension[] = [];
  for (const line of lines) {
    const [, name = "", sha256 = ""] = LINE.exec(line) ?? [];
    if (!isExtensionName(name)) return undefined;
    extensions.push({ name, sha256 });
  }
  return extensions;
}
