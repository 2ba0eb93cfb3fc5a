/**
 * An interactive transaction (F2), from BEGIN to its outcome. With SQLite's locking, its first query takes
 * a snapshot, which holds up no writer, and its first write takes the write lock. If it has read before,
 * those queries must still give the same results; SQLite would fail after any write by another connection.
 * A concurrent one (F6) takes the lock only when it passes its budget, or while transactions like it
 * keep conflicting.
 *
 * An instance is one run on one node. After a lost leader or a repeated request, another instance resumes
 * from the client's baton (F7). All use one id, so the log takes one outcome, and decision.ts says when an
 * instance must ask for that.
 */
import { assert, assertDefined } from "../../../base/errors/assert.ts";
import { hasReason, ReasonError } from "../../../base/errors/error_reasons.ts";
import {
  InterruptedError,
  isCode,
  isLost,
  OperatingError,
  unlessFailed,
} from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import type { Statement } from "../../../command/command.ts";
import { NEW_CONNECTION, SWITCH } from "../../../command/connection_state.ts";
import type { RequestId } from "../../../command/deduplication.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import {
  decodeRecords,
  newResult,
  PAGE_BYTES,
  RECORDS_FORMAT,
  type Results,
} from "../../../command/hrana/result_records.ts";
import { TRANSACTION_BUDGET } from "../../../command/limits.ts";
import { shortSql } from "../../../command/parsing/short_sql.ts";
import {
  attemptAt,
  type ParsedRequest,
  type ResultFormat,
  type TransactionRequest,
} from "../../../command/request.ts";
import { VerdictError } from "../../../command/verdict.ts";
import { accessOf } from "../../../base/sql_text/access.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { shapeOf } from "../../../base/sql_text/shape.ts";
import { firstKeyword } from "../../../base/sql_text/statements.ts";
import { hashShape } from "../../../base/telemetry/statement_costs.ts";
import { statementCosts } from "../../../base/telemetry/statement_counters.ts";
import type { DataPort } from "../../ports/clients.ts";
import type {
  ResumeOptions,
  Transaction,
  TransactionCheckpoint,
  TransactionClient,
  TransactionOptions,
} from "../../ports/transaction.ts";
import type { Node } from "../../member/node.ts";
import type { QueryPort } from "../../ports/queries.ts";
import type { Activities, Work } from "../activities.ts";
import { ConcurrentCommit } from "./concurrent_commit.ts";
import type { Attempt, Contention } from "./contention.ts";
import type { DatabaseLock } from "../../member/lock/database_locks.ts";
import { formatOf, resultHash, resultsOf, SnapshotReads } from "./snapshot_reads.ts";
import { TransactionLock } from "./transaction_lock.ts";
import { leaderChanged, RESERVATION_MS } from "../../member/lock/write_lock.ts";
import { sizeOf, type StepResult, WriterSteps } from "./writer_steps.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../../limits.ts";
import type { Carried, Step } from "./decision.ts";
import { Journal, readJournal } from "./journal.ts";
import { type Answer, askLog } from "./outcome_log.ts";
import { errorNote, RequestNote, rolledBack, StoredRequest } from "./request_note.ts";
import { BasisSigner, type ReplayBasis } from "./replay_basis.ts";

/** With `TRANSACTION_BUDGET.bytes`, this limits their statements to 128 MiB. */
const CONCURRENT_MAX = 2_048;

const COMMITTED: Results = { statements: [newResult()], connection: undefined };

/** These stand for the steps that never reach SQLite. */
const BEGIN: Statement = { sql: "BEGIN", positional: [], named: [] };
const ROLLBACK: Statement = { ...BEGIN, sql: "ROLLBACK" };

const ENDED = new OperatingError("conflict", "an earlier request has ended it");
const CHANGED = interrupted(", and what it has seen has changed since");
const TOO_LARGE = interrupted(", and is too large to continue");
const UNPROVEN = interrupted(" before a request that both writes and commits");

export interface TransactionHost extends Pick<Node, "status" | "writes" | "members"> {
  readonly stateMachine:
    & Pick<QueryPort, "applied" | "readers" | "runStep" | "rollback">
    & Partial<Pick<QueryPort, "named">>;
  readonly clock: Clock;
  readonly contention: Contention;
  readonly activities: Activities;
  readonly lookUp: DataPort["lookUp"];
  /** @see StreamsPort.leadingTerm */
  readonly leadingTerm: () => number | undefined;
  /** Waits until a weak read (E4) may run on this leader; undefined if it may now. */
  readonly untilWeakRead: () => Promise<unknown> | undefined;
  /** Waits until all acknowledged writes are applied here, under any leader. */
  readonly catchUp: () => Promise<void>;
  /** Waits until a local read (E8) may run. */
  readonly untilLocalRead: (database: number | undefined) => Promise<void>;
}

/** Whether this node is replacing its file of the database. A copy of the default database replaces all files. */
export function heals(named: QueryPort["named"], database: number | undefined): boolean {
  return named.defaultDamage.isHealing || named.isHealing(database);
}

type State =
  /** It reads from a snapshot until its first write. Once it commits, its entry decides. */
  | { readonly kind: "reading" | "writing" | "committing" }
  /** An earlier attempt of the request has ended it, and the statements get that attempt's results. */
  | { readonly kind: "repeating"; readonly stored: StoredRequest }
  /** Rolled back on this node, but its request may be repeated. */
  | { readonly kind: "interrupted"; readonly cause: OperatingError }
  /** Rolled back by an error. It has failed once the log has that outcome, or needs none. */
  | { readonly kind: "aborted" | "failed"; readonly cause: OperatingError }
  | { readonly kind: "ended" };

export class InteractiveTransaction implements Transaction, Work {
  commitIndex = 0;
  isCanceled: Work["isCanceled"] = false;
  readonly #number: number;
  readonly #activityNumber: number;
  readonly #newNumber: () => number;
  readonly #host: TransactionHost;
  readonly #options: TransactionOptions;
  /** It can write only in the term in which it began. Other nodes rely on that (stream_host.ts). */
  readonly #term: number;
  readonly #shared: DatabaseLock;
  readonly #lock: TransactionLock;
  readonly #journal: Journal;
  #state: State = { kind: "reading" };
  /** The id under which the log takes its outcome, and until when it is known to have none. */
  #id: Pick<RequestId, "id" | "sinceMs"> = { id: "", sinceMs: 0 };
  /** The latest request, its baton, and its results so far. */
  #client: TransactionClient | undefined;
  #baton: Carried["baton"] = "none";
  #note = new RequestNote();
  /** Set until it has run again, after `resume`. */
  #resumed: TransactionCheckpoint | undefined;
  #hasMoved = false;
  #knownSigner: BasisSigner | undefined;
  #reads: SnapshotReads | undefined;
  #writes: WriterSteps | undefined;
  #isConcurrent: boolean;
  /** @see Contention.onBegin */
  #patienceMs = 0;
  #attempt: Attempt | undefined;
  /** When its last request ended; `Infinity` during a request. */
  #idleMs = 0;
  #lastSql = "BEGIN";

  constructor(newNumber: () => number, host: TransactionHost, options: TransactionOptions) {
    this.#newNumber = newNumber;
    this.#number = newNumber();
    host.writes.transactionCounts.open.add(this.#number);
    this.#host = host;
    this.#options = options;
    this.#term = host.status.term;
    this.#isConcurrent = options.isConcurrent;
    this.#journal = new Journal(options.sizeBytesMax);
    host.writes.interruptions.onTransaction();
    this.#shared = host.writes.locks.of(options.database ?? DEFAULT_DATABASE);
    this.#lock = new TransactionLock(host, this.#shared.lock, (cause) => this.abort(cause));
    this.#activityNumber = host.activities.add(this);
  }

  get client(): TransactionOptions {
    return this.#options;
  }

  get isOpen(): boolean {
    return this.#state.kind !== "ended";
  }

  get hasFailed(): boolean {
    return this.#state.kind === "aborted" || this.#state.kind === "failed";
  }

  get isWriting(): boolean {
    return this.#state.kind === "writing" || this.#state.kind === "committing";
  }

  get hasLock(): boolean {
    return this.#lock.heldMs !== undefined;
  }

  get keepsLock(): boolean {
    return !this.#isConcurrent && this.hasLock;
  }

  describe(): ReturnType<Work["describe"]> {
    const isRunning = this.#idleMs === Infinity;
    const state = this.#state.kind === "committing"
      ? "committing"
      : this.#lock.isAwaited || isRunning && this.#isExcluded
      ? "waiting"
      : isRunning
      ? "running"
      : "idle";
    return { kind: "transaction", state, sql: shortSql([this.#lastSql]) };
  }

  async begin(client: TransactionClient, id: string): Promise<void> {
    this.#client = client;
    this.#id = {
      id,
      sinceMs: assertDefined(client.attempt, "begin: the request has no id").sinceMs,
    };
    await this.#start("begin");
    if (!this.#options.beginsWriting) return;
    if (this.#state.kind === "repeating") return void this.#repeat(this.#state.stored, BEGIN);
    try {
      await this.#beginWriting();
      this.#note.add(BEGIN, newResult());
    } catch (error) {
      throw await this.#onError(error, BEGIN, { isLast: true });
    }
  }

  async resume(
    client: TransactionClient,
    checkpoint: TransactionCheckpoint,
    { isLeaving, loss }: ResumeOptions,
  ): Promise<void> {
    const { id, sinceMs, journal, hadLock } = this.#resumed = checkpoint;
    [this.#client, this.#id, this.#baton] = [client, { id, sinceMs }, batonOf(checkpoint)];
    this.#hasMoved = true;
    this.#isConcurrent &&= !hadLock;
    if (isLeaving) return this.abort(loss ?? ENDED);
    if (loss !== undefined || journal === undefined) {
      return await this.#start("end", loss ?? TOO_LARGE);
    }
    await this.#start("resume", UNPROVEN);
    if (this.#state.kind === "repeating") return;
    const cause = await this.#replay(journal, checkpoint.digest);
    if (cause !== undefined) await this.#start("end", cause);
  }

  async run(client: TransactionClient, request: TransactionRequest): Promise<Results> {
    const { body, isCommit, describes } = request;
    const statement = assertDefined(body.statements[0], "InteractiveTransaction: no statement");
    const state = this.#state;
    this.#client = client;
    if (state.kind === "repeating") return this.#repeat(state.stored, statement, body);
    const hasOnlyRead = state.kind === "reading" ||
      state.kind === "interrupted" && this.#writes === undefined;
    if (isCommit && hasOnlyRead) return await this.#end("end").then(() => COMMITTED);
    let results: Results;
    try {
      results = await this.#execute(request, statement);
    } catch (error) {
      const isLast = isCommit === true || this.#state.kind === "committing";
      throw await this.#onError(error, statement, { isLast });
    }
    if (this.#state.kind === "ended" || describes) return results;
    // No entry has taken effect if it is still committing.
    const isOver = this.#state.kind === "committing";
    const isUnchanged = isOver && results.statements.at(-1)?.error === undefined;
    for (const [at, result] of isUnchanged ? [] : results.statements.entries()) {
      this.#note.add(body.statements[at] ?? statement, result, results.connection);
    }
    if (isOver) await this.#end("end", isUnchanged ? undefined : ENDED);
    return results;
  }

  async rollback(client: TransactionClient): Promise<boolean> {
    const state = this.#state;
    this.#client = client;
    if (state.kind === "ended") return true;
    if (state.kind === "repeating") {
      state.stored.next(ROLLBACK);
      this.#state = { kind: "ended" };
      return true;
    }
    const step = this.#baton !== "none" && this.#note.isEmpty ? "leave" : "end";
    this.#note.add(ROLLBACK, null);
    return await this.#end(step, state.kind === "aborted" ? state.cause : ENDED);
  }

  abort(cause: OperatingError): void {
    const { heldMs } = this.#lock;
    if (cause.code === "timeout" && heldMs !== undefined) {
      const { waitingCount } = this.#shared.lock;
      this.#options.onLockExpired({ cause, heldMs, waitingCount, lastSql: this.#lastSql });
    }
    // Once it commits, the log decides, so neither a rollback nor a new leader is a reason to fail.
    if (this.#isRunning) this.#stop(cause);
  }

  interrupt(cause: OperatingError): void {
    if (this.keepsLock && this.#journal.text !== undefined) {
      this.#shared.lock.reserve(this.#host.clock.monotonicMs() + RESERVATION_MS);
    }
    this.abort(cause);
  }

  async cancel(): Promise<void> {
    if (!this.#isRunning) return;
    const cause = new ReasonError("canceled_by_operator");
    this.#stop(cause);
    const { decision } = await unlessFailed(this.#ask("cancel", () => errorNote(cause))) ?? {};
    this.isCanceled = decision === "report" || (decision === "too_late" ? false : undefined);
    if (this.isCanceled && this.#state.kind === "aborted") this.#state = { kind: "failed", cause };
  }

  async checkpoint(
    client: TransactionClient,
    { hasBranched }: { readonly hasBranched: boolean },
  ): Promise<TransactionCheckpoint | undefined> {
    const state = this.#state;
    this.#client = client;
    if (state.kind === "repeating") throw state.stored.otherRequest();
    if (state.kind === "aborted") {
      await this.#record("end", () => this.#note.ofError(client, state.cause, { isOpen: true }));
      this.#state = { kind: "failed", cause: state.cause };
    }
    // Another attempt of the request could take the other branch, and commit.
    const isSpent = !this.hasFailed && hasBranched && client.effects.mayCommit;
    if (isSpent) await this.#record("end", () => errorNote(ENDED));
    this.#note = new RequestNote();
    if (this.#state.kind === "failed") return undefined;
    const { timeMs } = this.#host.writes;
    // The id of a request is its client's choice, which may be the same for another transaction.
    const isRenewed = (isSpent || this.#baton === "none") && !this.hasFailed;
    this.#id = isRenewed
      ? this.#asOfNow(`${timeMs}-${this.#options.entropy.bytes(12).toHex()}`)
      : this.#currentId;
    const basis = this.#writes?.basis;
    const checkpoint = {
      ...this.#id,
      journal: this.hasFailed ? undefined : this.#journal.text,
      digest: this.#journal.digest,
      basis: basis && this.#signer.sign(basis, this.#host.status.id),
      hadLock: this.keepsLock,
      mayWrite: this.#options.mayWrite,
      hasWritten: this.#journal.hasWritten,
    };
    this.#baton = batonOf(checkpoint);
    return checkpoint;
  }

  /** Returns if the statements may run, or get stored results. @param cause the end to record, if any. */
  async #start(step: Step, cause = ENDED): Promise<void> {
    const client = this.#requester;
    try {
      const answer = await this.#ask(step, () => errorNote(cause));
      if (answer.decision === "run") return;
      if (answer.decision === "report") throw rolledBack(cause, client);
      if (answer.decision !== "repeat") throw doubtOf(answer);
      const found = assertDefined(answer.found, "InteractiveTransaction: nothing to repeat");
      const stored = new StoredRequest(found, { client, hasBaton: this.#baton !== "none" });
      this.#release();
      this.commitIndex = found.kind === "failed" ? 0 : found.index;
      this.#state = stored.isDone ? stateAfter(stored) : { kind: "repeating", stored };
    } catch (error) {
      this.#release();
      this.#state = { kind: "ended" };
      throw error;
    }
  }

  /** Runs the statements of a baton. @returns why it cannot continue, if so. */
  async #replay(journal: string, digest: string): Promise<OperatingError | undefined> {
    const { beginsWriting, lockWaitMs } = this.#options;
    try {
      const bodies = readJournal(journal);
      if (beginsWriting) await this.#beginWriting();
      for (const { connection = NEW_CONNECTION, ...body } of bodies) {
        const request = {
          body: { ...body, connection: { ...connection, lockWaitMs } },
          describes: false,
        };
        await this.#execute(request, body.statements[0] as Statement);
      }
      if (this.#journal.digest !== digest) throw CHANGED;
    } catch (error) {
      const cause = this.#stop(error);
      if (cause instanceof InterruptedError || cause.code === "server_error") throw cause;
      return cause;
    }
    this.#resumed = undefined;
    this.#writes?.onReplayed();
    return undefined;
  }

  #repeat(stored: StoredRequest, statement: Statement, body?: ParsedRequest): Results {
    const result = stored.next(statement);
    if (stored.isDone) this.#state = stateAfter(stored);
    if (result === null) throw stored.error;
    const after = stored.connection ??
      { ...NEW_CONNECTION, ...body?.connection, lockWaitMs: undefined };
    const switches = after.switches & ~(stored.isDone ? SWITCH.defer_foreign_keys : 0);
    return { statements: [result], connection: { ...after, switches } };
  }

  /** @param statement.isLast whether it ends the transaction for its client. @returns the error to throw. */
  async #onError(
    error: unknown,
    statement: Statement,
    { isLast }: { readonly isLast: boolean },
  ): Promise<unknown> {
    const cause = this.#stop(error);
    if (cause instanceof InterruptedError || cause.code === "server_error") return cause;
    this.#note.add(statement, null);
    if (isLast) await this.#end("end", cause);
    return cause;
  }

  /** Ends it without an entry. @param cause undefined for a commit. @returns as `Transaction.rollback` */
  async #end(step: Step, cause?: OperatingError): Promise<boolean> {
    const [client, note, isRecorded] = [this.#requester, this.#note, this.#state.kind === "failed"];
    this.#release();
    this.#state = { kind: "ended" };
    if (isRecorded) return true;
    const { decision, found, refusal } = await this.#record(
      step,
      () => cause ? note.ofError(client, cause, { isOpen: false }) : note.ofCommit(client),
    );
    // An operator may have canceled it on an earlier leader.
    if (cause === undefined && found === undefined && refusal !== undefined) throw refusal;
    return decision === "report";
  }

  /** Returns once the client may hear of the end, or that it is too late. */
  async #record(step: Step, note: () => string): Promise<Answer> {
    const answer = await this.#ask(step, note);
    if (answer.decision === "repeat") throw new InterruptedError("another attempt has ended it");
    if (answer.decision !== "report" && answer.decision !== "too_late") throw doubtOf(answer);
    return answer;
  }

  #ask(step: Step, note: () => string): Promise<Answer> {
    const { attempt, effects, mayWrite: isPermitted } = this.#requester;
    const [mayWrite, mayCommit] = [effects.mayWrite && isPermitted, effects.mayCommit];
    const [baton, isHeld] = [this.#baton, this.#resumed === undefined];
    return askLog({
      carried: { step, baton, isHeld, isFirst: attempt?.isFirst === true, mayWrite, mayCommit },
      note,
      lookUp: (note) => this.#host.lookUp(this.#requestId(note), this.#options),
    });
  }

  #requestId(note: string | undefined): RequestId {
    const { id, sinceMs } = this.#currentId;
    return { id: this.#requester.scoped(id), sinceMs, note };
  }

  /**
   * While the node on which it has begun still leads, no other holds it, so the log takes no outcome
   * without this instance.
   */
  get #currentId(): Pick<RequestId, "id" | "sinceMs"> {
    const isOnly = this.#baton !== "none" && !this.#hasMoved &&
      this.#host.leadingTerm() === this.#term;
    return isOnly ? this.#asOfNow(this.#id.id) : this.#id;
  }

  #asOfNow(id: string): Pick<RequestId, "id" | "sinceMs"> {
    return attemptAt(this.#host.writes.timeMs, id, false);
  }

  get #requester(): TransactionClient {
    return assertDefined(this.#client, "InteractiveTransaction: it has not begun");
  }

  get #isRunning(): boolean {
    return this.#state.kind === "reading" || this.#state.kind === "writing";
  }

  /** Whether it is concurrent, and its next step must wait nonetheless. */
  get #isExcluded(): boolean {
    const { isExclusive, isReserved } = this.#shared.lock;
    return this.#isConcurrent && (isExclusive || isReserved && this.#resumed === undefined);
  }

  get #signer(): BasisSigner {
    const { database = DEFAULT_DATABASE } = this.#options;
    return this.#knownSigner ??= new BasisSigner(this.#host.members.table, database);
  }

  /** Rolls it back on this node. @returns the first cause. */
  #stop(error: unknown): OperatingError {
    const state = this.#state;
    const cause = "cause" in state ? state.cause : this.#causeOf(error);
    if (!("cause" in state) && state.kind !== "ended") {
      this.#state = { kind: cause instanceof InterruptedError ? "interrupted" : "aborted", cause };
    }
    this.#release();
    return cause;
  }

  #causeOf(error: unknown): OperatingError {
    if (!(error instanceof OperatingError)) return requestFailure(error);
    const { stateMachine: { named }, writes, contention } = this.#host;
    const [{ database }, culprit] = [this.#options, this.#writes?.culprit];
    // After a healing, as after a change of leader, another attempt succeeds.
    if (isLost(error) || isCode(error, "quarantined") && named && heals(named, database)) {
      return new InterruptedError(error.message, { cause: error });
    }
    if (!hasReason(error, "transaction_conflict")) return error;
    writes.transactionCounts.conflicts += 1;
    if (culprit !== undefined) {
      statementCosts(database).addConflict(hashShape(shapeOf(culprit.sql)), database);
    }
    if (this.#attempt !== undefined) contention.onConflict(this.#attempt);
    return error;
  }

  /** Frees all that it holds on this node. Idempotent. @see WriterSteps.close */
  #release(end?: { readonly isApplied: boolean }): void {
    this.#reads?.close();
    this.#writes?.close(end);
    this.#leaveCommitOrder();
    this.#lock.take()?.release();
    this.#host.writes.transactionCounts.concurrent.delete(this.#number);
    this.#host.writes.transactionCounts.open.delete(this.#number);
    this.#host.activities.remove(this.#activityNumber);
  }

  #leaveCommitOrder(): void {
    if (this.#writes !== undefined) this.#shared.commitOrder.remove(this.#writes.id);
  }

  #assertAlive(): void {
    if (!this.#isRunning && !this.isWriting) {
      throw new OperatingError("canceled", "the transaction has ended");
    }
  }

  #assertLeading(): void {
    const { status, writes } = this.#host;
    this.#assertAlive();
    writes.assertWritable();
    if (status.term !== this.#term || !writes.lock.isLeading) throw leaderChanged();
  }

  async #execute(request: TransactionRequest, statement: Statement): Promise<Results> {
    const { body, describes, isPaged } = request;
    try {
      this.#assertAlive();
      this.#lock.onRequest();
      this.#lastSql = statement.sql;
      if (this.#attempt !== undefined) this.#onNext(this.#attempt, statement);
      else if (this.#isConcurrent) await this.#onFirst(statement);
      this.#idleMs = Infinity;
      // The writer has the connection's state from then on.
      if (this.#writes === undefined) this.#journal.setConnection(body.connection);
      const mayWrite = this.#options.mayWrite && this.#requester.mayWrite && !describes;
      const access = this.isWriting ? "write" : mayWrite ? accessOf(statement.sql) : "read";
      const read = access === "write" ? undefined : await this.#read(request, access);
      const results = read ?? await this.#write(request, statement);
      if (describes || this.#state.kind === "committing" || !this.isOpen) return results;
      results.statements.forEach((result, at) => {
        // A replay fetches no pages.
        if (isPaged && (result.rowRecords?.length ?? 0) > PAGE_BYTES) this.#journal.giveUp();
        this.#journal.add(body.statements[at] ?? statement, result);
      });
      return results;
    } finally {
      this.#idleMs = this.#host.clock.monotonicMs();
    }
  }

  async #acquire(): Promise<void> {
    this.#assertLeading();
    await this.#lock.acquire(this.#options.lockWaitMs, {
      hadLock: this.#resumed?.hadLock === true,
    });
    this.#assertAlive();
  }

  async #onFirst(statement: Statement): Promise<void> {
    // It takes the lock anyway if it goes on to write.
    if (sizeOf(statement) > TRANSACTION_BUDGET.bytes) return;
    this.#attempt = {
      statements: [statement],
      beganMs: this.#host.clock.monotonicMs(),
      pausedMs: 0,
    };
    this.#patienceMs = this.#host.contention.onBegin(this.#attempt);
    if (this.#patienceMs === 0) return;
    if (!this.isWriting) await this.#beginWriting();
    await this.#acquire();
  }

  #onNext(attempt: Attempt, statement: Statement): void {
    const { statements, bytes } = TRANSACTION_BUDGET;
    attempt.pausedMs += this.#host.clock.monotonicMs() - this.#idleMs;
    const fits = attempt.statements.length < statements && sizeOf(statement) <= bytes / statements;
    if (fits) attempt.statements.push(statement);
  }

  async #read(
    request: TransactionRequest,
    access: "read" | "either",
  ): Promise<Results | undefined> {
    if (this.#reads === undefined) {
      const { isLocalRead, database } = this.#options;
      await (isLocalRead ? this.#host.untilLocalRead(database) : this.#host.catchUp());
      const { readers } = this.#host.stateMachine;
      this.#reads = new SnapshotReads(await readers.openSnapshot(database), { readers, database });
      this.#assertAlive();
    }
    return await this.#reads.run(request, { mayWrite: access === "either" });
  }

  async #beginWriting(): Promise<void> {
    const { writes: { transactionCounts: { concurrent } }, untilWeakRead } = this.#host;
    this.#reads?.close();
    this.#host.writes.interruptions.onWrite(this.#options.database ?? DEFAULT_DATABASE);
    if (!this.#isConcurrent) {
      // A replaced leader could not commit, but would show the transaction old rows until then.
      const confirmed = untilWeakRead();
      if (confirmed !== undefined) await confirmed;
      await this.#acquire();
    } else {
      if (concurrent.size >= CONCURRENT_MAX) {
        throw new OperatingError(
          "overloaded",
          `Too many concurrent transactions: ${CONCURRENT_MAX} are open`,
        );
      }
      concurrent.add(this.#number);
      await untilWeakRead();
    }
    this.#assertAlive();
    this.#state = { kind: "writing" };
  }

  async #write(request: TransactionRequest, first: Statement): Promise<Results> {
    if (!this.isWriting) await this.#beginWriting();
    const writes = this.#writes ?? await this.#takeOverReads(request.body);
    const entry = request.describes ? undefined : writes.entryWith(first);
    if (entry !== undefined) return await this.#commit(entry) ?? COMMITTED;
    const { results, connection, end } = await this.#step(
      writes,
      request.body.statements,
      formatOf(request),
    );
    if (this.#isConcurrent) this.#lock.releaseIfIdle(this.#patienceMs);
    else if (!writes.isCheap) this.#lock.makeExclusive();
    const failure = end && await this.#commit(end.entry);
    if (failure !== undefined) return failure;
    const statements = results.flatMap((each) => resultsOf(each, request).statements);
    return { statements, connection };
  }

  async #step(
    writes: WriterSteps,
    statements: readonly Statement[],
    format: ResultFormat,
  ): Promise<StepResult> {
    const { lock } = this.#shared;
    let mayTakeRowids = this.#isConcurrent &&
      statements.some(({ sql }) => firstKeyword(sql) === "INSERT");
    const run = (): ReturnType<WriterSteps["run"]> =>
      this.#inTurn(() => writes.run(statements, { format, mayTakeRowids }));
    for (;;) {
      if (this.#isExcluded) {
        const waitMs = this.#options.lockWaitMs;
        await new Promise<void>((resolve, reject) => lock.defer(resolve, reject, { waitMs }));
      }
      if (this.#isConcurrent) this.#assertLeading();
      const outcome = await (mayTakeRowids ? lock.share(run) : run());
      if (typeof outcome !== "string") return outcome;
      mayTakeRowids = outcome === "needs_rowids";
      if (outcome === "needs_lock") await this.#becomeOrdinary();
    }
  }

  /** Runs a step once the throttle (A7) admits it. */
  #inTurn<Result>(step: () => Promise<Result>): Promise<Result> {
    const [{ throttle }, { database = DEFAULT_DATABASE }] = [this.#host.writes, this.#options];
    if (!throttle.onWork(database)) return step();
    this.#lock.pauseLimit();
    return throttle.admit(database, undefined, () => {
      this.#assertAlive();
      this.#lock.resumeLimit();
      return step();
    });
  }

  async #becomeOrdinary(): Promise<void> {
    this.#leaveCommitOrder();
    await this.#acquire();
    this.#isConcurrent = false;
    this.#writes?.onLocked();
  }

  /**
   * Begins on the writer, where the queries on the snapshot must give the same results.
   * @param isUnchanged whether it is known, under the lock, that nothing was written since the snapshot.
   */
  async #takeOverReads(
    request: ParsedRequest,
    { isUnchanged } = { isUnchanged: false },
  ): Promise<WriterSteps> {
    const { stateMachine, writes: { timeMs: nowMs } } = this.#host;
    const { heldRowids, commitOrder } = this.#shared;
    const { entropy, beginsItself, sizeBytesMax } = this.#options;
    const earlier = this.#earlierBasis(nowMs);
    const hasLock = !this.#isConcurrent;
    const writes = this.#writes = new WriterSteps({
      // The writer interrupts whatever has the id of a transaction that was rolled back.
      id: this.#newNumber(),
      stateMachine,
      database: this.#options.database,
      hasLock,
      rowids: heldRowids,
      needsBegin: !beginsItself,
      start: { nowMs, seed: earlier?.seed ?? [entropy.below(2 ** 32), entropy.below(2 ** 32)] },
      timeMs: () => this.#host.writes.timeMs,
      hasOtherReads: this.#reads?.index !== undefined,
      connection: request.connection,
      sizeBytesMax,
      earlier,
      commitId: () => this.#requestId(this.#note.ofCommit(this.#requester)),
    });
    if (this.#isConcurrent) {
      commitOrder.add(writes.id, {
        idleSinceMs: () => this.#idleMs,
        isLikelyToConflict: () =>
          this.#attempt !== undefined && this.#host.contention.knows(this.#attempt),
      });
    }
    const index = this.#reads?.index ?? 0;
    const isCurrent = index === stateMachine.applied.index ||
      index >= (stateMachine.named?.lastIndexOf(this.#options.database) ?? Infinity);
    if (this.#reads === undefined || isUnchanged || hasLock && isCurrent) return writes;
    if (await this.#readsHold(writes)) return writes;
    // Only the writer knows whether the entries since the snapshot have changed anything.
    if (writes.lastWriteIndex === undefined) await this.#step(writes, [], RECORDS_FORMAT);
    if ((writes.lastWriteIndex ?? Infinity) > index) throw new ReasonError("transaction_conflict");
    // A query is too large to compare, or has used the time or random(). With the lock, none runs again.
    writes.close();
    await this.#becomeOrdinary();
    return await this.#takeOverReads(request, { isUnchanged: hasLock });
  }

  /** A time that no open transaction could still have is replaced. */
  #earlierBasis(nowMs: number): ReplayBasis | undefined {
    const text = this.#resumed?.basis;
    const basis = text ? this.#signer.verify(text) : undefined;
    if (basis === undefined) return undefined;
    const ageMs = nowMs - basis.nowMs;
    const isRecent = ageMs >= 0 &&
      ageMs <= this.#host.writes.maxWriteMs + FORWARD_TIMEOUT_MS_DEFAULT;
    return isRecent ? basis : { ...basis, lastWriteIndex: -1, sinceIndex: 0 };
  }

  async #readsHold(writes: WriterSteps): Promise<boolean> {
    const queries = this.#reads?.queries;
    if (queries === undefined) return false;
    for (let at = 0; at < queries.length;) {
      const next = queries.slice(at, at + TRANSACTION_BUDGET.statements).map(({ statement }) =>
        statement
      );
      for (const result of (await this.#step(writes, next, RECORDS_FORMAT)).results) {
        const { statement, hash } = queries[at++] ?? {};
        if (resultHash(result) === hash) continue;
        writes.culprit = statement;
        return false;
      }
    }
    return true;
  }

  /**
   * @param entry undefined if the transaction has changed nothing.
   * @returns the entry's results if it failed outside any statement, as on a full-text flush.
   */
  async #commit(
    entry: Uint8Array | undefined,
  ): Promise<Results | undefined> {
    const { writes: { transactionCounts: counts }, contention } = this.#host;
    this.#assertAlive();
    // The statement has left the transaction open when it first ran.
    if (this.#resumed !== undefined) throw new ReasonError("transaction_conflict");
    this.#state = { kind: "committing" };
    const { hasLock } = this;
    const results = entry === undefined
      ? void await this.#confirmReads()
      : await this.#propose(entry);
    this.#release({ isApplied: true });
    if (results !== undefined && results.statements.length > 0) return results;
    if (entry !== undefined && !this.#writes?.isRolledBack) this.#state = { kind: "ended" };
    counts.commits[hasLock ? "locked" : "concurrent"] += 1;
    if (this.#attempt !== undefined) contention.onCommit(this.#attempt, { hasLock });
    return undefined;
  }

  /** What it has read is current only if this node is still the leader, and has applied all commits. */
  async #confirmReads(): Promise<void> {
    const { status, catchUp } = this.#host;
    const ticket = this.#lock.take();
    ticket?.release();
    await catchUp();
    if (status.term !== this.#term) throw leaderChanged();
    if (this.#isConcurrent && ticket === undefined) await this.#check();
  }

  async #propose(entry: Uint8Array): Promise<Results> {
    const { writes, contention } = this.#host;
    const format = RECORDS_FORMAT;
    const transaction = this.#writes;
    const assertLeading = (): void => this.#assertLeading();
    if (transaction?.isConcurrent && contention.hasConflicts && !this.hasLock) {
      await this.#shared.commitOrder.untilNext(transaction.id);
    }
    this.#leaveCommitOrder();
    try {
      const { results, raftIndex } = await (transaction?.isConcurrent
        ? new ConcurrentCommit({
          writes,
          shared: this.#shared,
          transaction,
          entry,
          assertLeading,
        })
          .run(this.#lock.take())
        : writes.commit(entry, { format, ticket: this.#lock.take() }));
      assert(typeof results === "string", "InteractiveTransaction: a commit returned rows");
      this.commitIndex = raftIndex;
      return decodeRecords(results);
    } catch (error) {
      const isConflict = hasReason(error, "precondition_failed") ||
        hasReason(error, "transaction_conflict");
      throw isConflict ? new ReasonError("transaction_conflict") : error;
    }
  }

  /** Runs a concurrent transaction again. @throws {OperatingError} unless its results still hold. */
  async #check(): Promise<void> {
    const outcome = await this.#writes?.run([], { format: RECORDS_FORMAT });
    // Or else it now writes, where a trigger had done nothing.
    if (typeof outcome === "string" || outcome?.end?.entry !== undefined) {
      throw new ReasonError("transaction_conflict");
    }
  }
}

function interrupted(how: string): OperatingError {
  return new OperatingError("conflict", `it was interrupted${how}`);
}

function batonOf({ mayWrite, hasWritten }: TransactionCheckpoint): Carried["baton"] {
  return !mayWrite ? "read_only" : hasWritten ? "written" : "unwritten";
}

function stateAfter({ error, isLeftOpen }: StoredRequest): State {
  return error !== undefined && isLeftOpen ? { kind: "failed", cause: error } : { kind: "ended" };
}

function doubtOf({ decision, refusal }: Answer): VerdictError {
  const reason = assertDefined(refusal, "InteractiveTransaction: a doubt without a reason");
  return new VerdictError(decision === "expired" ? "expired" : "unknown", reason);
}
