/**
 * What the log stores with the outcome of a transaction: the results that the request which has ended it got
 * from it. A repeat of that request gets the same, and so takes the same branches (F7).
 *
 *   a commit        [request, steps, connection]; the statement that commits is no step
 *   any other end   { message, code, request, steps, connection, isOpen }
 *
 * Only the error remains if the results are too large.
 */
import { hash } from "node:crypto";
import { receivedError } from "../../../base/errors/error_reasons.ts";
import type { OperatingError } from "../../../base/errors/errors.ts";
import { utf8Length } from "../../../base/formats/text_encoding.ts";
import { controlOf } from "../../../base/sql_text/transaction_scope.ts";
import type { Statement } from "../../../command/command.ts";
import {
  type ConnectionState,
  connectionText,
  parseConnection,
} from "../../../command/connection_state.ts";
import { newResult, type StatementResult } from "../../../command/hrana/result_records.ts";
import { SMALL_RESULT_BYTES } from "../../../command/limits.ts";
import { keyReused, VerdictError } from "../../../command/verdict.ts";
import type { Lookup } from "../../ports/clients.ts";
import type { TransactionClient } from "../../ports/transaction.ts";
import { statementHash } from "./journal.ts";

const NOTE_CHARACTERS_MAX = 60_000;
/** About what a step takes without its columns and rows. */
const STEP_CHARACTERS = 140;

/** The hash of a statement, and its result; null if it has got the error of the transaction. */
type StoredStep = readonly [hash: string, result: StatementResult | null];

/** Collects the results of one request. */
export class RequestNote {
  /** Undefined if they are too large to keep. */
  #steps: (readonly [Statement, StatementResult | null])[] | undefined = [];
  #characters = 0;
  #connection: ConnectionState | undefined;

  get isEmpty(): boolean {
    return this.#steps?.length === 0;
  }

  add(statement: Statement, result: StatementResult | null, after?: ConnectionState): void {
    if (this.#steps === undefined) return;
    this.#connection = after ?? this.#connection;
    this.#steps.push([statement, result]);
    const { columns = "", rows = [], rowRecords, error } = result ?? {};
    // Their quotes will be escaped.
    const textLength = rows.reduce((sum, row) => sum + 1.5 * row.length, 1.5 * columns.length);
    this.#characters += STEP_CHARACTERS + textLength + (error?.message.length ?? 0);
    if (rowRecords !== undefined || this.#characters > NOTE_CHARACTERS_MAX) this.#steps = undefined;
  }

  ofCommit(client: TransactionClient): string {
    if (this.#steps === undefined) return "[]";
    const { request, steps, connection } = this.#contentFor(client);
    return JSON.stringify(this.isEmpty ? [request] : [request, steps, connection]);
  }

  /** @param isOpen whether the request has left it to the client to end the transaction. */
  ofError(
    client: TransactionClient,
    error: OperatingError,
    { isOpen }: { readonly isOpen: boolean },
  ): string {
    if (this.#steps === undefined) return errorNote(error);
    const { message, code } = error;
    const text = JSON.stringify({ message, code, ...this.#contentFor(client), isOpen });
    // A note that the log has not kept counts as a commit.
    return utf8Length(text) <= SMALL_RESULT_BYTES ? text : errorNote(error);
  }

  #contentFor(client: TransactionClient): Record<"request" | "steps" | "connection", unknown> {
    return {
      request: requestHash(client),
      steps: this.#steps?.map(([statement, result]) => [statementHash(statement), result]),
      connection: this.#connection && connectionText(this.#connection),
    };
  }
}

/** A note that gives every request the error. */
export function errorNote({ message, code }: OperatingError): string {
  return JSON.stringify({ message: message.slice(0, SMALL_RESULT_BYTES / 4), code });
}

/** Whether the log has a commit, which may have changed nothing. */
export function isCommit({ kind, text }: Lookup): boolean {
  return kind !== "failed" || text.startsWith("[");
}

/** Gives a repeated request the results of an earlier attempt. */
export class StoredRequest {
  /** Undefined if the transaction has committed. */
  readonly error: OperatingError | undefined;
  /** Whether the client has yet to end the transaction after the last step. */
  readonly isLeftOpen: boolean;
  /** The state after the last step, if the steps have changed it. */
  readonly connection: ConnectionState | undefined;
  readonly #steps: readonly StoredStep[];
  readonly #client: TransactionClient;
  readonly #hasBaton: boolean;
  #at = 0;

  /** @throws {VerdictError} unless the log has results of this request. */
  constructor(
    { kind, text }: Lookup,
    { client, hasBaton }: { readonly client: TransactionClient; readonly hasBaton: boolean },
  ) {
    this.#client = client;
    this.#hasBaton = hasBaton;
    // A plain write with the same id has left something else.
    if (!/^(\["|\[]|\{"message":|$)/.test(text)) throw this.otherRequest();
    const note = JSON.parse(text || "[]");
    const [request, steps = [], connection] = Array.isArray(note)
      ? note
      : [note.request, note.steps, note.connection];
    this.error = Array.isArray(note) ? undefined : receivedError(note.code, note.message);
    this.isLeftOpen = note.isOpen === true;
    this.connection = connection ? parseConnection(connection) : undefined;
    this.#steps = steps;
    if (request === requestHash(client)) return;
    const isLost = kind === "tooLarge" || !this.error && (request === undefined || !hasBaton);
    throw isLost
      ? new VerdictError("results_lost", "its results were too large to keep")
      : this.otherRequest();
  }

  /** Whether the earlier attempt has had no further statement in the transaction. */
  get isDone(): boolean {
    return this.#at >= this.#steps.length + (this.error === undefined ? 1 : 0);
  }

  /** @returns null for `error`. @throws {VerdictError} if the earlier attempt had another statement. */
  next(statement: Statement): StatementResult | null {
    const step = this.#steps[this.#at++];
    if (step?.[0] === statementHash(statement)) return step[1];
    const kind = controlOf(statement.sql)?.kind;
    const commits = step === undefined && !this.error && (kind === "commit" || kind === "release");
    if (commits) return newResult();
    throw this.otherRequest();
  }

  /** The error for a request that is not the stored one. */
  otherRequest(): VerdictError {
    if (this.error !== undefined) return rolledBack(this.error, this.#client);
    return this.#hasBaton
      ? new VerdictError("expired", "another request has committed its transaction")
      : keyReused();
  }
}

/** An error of the whole request would hide the writes that it has beside the transaction. */
export function rolledBack(cause: OperatingError, { effects }: TransactionClient): VerdictError {
  return new VerdictError(effects.writesOutside ? "unknown" : "rolled_back", cause);
}

function requestHash({ attempt }: TransactionClient): string {
  return hash("sha256", attempt?.id ?? "", "base64url").slice(0, 16);
}
