/**
 * The first word of a statement, past blanks, comments and semicolons. By hand and linear: a regular
 * expression over comments would backtrack. It only sorts statements that SQLite has already parsed,
 * or refused; nothing is allowed because of it.
 */

/** First words of statements that change rows. */
export const DML_KEYWORDS: ReadonlySet<string> = new Set([
  "INSERT",
  "UPDATE",
  "DELETE",
  "REPLACE",
  "WITH",
]);

const WORD = /[A-Za-z]{1,16}/y;
const WORD_LENGTH_MAX = 16;

/** INTO, or the name of a database, in any quotes. */
const VACUUM_WORD = /\w+|["'`[]\w+["'`\]]/y;

/** In upper case; empty when the text begins with something else. */
export function firstKeyword(sql: string): string {
  WORD.lastIndex = skipBlank(sql);
  return WORD.exec(sql)?.[0].toUpperCase() ?? "";
}

/** The same of UTF-8 with many statements, of which no more is decoded than that takes. */
export function firstKeywordOf(bytes: Uint8Array): string {
  for (let size = 1024;; size *= 2) {
    const sql = new TextDecoder().decode(bytes.subarray(0, size));
    const isWhole = skipBlank(sql) + WORD_LENGTH_MAX < sql.length;
    if (isWhole || size >= bytes.length) return firstKeyword(sql);
  }
}

/** Whether there is no statement: nothing but blanks, comments and semicolons. */
export function isBlank(sql: string): boolean {
  return skipBlank(sql) === sql.length;
}

/**
 * Whether a VACUUM says where its copy goes to: as its second word, or behind the name of the database. It must be one that
 * SQLite has parsed.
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

function skipBlank(sql: string, from = 0): number {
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
