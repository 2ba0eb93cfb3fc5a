/**
 * Statement errors raised by Dust and not by SQLite: bad parameters, a forbidden operation, a value
 * that cannot be encoded. Such an error is a result, identical on every replica.
 */

import { ResultCode, SqliteError } from "../../sqlite/errors.ts";

/** The message is sent to the client as is. In a write it is hashed, so it must not change. */
export class StatementError extends Error {
  override readonly name = "StatementError";
  /** SQLite's extended result code, if this error emulates one of SQLite's. */
  readonly code: number | undefined;

  constructor(
    message: string,
    options: ErrorOptions & { readonly code?: number | undefined } = {},
  ) {
    super(message, options);
    this.code = options.code;
  }
}

/** The statement succeeded, but a value cannot be represented in the response. */
export class UnencodableValueError extends StatementError {}

/**
 * Returns the extended result code of a statement's error, or undefined if it has none. The code
 * must be the same on every replica, so subcodes of SQLITE_ERROR, which depend on whether the
 * statement was cached, are reduced to the primary code.
 */
export function codeOf(error: unknown): number | undefined {
  const isOurs = error instanceof StatementError;
  const code = error instanceof SqliteError ? error.extendedCode : isOurs ? error.code : undefined;
  if (code === undefined) return undefined;
  const primary = code & 0xff;
  const isCoarse = primary === ResultCode.ERROR || code === ResultCode.CONSTRAINT_ROLLBACK;
  return isCoarse ? primary : code;
}
