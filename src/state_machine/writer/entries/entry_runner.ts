/**
 * Runs the statements of one log entry in the batch's open transaction and encodes the result
 * (batch independence, A1; one commit per entry, A2; error classes, A3; long writes, A4;
 * transaction rollback, A4c; entry isolation, Q6).
 *
 * Anything that ends the transaction, or that this node must not decide alone, is thrown as an
 * `Interruption`: the batch restarts from its last commit with that knowledge. Everything else is a
 * result, identical on every replica, so the error messages here must not change.
 *
 * batch_runner.ts manages transactions and restarts; statement_runner.ts runs a single statement.
 */
import { isSameEntryChain } from "../../../base/checksums/entry_chain.ts";
import { reasonText, withLine } from "../../../base/errors/error_reasons.ts";
import { pagedResultBytesMax } from "../../../base/os/deno_memory.ts";
import type { Replay } from "../../../command/command.ts";
import { FLAG } from "../../../command/command_format.ts";
import { CommandReader } from "../../../command/command_reader.ts";
import { FORMAT, type ResultFormat } from "../../../command/request.ts";
import { DROPPED, RESULTS_DROPPED_MESSAGE } from "../../../command/results_budget.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { hasDeferredForeignKeys } from "../../../sqlite/settings.ts";
import { SqlText } from "../../../sqlite/sql_text.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { emptyDatabase } from "./empty_database.ts";
import { hranaChanges, NO_CHANGES } from "../../results/hrana_result.ts";
import { ScriptKeys } from "./script_keys.ts";
import { runAlterColumn } from "./alter_column.ts";
import { Interruption, type KnownFailure, WHOLE_ENTRY } from "./interruption.ts";
import { type BlockHost, RequestBlocks } from "./request_blocks.ts";
import { temporaryNameError } from "./temporary_names.ts";
import { defaultKeysRefusal, isTrue, substituteOf } from "../../sql/connection_settings.ts";
import { bindFromCommand, bindValues, readValues } from "../../sql/parameters.ts";
import {
  connectionResult,
  type Counters,
  emptyResult,
  errorResult,
  executeResult,
  joinResults,
  NO_COUNTERS,
} from "../../results/result_encoder.ts";
import { ResultList } from "./result_list.ts";
import { FOREIGN_KEY_MESSAGE, UserTransaction } from "./savepoints.ts";
import { lineOfStatement } from "./script_line.ts";
import type { Pragma } from "../../sql/sql_authorizer.ts";
import { isVacuumInto } from "../../sql/sql_keyword.ts";
import { DEFAULT_KEYS_PRAGMA, EMPTYING_PRAGMA } from "../../shared/determinism/sql_policy.ts";
import type { StatementInfo } from "../../sql/sql_session.ts";
import { COMMITTED } from "../../../command/deduplication.ts";
import type { EntryResult } from "../../../node/ports/apply.ts";
import {
  isInsert,
  resultMessage,
  type StatementOutcome,
  type StatementRunner,
} from "./statement_runner.ts";
import { codeOf, StatementError } from "../../sql/statement_error.ts";
import type { WriterContext } from "./writer_context.ts";
import { addToCounter } from "../../../base/telemetry/statement_counters.ts";

export interface EntryOptions {
  /** Undefined when no client of this node waits for the result. */
  readonly format: ResultFormat | undefined;
  readonly failures: readonly KnownFailure[];
  /** Results with more bytes than this are `DROPPED`. */
  readonly sizeMax: number;
}

const NO_RESULTS: EntryOptions = { format: undefined, failures: [], sizeMax: 0 };

const BOOLEAN = /^(?:on|off|true|false|yes|no|1|0)$/i;

const READ_ONLY_MESSAGE = "attempt to write a readonly database";
const TEMPORARY_MESSAGE = "a temporary object lasts only for its request or transaction: " +
  "create it together with the statements that use it";

/** One per writer. */
export class EntryRunner {
  readonly #context: WriterContext;
  readonly #runner: StatementRunner;
  #results = new ResultList(0, 0);
  /** Position of the result of the open BEGIN or outermost SAVEPOINT, and its error, if any. */
  #begun: { readonly at: number; readonly error: string | undefined } = { at: 0, error: undefined };
  #sql = "";
  #stringCount = 0;
  #statementCount = 0;
  /** Where the running statement begins in its SQL string, in bytes. */
  #statementFrom = 0;
  /** The rows that the running SQL string has changed last, and the rowid of its last INSERT. */
  #own: Counters = NO_COUNTERS;
  readonly #user: UserTransaction;
  #options = NO_RESULTS;
  /** Positioned at the SQL string that is running. */
  #command = new CommandReader();
  #isTransaction = false;
  #isRows = false;

  constructor(context: WriterContext, runner: StatementRunner) {
    this.#context = context;
    this.#runner = runner;
    const { session, savepoints } = context;
    this.#user = new UserTransaction(session.connection, savepoints, () => context.undeferKeys());
  }

  /**
   * Runs the execute command at which `command` is positioned.
   * @throws {Interruption} when the transaction was rolled back or must be.
   */
  run(command: CommandReader, options: EntryOptions): EntryResult {
    this.#begin(command, options);
    const refusal = this.#checkPrecondition();
    if (refusal !== undefined) return refusal;
    if (command.replay !== undefined) return this.#replay(command.replay);
    const result = this.#isTransaction ? this.#transaction() : this.#statements();
    const message = temporaryNameError(this.#context.session);
    if (message === undefined) return result;
    const counters = { code: undefined, lastInsertRowid: 0, changes: 0 };
    const failure = { statement: WHOLE_ENTRY, message, ...counters };
    throw new Interruption({ kind: "rolled_back", failure });
  }

  /** Begins an interactive transaction. Its digest is the one that `#replay` will compute. */
  beginSteps(command: CommandReader): void {
    this.#begin(command, NO_RESULTS);
    this.#context.isDeduplicated = true;
    this.#context.digest.open({ high: 0, low: 0 }, 0);
    this.#context.digest.beginNested();
  }

  /**
   * Runs the transaction's next SQL string, at which the command is positioned.
   * @param format undefined if the client already has the result.
   * @throws {Interruption}
   */
  step(format: ResultFormat | undefined): { readonly text: string; readonly isFailed: boolean } {
    this.#beginResults({ format, failures: [], sizeMax: pagedResultBytesMax() });
    const isFailed = this.#runString() !== undefined;
    const text = this.#results.takeLast() ?? emptyResult(this.#format);
    if (text !== DROPPED) return { text, isFailed };
    return {
      text: errorResult(RESULTS_DROPPED_MESSAGE, this.#format, { isQuery: true }),
      isFailed,
    };
  }

  /** Whether the client has a transaction open. */
  get isInTransaction(): boolean {
    return this.#isTransaction || this.#user.isOpen;
  }

  /** Whether the statements so far may have changed the database. */
  get hasWritten(): boolean {
    const { hasWritten, session, totalChangesBefore } = this.#context;
    return hasWritten || session.schemaTouched || session.createRepeated ||
      session.connection.totalChanges !== totalChangesBefore;
  }

  #begin(command: CommandReader, options: EntryOptions): void {
    this.#beginResults(options);
    this.#command = command;
    this.#stringCount = 0;
    this.#statementCount = 0;
    this.#isTransaction = (command.flags & FLAG.transaction) !== 0;
    this.#isRows = (command.flags & FLAG.rows) !== 0;
    if (this.#isTransaction) {
      addToCounter(this.#isRows ? "request_transactions" : "execute_transactions");
    }
    this.#user.reset({ isEnclosed: this.#isTransaction });
    if (this.#context.settings.isOn("defer_foreign_keys")) this.#context.deferKeys();
  }

  #beginResults(options: EntryOptions): void {
    this.#options = options;
    const sizeMax = this.#context.rules.dropsLargeResults ? options.sizeMax : Infinity;
    this.#results = new ResultList(this.#format, sizeMax);
  }

  /** The result format. Any format will do when no client waits. */
  get #format(): ResultFormat {
    return this.#options.format ?? 0;
  }

  /** The result of a VACUUM that ran outside the transaction. `failure` is its error message. */
  vacuumResult(failure: string | undefined, format: ResultFormat | undefined): EntryResult {
    this.#options = { ...NO_RESULTS, format };
    this.#own = NO_COUNTERS;
    if (failure !== undefined) this.#context.digest.error(failure);
    const result = failure === undefined
      ? this.#counters({ isDml: false, keyword: "VACUUM" }, undefined)
      : errorResult(failure, this.#format, { isQuery: false });
    return joinResults([result], this.#format);
  }

  #checkPrecondition(): EntryResult | undefined {
    const limit = this.#command.lastWriteIndexMax;
    if (limit === undefined || this.#context.record.lastWriteIndex <= limit) return undefined;
    return { error: reasonText("precondition_failed") };
  }

  #statements(): EntryResult {
    const { rules, settings } = this.#context;
    const blocks = rules.rollsBackBlocks && !settings.hasConnection
      ? new RequestBlocks(this.#user, this.#blockHost)
      : undefined;
    while (this.#command.nextStatement()) {
      if (this.#command.isScript) this.#runLoadedScript();
      else if (blocks === undefined) this.#runString();
      else if (this.#nextString() !== "") blocks.next(this.#sql);
    }
    blocks?.end();
    this.#sql = "";
    if (this.#user.isOpen) this.#rollbackOpen();
    return this.#text();
  }

  readonly #blockHost: BlockHost = {
    run: () => this.#runCurrent(),
    fail: (at, message) => {
      this.#context.digest.error(message);
      this.#results.add(errorResult(message, this.#format, { isQuery: false }), at);
    },
  };

  /** Runs a loaded script atomically, even if the script contains transactions of its own. */
  #runLoadedScript(): void {
    const context = this.#context;
    const { savepoints, record: { foreignKeys } } = context;
    savepoints.open("entry");
    context.settings.beginLoad();
    const isComplete = this.#runString() === undefined && !this.#user.isOpen;
    if (isComplete) return savepoints.release("entry");
    if (this.#user.isOpen) this.#rollbackOpen();
    savepoints.rollback("entry");
    if (context.record.foreignKeys !== foreignKeys) context.setForeignKeys({ isOn: foreignKeys });
  }

  /** Replays an interactive transaction, and commits only if its client saw the same results. */
  #replay({ digest: expected }: Replay): EntryResult {
    const { digest, savepoints, session } = this.#context;
    savepoints.open("entry");
    digest.beginNested();
    while (this.#command.nextStatement()) this.#runString();
    const isSame = isSameEntryChain(digest.endNested(), expected);
    const isViolated = isSame && hasDeferredForeignKeys(session.connection);
    if (isSame && !isViolated) {
      if (this.#user.isOpen) this.#user.run({ verb: "commit", name: "" });
      savepoints.release("entry");
      return COMMITTED;
    }
    savepoints.rollback("entry");
    if (!isSame && this.#command.lastWriteIndexMax !== undefined) {
      const index = this.#context.record.appliedIndex + 1;
      this.#context.notify({ kind: "other_results", index, path: session.connection.path });
    }
    return isViolated
      ? { error: FOREIGN_KEY_MESSAGE }
      : { error: reasonText("transaction_conflict"), code: "conflict" };
  }

  /**
   * The first error rolls back and stops. Earlier results are still returned, as in rqlite's API.
   */
  #transaction(): EntryResult {
    const { savepoints, session } = this.#context;
    savepoints.open("entry");
    let isFailed = false;
    while (!isFailed && this.#command.nextStatement()) isFailed = this.#runString() !== undefined;
    const isViolated = !isFailed && hasDeferredForeignKeys(session.connection);
    if (!isFailed && !isViolated) {
      savepoints.release("entry");
      return this.#text();
    }
    savepoints.rollback("entry");
    return isViolated ? { error: FOREIGN_KEY_MESSAGE } : this.#text();
  }

  #text(): string {
    if (this.#options.format === undefined) return "";
    const state = this.#context.settings.changedState;
    if (state !== undefined) this.#results.set(connectionResult(state, this.#format));
    this.#context.isDroppable = this.#results.isDroppable;
    return this.#results.takeText();
  }

  /** Runs one SQL string, which gives one result unless it is empty. @returns its error, if any. */
  #runString(): string | undefined {
    return this.#nextString() === "" ? undefined : this.#runCurrent();
  }

  /** Decodes and counts the string at which the command is positioned. */
  #nextString(): string {
    this.#stringCount++;
    return this.#sql = this.#command.sql();
  }

  #runCurrent(): string | undefined {
    const at = this.#results.count;
    const wasOpen = this.#user.isOpen;
    const result = this.#stringResult(this.#sql);
    addToCounter(this.#isRows ? "requests" : "executions");
    if (result.error !== undefined) addToCounter("execution_errors");
    if (!wasOpen && this.#user.isOpen) this.#begun = { at, error: result.error };
    this.#results.add(result.text);
    return result.error;
  }

  #stringResult(sql: string): { readonly text: string; readonly error: string | undefined } {
    const { session } = this.#context;
    // Count the statement before compiling it: the cache determines whether errors occur at compile
    // or run time.
    const number = this.#statementCount++;
    let isQuery = false;
    this.#statementFrom = 0;
    this.#own = NO_COUNTERS;
    try {
      const { statement, tail, isCached } = session.compile(sql);
      if (statement === undefined) return { text: this.#empty(), error: undefined };
      try {
        const info = session.info(statement);
        isQuery = this.#isQuery(statement, info);
        const kept = isCached ? sql : undefined;
        const bind = (): void => bindFromCommand(session, statement, this.#command);
        const text = info.isOnlyStatement
          ? this.#runStatement(statement, info, { number, kept, bind })
          : this.#keepingForeignKeys(() => this.#runScript(sql, { statement, tail, number, kept }));
        return { text, error: undefined };
      } finally {
        if (isCached) statement.dropLargeValues();
        else statement.finalize();
      }
    } catch (error) {
      const message = this.#withLine(resultMessage(error));
      if (endsTransaction(error)) this.#user.rollback();
      const { monitor, digest, isDeduplicated } = this.#context;
      monitor.check();
      digest.error(message);
      // If a statement no longer compiles, only a cached copy shows whether it was a query.
      const options = { isQuery: isQuery && !isDeduplicated, code: codeOf(error) };
      const text = errorResult(message, this.#format, options);
      return { text, error: message };
    }
  }

  #withLine(message: string): string {
    const { isScript, bytes, sqlFrom, sqlTo } = this.#command;
    if (!isScript) return message;
    return withLine(message, lineOfStatement(bytes.subarray(sqlFrom, sqlTo), this.#statementFrom));
  }

  /** Dumps turn foreign keys off and never back on, so a shared setting is restored after the string. */
  #keepingForeignKeys(run: () => string): string {
    const context = this.#context;
    if (context.rules.hasRequestKeys) return run();
    const isOn = context.record.foreignKeys;
    try {
      return run();
    } finally {
      if (isOn && !context.record.foreignKeys) context.setForeignKeys({ isOn });
    }
  }

  /** Runs a multi-statement string and returns the last result, as in rqlite's API. */
  #runScript(
    sql: string,
    first: {
      readonly statement: Statement;
      readonly tail: number;
      readonly number: number;
      readonly kept: string | undefined;
    },
  ): string {
    const { session, rules } = this.#context;
    const values = readValues(this.#command);
    using keys = this.#command.isScript && rules.defersScriptKeys === true
      ? new ScriptKeys(this.#context, this.#user)
      : undefined;
    const run = (
      statement: Statement,
      options: { readonly number: number; readonly kept: string | undefined },
    ): string => {
      const info = session.info(statement);
      const bind = (): void => bindValues(session, statement, values);
      const runOne = (): string => this.#runStatement(statement, info, { ...options, bind });
      return keys === undefined ? runOne() : keys.run(statement, runOne);
    };
    let text = run(first.statement, first);
    const script = new SqlText(sql);
    for (let from = first.tail; from < script.sizeBytes;) {
      const number = this.#statementCount++;
      this.#statementFrom = from;
      const { statement, tail } = session.compileNext(script, from);
      from = tail;
      if (statement === undefined) break;
      using running = statement;
      text = run(running, { number, kept: undefined });
    }
    keys?.check();
    return text;
  }

  /**
   * Whether a statement's result has rows. DML with RETURNING always does; a read does if the
   * request asked for rows, as in rqlite's API.
   */
  #isQuery(statement: Statement, info: StatementInfo): boolean {
    if (info.isDml && statement.explain === 0) return statement.columnCount > 0;
    if (!this.#isRows) return false;
    return statement.columnCount > 0 || statement.isReadonly;
  }

  /** Binds and runs one statement, and encodes its result. @throws the statement's error. */
  #runStatement(
    statement: Statement,
    info: StatementInfo,
    options: {
      readonly number: number;
      /** The statement's key in the statement cache, if it is cached. */
      readonly kept: string | undefined;
      readonly bind: () => void;
    },
  ): string {
    const { number, kept, bind } = options;
    const isQuery = this.#isQuery(statement, info);
    try {
      bind();
      if (this.#context.isDeduplicated && isQuery && statement.explain !== 0) {
        throw new StatementError("cannot EXPLAIN in a write that is answered once and for all");
      }
    } catch (error) {
      // A cached statement may no longer compile. An uncached one would have reported that first,
      // so do the same here.
      if (kept !== undefined) this.#context.session.checkCompiles(kept);
      throw error;
    }
    const known = this.#options.failures.find((failure) => failure.statement === number);
    if (known !== undefined) {
      // Such a failure rolls back only the client's own transaction, if there is one.
      this.#user.rollback();
      throw this.#runner.repeatFailure(known, info);
    }
    const isReplay = this.#command.replay !== undefined;
    const isAutocommitted = !this.#isTransaction && !isReplay && !this.#user.isOpen;
    // The first transaction could not be rolled back or committed separately from the second.
    const isSecond = isReplay && number > 0 && !this.#user.isOpen &&
      ["begin", "savepoint"].includes(info.control?.verb ?? "");
    if (isSecond) {
      throw new StatementError("cannot begin a transaction in the string that ends another one");
    }
    const { session, settings } = this.#context;
    if (info.pragma === undefined) settings.onStatement();
    settings.checkCounters(info);
    const substitute = info.pragma && substituteOf(info.pragma, settings);
    if (substitute !== undefined) {
      using other = session.compileSubstitute(substitute);
      return this.#runStatement(other, session.info(other), { number, kept, bind: () => {} });
    }
    if (settings.isOn("query_only") && !statement.isReadonly && isWrite(statement, info)) {
      throw new StatementError(READ_ONLY_MESSAGE, { code: ResultCode.READONLY });
    }
    if (info.createsTemporary && this.#isLast(info)) throw new StatementError(TEMPORARY_MESSAGE);
    // Every replica then lists the tables as a new connection would (schema reload, Q5).
    if (info.listsTables) session.reloadSchema();
    if (this.#maybeEmulate(statement, info, { isAutocommitted })) {
      this.#context.monitor.check();
      return this.#isRows ? this.#empty() : this.#counters(info, undefined);
    }
    if (info.keyword === "VACUUM") {
      // The file name can be a query, which would run without limits outside the transaction. An
      // endless one would hang every node.
      if (isVacuumInto(statement.sql)) throw new StatementError("cannot VACUUM INTO a file");
      // VACUUM must be the only statement, both in its string and in the request.
      this.#refuseVacuum({ isAutocommitted, isOnly: info.isOnlyStatement && number === 0 });
    }
    const [{ format }, sizeMax] = [this.#options, this.#results.room];
    const run = (): StatementOutcome =>
      this.#runner.run(statement, info, { format, number, isAutocommitted, isQuery, sizeMax });
    const outcome = this.#recorded(
      statement,
      info,
      info.keyword === "DROP" ? () => settings.drop(run) : run,
    );
    if (info.isDml && format !== undefined && statement.explain === 0) this.#noteCounters(info);
    const isVerified = isReplay && info.isDml && this.#context.rules.verifiesCounters === true;
    if (isVerified && outcome.rows !== undefined) this.#counters(info, undefined);
    return outcome.rows ?? this.#counters(info, outcome.seconds);
  }

  #noteCounters(info: StatementInfo): void {
    const { record: { rowsAffected }, session, settings } = this.#context;
    let { lastInsertId } = this.#own;
    if (isInsert(info)) {
      lastInsertId = settings.rowid.hasAddedRow ? session.connection.lastInsertRowid : 0;
    }
    this.#own = { lastInsertId, rowsAffected };
  }

  #recorded<Result>(statement: Statement, info: StatementInfo, run: () => Result): Result {
    const { recorder, reshaped } = this.#context;
    if (recorder === undefined) return reshaped.statement(statement, info, run);
    return recorder.statement(statement, info, () => reshaped.statement(statement, info, run));
  }

  /**
   * Emulates statements whose effect in SQLite would outlast the entry.
   * @returns false for all other statements.
   */
  #maybeEmulate(
    statement: Statement,
    info: StatementInfo,
    { isAutocommitted }: { readonly isAutocommitted: boolean },
  ): boolean {
    const { control, pragma, isOnlyStatement, alterColumn } = info;
    if (control !== undefined) {
      // Fail the COMMIT itself: the interactive transaction then stays open, so that its client's
      // next statement still finds the temporary object.
      const isEnd = this.#command.replay !== undefined && this.#user.isCommit(control);
      const refusal = isEnd ? temporaryNameError(this.#context.session) : undefined;
      if (refusal !== undefined) throw new StatementError(refusal);
      // pyrqlite sends each statement as a transaction.
      if (control.verb === "savepoint" && this.#isTransaction && this.#isLast(info)) {
        const { rules, settings } = this.#context;
        if (rules.rollsBackBlocks && !settings.hasConnection) {
          throw new StatementError(reasonText("left_open"));
        }
      }
      this.#user.run(control);
      return true;
    }
    if (alterColumn !== undefined) {
      this.#recorded(statement, info, () => runAlterColumn(this.#context, alterColumn));
      return true;
    }
    const isShared = pragma?.name === "foreign_keys" && this.#context.settings.sharesForeignKeys;
    if (isShared && pragma.value !== undefined) {
      // As in SQLite, this has no effect inside a transaction.
      if (isAutocommitted) this.#context.setForeignKeys({ isOn: isTrue(pragma.value) });
      return true;
    }
    if (pragma?.name === DEFAULT_KEYS_PRAGMA) {
      const { value = "" } = pragma;
      if (!isAutocommitted || this.#command.isScript || !BOOLEAN.test(value)) {
        throw defaultKeysRefusal();
      }
      this.#context.setForeignKeys({ isOn: isTrue(value) });
      return true;
    }
    if (pragma !== undefined && this.#context.settings.isSetting(pragma)) {
      return this.#set(pragma, { isOnlyStatement });
    }
    if (pragma?.name !== EMPTYING_PRAGMA) return false;
    if (isAutocommitted) {
      throw new StatementError("cannot empty the database outside of a transaction");
    }
    this.#recorded(statement, info, () => emptyDatabase(this.#context.session));
    return true;
  }

  /** Changes a setting of the connection or the request. @returns false if SQLite must run it too. */
  #set(pragma: Pragma, { isOnlyStatement }: { readonly isOnlyStatement: boolean }): boolean {
    const { settings, record, rules } = this.#context;
    const { name } = pragma;
    const isOwnSwitch = name !== "analysis_limit" && !name.endsWith("foreign_keys");
    // In apply version 1 the authorizer passes these only with the value that they have anyway.
    if (isOwnSwitch && !rules.hasSwitches) return false;
    // Dumps end by turning foreign keys on.
    const isExempt = name === "foreign_keys" && this.#command.isScript;
    if (this.#isLast({ isOnlyStatement }) && !isExempt) settings.assertUseful(pragma, () => record);
    settings.set(pragma, { isInTransaction: this.isInTransaction });
    settings.applyForeignKeys(record);
    return name !== "defer_foreign_keys";
  }

  /** Whether the statement ends its request. In an interactive transaction, more can follow. */
  #isLast({ isOnlyStatement }: Pick<StatementInfo, "isOnlyStatement">): boolean {
    const { statementCount, replay } = this.#command;
    return isOnlyStatement && this.#stringCount === statementCount && replay === undefined;
  }

  #counters(
    info: Pick<StatementInfo, "isDml" | "keyword">,
    seconds: number | undefined,
  ): string {
    const { record, digest, session, settings, rules } = this.#context;
    const isReplay = this.#command.replay !== undefined;
    if (!isReplay) digest.counters(record.lastInsertId, record.rowsAffected);
    if (!isReplay && this.#options.format === undefined) return "";
    if (!isReplay && rules.hasOwnCounters && (this.#format & FORMAT.hrana) === 0) {
      return executeResult(this.#own, this.#format, seconds);
    }
    const { changes: rowsAffected, lastInsertRowid: lastInsertId } = session.connection;
    const changes = info.isDml ? { rowsAffected, lastInsertId } : NO_CHANGES;
    // An interactive transaction must not depend on counters left by earlier entries.
    if (isReplay) digest.counters(changes.lastInsertId, changes.rowsAffected);
    if (this.#options.format === undefined) return "";
    if ((this.#format & FORMAT.hrana) !== 0) return hranaChanges(changes, this.#format);
    if (!rules.checksCounters || !isInsert(info)) {
      return executeResult(record, this.#format, seconds);
    }
    // An INSERT that has added no row must not report the id of another row.
    const own = settings.rowid.hasAddedRow ? changes : { rowsAffected, lastInsertId: 0 };
    return executeResult(own, this.#format, seconds);
  }

  #empty(): string {
    this.#context.digest.end();
    return this.#isRows ? emptyResult(this.#format) : "{}";
  }

  /**
   * Handles a VACUUM, which cannot run in the batch's transaction.
   * @throws {Interruption} if the VACUUM is alone in its entry, so that it runs outside the
   * transaction.
   * @throws {StatementError} otherwise.
   */
  #refuseVacuum(options: { readonly isAutocommitted: boolean; readonly isOnly: boolean }): never {
    const isAlone = options.isAutocommitted && options.isOnly && this.#command.statementCount === 1;
    if (isAlone) throw new Interruption({ kind: "outside" });
    throw new StatementError(
      options.isAutocommitted
        ? "cannot VACUUM beside other statements: it must be alone in its request"
        : "cannot VACUUM from within a transaction",
    );
  }

  #rollbackOpen(): void {
    this.#user.rollback();
    const { at, error } = this.#begun;
    const reason = "transaction was rolled back: it was still open at the end of the request";
    // A script that failed midway never reached its COMMIT, so report the original error first.
    const message = error === undefined ? reason : `${error}; ${reason}`;
    this.#context.digest.error(message);
    this.#results.set(errorResult(message, this.#format, { isQuery: false }), at);
  }
}

/** Whether the error also ends the client's transaction (transaction rollback, A4c). */
function endsTransaction(error: unknown): boolean {
  return error instanceof SqliteError && error.extendedCode === ResultCode.CONSTRAINT_ROLLBACK;
}

/**
 * Whether a statement writes. Call it only if SQLite does not report the statement as read-only.
 */
function isWrite({ explain }: Statement, { control, pragma }: StatementInfo): boolean {
  return explain === 0 && control === undefined &&
    (pragma === undefined || pragma.value !== undefined);
}
