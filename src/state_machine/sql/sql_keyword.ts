/**
 * Finds the first keyword of a statement, skipping whitespace, comments and semicolons. The scanner
 * is linear; a regular expression for comments would backtrack. It only classifies statements that
 * SQLite has already parsed or rejected, and never grants a permission.
 */

/** First keywords of statements that change rows. */
export const DML_KEYWORDS: ReadonlySet<string> = new Set([
  "INSERT",
  "UPDATE",
  "DELETE",
  "REPLACE",
  "WITH",
]);

const WORD = /[A-Za-z]{1,16}/y;
const WORD_LENGTH_MAX = 16;

/** Matches INTO, or a database name in any kind of quotes. */
const VACUUM_WORD = /\w+|["'`[]\w+["'`\]]/y;

/** Returns the keyword in upper case, or "" if the text does not begin with one. */
export function firstKeyword(sql: string): string {
  WORD.lastIndex = skipBlank(sql);
  return WORD.exec(sql)?.[0].toUpperCase() ?? "";
}

/** Like `firstKeyword`, for a long UTF-8 script. Decodes only as much as necessary. */
export function firstKeywordOf(bytes: Uint8Array): string {
  for (let size = 1024;; size *= 2) {
    const sql = new TextDecoder().decode(bytes.subarray(0, size));
    const isWhole = skipBlank(sql) + WORD_LENGTH_MAX < sql.length;
    if (isWhole || size >= bytes.length) return firstKeyword(sql);
  }
}

/** Whether the text has only whitespace, comments and semicolons. */
export function isBlank(sql: string): boolean {
  return skipBlank(sql) === sql.length;
}

/**
 * Whether a VACUUM has INTO as its second word or after the database name. SQLite must already have
 * parsed the statement.
 */
export function isVacuumInto(sql: string): boolean {
  let at = skipBlank(sql) + "VACUUM".length;
  for (let word = 0; word < 2; word++) {
    VACUUM_WORD.lastIndex = skipBlank(sql, at);
    const [text] = VACUUM_WORD.exec(sql) ?? [];
    if (text === undefined) return false;
    if (text.toUpperCase() === "INTO") return true;
    at = VACUUM_WORD.lastIndex;
  }
  return false;
}

/** The offset of the first character that is not whitespace, a comment or a semicolon. */
export function skipBlank(sql: string, from = 0): number {
  let at = from;
  while (at < sql.length) {
    const code = sql.charCodeAt(at);
    if (code <= 0x20 || code === 0x3b || code === 0xfeff) at++;
    else if (sql.startsWith("--", at)) at = behind(sql, sql.indexOf("\n", at), 1);
    else if (sql.startsWith("/*", at)) at = behind(sql, sql.indexOf("*/", at + 2), 2);
    else return at;
  }
  return at;
}

function behind(sql: string, found: number, length: number): number {
  return found < 0 ? sql.length : found + length;
}
