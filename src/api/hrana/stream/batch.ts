/**
 * Hrana batches: steps that are conditional on earlier steps. Clients encode a transaction as
 * `BEGIN`, steps that each run if the previous one succeeded, `COMMIT`, and a `ROLLBACK` that runs
 * if the commit did not succeed. Such a sequence is executed as one log entry.
 */
import { whileInSlices } from "../../../base/os/deno_time_slices.ts";
import { mainKeyword } from "../../../base/sql_text/statements.ts";
import { controlOf } from "../../../base/sql_text/transaction_scope.ts";
import type { StepOutcome } from "../protocol/response.ts";
import { opensTransaction, transactionControlOf } from "./control.ts";
import { validateStatement } from "./statement_validation.ts";
import {
  type Condition,
  protocolError,
  type Step,
  type Stmt,
  type StreamRequest,
} from "../protocol/request.ts";

const QUERY_KEYWORDS: ReadonlySet<string> = new Set(["SELECT", "VALUES"]);

/** A complete transaction in the steps `[begin, end)`, with its `COMMIT` at index `commit`. */
export interface CompleteTransaction {
  readonly begin: number;
  readonly commit: number;
  readonly end: number;
}

/** Whether step `at` runs. @throws {OperatingError} `bad_request` for a forward reference. */
export function evaluateCondition(
  condition: Condition | undefined,
  at: number,
  state: { readonly outcomes: readonly StepOutcome[]; readonly isAutocommit: boolean },
): boolean {
  if (condition === undefined) return true;
  switch (condition.type) {
    case "ok":
    case "error":
      if (condition.step >= at) {
        throw protocolError("Invalid reference to step in a batch condition");
      }
      return state.outcomes[condition.step]?.kind === condition.type;
    case "not":
      return !evaluateCondition(condition.cond, at, state);
    case "and":
      return condition.conds.every((each) => evaluateCondition(each, at, state));
    case "or":
      return condition.conds.some((each) => evaluateCondition(each, at, state));
    case "is_autocommit":
      return state.isAutocommit;
  }
}

/** Returns the transaction that starts at step `begin`, if it is complete and in the usual form. */
export async function findCompleteTransaction(
  steps: readonly Step[],
  begin: number,
): Promise<CompleteTransaction | undefined> {
  if (transactionControlOf(steps[begin]?.stmt.sql ?? "") !== "begin") return undefined;
  let at = begin;
  let stmt: Stmt | undefined;
  await whileInSlices(() => {
    const step = steps[++at];
    stmt = isAfter(step?.condition, at - 1) ? step?.stmt : undefined;
    return stmt !== undefined && isPlainStatement(stmt);
  });
  if (transactionControlOf(stmt?.sql ?? "") !== "commit") return undefined;
  return { begin, commit: at, end: at + (isRollbackStep(steps[at + 1], at) ? 2 : 1) };
}

/** Whether the request may begin an interactive transaction. */
export function mayBeginTransaction(request: StreamRequest): Promise<boolean> | false {
  if ("steps" in request) return leavesTransactionOpen(request.steps);
  if (request.type === "execute") return opensTransaction(request.stmt.sql);
  return request.type === "sequence" && opensTransaction(request.sql);
}

/** Whether a step may begin a transaction that the batch does not complete in the usual form. */
async function leavesTransactionOpen(steps: readonly Step[]): Promise<boolean> {
  let [at, isOpen] = [0, false];
  await whileInSlices(async () => {
    const complete = await findCompleteTransaction(steps, at);
    isOpen = complete === undefined && await opensTransaction(steps[at]?.stmt.sql ?? "");
    at = complete?.end ?? at + 1;
    return !isOpen && at < steps.length;
  });
  return isOpen;
}

/**
 * The index from which the steps change nothing: no data, and no state of their stream unless it is
 * in a transaction.
 */
export async function trailingQueriesAt(steps: readonly Step[]): Promise<number> {
  let at = steps.length;
  if (await leavesTransactionOpen(steps)) return at;
  await whileInSlices(() => {
    const sql = steps[--at]?.stmt.sql ?? "";
    return QUERY_KEYWORDS.has(mainKeyword(sql)) || transactionControlOf(sql) !== undefined;
  });
  return at + 1;
}

/**
 * Whether a statement can share a request with others. Empty SQL has no result, an invalid statement
 * has an error of its own, and transaction control changes what the others mean.
 */
export function isPlainStatement(stmt: Stmt): boolean {
  return stmt.sql !== "" && validateStatement(stmt) === undefined &&
    controlOf(stmt.sql) === undefined;
}

/** Whether step `at` is sure to run in a transaction in which the step before it has succeeded. */
export function followsSuccess(condition: Condition | undefined, at: number): boolean {
  if (condition?.type === "and") return condition.conds.every((each) => followsSuccess(each, at));
  if (condition?.type === "not") return condition.cond.type === "is_autocommit";
  return condition === undefined || isAfter(condition, at - 1);
}

function isAfter(condition: Condition | undefined, step: number): boolean {
  return condition?.type === "ok" && condition.step === step;
}

function isRollbackStep(step: Step | undefined, commit: number): boolean {
  return step?.condition?.type === "not" && isAfter(step.condition.cond, commit) &&
    transactionControlOf(step.stmt.sql) === "rollback";
}
