/**
 * Carries a fatal error from a state machine thread to the main thread. Exceptions do not cross
 * threads, so the error is sent as a message and rebuilt.
 */
import { asError, FatalError } from "../base/errors.ts";
import { SqliteError } from "../sqlite/errors.ts";

/** Exit status for a failed assertion or an unknown error, that is, a bug in Dust. */
export const BUG_EXIT_STATUS = 70;

/** The last message that a failed thread sends. */
export interface FatalReply {
  readonly kind: "fatal";
  readonly message: string;
  readonly exitStatus: FatalError["exitStatus"] | typeof BUG_EXIT_STATUS;
  readonly isStateDamaged: boolean;
}

/** Converts a caught error into a message. */
export function fatalReply(caught: unknown): FatalReply {
  const kind = "fatal";
  const error = caught instanceof SqliteError ? sqliteFailed("go on", caught) : caught;
  if (error instanceof FatalError) {
    const { message, exitStatus, isStateDamaged } = error;
    return { kind, message, exitStatus, isStateDamaged };
  }
  const message = error instanceof Error ? error.stack ?? error.message : String(error);
  return { kind, message, exitStatus: BUG_EXIT_STATUS, isStateDamaged: false };
}

/** Rebuilds the error on the main thread. */
export function errorOfReply({ message, exitStatus, isStateDamaged }: FatalReply): Error {
  if (exitStatus === BUG_EXIT_STATUS) return new Error(message);
  return new FatalError(exitStatus, message, { isStateDamaged });
}

/**
 * Rethrows an error of a reader that must stop the node. A reader has changed nothing, so that is
 * only corruption. Any other surprise fails just its query.
 * @returns the error for that query, which survives a structured clone.
 */
export function readFailure(caught: unknown): Error {
  const error = caught instanceof SqliteError ? sqliteFailed("read", caught) : asError(caught);
  if (error instanceof FatalError && error.isStateDamaged) throw error;
  return Object.assign(new Error(error.message), { stack: error.stack });
}

/** Wraps a SQLite failure that is caused by the node and not by a statement (error classes, A3). */
export function sqliteFailed(action: "apply" | "read" | "go on", error: SqliteError): FatalError {
  const { extendedCode, message, isCorruption } = error;
  const text = `Cannot ${action}: SQLite reported ${extendedCode}: ${message}`;
  return new FatalError(74, text, { cause: error, isStateDamaged: isCorruption });
}
