/**
 * Keeps one interactive transaction (F2) open on the writer's connection between its statements.
 * Nothing commits here. When the client commits, the transaction is rolled back, and its statements
 * become a log entry that takes effect only if it gives the same results.
 *
 * Any other work on its database suspends the transaction, which also rolls it back. Its owner
 * (node/requests/transaction/writer_steps.ts) then sends all its statements again. A concurrent
 * transaction (F6) is suspended after each step. Each time it runs as the latest write, with a new
 * time and new rowids, unless its client has seen the old ones. It is then overtaken, and needs an
 * earlier place in the serial order (serial_order.ts).
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { connectionText } from "../../command/connection_state.ts";
import { TRANSACTION_BUDGET } from "../../command/limits.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import { asLowerLimits } from "../../command/rowid_runs.ts";
import type { Records } from "../../command/hrana/result_records.ts";
import type { RanStep, StepOutcome, TransactionStep } from "../../node/ports/step.ts";
import { hasDeferredForeignKeys } from "../../sqlite/settings.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { hranaDescription } from "../results/hrana_result.ts";
import { emptyResult, errorResult, writeRows } from "../results/result_encoder.ts";
import { excessMessage, takeRecords } from "../results/transaction_result.ts";
import { bindFromCommand } from "../sql/parameters.ts";
import { codeOf, StatementError } from "../sql/statement_error.ts";
import { temporaryNameError } from "./entries/temporary_names.ts";
import type { BatchRunner } from "./entries/batch_runner.ts";
import type { EntryRunner } from "./entries/entry_runner.ts";
import { Interruption, type InterruptionCause } from "./entries/interruption.ts";
import type { Use } from "./entries/serial_order.ts";
import { causeOf, isOutOfMemory, resultMessage } from "./entries/statement_runner.ts";
import type { WriterContext } from "./entries/writer_context.ts";

const NEEDS_LOCK: StepOutcome = { kind: "needs_lock" };
const CHANGED: StepOutcome = { kind: "changed", marks: [] };

/** Where in the serial order a step runs. */
type Position = Pick<RanStep, "nowMs" | "isOvertaken">;

type NewResults = Pick<RanStep, "results" | "marks">;

type ReadResult = { readonly text: Records; readonly isFailed: boolean };

/** One per writer. */
export class OpenTransaction {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #batches: BatchRunner;
  readonly #command = new CommandReader();
  #id: number | undefined;
  /** The total time of the transaction's steps since it last began or restarted. */
  #spentMs = 0;
  /** The data and the time that the last run of a concurrent transaction has used. */
  #use: Use | undefined;

  constructor(context: WriterContext, entries: EntryRunner, batches: BatchRunner) {
    this.#context = context;
    this.#entries = entries;
    this.#batches = batches;
  }

  get isOpen(): boolean {
    return this.#id !== undefined;
  }

  /** Rolls back the transaction `id`, or by default whichever is open. */
  rollback(id = this.#id): void {
    if (id === undefined || id !== this.#id) return;
    this.#id = undefined;
    this.#context.monitor.end();
    this.#batches.rollbackUnlogged();
  }

  /** Runs the step's statements. @throws {FatalError} */
  run(step: TransactionStep): StepOutcome {
    if (!step.isWhole && step.id !== this.#id) return { kind: "suspended" };
    const { order } = this.#context;
    const { sinceIndex, isConcurrent } = step;
    if (step.nowMs > 0) {
      const outcome = this.#runAt(step, { nowMs: step.nowMs, isOvertaken: false });
      const mayBeOvertaken = outcome.kind === "ran" && isConcurrent &&
        (outcome.rowids.length > 0 || this.#use?.nowMs !== undefined);
      if (mayBeOvertaken) order.keepAfter(outcome.sinceIndex);
      if (outcome.kind !== "changed" || sinceIndex === 0) return outcome;
    }
    this.#command.open(step.payload);
    const nowMs = this.#command.replay?.nowMs ?? 0;
    // A transaction with the write lock has no queries in its footprint, so it must be the latest
    // write.
    if (!isConcurrent && sinceIndex > 0 && !order.isLatest({ nowMs, sinceIndex })) return CHANGED;
    if (step.turn > 0) return this.#place(step, { nowMs, mayChangeTime: true });
    return this.#runAt(step, { nowMs, isOvertaken: isConcurrent && sinceIndex > 0 });
  }

  /** Runs an overtaken transaction for its commit, and finds its place in the serial order. */
  #place(
    step: TransactionStep,
    { nowMs, mayChangeTime }: { readonly nowMs: number; readonly mayChangeTime: boolean },
  ): StepOutcome {
    const outcome = this.#runAt(step, { nowMs, isOvertaken: true });
    if (outcome.kind !== "ran") return outcome;
    const use = assertDefined(this.#use, "OpenTransaction: no footprint");
    const { sinceIndex, turn } = step;
    const placement = this.#context.order.place(use, { command: this.#command, sinceIndex, turn });
    if (placement.kind === "placed") return outcome;
    if (placement.kind === "needs_turn") return { kind: "needs_turn" };
    if (placement.kind !== "needs_time" || !mayChangeTime) return CHANGED;
    return this.#place(step, { nowMs: placement.nowMs, mayChangeTime: false });
  }

  #runAt(step: TransactionStep, position: Position): StepOutcome {
    // Try twice: a cold cache or a busy machine may have used up the time budget, which is no
    // reason to take the lock.
    return this.#attempt(step, position) ?? this.#attempt(step, position) ?? NEEDS_LOCK;
  }

  /**
   * @returns undefined if a concurrent transaction has exceeded its budget of SQLite steps or of
   * time.
   */
  #attempt(step: TransactionStep, position: Position): StepOutcome | undefined {
    const { monitor, rowids } = this.#context;
    this.#context.isTentative = true;
    try {
      const outcome = step.isConcurrent
        ? this.#concurrentStep(step, position)
        : step.rowidEpoch === 0
        ? this.#step(step, position)
        : rowids.record("locked", () => this.#step(step, position));
      if (outcome.kind !== "ran" || outcome.isOver || step.isConcurrent) this.rollback();
      return outcome;
    } catch (error) {
      const stop = monitor.interruption ??
        (isOutOfMemory(error) ? new Interruption({ kind: "oversized" }) : error);
      const cause = this.#batches.failureIn(stop) ?? causeOf(stop);
      this.rollback();
      if (cause.kind === "busy") return { kind: "suspended" };
      if (cause.kind === "long" && step.isConcurrent) return undefined;
      if (cause.kind === "oversized" && step.isConcurrent) return NEEDS_LOCK;
      const isEarlier = cause.kind === "rolled_back" && cause.failure.statement < step.earlierCount;
      return isEarlier ? CHANGED : ended(cause);
    } finally {
      this.#context.isTentative = false;
    }
  }

  #concurrentStep(step: TransactionStep, position: Position): StepOutcome {
    const { rowids, order } = this.#context;
    try {
      const taker = position.isOvertaken ? "overtaken" : "concurrent";
      return rowids.record(taker, () => this.#step(step, position));
    } finally {
      this.#use = order.end({ isUnknown: this.#context.hasWritten });
    }
  }

  #step(step: TransactionStep, position: Position): StepOutcome {
    const { monitor, nowMs, rowids } = this.#context;
    const startedMs = nowMs();
    this.#command.open(step.payload);
    if (step.id === this.#id) {
      monitor.beginStep();
      for (let at = 0; at < step.earlierCount; at++) this.#command.nextStatement();
    } else {
      const marks = this.#begin(step, position);
      if (marks === undefined || (marks.at(-1) ?? 0) !== step.earlierMark) {
        return { kind: "changed", marks: marks ?? [] };
      }
    }
    const ran = this.#newStatements(step);
    monitor.endStep();
    this.#spentMs += nowMs() - startedMs;
    if (position.isOvertaken && rowids.hasCollided) return CHANGED;
    return "kind" in ran ? ran : this.#outcomeOf(step, ran, position);
  }

  /** Runs the earlier statements. @returns their marks; undefined if the precondition fails. */
  #begin(step: TransactionStep, { nowMs, isOvertaken }: Position): readonly number[] | undefined {
    this.rollback();
    const { monitor, record, rowids, digest } = this.#context;
    if (record.lastWriteIndex > (this.#command.lastWriteIndexMax ?? Infinity)) return undefined;
    this.#id = step.id;
    this.#spentMs = 0;
    this.#batches.beginUnlogged(step.payload, nowMs);
    this.#entries.beginSteps(this.#command);
    const { rowidRuns } = this.#command;
    rowids.begin(isOvertaken ? rowidRuns : asLowerLimits(rowidRuns), step.rowidEpoch);
    monitor.beginTransaction(step.id, step);
    if (step.isConcurrent) this.#context.order.begin();
    const marks: number[] = [];
    while (marks.length < step.earlierCount && this.#command.nextStatement()) {
      this.#entries.step(undefined);
      marks.push(digest.mark());
    }
    if (!step.keepsRuns) rowids.dropUnused();
    return marks;
  }

  /**
   * Runs the step's new statements.
   * @returns their results, or an outcome if one of them cannot run.
   */
  #newStatements(step: TransactionStep): NewResults | StepOutcome {
    const { monitor, digest } = this.#context;
    const format = step.format & ~FORMAT.description;
    const [results, marks]: [Records[], number[]] = [[], []];
    let length = 0;
    for (let left = this.#command.statementCount - step.earlierCount; left > 0; left--) {
      this.#command.nextStatement();
      const read: ReadResult | undefined = left === 1 && format !== step.format
        ? { text: this.#describe(format), isFailed: false }
        : step.keepsReads
        ? undefined
        : this.#read(format);
      const { text, isFailed } = read ?? this.#entries.step(format);
      monitor.check();
      if (isFailed && step.isConcurrent && this.#isLocalRead()) return NEEDS_LOCK;
      results.push(text);
      marks.push(read === undefined ? digest.mark() : 0);
      length += text.length;
      if (isFailed || !this.#entries.isInTransaction || length > TRANSACTION_BUDGET.resultBytes) {
        break;
      }
    }
    return { results, marks };
  }

  #outcomeOf(
    step: TransactionStep,
    { results, marks }: NewResults,
    { nowMs, isOvertaken }: Position,
  ): StepOutcome {
    const { monitor, settings, digest, rowids, order, session, resultBytes } = this.#context;
    const { runs } = rowids;
    const isSmall = !session.schemaTouched && resultBytes <= TRANSACTION_BUDGET.resultBytes &&
      runs.length <= TRANSACTION_BUDGET.rowidRuns;
    if (step.isConcurrent && !isSmall) return NEEDS_LOCK;
    if (step.isConcurrent && rowids.hasTakenNew && !step.mayTakeRowids) {
      return { kind: "needs_rowids" };
    }
    const { lastWriteIndex } = this.#batches.committed;
    const { appliedIndex } = this.#context.record;
    if (!step.isConcurrent) {
      order.onLockedStep(this.#command, { hasOtherReads: step.hasOtherReads || marks.includes(0) });
    }
    const state = settings.changedState;
    const isOver = !this.#entries.isInTransaction;
    const mayCommit = (): boolean =>
      !hasDeferredForeignKeys(session.connection) && temporaryNameError(session) === undefined;
    const hasDigest = this.#entries.hasWritten && (isOver || step.isWhole && mayCommit());
    return {
      kind: "ran",
      results,
      marks,
      connection: state && connectionText(state),
      rowids: runs,
      held: rowids.reserve(),
      nowMs,
      isOvertaken,
      sinceIndex: isOvertaken ? step.sinceIndex : step.isConcurrent ? appliedIndex : 0,
      lastWriteIndex,
      isCheap: isSmall && monitor.steps <= TRANSACTION_BUDGET.steps &&
        this.#spentMs <= TRANSACTION_BUDGET.ms,
      isOver,
      digest: !hasDigest ? undefined : isOver ? digest.own : digest.ownAfterEnd,
    };
  }

  /**
   * Whether the current statement has failed only because a log entry may not contain it: it is an
   * EXPLAIN, or reads values of this node.
   */
  #isLocalRead(): boolean {
    const { authorizer } = this.#context.session;
    try {
      return this.#withStatement(({ explain }) => explain !== 0 || authorizer.hasUsedLocal) ===
        true;
    } catch (error) {
      // The statement does not compile even as a local read. This call throws if the error is not a
      // result.
      resultMessage(error);
      return false;
    }
  }

  #describe(format: ResultFormat): string {
    // A cached statement notices a new schema only when it runs.
    this.#context.session.cache.forget(this.#command.sql());
    try {
      return this.#withStatement((statement) => hranaDescription(statement, format)) ??
        emptyResult(format);
    } catch (error) {
      return failure(error, format);
    }
  }

  /**
   * Runs a query outside the future entry, so that no replica repeats it. It may therefore read
   * values of this node. Pragmas that the entry can run stay in it, because some change settings.
   * @returns undefined for any other SQL, including SQL that does not compile.
   */
  #read(format: ResultFormat): ReadResult | undefined {
    const { session, json, random, monitor } = this.#context;
    let isRead = false;
    try {
      return this.#withStatement((statement) => {
        const info = session.info(statement);
        const isQuery = info.keyword !== "PRAGMA" || info.listsTables ||
          session.authorizer.hasUsedLocal;
        isRead = isQuery && info.isOnlyStatement && !info.touchesSchema &&
          info.control === undefined && (statement.isReadonly || statement.explain !== 0);
        if (!isRead) return undefined;
        bindFromCommand(session, statement, this.#command);
        json.clear();
        const onChunk = (): void => {
          const message = excessMessage(json, format);
          if (message !== undefined) throw new StatementError(message);
        };
        const startedMs = this.#context.nowMs();
        const rows = random.detached(() =>
          writeRows(json, statement, { format, sink: { onChunk } })
        );
        this.#context.addCost(statement, { startedMs, rows });
        this.#context.publishCosts();
        return { text: takeRecords(json), isFailed: false };
      });
    } catch (error) {
      const text = failure(error, format);
      monitor.throwIfStopped();
      // Some errors make SQLite roll back, even in a query.
      if (session.connection.isAutocommit) throw new Interruption({ kind: "stopped" });
      return isRead ? { text, isFailed: true } : undefined;
    }
  }

  /** Compiles the first statement of the current SQL string, if it has one. */
  #withStatement<Result>(work: (statement: Statement) => Result): Result | undefined {
    const { session } = this.#context;
    // Compiling must leave no trace, because the entry may not have this statement.
    const { schemaTouched, createRepeated, authorizer } = session;
    const sql = this.#command.sql();
    authorizer.allowsLocal = true;
    try {
      const { statement, isCached } = session.compile(sql);
      if (statement === undefined) return undefined;
      try {
        return work(statement);
      } finally {
        statement.reset();
        if (isCached) statement.dropLargeValues();
        else statement.finalize();
      }
    } finally {
      session.schemaTouched = schemaTouched;
      session.createRepeated = createRepeated;
      // A log entry would find the statement in the cache, and so avoid the authorizer's denial on
      // this replica only.
      if (authorizer.hasUsedLocal) session.cache.forget(sql);
      authorizer.allowsLocal = authorizer.hasUsedLocal = false;
    }
  }
}

/** @throws {Interruption|FatalError} if the error is not the statement's result. */
function failure(error: unknown, format: ResultFormat): string {
  return errorResult(resultMessage(error), format, { isQuery: false, code: codeOf(error) });
}

function ended(cause: Exclude<InterruptionCause, { readonly kind: "busy" }>): StepOutcome {
  if (cause.kind === "failed") return { kind: "ended", reason: cause.failure, isDiskFull: false };
  const reason = cause.kind === "rolled_back" ? cause.failure.message : REASONS[cause.kind];
  return { kind: "ended", reason, isDiskFull: cause.kind === "full" };
}

const REASONS = {
  long: "a statement ran longer than the max_write_time of its database",
  stopped: "it was interrupted",
  load: "it was interrupted",
  oversized: "it needs too much memory",
  outside: "cannot VACUUM from within a transaction",
  full: "the disk is full",
  damaged: "the database is damaged",
} as const;
