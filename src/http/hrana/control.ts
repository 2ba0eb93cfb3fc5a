/**
 * Recognizes transaction control statements from the SQL text alone. Every function runs in linear
 * time. A single regex for everything that may precede a keyword would backtrack exponentially on
 * comments.
 */
import type { TransactionRequest } from "../../command/request.ts";

/** One run of whitespace and semicolons, or one comment: what SQLite skips before a statement. */
const SPACE = /[\s;]+|--[^\n]*|\/\*.*?(?:\*\/|$)/sy;
const WORD = /[a-z]*/iy;

/** Comments and quoted text, in which keywords do not count. */
const COMMENT_OR_QUOTED = /--[^\n]*|\/\*.*?(?:\*\/|$)|"[^"]*"|'[^']*'|`[^`]*`|\[[^\]]*\]?/gs;
const NEXT_STATEMENT = /;\s*[^\s;]/;
const TRIGGER = /\bTRIGGER\b/i;
const ENDING = /\b(?:COMMIT|END|ROLLBACK|RELEASE)\b/i;
const TO_SAVEPOINT = /\bTO\b/i;

const DEFERS_KEYS = /\bdefer_foreign_keys\b/i;
const IMMEDIATE = /\b(?:IMMEDIATE|EXCLUSIVE)\b/i;

/** A libSQL extension of BEGIN. */
const READ_ONLY = /\bREADONLY\b/i;

/** Whether a BEGIN statement starts a read-only transaction. */
export function isReadOnly(begin: string): boolean {
  return READ_ONLY.test(begin);
}

/** Whether a BEGIN statement takes the write lock at once. */
export function isImmediate(begin: string): boolean {
  return IMMEDIATE.test(begin.replace(COMMENT_OR_QUOTED, " "));
}

/** What one SQL string needs within a transaction. Savepoints and scripts exist only on the writer. */
export function accessOf(sql: string): TransactionRequest["access"] {
  if (isScript(sql)) return "write";
  const word = firstWord(sql);
  if (["SELECT", "VALUES", "EXPLAIN", ""].includes(word)) return "read";
  // Only the writer can keep this pragma until the commit.
  if (word === "PRAGMA" && DEFERS_KEYS.test(sql)) return "write";
  return word === "WITH" || word === "PRAGMA" ? "either" : "write";
}

/** Whether `sql` may commit a transaction, or end it so that later statements commit. */
export function mayEndTransaction(sql: string): boolean {
  return ENDING.test(isScript(sql) ? sql : firstWord(sql));
}

/** A statement's first word, in upper case. */
export function firstWord(sql: string): string {
  SPACE.lastIndex = 0;
  let at = 0;
  while (SPACE.test(sql)) at = SPACE.lastIndex;
  WORD.lastIndex = at;
  return WORD.exec(sql)?.[0].toUpperCase() ?? "";
}

/** Whether `sql` contains several statements. CREATE TRIGGER with its body counts as one. */
export function isScript(sql: string): boolean {
  if (!sql.includes(";")) return false;
  const code = sql.replace(COMMENT_OR_QUOTED, " ");
  const isTrigger = firstWord(sql) === "CREATE" && TRIGGER.test(code.slice(0, code.indexOf(";")));
  return NEXT_STATEMENT.test(code) && !isTrigger;
}

/**
 * Classifies how `sql` affects the stream's transaction. Returns `begin`, `commit` or `rollback` if
 * it is exactly that one statement, and `open` if it is a savepoint or a script that leaves a
 * transaction open. Returns undefined otherwise, also for a script that ends its own transaction.
 */
export function transactionControlOf(
  sql: string,
): "begin" | "open" | "commit" | "rollback" | undefined {
  const word = firstWord(sql);
  if (!/^(?:BEGIN|SAVEPOINT|COMMIT|END|ROLLBACK)$/.test(word)) return undefined;
  const code = sql.replace(COMMENT_OR_QUOTED, " ");
  const isSingle = !NEXT_STATEMENT.test(code);
  if (word === "BEGIN" && isSingle) return "begin";
  if (word === "BEGIN" || word === "SAVEPOINT") return ENDING.test(code) ? undefined : "open";
  if (!isSingle) return undefined;
  if (word !== "ROLLBACK") return "commit";
  return TO_SAVEPOINT.test(code) ? undefined : "rollback";
}

/** Whether `sql`, run outside a transaction, leaves one open. */
export function opensTransaction(sql: string): boolean {
  const control = transactionControlOf(sql);
  return control === "begin" || control === "open";
}
