/** What a failure means for the node, depending on the work in which it occurred. */
import { FatalError, messageOf, OperatingError } from "../../../base/errors/errors.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { isDiskFull } from "./disk_full.ts";

/** Wraps a SQLite failure that is caused by the node and not by a statement (error classes, A3). */
export function sqliteFailed(action: "apply" | "read" | "go on", error: SqliteError): FatalError {
  const { extendedCode, message, isCorruption } = error;
  const text = `Cannot ${action}: SQLite reported ${extendedCode}: ${message}`;
  return new FatalError(74, text, { cause: error, isStateDamaged: isCorruption });
}

/** Describes an error that a bug in SQLite can explain (A4b); undefined for any other. */
export function possibleBugIn(error: unknown): string | undefined {
  if (error instanceof FatalError) return possibleBugIn(error.cause);
  if (!(error instanceof SqliteError && error.mayBeBug)) return undefined;
  return `SQLite failed unexpectedly with code ${error.extendedCode} (${error.message}); ` +
    "the cause may be a damaged index, or a bug in SQLite or an extension";
}

/** For work that the node cannot do without. */
export function asFatal(caught: unknown): unknown {
  return caught instanceof SqliteError ? sqliteFailed("go on", caught) : caught;
}

/** For work on a copy of the database, whose failure leaves the node as it was. */
export function asRefusal(caught: unknown): OperatingError {
  if (isDiskFull(caught)) return new OperatingError("disk_full", messageOf(caught));
  return caught instanceof OperatingError
    ? caught
    : new OperatingError("internal", messageOf(caught));
}

/** A reader has changed nothing, so a surprise fails just its query. @returns the error for that query. */
export function readFailure(caught: unknown): unknown {
  const error = caught instanceof SqliteError ? sqliteFailed("read", caught) : caught;
  if (!(error instanceof FatalError)) return error;
  return Object.assign(new Error(error.message), { stack: error.stack });
}
