/**
 * Classifies statements by their first keywords. This applies only to statements that SQLite has
 * already parsed or rejected, and never grants a permission.
 */
import {
  firstKeyword,
  firstTokens,
  KEYWORD_LENGTH_MAX,
  skipBlank,
} from "../../base/sql_text/statements.ts";

/** First keywords of statements that change rows. */
export const DML_KEYWORDS: ReadonlySet<string> = new Set([
  "INSERT",
  "UPDATE",
  "DELETE",
  "REPLACE",
  "WITH",
]);

/** Like `firstKeyword`, for a long UTF-8 script. Decodes only as much as necessary. */
export function firstKeywordOf(bytes: Uint8Array): string {
  for (let size = 1024;; size *= 2) {
    const sql = new TextDecoder().decode(bytes.subarray(0, size));
    const isWhole = skipBlank(sql) + KEYWORD_LENGTH_MAX < sql.length;
    if (isWhole || size >= bytes.length) return firstKeyword(sql);
  }
}

/** Whether a VACUUM has INTO as its second word or after the database name. */
export function isVacuumInto(sql: string): boolean {
  return firstTokens(sql, 3).some(({ key }) => key === "INTO");
}
