/**
 * Runs one bound statement of a log entry and classifies its outcome (error classes, A3; see also
 * batch independence, A1; long writes, A4; transaction rollback, A4c). entry_runner.ts assembles
 * the entry's result, and savepoints.ts emulates client transactions.
 */
import { FatalError } from "../../../base/errors/errors.ts";
import { countLarge, hasRoomForResults } from "../../../base/os/deno_memory_budget.ts";
import { FORMAT, type ResultFormat } from "../../../command/request.ts";
import { DROPPED } from "../../../command/results_budget.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { hasDeferredForeignKeys } from "../../../sqlite/settings.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { sqliteFailed } from "../../shared/files/thread_errors.ts";
import { Interruption, type InterruptionCause, type KnownFailure } from "./interruption.ts";
import { ENTRY_RESULT_BYTES_MAX } from "../../shared/determinism/replicated_limits.ts";
import { errorResult, type RowSink, writeRows } from "../../results/result_encoder.ts";
import { foreignKeyViolation } from "./savepoints.ts";
import type { Pragma } from "../../sql/sql_authorizer.ts";
import type { StatementInfo } from "../../sql/sql_session.ts";
import { codeOf, StatementError, UnencodableValueError } from "../../sql/statement_error.ts";
import type { WriterContext } from "./writer_context.ts";

export interface StatementOptions {
  /** Undefined when no client of this node waits for the result. */
  readonly format: ResultFormat | undefined;
  /** The statement's position in the entry, from 0. */
  readonly number: number;
  /** True outside a client's transaction, where the statement commits by itself. */
  readonly isAutocommitted: boolean;
  /** Whether its result has rows. */
  readonly isQuery: boolean;
  /** Rows with more bytes than this may be `DROPPED`. */
  readonly sizeMax: number;
}

/** If `rows` is undefined, the result consists of the change counters. */
export interface StatementOutcome {
  readonly rows: string | undefined;
  /** Set only with `FORMAT.timings`. */
  readonly seconds: number | undefined;
}

/** One per writer. */
export class StatementRunner {
  readonly #context: WriterContext;
  /** The rows that the current statement has returned. */
  #rowCount = 0;

  constructor(context: WriterContext) {
    this.#context = context;
  }

  /**
   * Runs the statement to completion.
   * @throws {SqliteError|StatementError} for an error that is a replicated result.
   * @throws {Interruption} when the batch must restart.
   * @throws {FatalError} when the node must stop.
   */
  run(statement: Statement, info: StatementInfo, options: StatementOptions): StatementOutcome {
    const context = this.#context;
    const isGuarded = this.#isGuarded(statement, options);
    const startedMs = context.nowMs();
    this.#rowCount = 0;
    if (info.pragma !== undefined) this.#notePragma(info.pragma);
    if (isGuarded) context.savepoints.open("statement");
    // SQLite compiles the statement again after a schema change, and may then find more tables.
    context.session.authorizer.writtenTables = info.writtenTables;
    let rows: string | undefined;
    if (isInsert(info)) context.settings.rowid.beginInsert();
    try {
      if (options.isQuery) rows = this.#rows(statement, { options, startedMs, isDml: info.isDml });
      else this.#drain(statement);
      context.settings.rowid.endInsert();
    } catch (error) {
      context.settings.rowid.endInsert();
      if (!context.isTentative) context.addCost(statement, { startedMs, rows: 0 });
      this.#fail(statement, info, { error, options, isGuarded });
    } finally {
      context.written.add(info.writtenTables);
    }
    statement.reset();
    context.monitor.count(statement);
    this.#remember(info);
    const rowCount = info.isDml ? context.record.rowsAffected : this.#rowCount;
    if (!context.isTentative) context.addCost(statement, { startedMs, rows: rowCount });
    context.monitor.check();
    if (isGuarded) this.#closeGuard(options);
    const seconds = this.#hasTimings(options) ? (context.nowMs() - startedMs) / 1000 : undefined;
    return { rows, seconds };
  }

  #notePragma(pragma: Pragma): void {
    if (pragma.value === undefined) return;
    this.#context.hasWritten = true;
    if (pragma.name !== "defer_foreign_keys") return;
    this.#context.hasDeferredKeys = true;
    this.#context.settings.deferForeignKeys(pragma.value);
  }

  /**
   * Reproduces, without running it, the failure of a statement that rolled back the transaction
   * (A4c) in an earlier attempt.
   */
  repeatFailure(known: KnownFailure, info: StatementInfo): StatementError {
    const context = this.#context;
    context.hasWritten = true;
    context.session.connection.setLastInsertRowid(known.lastInsertRowid);
    context.rememberRowid();
    if (info.isDml) this.#setChanges(known.changes);
    return new StatementError(known.message, { code: known.code });
  }

  /** A savepoint is needed where a statement that ran may have to be undone. */
  #isGuarded(statement: Statement, options: StatementOptions): boolean {
    if (statement.isReadonly) return false;
    return options.isQuery || (options.isAutocommitted && this.#context.settings.foreignKeys);
  }

  #closeGuard(options: StatementOptions): void {
    const { savepoints, session } = this.#context;
    // RELEASE does not check deferred foreign keys, and a failure at the batch's COMMIT would roll
    // back unrelated entries (batch independence, A1).
    if (options.isAutocommitted && hasDeferredForeignKeys(session.connection)) {
      savepoints.rollback("statement");
      throw foreignKeyViolation();
    }
    savepoints.release("statement");
  }

  #drain(statement: Statement): void {
    let code = statement.stepCode();
    while (code === ResultCode.ROW) code = statement.stepCode();
    if (code !== ResultCode.DONE) throw statement.connection.lastError(code);
  }

  /**
   * Encodes all rows and adds them to the digest, which is the same whether or not a client waits.
   */
  #rows(
    statement: Statement,
    run: {
      readonly options: StatementOptions;
      readonly startedMs: number;
      readonly isDml: boolean;
    },
  ): string {
    const { json, digest, nowMs, rules } = this.#context;
    const { format, sizeMax } = run.options;
    // EXPLAIN's output depends on the connection's history, so it is returned but not hashed.
    const onRow = statement.explain === 0 ? (): void => this.#countRow(statement) : (): void => {};
    json.clear();
    if (format === undefined) {
      while (statement.step()) onRow();
      digest.end();
      return "";
    }
    const { connection } = statement;
    const sink: RowSink = {
      onRow,
      onChunk: () => {
        if (json.size > sizeMax) throw new UnencodableValueError("result is too large");
      },
      ...(this.#hasTimings(run.options)
        ? { elapsedSeconds: () => (nowMs() - run.startedMs) / 1000 }
        : {}),
      ...(run.isDml
        ? {
          changes: () => ({
            rowsAffected: connection.changes,
            lastInsertId: connection.lastInsertRowid,
          }),
        }
        : {}),
    };
    let text: string;
    try {
      const released = (rules.keepsValues ? 0 : FORMAT.lossy) |
        (rules.namesInfinities ? 0 : FORMAT.infiniteNumbers);
      writeRows(json, statement, { format: format | released, sink });
      text = rules.dropsLargeResults && !hasRoomForResults(json.size) ? DROPPED : json.text();
    } catch (error) {
      // An encoding failure must not affect the database: the statement still succeeds.
      if (!(error instanceof UnencodableValueError)) throw error;
      // Stepping a statement that has already finished would run it again.
      while (statement.isBusy && statement.step()) onRow();
      text = rules.dropsLargeResults
        ? DROPPED
        : errorResult(error.message, format, { isQuery: true });
    }
    json.clear();
    countLarge(text === DROPPED ? sizeMax : text.length);
    digest.end();
    return text;
  }

  #countRow(statement: Statement): void {
    const context = this.#context;
    this.#rowCount += 1;
    // Read the column count now: the first step may have recompiled it after a schema change.
    context.resultBytes += context.digest.row(statement, statement.columnCount);
    if (context.resultBytes > ENTRY_RESULT_BYTES_MAX) {
      throw new StatementError(
        `result is too large: the rows of one write may have ${ENTRY_RESULT_BYTES_MAX} bytes`,
      );
    }
  }

  #fail(
    statement: Statement,
    info: StatementInfo,
    failure: {
      readonly error: unknown;
      readonly options: StatementOptions;
      readonly isGuarded: boolean;
    },
  ): never {
    const { monitor, savepoints, session } = this.#context;
    const { error } = failure;
    statement.reset();
    monitor.count(statement);
    const message = resultMessage(error);
    if (hasSurelyRun(error)) this.#remember(info);
    const { connection } = session;
    if (connection.isAutocommit) {
      throw new Interruption({
        kind: "rolled_back",
        failure: {
          statement: failure.options.number,
          message,
          code: codeOf(error),
          lastInsertRowid: connection.lastInsertRowid,
          changes: connection.changes,
        },
      });
    }
    monitor.throwIfStopped();
    // OR FAIL keeps the changes made before the error, unless they violate a deferred foreign key.
    if (failure.isGuarded) {
      const isKept = error instanceof SqliteError && !hasDeferredForeignKeys(connection);
      if (isKept) savepoints.release("statement");
      else savepoints.rollback("statement");
    }
    throw error;
  }

  /** Saves the counters in the state record. Up to apply version 8, later statements report them. */
  #remember(info: StatementInfo): void {
    if (!info.isDml) return;
    this.#context.rememberRowid();
    this.#setChanges(this.#context.session.connection.changes);
  }

  #setChanges(count: number): void {
    this.#context.record.rowsAffected = count;
    this.#context.settings.onChanges(count);
  }

  #hasTimings(options: StatementOptions): boolean {
    return ((options.format ?? 0) & FORMAT.timings) !== 0;
  }
}

/**
 * Returns the message of an error that is a result.
 * @throws {Interruption|FatalError} for any other error.
 */
export function resultMessage(error: unknown): string {
  if (error instanceof StatementError) return error.message;
  if (error instanceof SqliteError) {
    if (isResultOfStatement(error)) return error.message;
    throw toNodeError(error);
  }
  throw error;
}

/**
 * Whether an error from a client's statement in the batch's transaction is its result. The
 * transaction holds every lock, so BUSY and LOCKED mean that the statement conflicts with itself,
 * as FTS3's optimize() does inside an INSERT, and a retry would never succeed. The same holds for
 * ABORT, which fts5vocab returns when the index that it reads is written to.
 */
export function isResultOfStatement(error: SqliteError): boolean {
  return error.class === "result" || error.class === "busy" ||
    error.extendedCode === ResultCode.ABORT;
}

/**
 * Whether the error cannot be a compile error. A cached statement reports those when it runs and an
 * uncached one earlier, and the counters must be the same in both cases.
 */
function hasSurelyRun(error: unknown): boolean {
  if (!(error instanceof SqliteError)) return false;
  const code = error.extendedCode & 0xff;
  return code !== ResultCode.ERROR && code !== ResultCode.AUTH;
}

/** Converts an error that is caused by this node and not by the statement (error classes, A3). */
export function toNodeError(error: SqliteError): Error {
  // The database is open, so SQLite failed to open a temporary file. The process may lack a
  // descriptor while clients hold them all. That condition is temporary, so it is retried like a
  // full disk.
  if ((error.extendedCode & 0xff) === ResultCode.CANTOPEN) {
    return new Interruption({ kind: "full" });
  }
  switch (error.class) {
    case "interrupted":
      return new Interruption({ kind: "stopped" });
    case "busy":
      return new Interruption({ kind: "busy" });
    case "full":
      return new Interruption({ kind: "full" });
    default:
      return sqliteFailed("apply", error);
  }
}

/** Returns why the transaction was interrupted. @throws any other error, which stops the node. */
export function causeOf(error: unknown): InterruptionCause {
  if (error instanceof Interruption) return error.reason;
  if (error instanceof SqliteError) return causeOf(toNodeError(error));
  throw error;
}

/** Whether an allocation by SQLite failed, at the entry's limit or because the node ran out. */
export function isOutOfMemory(error: unknown): boolean {
  const cause = error instanceof FatalError ? error.cause : error;
  return cause instanceof SqliteError && cause.extendedCode === ResultCode.NOMEM;
}

export function isInsert({ isDml, keyword }: Pick<StatementInfo, "isDml" | "keyword">): boolean {
  return isDml && keyword !== "UPDATE" && keyword !== "DELETE";
}
