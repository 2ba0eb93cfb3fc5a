/** Tells from the SQL of a pipeline's requests what they may do, before any of them runs. */
import { mayWrite } from "../../../base/sql_text/access.ts";
import { isScript, nextStatement, skipBlank } from "../../../base/sql_text/statements.ts";
import { controlOf, type Scope, scopeAfter } from "../../../base/sql_text/transaction_scope.ts";
import type { RequestEffects } from "../../../node/ports/transaction.ts";
import type { StreamRequest } from "../protocol/request.ts";
import { transactionControlOf } from "./control.ts";

export interface PipelineEffects extends RequestEffects {
  /** The request and the step of the last statement that may write. */
  readonly lastWrite: readonly [number, number] | undefined;
}

export function runsSql({ type }: StreamRequest): boolean {
  return type === "execute" || type === "batch" || type === "cursor" || type === "sequence";
}

/** One for each step. */
function textsOf(request: StreamRequest): readonly string[] {
  if ("steps" in request) return request.steps.map(({ stmt }) => stmt.sql);
  if (request.type === "execute") return [request.stmt.sql];
  return request.type === "sequence" ? [request.sql] : [];
}

/** A step may be skipped or fail, so this assumes the worst of each. */
export function effectsOf(
  requests: readonly StreamRequest[],
  { isInTransaction }: { readonly isInTransaction: boolean },
): PipelineEffects {
  let scope: Scope = isInTransaction ? { outer: undefined } : undefined;
  let lastWrite: PipelineEffects["lastWrite"];
  let [mayCommit, writesOutside, hasRolledBack] = [false, false, false];
  for (const [requestAt, request] of requests.entries()) {
    // It may name an SQL text that only another node has.
    if (request.type === "invalid") [mayCommit, lastWrite] = [true, lastWrite ?? [0, 0]];
    for (const [stepAt, text] of textsOf(request).entries()) {
      for (let at = skipBlank(text); at < text.length; at = nextStatement(text, at)) {
        const sql = text.slice(at);
        const control = controlOf(sql);
        mayCommit ||= hasRolledBack || control?.kind === "commit" || control?.kind === "release";
        hasRolledBack = control?.kind === "rollback";
        scope = scopeAfter(scope, control);
        if (!mayWrite(sql)) continue;
        lastWrite = [requestAt, stepAt];
        writesOutside ||= scope === undefined;
      }
    }
  }
  return {
    mayWrite: lastWrite !== undefined,
    mayCommit: mayCommit || writesOutside,
    writesOutside,
    lastWrite,
  };
}

/** Whether the first statement that the requests run is an unconditional BEGIN. */
export function beginsTransactionFirst(requests: readonly StreamRequest[]): boolean {
  return transactionControlOf(firstSqlOf(requests)) === "begin";
}

/** Whether the first statement that the requests run is an unconditional ROLLBACK. */
export function rollsBackFirst(requests: readonly StreamRequest[]): boolean {
  return transactionControlOf(firstSqlOf(requests)) === "rollback";
}

/** Whether the requests need nothing of an open transaction: they begin with ROLLBACK, or only close the stream. */
export function leavesTransaction(requests: readonly StreamRequest[]): boolean {
  return rollsBackFirst(requests) ||
    requests.at(-1)?.type === "close" && requests.every(({ type }) => type.startsWith("close"));
}

/**
 * Whether the requests only begin a transaction, and close their stream. Their client, such as
 * `execute("BEGIN")` of @libsql/client, sends each statement on a stream of its own.
 */
export function beginsAndCloses([first, ...rest]: readonly StreamRequest[]): boolean {
  if (first === undefined || first.type === "sequence" || rest.length > 2) return false;
  const isOnlyClosed = rest.pop()?.type === "close" &&
    rest.every(({ type }) => type === "get_autocommit");
  return isOnlyClosed && textsOf(first).length === 1 && leavesOpen(first);
}

/** Whether the request ends within a transaction if all its steps run. */
export function leavesOpen(request: StreamRequest): boolean {
  const after = (scope: Scope, sql: string): Scope => scopeAfter(scope, controlOf(sql));
  return textsOf(request).reduce(after, undefined) !== undefined;
}

/** Whether every transaction that the request may begin is declared read-only. */
export function beginsOnlyReads(request: StreamRequest): boolean {
  return textsOf(request).every((sql) => {
    const control = controlOf(sql);
    return !isScript(sql) && control?.kind !== "savepoint" &&
      (control?.kind !== "begin" || control.options.includes("READONLY"));
  });
}

/** "" if the first statement has a condition. */
function firstSqlOf(requests: readonly StreamRequest[]): string {
  const first = requests.find((each) => each.type === "describe" || runsSql(each));
  if (first?.type === "sequence") {
    return first.sql.slice(0, nextStatement(first.sql, skipBlank(first.sql)));
  }
  if (first === undefined || "steps" in first && first.steps[0]?.condition !== undefined) return "";
  return textsOf(first)[0] ?? "";
}
