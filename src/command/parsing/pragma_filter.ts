/**
 * Detects pragmas that would change how the server manages the database file. They fail the whole
 * request before anything runs. As in rqlite, only the first statement of a string is checked, but
 * also after comments and in the parenthesized form. The authorizer rejects the remaining cases,
 * statement by statement.
 */

const DISALLOWED =
  /pragma\s+(?:\w+\s*\.\s*)?(?:wal_checkpoint\b|(?:journal_mode|wal_autocheckpoint|synchronous|query_only)\s*[=(])/iy;

/** Whether `sql` begins with a disallowed pragma. Linear in the length of the skipped prefix. */
export function startsWithDisallowedPragma(sql: string): boolean {
  const at = skipBlankAndComments(sql);
  const first = sql.charCodeAt(at);
  if (first !== 0x70 && first !== 0x50) return false;
  DISALLOWED.lastIndex = at;
  return DISALLOWED.test(sql);
}

/** Finds the first token. A regular expression for this would backtrack without bound. */
function skipBlankAndComments(sql: string): number {
  let at = 0;
  while (at < sql.length) {
    const code = sql.charCodeAt(at);
    if (code <= 0x20) at++;
    else if (code === 0x2d && sql.charCodeAt(at + 1) === 0x2d) at = after(sql.indexOf("\n", at), 1);
    else if (code === 0x2f && sql.charCodeAt(at + 1) === 0x2a) {
      at = after(sql.indexOf("*/", at + 2), 2);
    } else return at;
  }
  return sql.length;
}

function after(at: number, length: number): number {
  return at === -1 ? Number.MAX_SAFE_INTEGER : at + length;
}
