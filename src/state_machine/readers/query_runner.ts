/**
 * Runs the statements of one read request on a read-only connection and writes the JSON array of
 * their results as rqlite's API defines it. For `/db/request` it first determines whether all
 * statements are reads.
 *
 * Nothing here can change the database: the connection is read-only, and statements that would
 * write are not started but get the error that rqlite's API specifies. Messages, streaming and flow
 * control are in reader_worker.ts.
 */
import { reasonText } from "../../base/errors/error_reasons.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import type { Statement as RequestStatement } from "../../command/command.ts";
import {
  type ChangesRequest,
  FORMAT,
  type ParsedRequest,
  type RequestBody,
  type ResultFormat,
} from "../../command/request.ts";
import { controlErrors } from "../../command/parsing/open_transaction.ts";
import { firstKeyword } from "../../base/sql_text/statements.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { hasHitMemoryLimit, setMemoryLimit } from "../../sqlite/memory_limit.ts";
import { SqlText } from "../../sqlite/sql_text.ts";
import type { Statement } from "../../sqlite/statement.ts";
import type { StatementRun } from "../../base/telemetry/statement_costs.ts";
import {
  addToCounter,
  databaseActivity,
  statementCosts,
} from "../../base/telemetry/statement_counters.ts";
import { ENTRY_STACK_BYTES, ENTRY_STACK_FACTOR } from "../shared/determinism/replicated_limits.ts";
import { STREAM_CHUNK_BYTES } from "../shared/limits.ts";
import { hranaDescription } from "../results/hrana_result.ts";
import type { JsonWriter } from "../results/json_writer.ts";
import {
  connectionResult,
  emptyResult,
  endWithError,
  errorResult,
  framingOf,
  type RowSink,
  writeRows,
} from "../results/result_encoder.ts";
import {
  ConnectionSettings,
  type ForeignKeyDefaults,
  substituteOf,
} from "../sql/connection_settings.ts";
import { bindValues, type ValueList } from "../sql/parameters.ts";
import { DML_KEYWORDS } from "../sql/sql_keyword.ts";
import {
  type InternalStatement,
  shapeOfStatement,
  type SqlSession,
  type StatementInfo,
} from "../sql/sql_session.ts";
import { codeOf, StatementError } from "../sql/statement_error.ts";
import { CdcReader } from "./cdc_reader.ts";
import { readQuotaBytes } from "../system_tables/cdc_store.ts";
import { foreignKeyDefaults } from "../system_tables/state_record.ts";
import { sqliteFailed } from "../shared/files/thread_errors.ts";
import { deadlineExceeded } from "../channels/reader_messages.ts";

const READ_KEYWORDS = new Set(["SELECT", "VALUES", "WITH", "EXPLAIN", "PRAGMA", ""]);
const NO_VALUES: ValueList = { positional: [], named: [], taken: 0 };

/** Hooks through which the owning thread controls the runner. */
export interface QueryHost {
  /**
   * Called when the output has grown. The host may send it and clear the writer.
   * @throws {QueryStopped}
   */
  onChunk(): void;
  /** Number of chunks of this request's output that have already been sent. */
  readonly sentCount: number;
  /**
   * If the request must stop, returns the error message for the running statement.
   * @throws {QueryStopped} if the result is no longer wanted.
   */
  stopMessage(): string | undefined;
  /**
   * Called when SQLite was refused memory.
   * @throws {QueryStopped} if the request can get more memory on another thread.
   * @throws {OperatingError} `overloaded` if it may get it later.
   */
  onMemoryLimit?(): void;
  /**
   * Called when an internal statement was interrupted, before it is retried.
   * @throws {QueryStopped} if interrupts come from a deadline, which would hit every retry too.
   */
  onInternalInterrupted?(): void;
  /**
   * Called before each further statement of a request.
   * @throws {QueryStopped} if the request should move to another thread.
   */
  onNext?(): void;
  /**
   * Whether another thread may repeat the request. Its statement costs are then recorded only by
   * `countRun`.
   */
  readonly mayPassOn?: boolean;
  /** SQLite's memory limit for one request. */
  readonly memoryBytes: number;
  readonly nowMs: () => number;
}

/** Thrown to abandon the current request. */
export class QueryStopped extends Error {
  override readonly name = "QueryStopped";
}

/** One instance per reader connection. */
export class QueryRunner {
  readonly #session: SqlSession;
  readonly #settings: ConnectionSettings;
  readonly #json: JsonWriter;
  readonly #host: QueryHost;
  readonly #begin: InternalStatement;
  readonly #commit: InternalStatement;
  readonly #applied: InternalStatement;
  readonly #foreignKeys: InternalStatement;
  readonly #schemaVersion: InternalStatement;
  #describedVersion: number | undefined;
  #stateIndex = 0;
  #isSharing = false;
  /** Whether the current request is part of a client's transaction. */
  #isTransaction = false;
  /** The statements of the current request that have run, and those of them that failed. */
  #runCount = 0;
  #errorCount = 0;
  firstError: string | undefined;
  #uncounted: StatementRun[] = [];
  /** The SQL strings of the request that is running, and the current one among them. */
  #statements: readonly RequestStatement[] = [];
  #current: RequestStatement | undefined;
  #controlErrors: ReadonlyMap<RequestStatement, string> | undefined;
  /** Created lazily, because few nodes deliver change events. */
  #changes: CdcReader | undefined;

  constructor(session: SqlSession, json: JsonWriter, host: QueryHost) {
    this.#session = session;
    this.#settings = new ConnectionSettings(session);
    this.#json = json;
    this.#host = host;
    this.#begin = session.own("BEGIN");
    this.#commit = session.own("COMMIT");
    this.#applied = session.own("SELECT applied_index FROM sqlite_dust_state WHERE id=1");
    this.#foreignKeys = session.ownLazily("SELECT foreign_keys FROM sqlite_dust_state WHERE id=1");
    this.#schemaVersion = session.ownLazily("PRAGMA main.schema_version");
  }

  /** The applied index that the current request sees; 0 if it could not be read. */
  get stateIndex(): number {
    return this.#stateIndex;
  }

  /**
   * Whether all statements are reads. One that does not compile counts as a write.
   */
  isRead(request: ParsedRequest): boolean {
    try {
      return this.#isRead(request);
    } catch (error) {
      const isSchema = error instanceof SqliteError && error.extendedCode === ResultCode.SCHEMA;
      if (!isSchema || this.#isSharing) throw error;
      // SQLite gives up if the schema changes twice during compilation. Retry in a snapshot, where
      // the schema cannot change.
      return this.shareSnapshot(() => this.#isRead(request));
    }
  }

  #isRead({ statements, connection }: ParsedRequest): boolean {
    const hasConnection = connection !== undefined;
    this.#useSettings(connection);
    return this.#withMemoryLimit(() =>
      statements.every(({ sql }, at) => {
        if (at > 0) this.#host.onNext?.();
        return this.#isReadString(sql, { hasConnection });
      })
    );
  }

  /**
   * Foreign keys stay off until a statement reports their setting, because each change of it
   * recompiles all statements.
   */
  #useSettings(connection: ParsedRequest["connection"]): void {
    uninterrupted(() => this.#settings.begin(connection));
    this.#settings.suspendForeignKeys({ isSuspended: true });
  }

  #isReadString(sql: string, client: { readonly hasConnection: boolean }): boolean {
    for (;;) {
      try {
        return this.#everyStatement(sql, (statement, info) => {
          this.#maybeSet(info);
          return isReading(statement, info, client);
        });
      } catch (error) {
        if (error instanceof StatementError) return false;
        if (!(error instanceof SqliteError)) throw error;
        // Compiling hit the memory limit. Treat it as a read, which returns that error.
        if (error.extendedCode === ResultCode.NOMEM) return true;
        if (error.class === "fatal") throw error;
        if (error.class !== "interrupted") return false;
        // Retry if the interrupt was a stale one, meant for the previous query (Q12).
        if (this.#host.stopMessage() !== undefined) throw deadlineExceeded();
      }
    }
  }

  /** Writes the array of results. @throws {QueryStopped} @throws {FatalError} */
  run(
    { statements, connection }: ParsedRequest,
    options: { readonly format: ResultFormat; readonly isTransaction?: boolean },
  ): void {
    const json = this.#json;
    this.#isTransaction = options.isTransaction === true;
    this.#runCount = 0;
    this.#errorCount = 0;
    this.firstError = undefined;
    this.#uncounted = [];
    this.#statements = statements;
    this.#useSettings(connection);
    const { open, separator, close } = framingOf(options.format);
    json.raw(open);
    try {
      // An error may have ended the shared read transaction.
      if (this.#session.connection.isAutocommit) this.#beginSnapshot();
      this.#withMemoryLimit(() => this.#strings(statements, options.format));
    } finally {
      this.#statements = [];
      this.#current = this.#controlErrors = undefined;
      if (!this.#isSharing) this.#endSnapshot();
    }
    const state = this.#settings.changedState;
    if (state !== undefined) json.raw(separator + connectionResult(state, options.format));
    json.raw(close);
  }

  /** Adds the last `run` to /debug/vars. Separate, because a run may be repeated on another thread. */
  countRun({ kind }: RequestBody, isUnified: boolean): void {
    for (const run of this.#uncounted) this.#addCost(run);
    databaseActivity().add(this.#session.database, 1, 0);
    addToCounter("queries", this.#runCount);
    if (this.#errorCount > 0) addToCounter("query_errors", this.#errorCount);
    if (this.#isTransaction) addToCounter("query_transactions");
    if (kind === "parsed") return;
    addToCounter(isUnified ? "request_stmts_rx" : "query_stmts_rx", this.#runCount);
  }

  /** Runs `work` in one read transaction, because starting one costs as much as a point read. */
  shareSnapshot<T>(work: () => T): T {
    try {
      this.holdSnapshot();
      return work();
    } finally {
      this.releaseSnapshot();
    }
  }

  /** Makes all requests until `releaseSnapshot` see the database as it is now. */
  holdSnapshot(): void {
    this.#isSharing = true;
    this.#beginSnapshot();
  }

  releaseSnapshot(): void {
    this.#isSharing = false;
    this.#endSnapshot();
  }

  /** Begins the transaction that covers all statements of a request and its `stateIndex`. */
  #beginSnapshot(): void {
    this.#stateIndex = 0;
    uninterrupted(() => this.#begin.run());
    this.#stateIndex = this.#readStateIndex();
  }

  #endSnapshot(): void {
    uninterrupted(() => {
      if (!this.#session.connection.isAutocommit) this.#commit.run();
    });
  }

  /**
   * Writes change events for change data capture. `stateIndex` is then the last entry covered.
   * @throws {OperatingError} if they cannot be read now.
   * @throws {QueryStopped}
   */
  changes(request: ChangesRequest, isWanted: (table: string) => boolean): void {
    for (;;) {
      this.#json.clear();
      try {
        if (request.kind === "size") {
          return this.shareSnapshot(() => this.#json.raw(`${readQuotaBytes(this.#session)}`));
        }
        this.#changes ??= new CdcReader(this.#session);
        const reader = this.#changes;
        this.#stateIndex = this.shareSnapshot(() =>
          request.kind === "stream"
            ? reader.writeStream(this.#json, request, this.#stateIndex)
            : reader.writeDelivery(this.#json, request, isWanted)
        );
        return;
      } catch (error) {
        const message = this.#messageOf(error, "");
        if (message !== undefined) {
          throw new OperatingError("overloaded", `Cannot read change events: ${message}`);
        }
        // A stale interrupt, meant for the previous query (Q12): retry.
      }
    }
  }

  #strings(statements: readonly RequestStatement[], format: ResultFormat): void {
    let isFirst = true;
    for (const statement of statements) {
      // An empty string has no result, but whitespace and comments have one.
      if (statement.sql === "") continue;
      if (!isFirst) {
        this.#json.raw(framingOf(format).separator);
        this.#host.onNext?.();
      }
      isFirst = false;
      this.#runCount += 1;
      this.#current = statement;
      this.#string(statement, format);
      if (this.#json.size >= STREAM_CHUNK_BYTES) this.#host.onChunk();
    }
  }

  /**
   * Runs client statements under the memory limit. It is lifted afterwards, so that internal
   * statements do not fail because of memory that client statements have used.
   */
  #withMemoryLimit<T>(work: () => T): T {
    const { library } = this.#session.connection;
    setMemoryLimit(library, this.#host.memoryBytes, {
      stackBytes: ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR,
    });
    try {
      const result = work();
      // SQLite does not always report NOMEM: a full-text check reports a malformed index instead.
      if (hasHitMemoryLimit(library)) this.#host.onMemoryLimit?.();
      return result;
    } finally {
      setMemoryLimit(library, Infinity);
    }
  }

  #readStateIndex(): number {
    try {
      return this.#numberOf(this.#applied);
    } catch (error) {
      // The client's statements will hit the same error and return it as their result.
      if (error instanceof SqliteError && error.class !== "fatal") return 0;
      throw error;
    }
  }

  /** Writes the single result of one SQL string. */
  #string(request: RequestStatement, format: ResultFormat): void {
    const json = this.#json;
    for (;;) {
      const start = json.size;
      const sentBefore = this.#host.sentCount;
      try {
        return this.#result(request, format);
      } catch (error) {
        const message = this.#messageOf(error, request.sql);
        if (message !== undefined) this.#errorCount += 1;
        this.firstError ??= message;
        // If the message was replaced, SQLite's error code no longer applies.
        const code = error instanceof Error && error.message === message
          ? codeOf(error)
          : undefined;
        if (this.#host.sentCount !== sentBefore) {
          if (message === undefined) throw interruptedMidway();
          return endWithError(json, message, { format, code });
        }
        json.truncate(start);
        if (message !== undefined) {
          return json.raw(errorResult(message, format, { isQuery: true, code }));
        }
        // A stale interrupt, meant for the previous query (Q12), and no output was sent yet: retry.
      }
    }
  }

  #result(request: RequestStatement, format: ResultFormat): void {
    const { sql, positional, named } = request;
    if ((format & FORMAT.description) !== 0) this.#forgetOutdatedStatements();
    const { statement, tail, isCached } = this.#session.compile(sql);
    if (statement === undefined) return this.#json.raw(emptyResult(format));
    try {
      if ((format & FORMAT.description) !== 0) {
        return this.#json.raw(hranaDescription(statement, format));
      }
      const info = this.#session.info(statement);
      const values = positional.length === 0 && named.length === 0
        ? NO_VALUES
        : { positional, named, taken: 0 };
      if (info.isOnlyStatement) this.#one(statement, info, { values, format });
      else this.#last(sql, { statement, tail, values, format });
    } finally {
      statement.reset();
      if (isCached) statement.dropLargeValues();
      else statement.finalize();
    }
  }

  /**
   * Clears the statement cache after a schema change. A cached statement notices a new schema only
   * when it runs, and describing a statement does not run it.
   */
  #forgetOutdatedStatements(): void {
    const version = this.#numberOf(this.#schemaVersion);
    if (version !== this.#describedVersion) this.#session.cache.clear();
    this.#describedVersion = version;
  }

  /** Compiles all statements of a multi-statement string but runs only the last. */
  #last(
    sql: string,
    first: {
      readonly statement: Statement;
      readonly tail: number;
      readonly values: ValueList;
      readonly format: ResultFormat;
    },
  ): void {
    const { values, format } = first;
    let last = first.statement;
    const script = new SqlText(sql);
    try {
      for (let from = first.tail; from < script.sizeBytes;) {
        this.#host.onNext?.();
        if (this.#session.info(last).isOnlyStatement) break;
        this.#maybeSet(this.#session.info(last));
        const { statement, tail } = this.#session.compileNext(script, from);
        from = tail;
        if (statement === undefined) break;
        assertReading(last, this.#session.info(last));
        this.#checkControl(this.#session.info(last));
        // Each statement consumes its parameters, whether or not it runs.
        bindValues(this.#session, last, values);
        if (last !== first.statement) last.finalize();
        last = statement;
      }
      this.#one(last, this.#session.info(last), { values, format });
    } finally {
      if (last !== first.statement) last.finalize();
    }
  }

  #one(
    statement: Statement,
    info: StatementInfo,
    run: { readonly values: ValueList; readonly format: ResultFormat },
  ): void {
    assertReading(statement, info);
    bindValues(this.#session, statement, run.values);
    this.#checkControl(info);
    // All statements of a read see one snapshot anyway.
    if (info.control !== undefined) return this.#json.raw(emptyResult(run.format));
    this.#settings.checkCounters(info);
    if (info.pragma !== undefined && this.#settings.isSetting(info.pragma) && this.#isLastString) {
      this.#settings.assertUseful(info.pragma, () => this.#foreignKeyDefaults());
    }
    this.#maybeSet(info);
    const substitute = info.pragma && substituteOf(info.pragma, this.#settings);
    if (substitute !== undefined) {
      using other = this.#session.compileSubstitute(substitute);
      return this.#one(other, this.#session.info(other), { ...run, values: NO_VALUES });
    }
    // The default may have changed since the last request.
    if (info.showsForeignKeys === true) {
      this.#settings.applyForeignKeys(this.#foreignKeyDefaults());
    }
    this.#rows(statement, info, run.format);
  }

  #foreignKeyDefaults(): ForeignKeyDefaults {
    return foreignKeyDefaults(this.#numberOf(this.#foreignKeys));
  }

  get #isLastString(): boolean {
    return this.#current === this.#statements.findLast(({ sql }) => sql !== "");
  }

  /**
   * @throws {StatementError} if the client would wrongly assume that a transaction outlasts its
   * request.
   */
  #checkControl({ control }: StatementInfo): void {
    if (control === undefined || this.#settings.hasConnection) return;
    this.#controlErrors ??= controlErrors(this.#statements);
    const error = this.#current && this.#controlErrors.get(this.#current);
    if (error !== undefined) throw new StatementError(error);
  }

  #rows(statement: Statement, info: StatementInfo, format: ResultFormat): void {
    const { nowMs, mayPassOn } = this.#host;
    const startedMs = nowMs();
    const onChunk = (): void => this.#host.onChunk();
    const sink: RowSink = (format & FORMAT.timings) === 0
      ? { onChunk }
      : { onChunk, elapsedSeconds: () => (nowMs() - startedMs) / 1000 };
    if (info.keyword === "EXPLAIN") return void writeRows(this.#json, statement, { format, sink });
    let rows = 0;
    try {
      rows = writeRows(this.#json, statement, { format, sink });
    } finally {
      const run = {
        shape: shapeOfStatement(statement, info),
        durationMs: nowMs() - startedMs,
        rows,
      };
      if (info.isOfConsole !== true) {
        if (mayPassOn === true) this.#uncounted.push(run);
        else this.#addCost(run);
      }
    }
  }

  #addCost(run: StatementRun): void {
    const { database } = this.#session;
    statementCosts(database).add(run, database);
    databaseActivity().add(database, 0, run.durationMs);
  }

  #maybeSet({ pragma }: StatementInfo): void {
    if (pragma === undefined || !this.#settings.isSetting(pragma)) return;
    uninterrupted(() => this.#settings.set(pragma, { isInTransaction: this.#isTransaction }));
  }

  /** Runs an internal query. It may need recompiling, which reloads the whole schema. */
  #numberOf(statement: InternalStatement): number {
    return uninterrupted(() => statement.number(), () => this.#host.onInternalInterrupted?.());
  }

  #everyStatement(
    sql: string,
    holds: (statement: Statement, info: StatementInfo) => boolean,
  ): boolean {
    if (sql === "") return true;
    const { statement, tail, isCached } = this.#session.compile(sql);
    if (statement === undefined) return true;
    try {
      const info = this.#session.info(statement);
      if (!holds(statement, info)) return false;
      if (info.isOnlyStatement) return true;
    } finally {
      if (!isCached) statement.finalize();
    }
    const script = new SqlText(sql);
    for (let from = tail; from < script.sizeBytes;) {
      this.#host.onNext?.();
      const next = this.#session.compileNext(script, from);
      from = next.tail;
      if (next.statement === undefined) break;
      using compiled = next.statement;
      if (!holds(compiled, this.#session.info(compiled))) return false;
    }
    return true;
  }

  /** @returns the statement's error message, or undefined after a stale interrupt. */
  #messageOf(error: unknown, sql: string): string | undefined {
    if (error instanceof StatementError) return error.message;
    if (!(error instanceof SqliteError)) throw error;
    switch (error.class) {
      case "result":
        return isRefusedWrite(error, sql) ? reasonText("write_refused") : error.message;
      case "readonly":
        return reasonText("write_refused");
      case "interrupted":
        return this.#host.stopMessage();
      case "busy":
        return error.message;
      default:
        // A query may need more memory than is available. That does not mean the file is corrupt.
        if (error.extendedCode !== ResultCode.NOMEM) throw sqliteFailed("read", error);
        return error.message;
    }
  }
}

/**
 * Retries an internal statement until it is not interrupted. Interrupts are meant for client
 * statements, but hit whichever statement is running at that moment (stale interrupts, Q12).
 */
function uninterrupted<T>(work: () => T, onInterrupted?: () => void): T {
  for (;;) {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof SqliteError) || error.class !== "interrupted") throw error;
      onInterrupted?.();
    }
  }
}

/** EXPLAIN of a write is a read. So is a pragma without a value, whatever SQLite reports for it. */
function isReading(
  statement: Statement,
  info: StatementInfo,
  { hasConnection }: { readonly hasConnection: boolean },
): boolean {
  if (statement.explain !== 0) return true;
  const { pragma } = info;
  if (pragma === undefined) return statement.isReadonly;
  if (pragma.value === undefined) return true;
  // Up to apply version 7, `foreign_keys` without a connection is a replicated setting.
  return statement.isReadonly && (hasConnection || pragma.name !== "foreign_keys");
}

/**
 * Refuses a write. Pragmas are left to SQLite, which refuses those that write.
 * @throws {StatementError}
 */
function assertReading(statement: Statement, info: StatementInfo): void {
  if (statement.isReadonly || statement.explain !== 0 || info.pragma !== undefined) return;
  throw new StatementError(reasonText("write_refused"));
}

/** Whether the authorizer denied a write, which then gets the same error as any other write. */
function isRefusedWrite(error: SqliteError, sql: string): boolean {
  if ((error.extendedCode & 0xff) !== ResultCode.AUTH) return false;
  const keyword = firstKeyword(sql);
  return DML_KEYWORDS.has(keyword) ? keyword !== "WITH" : !READ_KEYWORDS.has(keyword);
}

function interruptedMidway(): OperatingError {
  return new OperatingError("internal", "Cannot finish the response: the query was interrupted");
}
