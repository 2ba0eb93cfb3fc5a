/**
 * Errors in the form that libSQL clients expect: a message, and a code for programs to match.
 * SQLite errors use SQLite's code names; the other codes describe cluster failures.
 */
import { hasReason, PATTERNS, receivedError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { SqlError } from "../../../command/hrana/result_records.ts";
import { VerdictError } from "../../../command/verdict.ts";

/** An error in the protocol's format. */
export interface HranaError {
  readonly message: string;
  readonly code: string;
  /** Dust's own: SQLite's extended result code, where it says more than `code`. */
  readonly extended_code?: number;
}

/** The code for a write that has run, but whose results cannot be returned. A repeat does no better. */
export const RESULT_LOST = "RESULT_LOST";

/** An error that ends the stream, and that the client gets in place of any results. */
export class HranaProtocolError extends OperatingError {
  readonly hranaCode: string;

  constructor(message: string, hranaCode: string) {
    super("bad_request", message);
    this.hranaCode = hranaCode;
  }
}

/** The protocol's form of an error that a pipeline has thrown; undefined if it has none. */
export function protocolErrorOf(error: unknown): HranaError | undefined {
  if (!(error instanceof OperatingError) || error.code !== "bad_request") return undefined;
  if (error instanceof VerdictError) return verdictError(error);
  const code = error instanceof HranaProtocolError ? error.hranaCode : "HRANA_PROTO_ERROR";
  return { message: error.message, code };
}

function verdictError({ verdict, reason }: VerdictError): HranaError {
  const { message } = reason;
  switch (verdict) {
    case "rolled_back":
      return transactionError(reason);
    case "unknown":
      return {
        message: `The stream was lost, and its last request may have committed: ${message}`,
        code: "OUTCOME_UNKNOWN",
      };
    case "expired":
      return { message: `The stream has expired: ${message}`, code: "STREAM_EXPIRED" };
    case "results_lost":
      return { message: `The transaction has committed, but ${message}`, code: RESULT_LOST };
    case "key_reused":
      return { message, code: "KEY_REUSED" };
  }
}

/** For a pipeline that runs for another node or thread. @throws an error without such a form. */
export function catchProtocolError(error: unknown): HranaError {
  const known = protocolErrorOf(error);
  if (known === undefined) throw error;
  return known;
}

/** Undoes `catchProtocolError`. */
export function throwIfError<Result extends object>(result: Result | HranaError): Result {
  if ("code" in result) throw new HranaProtocolError(result.message, result.code);
  return result;
}

/** Whether an error is the outcome of one statement. Any other error ends the stream. */
export function isStatementFailure(error: unknown): error is OperatingError {
  return error instanceof OperatingError && error.code !== "server_error" &&
    (error.code !== "bad_request" || PATTERNS.blocked.test(error.message));
}

/** The outcome of empty SQL. */
export const NO_STATEMENT = {
  kind: "error",
  error: { message: "SQL string does not contain any statement", code: "SQL_NO_STATEMENT" },
} as const;

/** The outcome of several statements where one is expected. Injected statements must not run. */
export const MANY_STATEMENTS = {
  kind: "error",
  error: { message: "SQL string contains more than one statement", code: "SQL_MANY_STATEMENTS" },
} as const;

/** The outcome of a write in a read-only transaction. */
const READ_ONLY = {
  kind: "error",
  error: {
    message: "SQLite error: attempt to write a readonly database",
    code: "SQLITE_READONLY",
  },
} as const;

/** The outcome of a write by a user who may only read. */
export const NOT_PERMITTED = {
  kind: "error",
  error: { message: "not authorized: writing needs the permission execute", code: "SQLITE_AUTH" },
} as const;

/** The outcome of COMMIT outside a transaction. */
export const NO_TRANSACTION = {
  kind: "error",
  error: {
    message: "SQLite error: cannot commit - no transaction is active",
    code: "SQLITE_UNKNOWN",
  },
} as const;

/** The outcome of a write after an automatic rollback. `@libsql/client` has this code for a file. */
export const TRANSACTION_CLOSED = {
  kind: "error",
  error: {
    message:
      "The transaction was rolled back by an earlier error: send ROLLBACK or BEGIN before the next write",
    code: "TRANSACTION_CLOSED",
  },
} as const;

/** Code names, by SQLite primary result code. */
const NAMES: ReadonlyMap<number, string> = new Map([
  [4, "SQLITE_ABORT"],
  [5, "SQLITE_BUSY"],
  [6, "SQLITE_LOCKED"],
  [7, "SQLITE_NOMEM"],
  [8, "SQLITE_READONLY"],
  [9, "SQLITE_INTERRUPT"],
  [11, "SQLITE_CORRUPT"],
  [13, "SQLITE_FULL"],
  [17, "SQLITE_SCHEMA"],
  [18, "SQLITE_TOOBIG"],
  [19, "SQLITE_CONSTRAINT"],
  [20, "SQLITE_MISMATCH"],
  [21, "SQLITE_MISUSE"],
  [23, "SQLITE_AUTH"],
  [25, "SQLITE_RANGE"],
]);

const SQLITE_ERROR = 1;

/** Matches SQLite's messages for bad syntax, which libSQL's server finds with a parser of its own. */
const SYNTAX = /^(?:near ".*": syntax error$|unrecognized token: |incomplete input$)/s;

/**
 * Matches the messages for which SQLite knows a position in the SQL. libSQL's server gives only
 * those the code SQL_INPUT_ERROR. The database's results do not have the position.
 */
const POSITIONED = new RegExp(
  "^(?:" + [
    "no such (?:column|function): ",
    "ambiguous column name: ",
    "unknown (?:database |function: )",
    "(?:table|view|trigger) .* already exists$",
    "wrong number of arguments to function ",
    "too many arguments on function ",
    "misuse of (?:aggregate: |(?:aggregate|window) function )",
    "(?:FILTER|ORDER BY) may not be used with non-aggregate ",
    "\\w+\\(\\) may not be used as a window function$",
    "hex literal too big: ",
  ].join("|") + ")",
  "s",
);

/** The result of a script that fails within its own transaction has only SQLite's message. */
const CONSTRAINT = /^(?:UNIQUE|NOT NULL|CHECK|FOREIGN KEY) constraint failed/;

/** The codes that blame the statement, and not the cluster. */
const CLIENT_CODE = /^(SQL_|SQLITE_(?!BUSY)|ARGS_|TOO_LARGE|BLOCKED)/;

const SQLITE_PREFIX = /^SQL(?:ite| input) error: /;

/** Converts a statement's error. A user who may not write has all statements run as queries. */
export function statementError(
  { message, sqlite }: SqlError,
  { mayWrite } = { mayWrite: true },
): HranaError {
  if (hasReason(receivedError("internal", message), "write_refused")) {
    return (mayWrite ? READ_ONLY : NOT_PERMITTED).error;
  }
  if (sqlite === undefined) {
    const [, given] = PATTERNS.tooFewArguments.exec(message) ?? [];
    if (given !== undefined) return missingArgument(String(Number(given) + 1));
    const [, parameter] = PATTERNS.missingParameter.exec(message) ?? [];
    if (parameter !== undefined) return missingArgument(parameter);
    if (CONSTRAINT.test(message)) return { message, code: "SQLITE_CONSTRAINT" };
    return { message, code: limitCodeOf(message) ?? "SQL_INPUT_ERROR" };
  }
  if (sqlite.code === SQLITE_ERROR && SYNTAX.test(message)) {
    return { message: `SQL string could not be parsed: ${message}`, code: "SQL_PARSE_ERROR" };
  }
  if (sqlite.code === SQLITE_ERROR && POSITIONED.test(message)) {
    return { message: `SQL input error: ${message}`, code: "SQL_INPUT_ERROR" };
  }
  const code = NAMES.get(sqlite.code) ?? "SQLITE_UNKNOWN";
  const error = { message: `SQLite error: ${message}`, code };
  const { extended_code = sqlite.code } = sqlite;
  return extended_code === sqlite.code ? error : { ...error, extended_code };
}

/** The outcome of a BEGIN whose stream ends at once. */
export const LEFT_OPEN = {
  kind: "error",
  error: {
    message: "Cannot begin a transaction that would end with this request: " +
      "use the client's transaction() or batch()",
    code: "SQL_INPUT_ERROR",
  },
} as const;

/** `parameter` is its name, or its number from 1. */
export function missingArgument(parameter: string): HranaError {
  const message =
    `Arguments do not match SQL parameters: value for parameter ${parameter} not found`;
  return { message, code: "ARGS_INVALID" };
}

export function isClientError({ code, message }: HranaError): boolean {
  return CLIENT_CODE.test(code) || PATTERNS.overTime.test(message);
}

/** Whether the request may have committed, although it has failed. */
export function mayHaveCommitted({ code }: HranaError): boolean {
  return code === "OUTCOME_UNKNOWN" || code === RESULT_LOST;
}

/** The message as SQLite gives it, if the error is SQLite's. */
export function plainMessage({ message }: HranaError): string {
  return message.replace(SQLITE_PREFIX, "");
}

/** Converts the error of a whole request: `not_leader` becomes `NOT_LEADER`, and so on. */
export function requestError(error: OperatingError): HranaError {
  const { code, message } = error;
  if (code === "server_error") {
    return { message: `${message}; its outcome is unknown`, code: "OUTCOME_UNKNOWN" };
  }
  if (PATTERNS.resultsLost.test(message)) {
    return { message: `${message}; check whether its writes took effect`, code: RESULT_LOST };
  }
  if (hasReason(error, "locked")) return { message, code: "SQLITE_BUSY" };
  if (hasReason(error, "canceled_by_operator")) return { message, code: "SQLITE_INTERRUPT" };
  if (hasReason(error, "foreign_key")) {
    return { message: `SQLite error: ${message}`, code: "SQLITE_CONSTRAINT" };
  }
  return { message, code: limitCodeOf(message) ?? code.toUpperCase() };
}

/** The code for a limit of a database. The first two are those of libSQL's server. */
function limitCodeOf(message: string): string | undefined {
  if (PATTERNS.blocked.test(message)) return "BLOCKED";
  if (PATTERNS.overQuota.test(message)) return "SQLITE_FULL";
  return PATTERNS.overTime.test(message) ? "TIMEOUT" : undefined;
}

/**
 * Converts the error that aborted an interactive transaction. A conflict or a change of leader
 * becomes SQLITE_BUSY, on which programs retry the transaction. No other error may get that code, least of all a commit
 * whose outcome is unknown.
 */
export function transactionError(error: OperatingError): HranaError {
  if (error.code === "outcome_unknown" || PATTERNS.resultsLost.test(error.message)) {
    return requestError(error);
  }
  // The stored result of a retried write keeps the reason, but not the code.
  const isBusy = hasReason(error, "transaction_conflict") || error.code === "conflict" ||
    error.code === "not_leader";
  const code = isBusy ? "SQLITE_BUSY" : requestError(error).code;
  // Programs written for Turso look for this word.
  const note = hasReason(error, "transaction_conflict") ? " (conflict)" : "";
  return { message: `The transaction was rolled back: ${error.message}${note}`, code };
}
