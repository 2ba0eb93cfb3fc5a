/** Tells from the SQL text alone what a stream must do about transactions. */
import { isWrite } from "../../../base/sql_text/access.ts";
import { whileInSlices } from "../../../base/os/deno_time_slices.ts";
import {
  findStatement,
  firstKeyword,
  isScript,
  nextStatement,
  skipBlank,
} from "../../../base/sql_text/statements.ts";
import { controlOf, type Scope, scopeAfter } from "../../../base/sql_text/transaction_scope.ts";

const ENDING_KEYWORDS: ReadonlySet<string> = new Set(["COMMIT", "END", "ROLLBACK", "RELEASE"]);

/** The first is an extension of libSQL, and the second of Turso. */
const BEGIN_MODES = ["READONLY", "CONCURRENT", "IMMEDIATE", "EXCLUSIVE"] as const;

/** SQLite ignores the name of a transaction. With this one, the result is the entry's log index. */
export const COMMIT_WITH_INDEX = "COMMIT TRANSACTION dust_log_index";

/** The mode of a BEGIN statement; undefined for DEFERRED, and for any other statement. */
export function beginModeOf(sql: string): typeof BEGIN_MODES[number] | undefined {
  const control = controlOf(sql);
  return control?.kind === "begin"
    ? BEGIN_MODES.find((mode) => control.options.includes(mode))
    : undefined;
}

/** The statements of a script for which `isWrite` holds. */
export function* writesIn(script: string): Generator<string> {
  for (let from = skipBlank(script); from < script.length;) {
    const sql = script.slice(from, nextStatement(script, from));
    if (isWrite(sql)) yield sql;
    from += sql.length;
  }
}

/** Whether `sql` may commit a transaction, or end it so that later statements commit. */
export function mayEndTransaction(sql: string): boolean {
  return findStatement(sql, ENDING_KEYWORDS) !== undefined;
}

/**
 * The kind of `sql` if it is a single statement that can begin or end the stream's transaction.
 * SQLite never sees most of these, so one that runs on into other SQL, without a semicolon,
 * does not count. It then gets SQLite's syntax error.
 */
export function transactionControlOf(
  sql: string,
): "begin" | "savepoint" | "commit" | "rollback" | undefined {
  const control = controlOf(sql);
  if (control === undefined || isScript(sql)) return undefined;
  if ("name" in control) return control.kind === "savepoint" ? "savepoint" : undefined;
  const { kind, options } = control;
  // All that may follow is a mode, and TRANSACTION with a name.
  const rest = options[0] === "TRANSACTION" ? options : options.slice(1);
  return rest.length === 0 || rest[0] === "TRANSACTION" && rest.length <= 2 ? kind : undefined;
}

/** Whether `sql`, run outside a transaction, leaves one open. */
export function opensTransaction(sql: string): Promise<boolean> | false {
  if (controlOf(sql) === undefined && !sql.includes(";")) return false;
  return openingAt(sql).then((at) => at !== undefined);
}

/**
 * The length of the part of a script that runs next, as one request. A statement with which the
 * stream's transaction begins or ends is a part of its own. Transactions that the script both begins
 * and ends need no lock, and stay within their part.
 */
export async function nextPartLength(
  script: string,
  { isInTransaction }: { readonly isInTransaction: boolean },
): Promise<number> {
  const at = isInTransaction
    ? await skipStatements(script, (at) => !ENDING_KEYWORDS.has(firstKeyword(script, at)))
    : await openingAt(script) ?? script.length;
  return at < script.length && at === skipBlank(script) ? nextStatement(script, at) : at;
}

/** Where the statement starts that begins the transaction which the script leaves open. */
async function openingAt(script: string): Promise<number | undefined> {
  let scope: Scope;
  let begunAt: number | undefined;
  await skipStatements(script, (at) => {
    const control = controlOf(script.slice(at));
    if (control === undefined) return true;
    // SQLite does not know this mode.
    if (scope === undefined && "options" in control && control.options[0] === "CONCURRENT") {
      begunAt = at;
      return false;
    }
    const next = scopeAfter(scope, control);
    // This statement will fail, which ends the script.
    if (next === scope) return false;
    scope = next;
    begunAt = scope === undefined ? undefined : begunAt ?? at;
    return true;
  });
  return begunAt;
}

/** @returns the start of the first statement that is not skipped, or else the script's length. */
async function skipStatements(script: string, isSkipped: (at: number) => boolean): Promise<number> {
  let at = skipBlank(script);
  await whileInSlices(() => {
    if (at >= script.length || !isSkipped(at)) return false;
    at = nextStatement(script, at);
    return at < script.length;
  });
  return at;
}
