/** Interactive transactions over Hrana. */
import { runInBackground } from "../../../base/async/background.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import {
  InterruptedError,
  isCode,
  type OperatingError,
  unlessFailed,
} from "../../../base/errors/errors.ts";
import {
  firstPageOf,
  type Results,
  type StatementResult,
} from "../../../command/hrana/result_records.ts";
import { type TransactionRequest } from "../../../command/request.ts";
import type { Transaction } from "../../../node/ports/clients.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { type Failure, failure, type Outcome, type StreamResult } from "../protocol/response.ts";
import { type Caller, connectionLost } from "./caller.ts";
import type { ConnectionOptions, HranaConnection } from "./connection.ts";
import { accessOf, type beginModeOf, mayEndTransaction } from "./control.ts";
import {
  type HranaError,
  isStatementFailure,
  NO_STATEMENT,
  NOT_PERMITTED,
  requestError,
  transactionError,
} from "../protocol/errors.ts";
import type { Stmt } from "../protocol/request.ts";
import { decideAgainst, isLost } from "./decisions.ts";
import { commitOutcome, descriptionOf, DONE, Outcomes } from "./outcomes.ts";
import {
  requestIdOf,
  type TransactionCheckpoint,
  type TransactionRecord,
} from "./transaction_record.ts";

interface BeginOptions {
  readonly mode: ReturnType<typeof beginModeOf>;
  /** @see TransactionOptions.beginsItself */
  readonly beginsItself: boolean;
  readonly caller: Caller;
  readonly connection: HranaConnection;
  readonly record: TransactionRecord;
  /** Set for a replay. */
  readonly checkpoint: TransactionCheckpoint | undefined;
  /** Called when SQLite has rolled it back because of an error. It is then no longer open. */
  readonly onLost: (caller: Caller) => void;
}

/**
 * A client's interactive transaction. After an error that ends it, it stays open until the client
 * ends it too, and all statements fail; otherwise they would commit one by one.
 *
 * Its methods throw `InterruptedError` where it may continue elsewhere (F7).
 */
export class HranaTransaction {
  readonly record: TransactionRecord;
  readonly #transaction: Transaction;
  readonly #connection: HranaConnection;
  readonly #clock: Clock;
  readonly #isReadOnly: boolean;
  readonly #onLost: (caller: Caller) => void;
  /** That of its latest statement. */
  #caller: Caller;
  #isOpen = true;
  #failure: Failure | undefined;
  #interruption: InterruptedError | undefined;
  /** The last statement, while its client has not fetched all its rows. */
  #paged: { readonly stmt: Stmt; readonly rest: StatementResult } | undefined;

  constructor(options: ConnectionOptions, begin: BeginOptions) {
    const { host, entropy, bodyBytesMax: sizeBytesMax, onLockExpired } = options;
    const { mode, beginsItself, caller, record, checkpoint, connection } = begin;
    const mayWrite = caller.mayWrite && mode !== "READONLY";
    this.record = record;
    this.#caller = caller;
    this.#connection = connection;
    this.#clock = options.clock;
    this.#onLost = begin.onLost;
    this.#isReadOnly = mode === "READONLY";
    this.#transaction = host.begin({
      database: caller.database?.id,
      credentials: caller.credentials,
      address: caller.address,
      isConcurrent: mayWrite &&
        (mode === "CONCURRENT" || mode !== "EXCLUSIVE" && options.isConcurrentByDefault === true),
      isLocalRead: !mayWrite && caller.level === "default",
      beginsItself,
      lockWaitMs: connection.lockWaitMs,
      sizeBytesMax,
      entropy,
      replays: checkpoint,
      onLockExpired: (expiry) => onLockExpired?.(expiry, caller),
      // The leader may be lost before the client has heard of it.
      onCanceled: (cause) => {
        if (!record.mayWrite) return;
        const decided = decideAgainst(record, { host, caller }, transactionError(cause));
        runInBackground(unlessFailed(decided), requestFailure);
      },
      commitId: () => {
        const note = record.noteOf(this.#caller, connection.state);
        return requestIdOf(record, { caller: this.#caller, sinceMs: host.timeMs }, note);
      },
    });
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether it is rolled back, and open only so that its statements fail. */
  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  get error(): HranaError | undefined {
    return this.#failure?.error;
  }

  /** Call between two requests. @returns undefined if it cannot continue. */
  checkpoint(): TransactionCheckpoint | undefined {
    const { record } = this;
    if (this.hasFailed) return undefined;
    record.onCheckpoint();
    const { id, isLasting, start, digest, mayWrite, hasWritten } = record;
    const { basis, keepsLock: hadLock } = this.#transaction;
    return { id, isLasting, start, digest, basis, hadLock, mayWrite, hasWritten };
  }

  /** Ends a replay. @returns whether it has given the same results. */
  onReplayed({ digest }: TransactionCheckpoint): boolean {
    this.#transaction.onReplayed();
    this.record.onCheckpoint();
    return this.#isOpen && !this.hasFailed && this.record.digest === digest;
  }

  /** @see Transaction.beginWriting @returns the error, after which the transaction is over. */
  async beginWriting(caller: Caller): Promise<Outcome | undefined> {
    try {
      caller.begin(() => this.interrupt(connectionLost()));
      await this.#transaction.beginWriting();
      return undefined;
    } catch (error) {
      this.#isOpen = false;
      this.record.hasError = true;
      return this.#fail(error, caller);
    }
  }

  /** Runs one SQL string, which may commit the transaction. */
  async run(stmt: Stmt, caller: Caller): Promise<Outcome> {
    return (await this.runAll([stmt], caller))[0] ?? NO_STATEMENT;
  }

  /** Runs the first statement, and maybe more, up to an error. Several need `isWriting`. */
  async runAll(stmts: readonly Stmt[], caller: Caller): Promise<readonly Outcome[]> {
    const outcomes = await this.#runAll(stmts, caller);
    const { record } = this;
    record.isDecided ||= !this.#isOpen && outcomes.at(-1)?.kind === "ok";
    for (const [at, outcome] of record.isDecided ? [] : outcomes.entries()) {
      const stmt = stmts[at] as Stmt;
      record.hasWritten ||= this.isWriting && accessOf(stmt.sql) !== "read";
      record.add(stmt, outcome);
    }
    return outcomes;
  }

  async #runAll(all: readonly Stmt[], caller: Caller): Promise<readonly Outcome[]> {
    const mayWrite = caller.mayWrite && !this.#isReadOnly;
    // Otherwise only the commit would meet the limits of the database.
    const refusals = all.map(({ sql }) => this.#connection.refusal(caller, mayWrite ? sql : ""));
    if (refusals[0] !== undefined) return [this.#failure ?? failure(requestError(refusals[0]))];
    const stmts = refusals.some((each) => each !== undefined) ? all.slice(0, 1) : all;
    const access = this.isWriting ? "write" : mayWrite ? accessOf(stmts[0]?.sql ?? "") : "read";
    const outcomes = new Outcomes(stmts, caller, this.#clock);
    const [first] = stmts;
    const isPaged = first?.paged === true;
    this.#paged = undefined;
    const request = { stmts, access, describes: false, isPaged };
    const failed = await this.#send(request, caller, (results) => {
      outcomes.isWritten = !this.#transaction.isOpen;
      for (const result of this.#connection.adopt(results)) {
        if (isPaged) this.#addPage(outcomes, first, result);
        else outcomes.add(result);
      }
      return undefined;
    });
    if (!this.#isOpen && !stmts.some(({ sql }) => mayEndTransaction(sql))) this.#onLost(caller);
    return failed === undefined ? outcomes.list : [...outcomes.list, failed];
  }

  /** @returns undefined if the last statement has no more rows. */
  nextPage(caller: Caller): Outcome | undefined {
    if (this.#interruption !== undefined) throw this.#interruption;
    if (this.#paged === undefined) return this.#failure;
    const { stmt, rest } = this.#paged;
    const outcomes = new Outcomes([stmt], caller, this.#clock);
    try {
      this.#addPage(outcomes, stmt, rest);
      return outcomes.list[0];
    } catch (error) {
      return this.#fail(error, caller);
    }
  }

  #addPage(outcomes: Outcomes, stmt: Stmt, result: StatementResult): void {
    const [page, rest] = firstPageOf(result);
    this.#paged = rest && { stmt, rest };
    outcomes.add(page, { hasMore: rest !== undefined });
  }

  /** The size of all pages, which stay in memory until the last. */
  get pagedBytes(): number {
    const records = this.#paged?.rest.rowRecords;
    return records === undefined ? 0 : records.byteOffset + records.length;
  }

  /** Whether it has a schema of its own, which only `describe` shows. */
  get isWriting(): boolean {
    return this.#transaction.isWriting;
  }

  get keepsLock(): boolean {
    return this.#transaction.keepsLock;
  }

  describe(sql: string, caller: Caller): Promise<StreamResult> {
    const request = { stmts: [{ sql }], access: "read", describes: true } as const;
    return this.#send(request, caller, (results) => descriptionOf(results, caller));
  }

  /** As in SQLite, it stays open if a deferred foreign key is violated. */
  async commit(stmt: Stmt, caller: Caller): Promise<Outcome> {
    const refusal = this.isWriting ? this.#connection.refusal(caller) : undefined;
    if (refusal !== undefined) this.abort(refusal);
    const outcome = this.isWriting ? await this.run(stmt, caller) : this.#failure;
    if (!this.isWriting || this.#failure !== undefined) this.rollback();
    if (outcome?.kind === "error") return outcome;
    return outcome === undefined ? DONE : commitOutcome(stmt, this.#transaction.commitIndex ?? 0);
  }

  /** Idempotent. */
  rollback(): void {
    this.#isOpen = false;
    this.#paged = undefined;
    this.#transaction.rollback();
  }

  /** Rolls it back without the client, which learns of that at its next statement. */
  abort(cause: OperatingError): void {
    if (!this.#transaction.isOpen) return;
    if (cause instanceof InterruptedError) {
      this.#interruption ??= cause;
    } else this.#failure ??= { kind: "error", error: transactionError(cause) };
    this.#paged = undefined;
    this.#transaction.rollback(cause);
  }

  /** Like `abort`, when the client is about to repeat its request. The write lock stays free for that. */
  interrupt(cause: OperatingError): void {
    if (this.record.journal.text !== undefined && this.#transaction.isOpen) {
      this.#transaction.reserveLock();
    }
    this.abort(cause);
  }

  async #send<Answer>(
    { stmts, access, describes, isPaged }: Omit<TransactionRequest, "body"> & {
      stmts: readonly Stmt[];
    },
    caller: Caller,
    answerOf: (results: Results) => Answer,
  ): Promise<Answer | Failure> {
    if (this.#failure !== undefined) return this.#failure;
    if (this.isWriting && !caller.mayWrite) return NOT_PERMITTED;
    this.#caller = caller;
    try {
      caller.begin(() => this.interrupt(connectionLost()));
      const results = await this.#transaction.run({
        body: await this.#connection.bodyOf(stmts),
        describes,
        isPaged,
        access,
        credentials: caller.credentials,
      });
      // The statement may have waited for its snapshot or for the lock. A commit has no rows.
      if (this.#transaction.isOpen) await this.#connection.checkAccess(caller);
      this.#isOpen &&= this.#transaction.isOpen;
      return answerOf(results);
    } catch (error) {
      this.#isOpen &&= this.#transaction.isOpen;
      return this.#fail(error, caller);
    }
  }

  #fail(error: unknown, caller: Caller): Failure {
    this.#paged = undefined;
    this.#transaction.rollback();
    if (!isStatementFailure(error)) throw error;
    const isInterrupted = isLost(error) || isCode(error, "canceled") && caller.isDisconnected;
    if (isInterrupted) {
      throw new InterruptedError(error.message, { cause: error });
    }
    this.#failure = { kind: "error", error: transactionError(error) };
    return this.#failure;
  }
}
