/** Executes the requests of a Hrana stream. */
import type { OperatingError } from "../../../base/errors/errors.ts";
import type { Eventual } from "../../../base/async/when_known.ts";
import type { ConnectionState } from "../../../command/connection_state.ts";
import { errorOutsideTransaction } from "../../../command/parsing/open_transaction.ts";
import { mapInSlices } from "../../../base/os/deno_time_slices.ts";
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
import { type ConnectionOptions, HranaConnection } from "./connection.ts";
import { beginModeOf, isWrite, nextPartLength, transactionControlOf } from "./control.ts";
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
  readRequest,
  readStmt,
  type Step,
  type Stmt,
  type StreamRequest,
} from "../protocol/request.ts";
import { exitOf, nextLostPart, savepointIn } from "./lost_transaction.ts";
import { validateStatement } from "./statement_validation.ts";
import { HranaTransaction } from "./transaction.ts";
import type { Lookup } from "../../../node/ports/clients.ts";
import { earlierCommit } from "./decisions.ts";
import { Journal, type JournalItem } from "./journal.ts";
import { commitOutcome, DONE } from "./outcomes.ts";
import { StoredSql } from "./stored_sql.ts";
import {
  RepeatedCommit,
  type TransactionCheckpoint,
  transactionIdOf,
  TransactionRecord,
} from "./transaction_record.ts";

/** How many statements of a transaction go to the writer at once. */
const TOGETHER_MAX = 64;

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
  /** Undefined if it is too large. */
  readonly journal: string | undefined;
  readonly transaction: TransactionCheckpoint | undefined;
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
  #transaction: HranaTransaction | undefined;
  #used: HranaTransaction[] = [];
  /** Stands for the transaction while it is set. */
  #committed: RepeatedCommit | undefined;
  /** While it is set, no transaction is open, and writes fail. */
  #lost: LostTransaction | undefined;
  #isClosed = false;

  constructor(options: ConnectionOptions, state: ConnectionState, lost?: LostTransaction) {
    this.#lost = lost;
    this.#options = options;
    this.#connection = new HranaConnection(options, state);
  }

  /** Closes the stream and rolls back its transaction. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#transaction?.rollback();
  }

  /** Rolls back its transaction, if any, whose next statement then fails with `cause`. */
  abortTransaction(cause: OperatingError): void {
    if (this.isInTransaction) this.#transaction?.abort(cause);
  }

  /** @see HranaTransaction.interrupt */
  interrupt(cause: OperatingError): void {
    if (this.isInTransaction) this.#transaction?.interrupt(cause);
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
    return this.#transaction?.pagedBytes ?? 0;
  }

  /** Whether `connection` is all its state. */
  get isStateless(): boolean {
    return !this.isInTransaction && this.#lost === undefined && this.stored.texts.size === 0;
  }

  get lost(): LostTransaction | undefined {
    return this.#lost;
  }

  get isInTransaction(): boolean {
    return this.#transaction?.isOpen === true || this.#committed !== undefined;
  }

  /** Whether its client has begun a transaction and not ended it, even if that is rolled back. */
  get isUnfinished(): boolean {
    return this.isInTransaction || this.#lost !== undefined;
  }

  /** Call between two requests. @returns what lets another node continue the stream. */
  checkpoint(): StreamCheckpoint {
    const open = this.isInTransaction ? this.#transaction : undefined;
    const transaction = open?.checkpoint();
    this.#used = open === undefined ? [] : [open];
    const journal = transaction && open?.record.journal || this.#newJournal();
    const isRolledBack = this.isUnfinished && transaction === undefined;
    return { connection: this.connection, journal: journal.text, transaction, isRolledBack };
  }

  /** The transactions that have been open since the last checkpoint. */
  get used(): readonly HranaTransaction[] {
    return this.#used;
  }

  /**
   * Runs the journal of an interrupted transaction on a new stream.
   * @returns whether that has given the same results. @throws as `handle`
   */
  async replay(
    items: readonly JournalItem[],
    { checkpoint, caller }: { readonly checkpoint: TransactionCheckpoint; readonly caller: Caller },
  ): Promise<boolean> {
    for (const item of items) {
      if (item.type !== "execute") {
        await this.handle(item, caller);
      } else if (this.#transaction === undefined) {
        const control = transactionControlOf(item.stmt.sql);
        if (control !== "begin" && control !== "savepoint") return false;
        await this.#begin(item.stmt, control, { caller, checkpoint });
      } else if (this.isInTransaction) {
        await this.#statement(item.stmt, caller);
      }
      caller.releaseSpace();
    }
    return this.#transaction?.onReplayed(checkpoint) === true;
  }

  /** Makes the statements up to the next commit get the results of an earlier attempt. */
  repeatCommit(found: Lookup): void {
    this.#committed = new RepeatedCommit(found, this.connection);
  }

  get repeatsCommit(): boolean {
    return this.#committed !== undefined;
  }

  /** Validates the next request. @throws {OperatingError} `bad_request` */
  read(value: unknown): Eventual<StreamRequest> {
    if (this.#isClosed) throw protocolError("The stream was closed");
    return readRequest(value, this.stored.texts);
  }

  /** Runs one request. @throws {OperatingError} after which the caller must close the stream. */
  async handle(request: StreamRequest, caller: Caller): Promise<StreamResult> {
    const kind = request.type;
    caller.stepAt = 0;
    switch (kind) {
      case "execute": {
        const result = validateStatement(request.stmt) ??
          await this.#statement(request.stmt, caller);
        return result.kind === "error" ? result : { kind, result };
      }
      case "next_page": {
        const result = this.#transaction?.nextPage(caller);
        if (result === undefined) throw protocolError("No result has another page");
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
        this.#record(request);
        return { kind };
      case "get_autocommit":
        return { kind, isAutocommit: !this.isInTransaction };
      case "close":
        this.close();
        return { kind };
      case "describe": {
        const refusal = this.#refusal(caller);
        if (refusal !== undefined) return refusal;
        const transaction = this.#transaction;
        const hasOwnSchema = transaction?.isOpen === true && transaction.isWriting;
        return await (hasOwnSchema ? transaction : this.#connection).describe(request.sql, caller);
      }
    }
  }

  /**
   * In a transaction, runs the `execute` requests from `at` on together, if there are several.
   * @returns the results of one or more. @throws as `handle`
   */
  handleTogether(
    requests: readonly unknown[],
    at: number,
    caller: Caller,
  ): Promise<readonly StreamResult[]> | undefined {
    const outcomes = this.#runTogether(caller, (offset) => {
      if (Object(requests[at + Math.max(offset, 1)]).type !== "execute") return undefined;
      const { type, stmt } = Object(requests[at + offset]);
      return type === "execute" ? readStmt(stmt, this.stored.texts) : undefined;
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
    if (this.#transaction?.isOpen !== true || !this.#transaction.isWriting) return undefined;
    const stmts: Stmt[] = [];
    for (
      let stmt = stmtAt(0);
      stmt !== undefined && stmts.length < TOGETHER_MAX;
      stmt = stmtAt(stmts.length)
    ) {
      if (!isPlainStatement(stmt) || stmt.paged) break;
      stmts.push(stmt);
    }
    return stmts.length > 1 ? this.#transaction.runAll(stmts, caller) : undefined;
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

  #store(request: JournalItem & { readonly type: "store_sql" }): Failure | undefined {
    const refusal = this.stored.refusal(request.sqlId, request.sql);
    if (refusal !== undefined || !this.mayKeepState) return refusal ?? TOO_MANY_STREAMS;
    this.stored.add(request.sqlId, request.sql);
    this.#record(request);
    return undefined;
  }

  #record(item: JournalItem): void {
    if (this.#transaction?.isOpen === true) this.#transaction.record.journal.add(item);
  }

  #newJournal(): Journal {
    return new Journal(this.stored.texts, this.#options.bodyBytesMax);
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
    if (this.#committed !== undefined) {
      return control === "begin" ? NESTED : this.#nextRepeated(this.#committed, stmt, caller);
    }
    if (control === "begin" && caller.isBeforeHrana3 && this.#transaction?.hasFailed === true) {
      this.#transaction.rollback();
    }
    const transaction = this.isInTransaction ? this.#transaction : undefined;
    if (transaction === undefined) {
      if (control === "commit") return NO_TRANSACTION;
      if (control === "begin" || control === "savepoint") {
        return await this.#begin(stmt, control, { caller });
      }
      const error = control !== "rollback" || this.isNew
        ? errorOutsideTransaction(stmt.sql)
        : undefined;
      if (error !== undefined) return failed(`SQLite error: ${error}`, "SQLITE_UNKNOWN");
      return (await this.#connection.run([stmt], { caller, sink }))[0] ?? NO_STATEMENT;
    }
    if (control === "begin") return NESTED;
    if (control === "commit") return await transaction.commit(stmt, caller);
    if (control !== "rollback") return await transaction.run(stmt, caller);
    transaction.rollback();
    return DONE;
  }

  #nextRepeated(committed: RepeatedCommit, stmt: Stmt, caller: Caller): Outcome {
    const outcome = committed.next(stmt, caller);
    if (outcome !== undefined) return outcome;
    this.#committed = undefined;
    this.#connection.state = committed.connection;
    return commitOutcome(stmt, committed.index);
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

  /** @param checkpoint is set for a replay. */
  async #begin(
    stmt: Stmt,
    control: "begin" | "savepoint",
    { caller, checkpoint }: {
      readonly caller: Caller;
      readonly checkpoint?: TransactionCheckpoint;
    },
  ): Promise<Outcome> {
    this.isNew = false;
    if (this.abandonment !== undefined) throw this.abandonment;
    if (!this.mayKeepState) return TOO_MANY_STREAMS;
    const refusal = this.#refusal(caller);
    if (refusal !== undefined) return refusal;
    const beginsItself = control === "savepoint";
    const mode = beginsItself ? "EXCLUSIVE" : beginModeOf(stmt.sql);
    if ((mode === "IMMEDIATE" || mode === "EXCLUSIVE") && !caller.mayWrite) return NOT_PERMITTED;
    const mayWrite = caller.mayWrite && mode !== "READONLY";
    const id = checkpoint ?? transactionIdOf(caller);
    const mayBeRepeat = mayWrite && checkpoint === undefined && caller.attempt?.isFirst !== true;
    if (mayBeRepeat && caller.mayCommit()) {
      const found = await earlierCommit(id, { host: this.#options.host, caller });
      if (found !== undefined) {
        this.repeatCommit(found);
        return beginsItself ? await this.#statement(stmt, caller) : DONE;
      }
    }
    const record = new TransactionRecord(id, {
      start: this.connection,
      mayWrite,
      journal: this.#newJournal(),
    });
    if (!beginsItself) record.journal.add({ type: "execute", stmt });
    const transaction = this.#transaction = new HranaTransaction(this.#options, {
      mode,
      beginsItself,
      caller,
      record,
      checkpoint,
      connection: this.#connection,
      onLost: (latest) => this.#onLost(latest, { savepoint: savepointIn(stmt.sql) }),
    });
    this.#used.push(transaction);
    const failure = mayWrite && mode !== undefined
      ? await transaction.beginWriting(caller)
      : undefined;
    return failure ?? (beginsItself ? await transaction.run(stmt, caller) : DONE);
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
    if (!evaluateCondition(step.condition, at, { outcomes, isAutocommit })) return [undefined];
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
