/**
 * An interactive transaction (F2). With SQLite's locking, its first query takes a snapshot, which
 * holds up no writer, and its first write takes the write lock. If it has read before, those queries
 * must still give the same results; SQLite would fail after any write by another connection.
 *
 * A concurrent one (F6) takes the lock only when it passes its budget, or while transactions like it
 * keep conflicting.
 */
import { assert, assertDefined } from "../../../base/errors/assert.ts";
import { hasReason, ReasonError } from "../../../base/errors/error_reasons.ts";
import { InterruptedError, isCode, OperatingError } from "../../../base/errors/errors.ts";
import type { Statement } from "../../../command/command.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import {
  decodeRecords,
  newResult,
  RECORDS_FORMAT,
  type Results,
} from "../../../command/hrana/result_records.ts";
import { TRANSACTION_BUDGET } from "../../../command/limits.ts";
import { shortSql } from "../../../command/parsing/short_sql.ts";
import type { ParsedRequest, ResultFormat, TransactionRequest } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { shapeOf } from "../../../base/sql_text/shape.ts";
import { firstKeyword } from "../../../base/sql_text/statements.ts";
import { hashShape } from "../../../base/telemetry/statement_costs.ts";
import { statementCosts } from "../../../base/telemetry/statement_counters.ts";
import type { Transaction, TransactionOptions } from "../../ports/clients.ts";
import type { Node } from "../../member/node.ts";
import type { QueryPort } from "../../ports/queries.ts";
import type { Activities, Work } from "../activities.ts";
import { ConcurrentCommit } from "./concurrent_commit.ts";
import type { Attempt, Contention } from "./contention.ts";
import type { DatabaseLock } from "../../member/lock/database_locks.ts";
import { formatOf, resultHash, resultsOf, SnapshotReads } from "./snapshot_reads.ts";
import { TransactionLock } from "./transaction_lock.ts";
import { leaderChanged, RESERVATION_MS } from "../../member/lock/write_lock.ts";
import { sizeOf, type StepResult, WriteTransaction } from "./write_transaction.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../../limits.ts";
import { BasisSigner, type ReplayBasis } from "./replay_basis.ts";

/** With `TRANSACTION_BUDGET.bytes`, this limits their statements to 128 MiB. */
const CONCURRENT_MAX = 2_048;

const COMMITTED: Results = { statements: [newResult()], connection: undefined };

export interface TransactionHost extends Pick<Node, "status" | "writes" | "members"> {
  readonly stateMachine:
    & Pick<QueryPort, "applied" | "readers" | "runStep" | "rollback">
    & Partial<Pick<QueryPort, "named">>;
  readonly clock: Clock;
  readonly contention: Contention;
  readonly activities: Activities;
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

/** It reads from a snapshot until its first write. Once it commits, the log decides its outcome. */
type Phase = "reading" | "writing" | "committing";

type State =
  | { readonly kind: Phase }
  | {
    readonly kind: "ended";
    readonly during: Phase;
    /** Why it was aborted, unless by its own statements. */
    readonly failure: OperatingError | undefined;
  };

export class InteractiveTransaction implements Transaction, Work {
  readonly #id: number;
  readonly #activityNumber: number;
  readonly #newId: () => number;
  readonly #host: TransactionHost;
  readonly #options: TransactionOptions;
  /** It can write only in the term in which it began. Other nodes rely on that (stream_host.ts). */
  readonly #term: number;
  readonly #shared: DatabaseLock;
  readonly #lock: TransactionLock;
  #reads: SnapshotReads | undefined;
  #writes: WriteTransaction | undefined;
  #isConcurrent: boolean;
  /** Set during a replay (F7). */
  #replay: TransactionOptions["replays"];
  /** @see Contention.onBegin */
  #patienceMs = 0;
  #attempt: Attempt | undefined;
  /** When its last request ended; `Infinity` during a request. */
  #idleMs = 0;
  commitIndex = 0;
  #lastSql = "BEGIN";
  #state: State = { kind: "reading" };

  constructor(newId: () => number, host: TransactionHost, options: TransactionOptions) {
    this.#newId = newId;
    this.#id = newId();
    host.writes.transactionCounts.open.add(this.#id);
    this.#host = host;
    this.#options = options;
    this.#term = host.status.term;
    this.#replay = options.replays;
    this.#isConcurrent = options.isConcurrent && options.replays?.hadLock !== true;
    host.writes.interruptions.onTransaction();
    this.#shared = host.writes.locks.of(options.database ?? DEFAULT_DATABASE);
    this.#lock = new TransactionLock(host, this.#shared.lock, (cause) => this.rollback(cause));
    this.#activityNumber = host.activities.add(this);
  }

  get client(): TransactionOptions {
    return this.#options;
  }

  get hasLock(): boolean {
    return this.#lock.heldMs !== undefined;
  }

  get isCanceled(): boolean {
    return this.#state.kind === "ended" && hasReason(this.#state.failure, "canceled_by_operator");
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

  /** Whether it is concurrent, and its next step must wait nonetheless. */
  get #isExcluded(): boolean {
    const { isExclusive, isReserved } = this.#shared.lock;
    return this.#isConcurrent && (isExclusive || isReserved && this.#replay === undefined);
  }

  cancel(): void {
    const cause = new ReasonError("canceled_by_operator");
    this.rollback(cause);
    if (this.isCanceled) this.#options.onCanceled?.(cause);
  }

  get basis(): string | undefined {
    const basis = this.#writes?.basis;
    return basis && this.#signer.sign(basis, this.#host.status.id);
  }

  get #signer(): BasisSigner {
    return new BasisSigner(this.#host.members.table, this.#options.database ?? DEFAULT_DATABASE);
  }

  onReplayed(): void {
    this.#replay = undefined;
    this.#writes?.onReplayed();
  }

  reserveLock(): void {
    if (this.keepsLock) this.#shared.lock.reserve(this.#host.clock.monotonicMs() + RESERVATION_MS);
  }

  get isOpen(): boolean {
    return this.#phase !== "committing";
  }

  get isWriting(): boolean {
    return this.#phase !== "reading";
  }

  /** The current one, or that in which it has ended. */
  get #phase(): Phase {
    return this.#state.kind === "ended" ? this.#state.during : this.#state.kind;
  }

  get keepsLock(): boolean {
    return !this.#isConcurrent && this.hasLock;
  }

  async beginWriting(): Promise<void> {
    try {
      await this.#beginWriting();
    } catch (error) {
      throw this.#fail(error);
    }
  }

  async run(request: TransactionRequest): Promise<Results> {
    const statement = assertDefined(
      request.body.statements[0],
      "InteractiveTransaction: no statement",
    );
    try {
      this.#assertAlive();
      this.#lock.onRequest();
      this.#lastSql = statement.sql;
      if (this.#attempt !== undefined) this.#onNext(this.#attempt, statement);
      else if (this.#isConcurrent) await this.#onFirst(statement);
      this.#idleMs = Infinity;
      const mayRead = !this.isWriting && request.access !== "write";
      return (mayRead ? await this.#read(request) : undefined) ??
        await this.#write(request, statement);
    } catch (error) {
      throw this.#fail(error);
    } finally {
      this.#idleMs = this.#host.clock.monotonicMs();
    }
  }

  rollback(cause?: OperatingError): void {
    const { heldMs } = this.#lock;
    if (cause?.code === "timeout" && heldMs !== undefined) {
      const { waitingCount } = this.#shared.lock;
      this.#options.onLockExpired({ cause, heldMs, waitingCount, lastSql: this.#lastSql });
    }
    // Once it commits, the log decides, so neither a rollback nor a new leader is a reason to fail.
    if (this.#state.kind === "committing" || this.#state.kind === "ended") return;
    this.#end({ isApplied: false }, cause);
  }

  /** @returns the error to throw. */
  #fail(error: unknown): unknown {
    this.#end({ isApplied: false });
    const { named } = this.#host.stateMachine;
    if (isCode(error, "quarantined") && named && heals(named, this.#options.database)) {
      // As after a change of leader, another attempt succeeds.
      return new InterruptedError(error.message, { cause: error });
    }
    const failure = this.#state.kind === "ended" ? this.#state.failure : undefined;
    if (failure !== undefined || !hasReason(error, "transaction_conflict")) return failure ?? error;
    const { writes, contention } = this.#host;
    const [{ database }, culprit] = [this.#options, this.#writes?.culprit];
    writes.transactionCounts.conflicts += 1;
    if (culprit !== undefined) {
      statementCosts(database).addConflict(hashShape(shapeOf(culprit.sql)), database);
    }
    if (this.#attempt !== undefined) contention.onConflict(this.#attempt);
    return error;
  }

  #end(end: { readonly isApplied: boolean }, failure?: OperatingError): void {
    const { kind } = this.#state;
    if (kind !== "ended") this.#state = { kind: "ended", during: kind, failure };
    this.#reads?.close();
    this.#writes?.close(end);
    this.#leaveCommitOrder();
    this.#lock.take()?.release();
    this.#host.writes.transactionCounts.concurrent.delete(this.#id);
    this.#host.writes.transactionCounts.open.delete(this.#id);
    this.#host.activities.remove(this.#activityNumber);
  }

  #leaveCommitOrder(): void {
    if (this.#writes !== undefined) this.#shared.commitOrder.remove(this.#writes.id);
  }

  #assertAlive(): void {
    if (this.#state.kind === "ended") {
      throw new OperatingError("canceled", "the transaction has ended");
    }
  }

  #assertLeading(): void {
    const { status, writes } = this.#host;
    this.#assertAlive();
    writes.assertWritable();
    if (status.term !== this.#term || !writes.lock.isLeading) throw leaderChanged();
  }

  async #acquire(): Promise<void> {
    this.#assertLeading();
    await this.#lock.acquire(this.#options.lockWaitMs, { hadLock: this.#replay?.hadLock === true });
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

  async #read(request: TransactionRequest): Promise<Results | undefined> {
    if (this.#reads === undefined) {
      const { isLocalRead, database } = this.#options;
      await (isLocalRead ? this.#host.untilLocalRead(database) : this.#host.catchUp());
      this.#reads = new SnapshotReads(
        await this.#host.stateMachine.readers.openSnapshot(database),
      );
      this.#assertAlive();
    }
    return await this.#reads.run(request);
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
      concurrent.add(this.#id);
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
    writes: WriteTransaction,
    statements: readonly Statement[],
    format: ResultFormat,
  ): Promise<StepResult> {
    const { lock } = this.#shared;
    let mayTakeRowids = this.#isConcurrent &&
      statements.some(({ sql }) => firstKeyword(sql) === "INSERT");
    const run = (): ReturnType<WriteTransaction["run"]> =>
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
  ): Promise<WriteTransaction> {
    const { stateMachine, writes: { timeMs: nowMs } } = this.#host;
    const { heldRowids, commitOrder } = this.#shared;
    const { entropy, beginsItself, sizeBytesMax, commitId } = this.#options;
    const earlier = this.#earlierBasis(nowMs);
    const hasLock = !this.#isConcurrent;
    const writes = this.#writes = new WriteTransaction({
      // The writer interrupts whatever has the id of a transaction that was rolled back.
      id: this.#newId(),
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
      commitId,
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
    const text = this.#replay?.basis;
    const basis = text ? this.#signer.verify(text) : undefined;
    if (basis === undefined) return undefined;
    const ageMs = nowMs - basis.nowMs;
    const isRecent = ageMs >= 0 &&
      ageMs <= this.#host.writes.maxWriteMs + FORWARD_TIMEOUT_MS_DEFAULT;
    return isRecent ? basis : { ...basis, lastWriteIndex: -1, sinceIndex: 0 };
  }

  async #readsHold(writes: WriteTransaction): Promise<boolean> {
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
    if (this.#replay !== undefined) throw new ReasonError("transaction_conflict");
    this.#state = { kind: "committing" };
    const { hasLock } = this;
    const results = entry === undefined
      ? void await this.#confirmReads()
      : await this.#propose(entry);
    this.#end({ isApplied: true });
    if (results !== undefined && results.statements.length > 0) return results;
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
