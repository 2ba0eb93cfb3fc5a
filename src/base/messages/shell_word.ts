/**
 * Quoting for the commands that messages ask the operator to type.
 */

/** Returns `text` as one word of a POSIX shell, with quotes only if it needs them. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
