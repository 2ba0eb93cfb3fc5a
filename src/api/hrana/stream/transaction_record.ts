/**
 * What it takes to continue an interactive transaction on another leader, and to answer a repeated
 * request after its commit (F7).
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { createHash, hash } from "node:crypto";
import {
  type ConnectionState,
  connectionText,
  parseConnection,
  STRICT_QUOTES_DECLINED,
  SWITCH,
} from "../../../command/connection_state.ts";
import type { RequestId } from "../../../command/deduplication.ts";
import type { Lookup } from "../../../node/ports/clients.ts";
import { HranaProtocolError, RESULT_LOST } from "../protocol/errors.ts";
import { jsonOf, type Stmt } from "../protocol/request.ts";
import { type JsonPart, type Outcome, rowParts } from "../protocol/response.ts";
import type { Caller } from "./caller.ts";
import { mayEndTransaction, transactionControlOf } from "./control.ts";
import type { Journal } from "./journal.ts";

/** The limit on the results that a commit stores: those of the statements before it in its request. */
const NOTE_CHARACTERS_MAX = 60_000;
const OUTCOME_CHARACTERS = 120;

const DIGEST_LENGTH = 16;

/** Identifies a transaction in all its attempts. */
export interface TransactionId {
  readonly id: string;
  /** Whether it comes from a key without a time. @see RequestId.sinceMs */
  readonly isLasting: boolean;
}

/** An open transaction, as its baton has it. */
export interface TransactionCheckpoint extends TransactionId {
  /** The connection when it began. */
  readonly start: ConnectionState;
  /** Of its statements and their results. */
  readonly digest: string;
  /** @see Transaction.basis */
  readonly basis: string | undefined;
  readonly hadLock: boolean;
  readonly mayWrite: boolean;
  readonly hasWritten: boolean;
}

/** For a transaction that begins at the caller's position. */
export function transactionIdOf({ attempt, position }: Caller): TransactionId {
  const { sinceMs } = assertDefined(attempt, "transactionIdOf: the pipeline has no id");
  return { id: position, isLasting: sinceMs === 0 };
}

/** The id under which the log has the transaction's outcome. */
export function requestIdOf(
  { id, isLasting }: TransactionId,
  { caller, sinceMs }: { readonly caller: Caller; readonly sinceMs: number },
  note?: string,
): RequestId {
  return { id: caller.scoped(id), sinceMs: isLasting ? 0 : sinceMs, note };
}

export class TransactionRecord implements TransactionId {
  id: string;
  isLasting: boolean;
  readonly start: ConnectionState;
  readonly mayWrite: boolean;
  readonly journal: Journal;
  digest = "";
  hasWritten = false;
  /** Whether the client has a baton with which its writes could be replayed and committed. */
  isReplayable = false;
  /** Whether the log has its outcome, or it needs none. */
  isDecided = false;
  /** Whether a statement of the running request has failed. */
  hasError = false;
  /** The statements of the running request. */
  #stmts: Stmt[] = [];
  /** Their outcomes; undefined if they are too large to keep. */
  #outcomes: Outcome[] | undefined = [];
  #characters = 0;

  constructor(
    { id, isLasting }: TransactionId,
    { start, mayWrite, journal }: Pick<TransactionRecord, "start" | "mayWrite" | "journal">,
  ) {
    this.id = id;
    this.isLasting = isLasting;
    this.start = start;
    this.mayWrite = mayWrite;
    this.journal = journal;
  }

  /** Call between two requests. */
  onCheckpoint(): void {
    this.isReplayable = this.hasWritten && this.journal.text !== undefined;
    this.hasError = false;
    [this.#stmts, this.#outcomes, this.#characters] = [[], [], 0];
  }

  add(stmt: Stmt, outcome: Outcome): void {
    this.hasError ||= outcome.kind === "error";
    // Nothing compares the pages that follow.
    if (outcome.kind === "ok" && outcome.hasMore) this.journal.giveUp();
    const item = this.journal.add({ type: "execute", stmt });
    if (item === undefined && this.#outcomes === undefined) return;
    const isLarge = outcome.kind === "ok" && outcome.rowBytes !== undefined;
    const seen = outcome.kind === "error"
      ? outcome.error.message
      : `${outcome.columns}${outcome.changeCount},${outcome.rowid},${outcome.rows.join()}`;
    if (item !== undefined) {
      this.digest = digestOf(`${this.digest}${item}.${seen}`, isLarge ? rowParts(outcome) : []);
    }
    this.#characters += isLarge ? Infinity : OUTCOME_CHARACTERS + seen.length;
    if (this.#characters > NOTE_CHARACTERS_MAX) [this.#stmts, this.#outcomes] = [[], undefined];
    if (this.#outcomes?.push(outcome) !== undefined) this.#stmts.push(stmt);
  }

  /** What the commit stores, for `RepeatedCommit`. */
  noteOf(caller: Caller, connection: ConnectionState): string {
    if (this.#outcomes === undefined) return "[]";
    const digest = requestDigest(caller, this.#stmts);
    const rest = this.#outcomes.length === 0 ? [] : [this.#outcomes, connectionText(connection)];
    return JSON.stringify([digest, ...rest]);
  }
}

/** Gives a repeated request the results with which an earlier attempt has committed its transaction. */
export class RepeatedCommit {
  /** The index of the transaction's entry. */
  readonly index: number;
  /** The connection after the commit. */
  readonly connection: ConnectionState;
  readonly #digest: string;
  readonly #outcomes: readonly Outcome[];
  readonly #stmts: Stmt[] = [];

  /** @throws {HranaProtocolError} if the results were not kept. */
  constructor({ text, index }: Lookup, before: ConnectionState) {
    const [digest, outcomes = [], after] = JSON.parse(text || "[]");
    if (digest === undefined) {
      const message = "The transaction has committed, but its results were too large to keep";
      throw new HranaProtocolError(message, RESULT_LOST);
    }
    const state = after === undefined ? before : parseConnection(after, STRICT_QUOTES_DECLINED);
    this.connection = { ...state, switches: state.switches & ~SWITCH.defer_foreign_keys };
    this.index = index;
    this.#digest = digest;
    this.#outcomes = outcomes;
  }

  /** @returns undefined for the statement that has committed. @throws {HranaProtocolError} for another request. */
  next(stmt: Stmt, caller: Caller): Outcome | undefined {
    const outcome = this.#outcomes[this.#stmts.length];
    if (outcome !== undefined) {
      this.#stmts.push(stmt);
      return outcome;
    }
    const commits = mayEndTransaction(stmt.sql) && transactionControlOf(stmt.sql) !== "rollback";
    if (commits && requestDigest(caller, this.#stmts) === this.#digest) return undefined;
    throw committedByOther();
  }
}

export function committedByOther(): HranaProtocolError {
  const message = "The stream has expired: another request has committed its transaction";
  return new HranaProtocolError(message, "STREAM_EXPIRED");
}

function requestDigest({ attempt }: Caller, stmts: readonly Stmt[]): string {
  const parts = stmts.map(({ sql, args, named_args }) => jsonOf([sql, args, named_args]));
  return digestOf(`${attempt?.id}${parts.join()}`);
}

function digestOf(text: string, rest: readonly JsonPart[] = []): string {
  if (rest.length === 0) return hash("sha256", text, "base64url").slice(0, DIGEST_LENGTH);
  return [text, ...rest].reduce((all, part) => all.update(part), createHash("sha256"))
    .digest("base64url").slice(0, DIGEST_LENGTH);
}
