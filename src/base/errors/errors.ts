/**
 * Failures that are not bugs. An `OperatingError` is expected and has a code that the HTTP layer
 * maps to a status. A `FatalError` means that the node cannot continue and must stop. Bugs are
 * `AssertionError` (assert.ts). A message starts with a capital letter, has no final period, and
 * names the failed action before the cause.
 */

/**
 * Every way a request can fail without a bug. Codes are sent between nodes, so they must not be
 * renamed. A new code needs an HTTP status.
 */
export type ErrorCode =
  | "bad_request" // The input is invalid; no effect.
  | "too_large" // The input exceeds a limit; no effect.
  | "not_leader" // This node is not the leader; no effect.
  | "not_ready" // This node cannot serve yet; no effect.
  | "overloaded" // A bounded queue is full; no effect.
  | "disk_full" // No free space for new writes; no effect.
  | "timeout" // The deadline passed, during a read or before a write was proposed.
  | "canceled" // The client disconnected.
  | "stale_read" // The requested freshness cannot be met.
  | "outcome_unknown" // The write may still commit.
  | "unauthorized"
  | "conflict" // The current state is not the expected one.
  | "key_reused" // The idempotency key belongs to another request; no effect.
  | "keys_full" // No new idempotency key is accepted until older ones expire; no effect.
  | "session_refused" // A forwarded write arrived too late to be deduplicated; no effect.
  | "quarantined" // This replica (V2), or one of its databases (V3), is out of service; no effect.
  | "index_not_reached" // This node did not apply the index that a read required in time.
  | "server_error" // A bug has failed this request (internal_errors.ts); it may have had an effect.
  | "internal"; // A statement or its result cannot be returned; see the message.

/** An expected failure, shown to the caller. @see ErrorCode */
export class OperatingError extends Error {
  override readonly name: string = "OperatingError";
  readonly code: ErrorCode;
  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A transaction has lost its leader or its client's connection. It may continue by a replay (F7). */
export class InterruptedError extends OperatingError {
  constructor(message: string, options?: ErrorOptions) {
    super("conflict", message, options);
  }
}

/** Whether `error` is an `OperatingError` with this code. */
export function isCode(error: unknown, code: ErrorCode): error is OperatingError {
  return error instanceof OperatingError && error.code === code;
}

/** Whether `error` means that a leader or a connection was lost, and that another attempt may succeed. */
export function isLost(error: unknown): error is OperatingError {
  return error instanceof InterruptedError || isCode(error, "outcome_unknown") ||
    isCode(error, "not_leader") || isCode(error, "not_ready");
}

/** The result of `call`; undefined if it rejects with an `OperatingError`. */
export async function unlessFailed<Result>(call: Promise<Result>): Promise<Result | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof OperatingError) return undefined;
    throw error;
  }
}

/** The `OperatingError` with which `task` rejects; undefined if it succeeds. */
export async function failureOf(task: Promise<unknown>): Promise<OperatingError | undefined> {
  try {
    await task;
    return undefined;
  } catch (error) {
    if (error instanceof OperatingError) return error;
    throw error;
  }
}

/** The error of a node that is not the leader, or that knows no leader. */
export function notLeader(options?: ErrorOptions): OperatingError {
  return new OperatingError("not_leader", "leader not found", options);
}

/**
 * An error after which the node cannot continue: a failed fsync, a corrupt log, a database file
 * that does not match the log. The node stops voting and exits with `exitStatus`. The message is
 * for the operator and names the file and offset where known.
 */
export class FatalError extends Error {
  override readonly name = "FatalError";
  /**
   * 1: an operating error. 2: a wrong setting of a node, which a restart does not correct.
   * 74: I/O error (EX_IOERR). 65: corruption (EX_DATAERR).
   */
  readonly exitStatus: 1 | 2 | 65 | 74;
  /** Whether the database file is unusable, so that the next start must not reuse it. */
  readonly isStateDamaged: boolean;
  constructor(
    exitStatus: 1 | 2 | 65 | 74,
    message: string,
    options?: ErrorOptions & { readonly isStateDamaged?: boolean },
  ) {
    super(message, options);
    this.exitStatus = exitStatus;
    this.isStateDamaged = options?.isStateDamaged ?? false;
  }
}

/** Matches EIO in an error message, because Deno gives this error no code. `node:fs` does. */
const DISK_FAILED = /\(os error 5\)/;

/** Whether `error` is an I/O error (EIO) from the operating system. */
export function isDiskFailure(error: unknown): error is Error {
  return error instanceof Error &&
    (DISK_FAILED.test(error.message) || Object(error).code === "EIO");
}

/** ENOSPC, and EDQUOT on Linux and on macOS. Deno has no error class for these either. */
const NO_SPACE_ERRNOS: ReadonlySet<number> = new Set([28, 122, 69]);
const ERRNO_PATTERN = /\(os error (\d+)\)/;

/** Whether `error` reports a full disk or an exhausted disk quota. */
export function isOutOfSpace(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  const errno = ERRNO_PATTERN.exec(error.message)?.[1] ??
    ("errno" in error ? error.errno : undefined);
  return errno !== undefined && isOutOfSpaceErrno(Math.abs(Number(errno)));
}

/** Like `isOutOfSpace`, for a bare errno value. */
export function isOutOfSpaceErrno(errno: number): boolean {
  return NO_SPACE_ERRNOS.has(errno);
}

/** The message of anything that was thrown. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Anything that was thrown, as an `Error`. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/** The exit status EX_SOFTWARE: a bug in Dust. */
export const EXIT_BUG = 70;

/** Adds advice to a message about a read-only file system, which Dust's systemd unit makes of most folders. */
export function withReadOnlyAdvice(message: string): string {
  if (!/read-only file system/i.test(message) || message.includes("ReadWritePaths")) return message;
  return `${message}; under systemd, add the folder to ReadWritePaths= with: systemctl edit dust`;
}
