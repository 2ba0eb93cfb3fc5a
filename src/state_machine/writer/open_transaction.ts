/**
 * Keeps one interactive transaction (F2) open on the writer's connection between its statements.
 * Nothing commits here. When the client commits, the transaction is rolled back, and its statements
 * become a log entry that takes effect only if it gives the same results.
 *
 * Any other work for the writer suspends the transaction, which also rolls it back. Its owner
 * (node/transaction/write_transaction.ts) then sends all its statements again.
 */
import { entryChainText } from "../../base/entry_chain.ts";
import { TRANSACTION_RESULT_BYTES_MAX } from "../../base/limits.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { connectionResult } from "../../command/connection_state.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import type { StepOutcome, TransactionStep } from "../../node/ports.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { hranaDescription } from "../results/hrana_result.ts";
import { emptyResult, errorResult, writeRows } from "../results/result_encoder.ts";
import { bindFromCommand } from "../sql/parameters.ts";
import { codeOf, StatementError } from "../sql/statement_error.ts";
import type { BatchRunner } from "./batch_runner.ts";
import type { EntryRunner } from "./entry_runner.ts";
import { Interruption, type InterruptionCause } from "./interruption.ts";
import { causeOf, isOutOfMemory, resultMessage } from "./statement_runner.ts";
import type { WriterContext } from "./writer_context.ts";

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** One per writer. */
export class OpenTransaction {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #batches: BatchRunner;
  readonly #command = new CommandReader();
  #id: number | undefined;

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
    if (!step.isFirst && step.id !== this.#id) return { kind: "suspended" };
    const { monitor } = this.#context;
    this.#context.isTentative = true;
    try {
      this.#command.open(step.payload);
      if (step.isFirst && !this.#begin(step)) return { kind: "changed" };
      return this.#statements(step);
    } catch (error) {
      const stop = monitor.interruption ??
        (isOutOfMemory(error) ? new Interruption({ kind: "oversized" }) : error);
      const cause = causeOf(stop);
      this.rollback();
      return cause.kind === "busy" ? { kind: "suspended" } : ended(cause);
    } finally {
      this.#context.isTentative = false;
    }
  }

  /** @returns false if the database has changed since the transaction first began. */
  #begin({ id, payload }: TransactionStep): boolean {
    const { monitor, record } = this.#context;
    this.rollback();
    if (record.lastWriteIndex > (this.#command.lastWriteIndexMax ?? Infinity)) return false;
    this.#id = id;
    this.#batches.beginUnlogged(payload);
    this.#entries.beginSteps(this.#command);
    monitor.beginTransaction(id);
    return true;
  }

  #statements({ format, keepsReads }: TransactionStep): StepOutcome {
    const { monitor, settings, digest } = this.#context;
    const command = this.#command;
    const results: string[] = [];
    let isKept = false;
    monitor.beginStep();
    for (let left = command.statementCount; command.nextStatement(); left--) {
      const isDescription = left === 1 && (format & FORMAT.description) !== 0;
      const rowFormat = format & ~FORMAT.description;
      const read = isDescription
        ? this.#describe(rowFormat)
        : keepsReads
        ? undefined
        : this.#read(rowFormat);
      isKept = read === undefined;
      results.push(read ?? this.#entries.step(rowFormat));
      monitor.check();
    }
    monitor.unwatch();
    const state = settings.changedState;
    const ran = {
      kind: "ran",
      results,
      connection: state && connectionResult(state),
      isKept,
      lastWriteIndex: this.#batches.committed.lastWriteIndex,
    } as const;
    if (this.#entries.isInTransaction) return { ...ran, end: undefined };
    const end = { hasWritten: this.#entries.hasWritten, digest: entryChainText(digest.own) };
    this.rollback();
    return { ...ran, end };
  }

  #describe(format: ResultFormat): string {
    try {
      return this.#withStatement((statement) => hranaDescription(statement)) ?? emptyResult(format);
    } catch (error) {
      return failure(error, format);
    }
  }

  /**
   * Runs a query outside the future entry, so that no replica repeats it. It may therefore read
   * values of this node. Pragmas that the entry can run stay in it, because some change settings.
   * @returns undefined for any other SQL, including SQL that does not compile.
   */
  #read(format: ResultFormat): string | undefined {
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
        bindFromCommand(statement, info, this.#command);
        json.clear();
        const onChunk = (): void => {
          if (json.size <= TRANSACTION_RESULT_BYTES_MAX) return;
          throw new StatementError(`The response exceeds ${TRANSACTION_RESULT_BYTES_MAX} bytes`);
        };
        const startedMs = this.#context.nowMs();
        const rows = random.detached(() =>
          writeRows(json, statement, { format, sink: { onChunk } })
        );
        this.#context.addCost(statement, { startedMs, rows });
        return json.text();
      });
    } catch (error) {
      const text = failure(error, format);
      monitor.throwIfStopped();
      // Some errors make SQLite roll back, even in a query.
      if (session.connection.isAutocommit) throw new Interruption({ kind: "stopped" });
      return isRead ? text : undefined;
    }
  }

  /** Compiles the first statement of the current SQL string, if it has one. */
  #withStatement<Result>(work: (statement: Statement) => Result): Result | undefined {
    const { session } = this.#context;
    const { bytes, sqlFrom, sqlTo } = this.#command;
    // Compiling must leave no trace, because the entry may not have this statement.
    const { schemaTouched, createRepeated, authorizer } = session;
    const sql = UTF8.decode(bytes.subarray(sqlFrom, sqlTo));
    authorizer.allowsLocal = true;
    try {
      const { statement, isCached } = session.compile(sql);
      if (statement === undefined) return undefined;
      try {
        return work(statement);
      } finally {
        if (isCached) statement.reset();
        else statement.finalize();
      }
    } finally {
      session.schemaTouched = schemaTouched;
      session.createRepeated = createRepeated;
      // An entry would find it in the cache, and not be denied as on the other replicas.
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
  const reason = cause.kind === "rolled_back" ? cause.failure.message : REASONS[cause.kind];
  return { kind: "ended", reason, isDiskFull: cause.kind === "full" };
}

const REASONS = {
  long: "it was interrupted",
  stopped: "it was interrupted",
  load: "it was interrupted",
  oversized: "it needs too much memory",
  outside: "cannot VACUUM from within a transaction",
  full: "the disk is full",
} as const;
