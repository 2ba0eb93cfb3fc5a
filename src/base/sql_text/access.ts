/** Tells from the SQL text alone whether a statement writes. */
import { firstKeyword, firstTokens, isScript, mainKeyword } from "./statements.ts";
import { unquote } from "./tokenizer.ts";
import { controlOf } from "./transaction_scope.ts";

const QUERY_KEYWORDS: ReadonlySet<string> = new Set(["SELECT", "VALUES", "EXPLAIN", ""]);

const WRITE_KEYWORDS: ReadonlySet<string> = new Set(
  ["INSERT", "REPLACE", "UPDATE", "DELETE", "CREATE", "DROP", "ALTER"],
);

const WRITING_PRAGMAS = /user_version|application_id|schema_version|optimize|vacuum/i;

/** Whether the first statement is known to write without compiling it. */
export function isWrite(sql: string): boolean {
  return WRITE_KEYWORDS.has(mainKeyword(sql));
}

/** Whether the first statement may change the database. BEGIN, COMMIT and the like do not. */
export function mayWrite(sql: string): boolean {
  const word = mainKeyword(sql);
  if (word === "PRAGMA") return WRITING_PRAGMAS.test(sql);
  return !QUERY_KEYWORDS.has(word) && controlOf(sql) === undefined;
}

/**
 * Where one SQL string of a transaction can run: on a snapshot, on the writer, or on a snapshot unless it
 * turns out to write. Savepoints and scripts exist only on the writer.
 */
export function accessOf(sql: string): "read" | "write" | "either" {
  if (isScript(sql)) return "write";
  const word = firstKeyword(sql);
  if (QUERY_KEYWORDS.has(word)) return "read";
  // Only the writer can keep this pragma until the commit.
  if (word === "PRAGMA" && defersForeignKeys(sql)) return "write";
  return word === "WITH" || word === "PRAGMA" ? "either" : "write";
}

function defersForeignKeys(pragma: string): boolean {
  // The name is at most the fourth token, as in `PRAGMA main.name`.
  return firstTokens(pragma, 4).some(({ text }) =>
    unquote(text).toLowerCase() === "defer_foreign_keys"
  );
}
