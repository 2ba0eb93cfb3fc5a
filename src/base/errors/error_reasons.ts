/**
 * The failures that code must tell apart from others with the same error code.
 *
 * Their codes and texts must never change: released nodes and rqlite's clients recognize them by
 * their text, and some are hashed as results of replicated writes. An error from another node or from
 * a stored result therefore gets its reason here, and no other place looks at a message.
 */
import { type ErrorCode, OperatingError } from "./errors.ts";

const REASONS = {
  /** A write has waited too long for the write lock (F2). */
  locked: ["timeout", "database is locked: a transaction or a load holds the write lock"],
  /** An interactive transaction's results would differ from those that its client saw. */
  transaction_conflict: [
    "conflict",
    "the data that this transaction has seen was changed meanwhile: begin it again",
  ],
  /** A write has come between a transaction and its commit. */
  precondition_failed: ["internal", "precondition failed: the database has changed since"],
  /** A deferred foreign key has failed after the last statement. */
  foreign_key: ["internal", "FOREIGN KEY constraint failed"],
  /** The outcome is unknown because of the deadline, not because of a change of leader. */
  write_timed_out: [
    "outcome_unknown",
    "timed out waiting for the write, which may still be applied",
  ],
  /** The crash-loop breaker (A4b) has aborted a write. The log holds this text. */
  crashed: ["internal", "statement aborted: it hung or crashed a node"],
  /** It has had no effect. Clients would repeat a request with an error status, so it has none. */
  canceled_by_operator: ["internal", "canceled by an operator"],
  /** There is no other voter to take over as the leader. */
  no_peer: ["internal", "cannot find peer"],
  /** No member has the name that an operator has given. */
  unknown_member: ["internal", "node not found in cluster"],
  /** A drop has come first. It also takes the stored results of the database's writes (X1). */
  no_database: ["bad_request", "The database does not exist"],
  /** A request without a stream has begun a transaction, and not ended it. */
  left_open: [
    "bad_request",
    "transaction was rolled back: it was still open at the end of the request; send BEGIN and " +
    "COMMIT in one request, or use a transaction of a libSQL client",
  ],
  /** A request of rqlite's API would change how the node manages its files. */
  disallowed_pragma: ["internal", "disallowed pragma"],
  /** A write was sent as a query. */
  write_refused: ["bad_request", "attempt to change database via query operation"],
  /** A body is JSON, but not an array of statements. */
  invalid_request: ["bad_request", "invalid request"],
  invalid_json: ["bad_request", "invalid JSON body"],
} as const satisfies Record<string, readonly [ErrorCode, string]>;

export type ErrorReason = keyof typeof REASONS;

const BY_TEXT: ReadonlyMap<string, ErrorReason> = new Map(
  Object.entries(REASONS).map(([reason, [, text]]) => [text, reason as ErrorReason]),
);

export class ReasonError extends OperatingError {
  readonly reason: ErrorReason;

  constructor(reason: ErrorReason, code: ErrorCode = REASONS[reason][0]) {
    super(code, reasonText(reason));
    this.reason = reason;
  }
}

export function hasReason(error: unknown, reason: ErrorReason): error is ReasonError {
  return error instanceof ReasonError && error.reason === reason;
}

export function reasonText(reason: ErrorReason): string {
  return REASONS[reason][1];
}

export function reasonOf(text: string): ErrorReason | undefined {
  return BY_TEXT.get(text);
}

/** Rebuilds an error that comes from another node or thread, or from the result of an entry. */
export function receivedError(code: ErrorCode, message: string): OperatingError {
  const reason = reasonOf(message);
  return reason === undefined ? new OperatingError(code, message) : new ReasonError(reason, code);
}

/** Whether the crash-loop breaker (A4b) has aborted the write with this text. */
export function isPoisonAbort(text: string): boolean {
  return reasonOf(text) === "crashed" || text.startsWith("statement aborted: SQLite failed ");
}

/** The error of a script's statement that begins on `line`. */
export function withLine(message: string, line: number): string {
  return `${message} (line ${line})`;
}

/** Texts with a variable part, which the groups capture. */
export const PATTERNS = {
  withLine: /^(.*) \(line (\d+)\)$/s,
  blocked: /^(?:Reads|Writes) are blocked in this database/,
  overQuota: /^Cannot accept write: \d+ bytes exceed this database's max_db_size/,
  /** A long write (A4) was aborted, for any reason. */
  aborted: /^(?:execute timeout$|statement aborted: )/,
  /** A write, or a statement of a transaction, has passed its time limit. */
  overTime: /^(?:execute timeout$|(?:statement aborted: it|a statement) ran longer than )/,
  /** A write has run, but its results were too large to store for a repeat, or to return. */
  resultsLost: /^(?:Cannot repeat the answer |The request has run, but its results )/,
  futureKey: /^Invalid Idempotency-Key: its time is ahead/,
  notAByte: /^unsupported type (-?\d.*)$/,
  missingParameter: /^no value for parameter (.*): check the names of the values$/s,
  tooFewArguments: /^not enough args to execute query: want \d+ got (\d+)$/,
} as const;

/** The fixed parts of the texts with which a node refuses a peer's connection. The rest names nodes. */
export const REFUSALS = {
  removed: (nodeId: number): string => `Node ${nodeId} was removed from the cluster`,
  build: " has build fingerprint ",
  /** Followed by the id of the refusing node's cluster. With `(none)` there, the reason is not `cluster`. */
  cluster: " belongs to cluster ",
} as const;

/** Why a connection of node `self` was refused. `removed` means `self`, never the peer. */
export function refusalReason(text: string, self: number): keyof typeof REFUSALS | undefined {
  if (text.startsWith(REFUSALS.removed(self))) return "removed";
  if (text.includes(REFUSALS.cluster) && !text.includes(`${REFUSALS.cluster}(`)) return "cluster";
  return text.includes(REFUSALS.build) ? "build" : undefined;
}
