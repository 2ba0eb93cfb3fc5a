/**
 * Ends the process after an error that must not be survived: prints it with its causes, and exits with the status of
 * its kind. `Deno.serve` and gRPC turn a thrown error into an answer, so their outermost handlers call this.
 */
import { AssertionError } from "../base/assert.ts";
import { FatalError, isDiskFailure, isNoRoom, messageOf, OperatingError } from "../base/errors.ts";
import { SqliteError } from "../sqlite/errors.ts";
import { sqliteFailed } from "../state_machine/fatal_reply.ts";
import { tell } from "./output.ts";

/** EX_SOFTWARE: a bug of ours. */
const EXIT_BUG = 70;

/** EX_IOERR: what the machine refuses. */
const EXIT_MACHINE = 74;

/** Errors of the file system that are the machine's, not bugs of Dust. */
const MACHINE_CODES: ReadonlySet<unknown> = new Set([
  ...["EACCES", "EPERM", "EROFS", "ENOTDIR", "ELOOP", "EMFILE", "ENFILE"],
]);

/** Some of these errors name no path: most often somebody has run the node as root for once. */
const FORBIDDEN = "; all in the data directory has to belong to the user that runs the node";

/** 1 for what the operator can mend, a FatalError's own status, 74 for the machine's, 70 for everything unforeseen. */
export function exitStatusOf(caught: unknown): number {
  const error = inOurWords(caught);
  if (error instanceof FatalError) return error.exitStatus;
  if (error instanceof OperatingError) return 1;
  return isOfMachine(error) ? EXIT_MACHINE : EXIT_BUG;
}

/** One sentence for the operator's errors; name, stack and causes for our own. Ends in a newline. */
export function describeError(caught: unknown): string {
  const error = inOurWords(caught);
  if (error instanceof FatalError || error instanceof OperatingError) {
    // Many a message has its cause's words already.
    const isSaid = error.cause instanceof Error && error.message.includes(error.cause.message);
    return `fatal: ${error.message}${isSaid ? "" : describeCause(error.cause)}\n`;
  }
  if (isOfMachine(error)) {
    const isForbidden = "code" in error && error.code === "EACCES";
    return `fatal: ${error.message}${isForbidden ? FORBIDDEN : ""}\n`;
  }
  const isBug = error instanceof AssertionError;
  const text = error instanceof Error ? error.stack ?? `${error.name}: ${error.message}` : error;
  const cause = error instanceof Error ? describeCause(error.cause) : "";
  return `fatal: ${isBug ? "this is a bug in Dust" : "unexpected error"}: ${text}${cause}\n`;
}

/** Prints `error` to stderr and ends the process at once: no cleanup, as after a power cut. */
export function crash(error: unknown): never {
  tell(Deno.stderr, describeError(error));
  Deno.exit(exitStatusOf(error));
}

/** An error of SQLite that nobody has dealt with is no operator's, as in threads (state_machine/fatal_reply.ts). */
function inOurWords(error: unknown): unknown {
  return error instanceof SqliteError ? sqliteFailed("go on", error) : error;
}

function isOfMachine(error: unknown): error is Error {
  if (isDiskFailure(error) || isNoRoom(error)) return true;
  return error instanceof Error && "code" in error && MACHINE_CODES.has(error.code);
}

function describeCause(cause: unknown): string {
  if (cause === undefined) return "";
  return ` (cause: ${messageOf(cause)})`;
}
