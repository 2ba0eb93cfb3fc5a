/** Executes the requests of a Hrana stream. */
import { OperatingError } from "../../../base/errors/errors.ts";
import { isWrite } from "../../../base/sql_text/access.ts";
import { type ConnectionState, SWITCH } from "../../../command/connection_state.ts";
import { errorOutsideTransaction } from "../../../command/parsing/open_transaction.ts";
import { mapInSlices } from "../../../base/os/deno_time_slices.ts";
import type {
  ResumeOptions,
  Transaction,
  TransactionCheckpoint,
} from "../../../node/ports/transaction.ts";
import type {
  CursorEntry,
  Failure,
  Outcome,
  StepOutcome,
  StreamResult,
} from "../protocol/response.ts";
import {
  type CompleteTransaction,
  evaluateCondition,
  findCompleteTransaction,
  followsSuccess,
  isPlainStatement,
  trailingQueriesAt,
} from "./batch.ts";
import type { Caller } from "./caller.ts";
import { type ConnectionOptions, HranaConnection, interruptOnDisconnect } from "./connection.ts";
import { beginModeOf, mayEndTransaction, nextPartLength, transactionControlOf } from "./control.ts";
import { type Cursor, type CursorStep, entriesOf } from "./cursor.ts";
import {
  mayHaveCommitted,
  NO_STATEMENT,
  NO_TRANSACTION,
  NOT_PERMITTED,
  requestError,
  TRANSACTION_CLOSED,
} from "../protocol/errors.ts";
import {
  type LostTransaction,
  protocolError,
  type Step,
  type Stmt,
  type StreamRequest,
} from "../protocol/request.ts";
import { exitOf, nextLostPart, savepointIn } from "./lost_transaction.ts";
import { validateStatement } from "./statement_validation.ts";
import { commitOutcome, DONE } from "./outcomes.ts";
import { StoredSql } from "./stored_sql.ts";

const CLOSED = new OperatingError("conflict", "its stream was closed");

/** How many statements of a transaction go to the writer at once. An error wastes those after it. */
const TOGETHER = { min: 64, max: 1_024 } as const;

const NESTED = failed(
  "SQLite error: cannot start a transaction within a transaction",
  "SQLITE_UNKNOWN",
);
const TOO_MANY_STREAMS = failed(
  "Too many streams with a transaction or stored SQL are open on this node: close unused ones",
  "TOO_MANY_STREAMS",
);

/** A stream between two requests, as its baton has it (F7). */
export interface StreamCheckpoint {
  readonly connection: ConnectionState;
  /** @see StoredSql.encode */
  readonly texts: string | undefined;
  /** `begin` is the statement that has begun it. */
  readonly transaction: TransactionCheckpoint & { readonly begin: string } | undefined;
  /** Whether its client has yet to end a transaction that is rolled back. */
  readonly isRolledBack: boolean;
}

/**
 * A Hrana stream, the equivalent of a database connection. It holds pragmas and counters, stored
 * SQL texts and an open transaction, and runs one request at a time.
 */
export class HranaStream {
  /** The id of the named database whose clients may continue it. */
  database: number | undefined;
  /** If false, requests that would store SQL or begin a transaction fail. */
  mayKeepState = true;
  /** Why the running pipeline must not begin a transaction: its response may reach nobody. */
  abandonment: OperatingError | undefined;
  /** Whether it cannot have had a transaction. After one that has failed, ROLLBACK must succeed. */
  isNew = false;
  readonly stored = new StoredSql();
  readonly #options: ConnectionOptions;
  readonly #connection: HranaConnection;
  /** The latest transaction, and the statement that has begun it. */
  #latest: Transaction | undefined;
  #beginSql = "";
  #isReadOnly = false;
  /** Whether a statement of a transaction has failed, or a step was skipped since the last checkpoint. */
  #hasBranched = false;
  #togetherMax: number = TOGETHER.min;
  /** While it is set, no transaction is open, and writes fail. */
  #lost: LostTransaction | undefined;
  #isClosed = false;

  constructor(options: ConnectionOptions, state: ConnectionState, lost?: LostTransaction) {
    this.#lost = lost;
    this.#options = options;
    this.#connection = new HranaConnection(options, state);
  }

  /** Closes the stream and rolls back its transaction on this node, without its client. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.abortTransaction(CLOSED);
  }

  /** Like `close`, for a client that will hear of it. @throws as `Transaction.rollback` */
  async leave(caller: Caller): Promise<void> {
    this.#isClosed = true;
    await this.#transaction?.rollback(caller);
  }

  /** @see Transaction.abort */
  abortTransaction(cause: OperatingError): void {
    this.#connection.paged = undefined;
    this.#transaction?.abort(cause);
  }

  /** @see Transaction.interrupt */
  interrupt(cause: OperatingError): void {
    this.#connection.paged = undefined;
    this.#transaction?.interrupt(cause);
  }

  /** The open one. */
  get #transaction(): Transaction | undefined {
    return this.#latest?.isOpen ? this.#latest : undefined;
  }

  /** @see Transaction.keepsLock */
  get keepsLock(): boolean {
    return this.#transaction?.keepsLock === true;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get connection(): ConnectionState {
    return this.#connection.state;
  }

  /** @see Pipeline.lockWaitMs */
  get lockWaitMs(): number | undefined {
    return this.#connection.lockWaitMs;
  }

  set lockWaitMs(waitMs: number | undefined) {
    this.#connection.lockWaitMs = waitMs;
  }

  /** The size of the result that it holds for `next_page`. */
  get pagedBytes(): number {
    const records = this.#connection.paged?.rest.rowRecords;
    // All pages stay in memory until the last.
    return records === undefined ? 0 : records.byteOffset + records.length;
  }

  /** Whether `connection` is all its state. */
  get isStateless(): boolean {
    return !this.isInTransaction && this.#lost === undefined && this.stored.texts.size === 0;
  }

  get lost(): LostTransaction | undefined {
    return this.#lost;
  }

  get isInTransaction(): boolean {
    return this.#transaction !== undefined;
  }

  /** Whether its client has begun a transaction and not ended it, even if that is rolled back. */
  get isUnfinished(): boolean {
    return this.isInTransaction || this.#lost !== undefined;
  }

  /** @returns what lets another node continue the stream. @see Transaction.checkpoint */
  async checkpoint(caller: Caller): Promise<StreamCheckpoint> {
    const hasBranched = this.#hasBranched;
    this.#hasBranched = false;
    const open = await this.#transaction?.checkpoint(caller, { hasBranched });
    return {
      connection: this.connection,
      texts: this.stored.encode(this.#options.bodyBytesMax),
      transaction: open && { ...open, begin: this.#beginSql },
      isRolledBack: this.isUnfinished && open === undefined,
    };
  }

  /** Gives a new stream the transaction of a baton. @throws as `Transaction.resume` */
  resume(
    checkpoint: NonNullable<StreamCheckpoint["transaction"]>,
    caller: Caller,
    options: ResumeOptions,
  ): Promise<void> {
    return this.#newTransaction(checkpoint.begin, caller).resume(caller, checkpoint, options);
  }

  /** Runs one request. @throws {OperatingError} after which the caller must close the stream. */
  async handle(request: StreamRequest, caller: Caller): Promise<StreamResult> {
    const kind = request.type;
    if (this.#isClosed) throw protocolError("The stream was closed");
    caller.stepAt = 0;
    switch (kind) {
      case "invalid":
        throw request.error;
      case "execute": {
        const result = validateStatement(request.stmt) ??
          await this.#statement(request.stmt, caller);
        return result.kind === "error" ? result : { kind, result };
      }
      case "next_page": {
        const result = await this.#nextPage(caller);
        return result.kind === "error" ? result : { kind: "execute", result };
      }
      case "batch":
        return { kind, outcomes: await this.#batch(request.steps, caller) };
      case "cursor": {
        caller.takesRowBytes = false;
        const entries: CursorEntry[] = [];
        await mapInSlices(await this.#batch(request.steps, caller), (outcome, at) => {
          for (const entry of entriesOf(outcome, at)) entries.push(entry);
        });
        return { kind, entries };
      }
      case "sequence":
        return await this.#sequence(request.sql, caller) ?? { kind };
      case "store_sql":
        return this.#store(request) ?? { kind };
      case "close_sql":
        this.stored.delete(request.sqlId);
        return { kind };
      case "get_autocommit":
        return { kind, isAutocommit: !this.isInTransaction };
      case "close":
        await this.leave(caller);
        return { kind };
      case "describe": {
        const refusal = this.#refusal(caller);
        if (refusal !== undefined) return refusal;
        const transaction = this.#transaction;
        return await (transaction?.isWriting
          ? this.#connection.describeIn(transaction, request.sql, caller)
          : this.#connection.describe(request.sql, caller));
      }
    }
  }

  /**
   * In a transaction, runs the `execute` requests from `at` on together, if there are several.
   * @returns the results of one or more. @throws as `handle`
   */
  handleTogether(
    requests: readonly StreamRequest[],
    at: number,
    caller: Caller,
  ): Promise<readonly StreamResult[]> | undefined {
    const outcomes = this.#runTogether(caller, (offset) => {
      const request = requests[at + offset];
      return request?.type === "execute" ? request.stmt : undefined;
    });
    return outcomes?.then((all) =>
      all.map((result) => result.kind === "ok" ? { kind: "execute", result } : result)
    );
  }

  /** `stmtAt` gives the statements that run next if all before them succeed. */
  #runTogether(
    caller: Caller,
    stmtAt: (offset: number) => Stmt | undefined,
  ): Promise<readonly Outcome[]> | undefined {
    const transaction = this.#transaction;
    if (transaction?.isWriting !== true || stmtAt(1) === undefined) return undefined;
    const stmts: Stmt[] = [];
    for (
      let stmt = stmtAt(0);
      stmt !== undefined && stmts.length < this.#togetherMax;
      stmt = stmtAt(stmts.length)
    ) {
      if (!isPlainStatement(stmt) || stmt.paged) break;
      stmts.push(stmt);
    }
    return stmts.length > 1 ? this.#runIn(transaction, stmts, caller) : undefined;
  }

  /**
   * Runs a batch into a cursor, as fast as the client takes its entries. Queries at the end of the
   * batch run on a copy of the stream, which is free for other requests from then on.
   * @throws as `handle`
   */
  async fill(cursor: Cursor, steps: readonly Step[], caller: Caller): Promise<void> {
    const queriesAt = await trailingQueriesAt(steps);
    const outcomes: StepOutcome[] = [];
    let copy: HranaStream | undefined;
    while (outcomes.length < steps.length) {
      if (outcomes.length >= queriesAt && !this.isInTransaction && this.#lost === undefined) {
        copy ??= new HranaStream(this.#options, this.connection);
        cursor.isDetached = true;
      }
      await cursor.waitForSpace();
      const next = await (copy ?? this).#nextSteps(steps, outcomes, { caller, cursor });
      await mapInSlices(next, (outcome) => {
        cursor.endStep(outcome, outcomes.length);
        // Conditions need no results, which would add up.
        outcomes.push(outcome?.kind === "ok" ? DONE : outcome);
      });
      caller.releaseSpace();
    }
  }

  #store(request: StreamRequest & { readonly type: "store_sql" }): Failure | undefined {
    const refusal = this.stored.refusal(request.sqlId, request.sql);
    if (refusal !== undefined || !this.mayKeepState) return refusal ?? TOO_MANY_STREAMS;
    this.stored.add(request.sqlId, request.sql);
    return undefined;
  }

  async #nextPage(caller: Caller): Promise<Outcome> {
    const transaction = this.#transaction;
    const page = transaction && this.#connection.nextPage(transaction, caller);
    if (page !== undefined) return page;
    // If the rows were dropped with the transaction, any statement tells why.
    const [outcome] = transaction
      ? await this.#runIn(transaction, [{ sql: "SELECT 1" }], caller)
      : [];
    if (outcome?.kind === "error") return outcome;
    throw protocolError("No result has another page");
  }

  /** Runs a script, which may be empty, up to its first error. */
  async #sequence(script: string, caller: Caller): Promise<Failure | undefined> {
    for (let rest = script; rest !== "";) {
      caller.stepAt = script.length - rest.length;
      const { isInTransaction } = this;
      const lostPart = this.#lost && nextLostPart(this.#lost, rest);
      if (lostPart === undefined) this.#lost = undefined;
      const sql = lostPart ?? rest.slice(0, await nextPartLength(rest, { isInTransaction }));
      const outcome = await this.#statement({ sql, want_rows: false }, caller);
      if (outcome.kind === "error") return outcome;
      rest = rest.slice(sql.length);
    }
    return undefined;
  }

  async #statement(stmt: Stmt, caller: Caller, sink?: CursorStep): Promise<Outcome> {
    if (stmt.sql === "") return NO_STATEMENT;
    if (this.#lost !== undefined) {
      const exit = exitOf(this.#lost, stmt.sql);
      if (exit === undefined) return await this.#readOnly(stmt, caller);
      this.#lost = undefined;
      if (exit !== "begin") return exit === "rollback" ? DONE : NO_TRANSACTION;
    }
    const control = transactionControlOf(stmt.sql);
    if (control === "begin" && caller.isBeforeHrana3 && this.#transaction?.hasFailed === true) {
      await this.#transaction.rollback(caller);
    }
    const transaction = this.#transaction;
    if (transaction === undefined) {
      if (control === "commit") return NO_TRANSACTION;
      if (control === "begin" || control === "savepoint") {
        return await this.#begin(stmt, caller);
      }
      const error = control !== "rollback" || this.isNew ? outsideError(stmt) : undefined;
      return error ?? (await this.#connection.run([stmt], { caller, sink }))[0] ?? NO_STATEMENT;
    }
    if (control === "begin") return NESTED;
    if (control === "rollback") {
      const { state } = this.#connection;
      this.#connection.paged = undefined;
      this.#connection.state = { ...state, switches: state.switches & ~SWITCH.defer_foreign_keys };
      return await transaction.rollback(caller) ? DONE : outsideError(stmt) ?? DONE;
    }
    const [outcome = NO_STATEMENT] = await this.#runIn(transaction, [stmt], caller);
    // As in SQLite, a commit that violates a deferred foreign key leaves the transaction open.
    const hasCommitted = control === "commit" && outcome.kind === "ok";
    return hasCommitted ? commitOutcome(stmt, transaction.commitIndex) : outcome;
  }

  async #runIn(
    transaction: Transaction,
    stmts: readonly Stmt[],
    caller: Caller,
  ): Promise<readonly Outcome[]> {
    const isCommit = transactionControlOf(stmts[0]?.sql ?? "") === "commit";
    const mayWrite = caller.mayWrite && !this.#isReadOnly;
    const outcomes = await this.#connection.runIn(transaction, stmts, {
      caller,
      mayWrite,
      isCommit,
    });
    this.#hasBranched ||= outcomes.at(-1)?.kind === "error";
    this.#togetherMax = Math.min(Math.max(4 * outcomes.length, TOGETHER.min), TOGETHER.max);
    // SQLite has rolled it back because of an error.
    if (!transaction.isOpen && !stmts.some(({ sql }) => mayEndTransaction(sql))) {
      this.#onLost(caller, { savepoint: savepointIn(this.#beginSql) });
    }
    return outcomes;
  }

  /** Runs a statement that its client has meant for a lost transaction. */
  async #readOnly(stmt: Stmt, caller: Caller): Promise<Outcome> {
    if (savepointIn(stmt.sql) !== undefined || isWrite(stmt.sql)) return TRANSACTION_CLOSED;
    const [outcome = NO_STATEMENT] = await this.#connection.run([stmt], {
      caller,
      readsOnly: true,
    });
    const isRefused = outcome.kind === "error" && outcome.error.code === "SQLITE_READONLY";
    return isRefused ? TRANSACTION_CLOSED : outcome;
  }

  #onLost(caller: Caller, lost: LostTransaction): void {
    if (caller.isBeforeHrana3 && this.mayKeepState) this.#lost = lost;
  }

  #refusal(caller: Caller): Failure | undefined {
    const refusal = this.#connection.refusal(caller);
    return refusal && { kind: "error", error: requestError(refusal) };
  }

  /** @param stmt is BEGIN or SAVEPOINT. */
  async #begin(stmt: Stmt, caller: Caller): Promise<Outcome> {
    this.isNew = false;
    if (this.abandonment !== undefined) throw this.abandonment;
    if (!this.mayKeepState) return TOO_MANY_STREAMS;
    const refusal = caller.doubt ?? this.#refusal(caller);
    if (refusal !== undefined) return refusal;
    const mode = modeOf(stmt.sql);
    if ((mode === "IMMEDIATE" || mode === "EXCLUSIVE") && !caller.mayWrite) return NOT_PERMITTED;
    const transaction = this.#newTransaction(stmt.sql, caller);
    try {
      await transaction.begin(caller, caller.position);
    } catch (error) {
      return this.#connection.failureIn(transaction, error);
    }
    return savepointIn(stmt.sql) === undefined ? DONE : await this.#statement(stmt, caller);
  }

  #newTransaction(beginSql: string, caller: Caller): Transaction {
    const { host, entropy, bodyBytesMax, isConcurrentByDefault, onLockExpired } = this.#options;
    const mode = modeOf(beginSql);
    const mayWrite = caller.mayWrite && mode !== "READONLY";
    [this.#beginSql, this.#isReadOnly] = [beginSql, mode === "READONLY"];
    this.#latest = host.newTransaction({
      database: caller.database?.id,
      credentials: caller.credentials,
      address: caller.address,
      mayWrite,
      beginsWriting: mayWrite && mode !== undefined,
      isConcurrent: mayWrite &&
        (mode === "CONCURRENT" || mode !== "EXCLUSIVE" && isConcurrentByDefault === true),
      isLocalRead: !mayWrite && caller.level === "default",
      beginsItself: savepointIn(beginSql) !== undefined,
      lockWaitMs: this.lockWaitMs,
      sizeBytesMax: bodyBytesMax,
      entropy,
      onLockExpired: (expiry) => onLockExpired?.(expiry, caller),
    });
    interruptOnDisconnect(this.#latest, caller);
    return this.#latest;
  }

  async #batch(steps: readonly Step[], caller: Caller): Promise<readonly StepOutcome[]> {
    const outcomes: StepOutcome[] = [];
    while (outcomes.length < steps.length) {
      const next = await this.#nextSteps(steps, outcomes, { caller });
      await mapInSlices(next, (outcome) => outcomes.push(outcome));
    }
    return outcomes;
  }

  /** Runs the first step that has no outcome yet, or the complete transaction that it begins. */
  async #nextSteps(
    steps: readonly Step[],
    outcomes: readonly StepOutcome[],
    { caller, cursor }: { readonly caller: Caller; readonly cursor?: Cursor },
  ): Promise<readonly StepOutcome[]> {
    const at = caller.stepAt = outcomes.length;
    const step = steps[at] as Step;
    const isAutocommit = !this.isInTransaction;
    if (!evaluateCondition(step.condition, at, { outcomes, isAutocommit })) {
      this.#hasBranched = true;
      return [undefined];
    }
    // A cursor's results must not add up.
    const together = cursor === undefined && this.#runTogether(caller, (offset) => {
      const next = steps[at + offset];
      return offset === 0 || followsSuccess(next?.condition, at + offset) ? next?.stmt : undefined;
    });
    if (together) return await together;
    const complete = isAutocommit ? await findCompleteTransaction(steps, at) : undefined;
    if (complete === undefined) {
      const sink = cursor && { cursor, at };
      return [validateStatement(step.stmt) ?? await this.#statement(step.stmt, caller, sink)];
    }
    cursor?.endStep(DONE, at);
    const sink = cursor && { cursor, at: at + 1 };
    return await this.#runCompleteTransaction(steps, complete, { caller, sink });
  }

  /** Runs a complete transaction as one database request. */
  async #runCompleteTransaction(
    steps: readonly Step[],
    { begin, commit, end }: CompleteTransaction,
    { caller, sink }: { readonly caller: Caller; readonly sink: CursorStep | undefined },
  ): Promise<readonly StepOutcome[]> {
    this.#lost = undefined;
    this.isNew = false;
    const stmts = steps.slice(begin + 1, commit).map(({ stmt }) => stmt);
    const readsOnly = beginModeOf(steps[begin]?.stmt.sql ?? "") === "READONLY";
    const outcomes = stmts.length === 0
      ? []
      : await this.#connection.run(stmts, { caller, sink, transaction: true, readsOnly });
    const last = outcomes.at(-1);
    const isDone = outcomes.length === stmts.length && last?.kind !== "error";
    const rollback = last?.kind === "error" && mayHaveCommitted(last.error) ? last : DONE;
    const all: StepOutcome[] = [DONE, ...outcomes];
    while (all.length < commit - begin) all.push(undefined);
    all.push(isDone ? DONE : undefined);
    if (end > commit + 1) all.push(isDone ? undefined : rollback);
    else if (!isDone) this.#onLost(caller, {});
    return all;
  }
}

function failed(message: string, code: string): Failure {
  return { kind: "error", error: { message, code } };
}

/** A savepoint that begins a transaction takes the write lock. */
function modeOf(beginSql: string): ReturnType<typeof beginModeOf> {
  return savepointIn(beginSql) === undefined ? beginModeOf(beginSql) : "EXCLUSIVE";
}

/** SQLite's error for a statement that needs a transaction. */
function outsideError({ sql }: Stmt): Failure | undefined {
  const error = errorOutsideTransaction(sql);
  return error === undefined ? undefined : failed(`SQLite error: ${error}`, "SQLITE_UNKNOWN");
}
