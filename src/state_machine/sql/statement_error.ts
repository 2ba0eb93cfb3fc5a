/**
 * The error of one statement that is ours rather than SQLite's: wrong parameters, something that is
 * not allowed, a value that cannot be shown. It is a result, the same on every replica.
 */

import { ResultCode, SqliteError } from "../../sqlite/errors.ts";

/** The message is what the client reads, as the wire words it. */
export class StatementError extends Error {
  override readonly name = "StatementError";
  /** The extended code of SQLite's where we stand in for it. */
  readonly code: number | undefined;

  constructor(
    message: string,
    options: ErrorOptions & { readonly code?: number | undefined } = {},
  ) {
    super(message, options);
    this.code = options.code;
  }
}

/** A value has no form on the wire, though the statement itself has succeeded. */
export class UnshowableValueError extends StatementError {}

/**
 * SQLite's extended code of what failed a statement, the same on every replica; undefined when it was not SQLite.
 * So finer codes of SQLITE_ERROR are left out, which depend on whether the statement was kept.
 */
export function codeOf(error: unknown): number | undefined {
  const isOurs = error instanceof StatementError;
  const code = error instanceof SqliteError ? error.extendedCode : isOurs ? error.code : undefined;
  if (code === undefined) return undefined;
  const primary = code & 0xff;
  const isCoarse = primary === ResultCode.ERROR || code === ResultCode.CONSTRAINT_ROLLBACK;
  return isCoarse ? primary : code;
}
