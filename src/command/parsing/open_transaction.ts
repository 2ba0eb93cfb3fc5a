/** Finds the transaction control that would fail as a write, in a request that only reads. */
import { reasonText } from "../../base/errors/error_reasons.ts";
import { controlOf, type Scope, scopeAfterScript } from "../../base/sql_text/transaction_scope.ts";
import type { Statement } from "../command.ts";

/** The errors of the statements that end no transaction, and of the one that leaves one open. */
export function controlErrors(statements: readonly Statement[]): ReadonlyMap<Statement, string> {
  const errors = new Map<Statement, string>();
  let scope: Scope;
  let begun: Statement | undefined;
  for (const statement of statements) {
    if (scope === undefined) {
      begun = statement;
      const error = errorOutsideTransaction(statement.sql);
      if (error !== undefined) errors.set(statement, error);
    }
    scope = scopeAfterScript(scope, statement.sql);
  }
  if (scope !== undefined && begun !== undefined) errors.set(begun, reasonText("left_open"));
  return errors;
}

/** SQLite's error for a statement that needs an open transaction; undefined for any other. */
export function errorOutsideTransaction(sql: string): string | undefined {
  const control = controlOf(sql);
  if (control?.kind === "commit" || control?.kind === "rollback") {
    return `cannot ${control.kind} - no transaction is active`;
  }
  const needsSavepoint = control?.kind === "release" || control?.kind === "rollback to";
  return needsSavepoint ? `no such savepoint: ${control.name}` : undefined;
}
