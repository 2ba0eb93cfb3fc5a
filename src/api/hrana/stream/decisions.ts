/** Asks the log for the outcome of a transaction, and rolls it back for all its attempts (F7). */
import { InterruptedError, isCode, OperatingError } from "../../../base/errors/errors.ts";
import type { Lookup, StreamsPort } from "../../../node/ports/clients.ts";
import { type HranaError, HranaProtocolError } from "../protocol/errors.ts";
import type { Caller } from "./caller.ts";
import { requestIdOf, type TransactionId } from "./transaction_record.ts";

export const TOO_OLD = "it is too old to be looked up";

type Host = Pick<StreamsPort, "lookUp" | "timeMs">;

interface Question {
  readonly host: Host;
  readonly caller: Caller;
  /** @see RequestId.sinceMs Defaults to the present, for a transaction that was looked up before. */
  readonly sinceMs?: number;
}

/** Whether `error` means that a leader or a connection was lost, and that another attempt may succeed. */
export function isLost(error: unknown): error is OperatingError {
  return error instanceof InterruptedError || isCode(error, "outcome_unknown") ||
    isCode(error, "not_leader") || isCode(error, "not_ready");
}

/**
 * @throws {InterruptedError} if no leader has answered; or why the database refuses writes, as an unknown
 * outcome if another attempt may have committed.
 */
export async function lookUp(
  transaction: TransactionId,
  { host, caller, sinceMs = host.timeMs }: Question,
  note?: string,
): Promise<Lookup> {
  const client = { database: caller.database?.id, credentials: caller.credentials };
  try {
    return await host.lookUp(requestIdOf(transaction, { caller, sinceMs }, note), client);
  } catch (error) {
    if (isLost(error) || isCode(error, "timeout") || isCode(error, "overloaded")) {
      throw new InterruptedError(error.message, { cause: error });
    }
    const hasDoubt = caller.attempt?.isFirst !== true && caller.mayCommit();
    throw hasDoubt && error instanceof OperatingError ? mayHaveCommitted(error.message) : error;
  }
}

/**
 * Makes `error` the outcome of the transaction, unless it has one.
 * @returns undefined if the database refuses writes, and so has refused a commit as well.
 * @throws {InterruptedError|HranaProtocolError}
 */
export async function decideAgainst(
  transaction: TransactionId,
  question: Question,
  error: HranaError,
): Promise<Lookup | undefined> {
  try {
    return await lookUp(transaction, question, JSON.stringify(error));
  } catch (refusal) {
    const isFinal = refusal instanceof InterruptedError || refusal instanceof HranaProtocolError;
    if (isFinal || !(refusal instanceof OperatingError)) throw refusal;
    return undefined;
  }
}

/**
 * For a transaction that begins and may commit in one pipeline, which may be a repeat.
 * @returns undefined if it is undecided. @throws {HranaProtocolError} unless it has committed; or as `lookUp`.
 */
export async function earlierCommit(
  transaction: TransactionId,
  { host, caller }: Question,
): Promise<Lookup | undefined> {
  const found = await lookUp(transaction, { host, caller, sinceMs: caller.attempt?.sinceMs ?? 0 });
  if (found.kind === "failed") throw storedError(found);
  if (found.kind === "forgotten") throw mayHaveCommitted(TOO_OLD);
  return found.kind === "none" ? undefined : found;
}

export function hasCommitted(
  found: Lookup | undefined,
): found is Lookup & { kind: "applied" | "tooLarge" } {
  return found?.kind === "applied" || found?.kind === "tooLarge";
}

/** The error that `decideAgainst` has stored. */
export function storedError({ text }: Lookup): HranaProtocolError {
  const { message, code } = JSON.parse(text);
  return new HranaProtocolError(message, code);
}

export function mayHaveCommitted(cause: string): HranaProtocolError {
  const message = `The stream was lost, and its last request may have committed: ${cause}`;
  return new HranaProtocolError(message, "OUTCOME_UNKNOWN");
}

/** Programs begin a transaction again on SQLITE_BUSY. */
export function rolledBack(cause: string): HranaError {
  return { message: `The transaction was rolled back: ${cause}`, code: "SQLITE_BUSY" };
}
