/**
 * Runs the SQL of a load on a copy of the replicated database, with the writer's authorizer,
 * functions and limits. Only this node runs it, and the replicas get the resulting file, so it need
 * not be deterministic. The first error ends it, and the copy is then discarded.
 *
 * Unlike a write, it may turn on `writable_schema`, or fill the shadow tables of a virtual
 * table that it has created: dumps recreate virtual tables in these two ways. The
 * result is therefore checked like any untrusted file (prepare_file.ts).
 */
import { closeSync, openSync, readSync } from "node:fs";
import { withLine } from "../../../base/errors/error_reasons.ts";
import { FORMAT, type ResultFormat } from "../../../command/request.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import {
  hasDeferredForeignKeys,
  setLimits,
  setLookaside,
  setSwitches,
} from "../../../sqlite/settings.ts";
import { SqlText } from "../../../sqlite/sql_text.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { firstKeyword } from "../../../base/sql_text/statements.ts";
import { emptyDatabase } from "../../writer/entries/empty_database.ts";
import { removeSystemTables } from "../files/user_copy.ts";
import {
  installDeterministicMath,
  installWriterFunctions,
} from "../../shared/determinism/deterministic_functions.ts";
import type { RandomSource } from "../../shared/determinism/random_source.ts";
import {
  ENTRY_MEMORY_BYTES,
  ENTRY_MEMORY_FACTOR,
  VALUE_BYTES_MAX,
} from "../../shared/determinism/replicated_limits.ts";
import { WRITER_SLOT_BYTES, WRITER_SLOTS } from "../../shared/limits.ts";
import {
  type Counters,
  errorResult,
  executeResult,
  NO_COUNTERS,
} from "../../results/result_encoder.ts";
import { ConnectionSettings, defaultKeysRefusal, isTrue } from "../../sql/connection_settings.ts";
import { installLocalFunctions } from "../../writer/entries/local_functions.ts";
import { ScriptKeys } from "../../writer/entries/script_keys.ts";
import type { Pragma } from "../../sql/sql_authorizer.ts";
import { DEFAULT_KEYS_PRAGMA, EMPTYING_PRAGMA } from "../../shared/determinism/sql_policy.ts";
import { SqlSession, type StatementInfo } from "../../sql/sql_session.ts";
import { codeOf, StatementError } from "../../sql/statement_error.ts";
import { readState, type StateRecord } from "../../system_tables/state_record.ts";
import { runAlterColumn } from "../../writer/entries/alter_column.ts";
import {
  foreignKeyViolation,
  Savepoints,
  UserTransaction,
} from "../../writer/entries/savepoints.ts";
import { isInsert } from "../../writer/entries/statement_runner.ts";
import { moduleOf } from "../../shared/schema/table_schema.ts";
import { ScriptReader } from "./script_reader.ts";
import type { WorkFile } from "./work_file.ts";

/** A dump writes the largest row in hexadecimal, which doubles its size. */
const STATEMENT_BYTES_MAX = 2 * VALUE_BYTES_MAX + 1024 * 1024;

/** SQLite holds this many copies of a statement's literals while it runs. */
const LITERAL_COPIES = 4;

const MISSING_TABLE = /^no such table: (.*)$/s;

const PROTECTED_TABLE = /^table (?!sqlite_).* may not be modified$/s;

const STILL_OPEN_MESSAGE =
  "transaction was rolled back: it was still open at the end of the request";

export interface ScriptResult {
  readonly isFailed: boolean;
  /** A JSON array with the last statement's result, or with the error. */
  readonly results: string;
  /** That of the copy. */
  readonly lastWriteIndex: number;
}

/** @throws {OperatingError} `disk_full` or `canceled`. */
export function runScript(
  file: WorkFile,
  { path, format, random }: {
    readonly path: string;
    readonly format: ResultFormat;
    readonly random: RandomSource;
  },
): ScriptResult {
  const record = takeRecord(file);
  const { lastWriteIndex } = record;
  using connection = file.open();
  const runner = new ScriptRunner(file, connection, { record, random });
  const descriptor = openSync(path, "r");
  const reader = new ScriptReader((target) => readSync(descriptor, target), STATEMENT_BYTES_MAX);
  try {
    const result = file.run(() => runner.run(reader, format));
    return { isFailed: false, results: `[${result}]`, lastWriteIndex };
  } catch (error) {
    if (!(error instanceof SqliteError || error instanceof StatementError)) throw error;
    const message = withLine(error.message, runner.openLine ?? reader.line);
    const result = errorResult(message, format, { isQuery: false, code: codeOf(error) });
    return { isFailed: true, results: `[${result}]`, lastWriteIndex };
  } finally {
    closeSync(descriptor);
    file.limitMemory(Infinity);
  }
}

/** Reads the state row and removes the system tables. */
function takeRecord(file: WorkFile): StateRecord {
  using connection = file.open();
  const { record } = readState(connection);
  connection.close();
  removeSystemTables(file.library, file.path);
  return record;
}

class ScriptRunner {
  /** Set if the script has ended within a transaction: the line on which that began. */
  openLine: number | undefined;
  readonly #file: WorkFile;
  readonly #record: StateRecord;
  readonly #session: SqlSession;
  readonly #settings: ConnectionSettings;
  readonly #savepoints: Savepoints;
  readonly #user: UserTransaction;
  readonly #keys: ScriptKeys;
  #isSchemaWritable = false;
  #hasDeferredKeys = false;
  /** Becomes `protected` once the script has created a virtual table. */
  #shadowTables: "none" | "protected" | "writable" = "none";
  #counters: Counters = NO_COUNTERS;

  constructor(
    file: WorkFile,
    connection: Connection,
    { record, random }: { readonly record: StateRecord; readonly random: RandomSource },
  ) {
    this.#file = file;
    this.#record = record;
    setLookaside(connection, { slotBytes: WRITER_SLOT_BYTES, slotCount: WRITER_SLOTS });
    setLimits(connection, { sqlLength: STATEMENT_BYTES_MAX, attachedCount: 0 });
    limitGrowth(connection, file.availableBytes);
    setSwitches(connection, { defensive: true });
    installDeterministicMath(connection);
    installWriterFunctions(connection, random);
    this.#session = new SqlSession(connection, { isWriter: true });
    installLocalFunctions(this.#session);
    this.#settings = new ConnectionSettings(this.#session);
    this.#settings.begin(undefined);
    this.#settings.beginLoad();
    this.#settings.applyForeignKeys(record);
    this.#savepoints = new Savepoints(this.#session);
    this.#user = new UserTransaction(connection, this.#savepoints, () => this.#undeferKeys());
    this.#keys = new ScriptKeys({ session: this.#session, settings: this.#settings }, this.#user);
  }

  /** Runs all statements in one transaction. @returns the last one's result. */
  run(reader: ScriptReader, format: ResultFormat): string {
    const file = this.#file;
    let seconds: number | undefined;
    let begunLine = 0;
    this.#exec("BEGIN");
    for (let sql = reader.next(); sql !== undefined; sql = reader.next()) {
      if (!this.#user.isOpen) begunLine = reader.line;
      const startedMs = file.nowMs();
      file.limitMemory(ENTRY_MEMORY_BYTES * ENTRY_MEMORY_FACTOR + sql.length * LITERAL_COPIES);
      this.#runText(sql);
      seconds = (file.nowMs() - startedMs) / 1000;
      file.control.doneBytes = reader.doneBytes;
      file.poll();
    }
    if (this.#user.isOpen) {
      this.openLine = begunLine;
      throw new StatementError(STILL_OPEN_MESSAGE);
    }
    this.#keys.check();
    this.#exec("COMMIT");
    if (seconds === undefined) return "{}";
    const hasTimings = (format & FORMAT.timings) !== 0;
    return executeResult(this.#counters, format, hasTimings ? seconds : undefined);
  }

  #runText(sql: string): void {
    if (sql.includes("\0")) throw new StatementError("SQL contains a NUL byte");
    const text = new SqlText(sql);
    for (let from = 0; from < text.sizeBytes;) {
      let prepared: ReturnType<SqlSession["compileNext"]>;
      try {
        prepared = this.#session.compileNext(text, from);
      } catch (error) {
        if (this.#maybeOpenShadowTables(error)) continue;
        if (this.#setWritableSchema() || this.#isRedundantRow(sql, error)) return;
        throw error;
      }
      using statement = prepared.statement;
      if (statement === undefined) return;
      const info = this.#session.info(statement);
      this.#keys.run(statement, () => this.#runStatement(statement, info));
      from = prepared.tail;
    }
  }

  #runStatement(statement: Statement, info: StatementInfo): void {
    const [session, settings] = [this.#session, this.#settings];
    const { connection } = session;
    const { control, alterColumn, pragma } = info;
    if (control !== undefined) return this.#user.run(control);
    if (alterColumn !== undefined) {
      return runAlterColumn({ session, settings, savepoints: this.#savepoints }, alterColumn);
    }
    if (pragma !== undefined && this.#emulate(pragma)) return;
    if (statement.parameterCount > 0) throw new StatementError("a load cannot bind parameters");
    settings.checkCounters(info);
    if (info.keyword === "DROP") settings.drop(() => statement.run());
    else statement.run();
    if (!this.#user.isOpen && hasDeferredForeignKeys(connection)) throw foreignKeyViolation();
    if (info.keyword === "CREATE" && moduleOf({ sql: statement.sql }) !== undefined) {
      this.#shadowTables = "protected";
    }
    if (!info.isDml) return;
    const { lastInsertId: earlier } = this.#counters;
    const lastInsertId = isInsert(info) ? connection.lastInsertRowid : earlier;
    this.#counters = { lastInsertId, rowsAffected: connection.changes };
    settings.onChanges(connection.changes);
  }

  /**
   * rqlite's dumps create a virtual table, and then replace the rows of its shadow tables.
   * @returns whether the statement that has failed with `error` should be compiled again.
   */
  #maybeOpenShadowTables(error: unknown): boolean {
    const isProtected = error instanceof SqliteError && PROTECTED_TABLE.test(error.message);
    if (!isProtected || this.#shadowTables !== "protected") return false;
    this.#shadowTables = "writable";
    setSwitches(this.#session.connection, { defensive: false });
    return true;
  }

  /** @returns false if SQLite must run the pragma. */
  #emulate(pragma: Pragma): boolean {
    const { name, value } = pragma;
    if (name === EMPTYING_PRAGMA) {
      emptyDatabase(this.#session);
      return true;
    }
    if (value === undefined) return false;
    if (name === DEFAULT_KEYS_PRAGMA) throw defaultKeysRefusal();
    if (name === "defer_foreign_keys") {
      this.#hasDeferredKeys = true;
      this.#settings.deferForeignKeys(value);
      return true;
    }
    if (!this.#settings.isSetting(pragma)) return this.#setWritableSchema();
    this.#settings.set(pragma, { isInTransaction: this.#user.isOpen });
    this.#settings.applyForeignKeys(this.#record);
    return true;
  }

  /** @returns false unless the statement compiled or denied last sets `writable_schema`. */
  #setWritableSchema(): boolean {
    const { authorizer: { pragma }, connection } = this.#session;
    if (pragma?.name !== "writable_schema" || pragma.value === undefined) return false;
    const isOn = this.#isSchemaWritable = isTrue(pragma.value);
    // Later statements must see the tables that were declared meanwhile.
    if (!isOn) this.#exec("PRAGMA writable_schema=RESET");
    setSwitches(connection, { defensive: !isOn, writableSchema: isOn });
    return true;
  }

  /**
   * Python's `iterdump()` declares a virtual table in the schema table and inserts its rows, although
   * SQLite does not know the table yet. The shadow tables that follow contain the same rows.
   */
  #isRedundantRow(sql: string, error: unknown): boolean {
    if (!this.#isSchemaWritable || !(error instanceof SqliteError)) return false;
    const [, name] = MISSING_TABLE.exec(error.message) ?? [];
    if (name === undefined || firstKeyword(sql) !== "INSERT") return false;
    const declared = "SELECT 1 FROM sqlite_schema WHERE type='table' AND rootpage=0 AND name=?";
    const session = this.#session;
    return session.trusted(() => session.connection.query(declared, name)).length > 0;
  }

  #undeferKeys(): void {
    if (this.#hasDeferredKeys) this.#exec("PRAGMA defer_foreign_keys=OFF");
    this.#hasDeferredKeys = false;
  }

  #exec(sql: string): void {
    this.#session.trusted(() => this.#session.connection.exec(sql));
  }
}

/** One statement can write gigabytes between two calls of the progress handler. */
function limitGrowth(connection: Connection, availableBytes: number): void {
  if (availableBytes === Infinity) return;
  const read = (pragma: string): number => Number(connection.query(`PRAGMA ${pragma}`)[0]?.[0]);
  const morePages = Math.floor(Math.max(0, availableBytes) / read("page_size"));
  connection.exec(`PRAGMA max_page_count=${read("page_count") + morePages}`);
}
