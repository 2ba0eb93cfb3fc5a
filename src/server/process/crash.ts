/**
 * Exits the process after an unrecoverable error: prints the error with its cause and picks the
 * exit status from its kind. A bug in code that serves one request fails only that request
 * (base/errors/internal_errors.ts).
 */
import { AssertionError } from "../../base/errors/assert.ts";
import {
  EXIT_BUG,
  FatalError,
  isDiskFailure,
  isOutOfSpace,
  messageOf,
  OperatingError,
  withReadOnlyAdvice,
} from "../../base/errors/errors.ts";
import { asFatal } from "../../state_machine/shared/files/thread_errors.ts";
import { tryWrite } from "./output.ts";

/** EX_IOERR: a failure of the disk or the operating system. */
const EXIT_SYSTEM = 74;

/** File system errors that are caused by the environment, not by a bug in Dust. */
const SYSTEM_ERROR_CODES: ReadonlySet<unknown> = new Set([
  ...["EACCES", "EPERM", "EROFS", "ENOTDIR", "ELOOP", "EMFILE", "ENFILE"],
]);

/** Some EACCES errors name no path. The usual cause is that the node was once run as root. */
const FORBIDDEN = "; all files in the data directory must belong to the user that runs the node";

/** A FatalError's own status; 1 for an OperatingError, 74 for a system error, 70 for the rest. */
export function exitStatusOf(caught: unknown): number {
  const error = asFatal(caught);
  if (error instanceof FatalError) return error.exitStatus;
  if (error instanceof OperatingError) return 1;
  return isSystemError(error) ? EXIT_SYSTEM : EXIT_BUG;
}

/** One sentence for an expected error; name, stack and cause for a bug. Ends with a newline. */
export function describeError(caught: unknown): string {
  const error = asFatal(caught);
  if (error instanceof FatalError || error instanceof OperatingError) {
    // Many messages already quote their cause.
    const quotesCause = error.cause instanceof Error && error.message.includes(error.cause.message);
    return `fatal: ${withReadOnlyAdvice(error.message)}${
      quotesCause ? "" : describeCause(error.cause)
    }\n`;
  }
  if (isSystemError(error)) {
    const isForbidden = "code" in error && error.code === "EACCES";
    return `fatal: ${withReadOnlyAdvice(error.message)}${isForbidden ? FORBIDDEN : ""}\n`;
  }
  const isBug = error instanceof AssertionError;
  const text = error instanceof Error ? error.stack ?? `${error.name}: ${error.message}` : error;
  const cause = error instanceof Error ? describeCause(error.cause) : "";
  return `fatal: ${isBug ? "this is a bug in Dust" : "unexpected error"}: ${text}${cause}\n`;
}

let reportFatal = (text: string): void => void tryWrite(Deno.stderr, text);

/** Passes the text of fatal errors to `report` from now on, instead of printing it. */
export function reportFatalErrorsTo(report: (text: string) => void): void {
  reportFatal = report;
}

/** Prints an error that ends the process. */
export function printFatal(error: unknown): void {
  reportFatal(describeError(error));
}

/** Prints `error` and exits immediately, without cleanup, as in a power failure. */
export function crash(error: unknown): never {
  printFatal(error);
  Deno.exit(exitStatusOf(error));
}

function isSystemError(error: unknown): error is Error {
  if (isDiskFailure(error) || isOutOfSpace(error)) return true;
  return error instanceof Error && "code" in error && SYSTEM_ERROR_CODES.has(error.code);
}

function describeCause(cause: unknown): string {
  if (cause === undefined) return "";
  return ` (cause: ${messageOf(cause)})`;
}
