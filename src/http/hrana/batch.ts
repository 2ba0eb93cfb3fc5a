/**
 * Hrana batches: steps that are conditional on earlier steps. Clients encode a transaction as
 * `BEGIN`, steps that each run if the previous one succeeded, `COMMIT`, and a `ROLLBACK` that runs
 * if the commit did not succeed. Such a sequence is executed as one log entry.
 */
import { mainKeyword } from "../../sql_text/statements.ts";
import { controlOf } from "../../sql_text/transaction_scope.ts";
import { opensTransaction, transactionControlOf } from "./control.ts";
import { validateStatement } from "./statement_validation.ts";
import { type Condition, protocolError, type Step } from "./request.ts";

const QUERY_KEYWORDS: ReadonlySet<string> = new Set(["SELECT", "VALUES"]);

export interface Success {
  readonly kind: "ok";
  readonly result: string;
  /** How many rows were streamed past, and are not in `result`. */
  readonly omittedRowCount?: number;
}

/** The outcome of a step; undefined if it was skipped. */
export type StepOutcome =
  | Success
  | { readonly kind: "error"; readonly error: StepError }
  | undefined;

/** A step's error, in the protocol's format. */
export interface StepError {
  readonly message: string;
  readonly code: string;
}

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
export function findCompleteTransaction(
  steps: readonly Step[],
  begin: number,
): CompleteTransaction | undefined {
  if (transactionControlOf(steps[begin]?.stmt.sql ?? "") !== "begin") return undefined;
  for (let at = begin + 1; at < steps.length; at++) {
    const step = steps[at];
    if (step === undefined || !isAfter(step.condition, at - 1)) return undefined;
    const { stmt, stmt: { sql } } = step;
    if (transactionControlOf(sql) === "commit") {
      return { begin, commit: at, end: at + (isRollbackStep(steps[at + 1], at) ? 2 : 1) };
    }
    // These need their own outcome: empty SQL has no result, and an invalid statement has an error.
    if (sql === "" || validateStatement(stmt) !== undefined) return undefined;
    // With one of these inside, it is not a simple all-or-nothing transaction.
    if (controlOf(sql) !== undefined) return undefined;
  }
  return undefined;
}

/** Whether a step may begin a transaction that the batch does not complete in the usual form. */
export function mayBeginTransaction(steps: readonly Step[]): boolean {
  for (let at = 0; at < steps.length; at++) {
    const complete = findCompleteTransaction(steps, at);
    if (complete !== undefined) at = complete.end - 1;
    else if (opensTransaction(steps[at]?.stmt.sql ?? "")) return true;
  }
  return false;
}

/**
 * The index from which the steps change nothing: no data, and no state of their stream unless it is
 * in a transaction.
 */
export function trailingQueriesAt(steps: readonly Step[]): number {
  if (mayBeginTransaction(steps)) return steps.length;
  return steps.findLastIndex(({ stmt: { sql } }) =>
    !QUERY_KEYWORDS.has(mainKeyword(sql)) && transactionControlOf(sql) === undefined
  ) + 1;
}

function isAfter(condition: Condition | undefined, step: number): boolean {
  return condition?.type === "ok" && condition.step === step;
}

function isRollbackStep(step: Step | undefined, commit: number): boolean {
  return step?.condition?.type === "not" && isAfter(step.condition.cond, commit) &&
    transactionControlOf(step.stmt.sql) === "rollback";
}
