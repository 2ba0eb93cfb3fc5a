/**
 * Wraps a connection with everything that client SQL passes through: the authorizer, the statement
 * cache, and what is known about each statement before it runs.
 *
 * In a multi-statement string, each statement is compiled only after the previous one has run,
 * because that one may create a table it needs. Execution is in writer/entries/entry_runner.ts for writes
 * and in readers/query_runner.ts for reads.
 */
import { Buffer } from "node:buffer";
import { assert } from "../../base/errors/assert.ts";
import { isCode } from "../../base/errors/errors.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import { shapeOf, UNCOUNTED } from "../../base/sql_text/shape.ts";
import { firstKeyword, isBlank } from "../../base/sql_text/statements.ts";
import type { Connection, Prepared } from "../../sqlite/connection.ts";
import { ResultCode, sqlFailureOf, SqliteError } from "../../sqlite/errors.ts";
import {
  setLimits,
  showAddedSql,
  showLaterFunctions,
  useVectorCodes,
} from "../../sqlite/settings.ts";
import { SqlText } from "../../sqlite/sql_text.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { StatementCache } from "../../sqlite/statement_cache.ts";
import type { BindValue, ReadValue } from "../../sqlite/values.ts";
import { hashShape, type Shape } from "../../base/telemetry/statement_costs.ts";
import { type ApplyRules, applyRulesOf } from "../shared/determinism/apply_rules.ts";
import { SQL_LIMITS } from "../shared/determinism/replicated_limits.ts";
import { STATEMENTS_CACHED_MAX } from "../shared/limits.ts";
import { type AlterColumn, parseAlterColumn } from "./alter_column_syntax.ts";
import {
  type AssignedColumn,
  type Control,
  type Pragma,
  SqlAuthorizer,
  SYSTEM_TABLE_PREFIX,
} from "./sql_authorizer.ts";
import { DML_KEYWORDS, firstKeywordOf } from "./sql_keyword.ts";
import { StatementError } from "./statement_error.ts";
import { ViewCache } from "./view_cache.ts";

/** Properties of a statement that are known once it is compiled. */
export interface StatementInfo {
  /** The first keyword, in upper case. */
  readonly keyword: string;
  /** INSERT, UPDATE, DELETE or REPLACE, possibly after WITH: a statement that sets `changes()`. */
  readonly isDml: boolean;
  /** May change the schema or planner statistics, and so requires a schema reload (Q5). */
  readonly touchesSchema: boolean;
  /** A CREATE ... IF NOT EXISTS whose object exists. As compiled, it does nothing. */
  readonly isRepeatedCreate?: boolean;
  /** A query of the console itself. */
  readonly isOfConsole?: boolean;
  readonly control: Control | undefined;
  readonly pragma: Pragma | undefined;
  /** Set for libSQL's ALTER COLUMN. The compiled statement is a placeholder that must not run. */
  readonly alterColumn?: AlterColumn;
  readonly createsTemporary: boolean;
  /** Reads `table_list`, whose result depends on the tables that the connection has used. */
  readonly listsTables: boolean;
  /** @see SqlAuthorizer.readsChanges */
  readonly readsChanges?: boolean;
  /** Its rows may show whether foreign keys are on. */
  readonly showsForeignKeys?: boolean;
  /** @see SqlAuthorizer.writtenTables */
  readonly writtenTables: Set<string>;
  /** As of its first compilation. @see SqlAuthorizer.assignedColumns */
  readonly assignedColumns?: readonly AssignedColumn[];
  /** No other statement follows in the string. */
  readonly isOnlyStatement: boolean;
  /** Parameter numbers by name, without the prefix. Built when named values are first bound. */
  parameters: ReadonlyMap<string, readonly number[]> | undefined;
  /** @see shapeOfStatement */
  shape: Shape | undefined;
}

/** Computed at the first run, because many compiled statements never run or count. */
export function shapeOfStatement(statement: Statement, info: StatementInfo): Shape {
  return info.shape ??= hashShape(shapeOf(statement.sql));
}

const HARMLESS = new Set([
  ...DML_KEYWORDS,
  "SELECT",
  "VALUES",
  "EXPLAIN",
  "BEGIN",
  "COMMIT",
  "END",
  "ROLLBACK",
  "SAVEPOINT",
  "RELEASE",
  "PRAGMA",
  "",
]);

/** A write without parameters or result columns. */
const PLACEHOLDER = "DELETE FROM sqlite_dust_state WHERE 0";
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

const SECURE_DELETE_MESSAGE = "PRAGMA secure_delete is not supported: deleted data stays in free " +
  "pages until a VACUUM, in the Raft log until POST /snapshot?purge, and in the history";

function infoOf(statement: Statement): StatementInfo | undefined {
  return statement.userData as StatementInfo | undefined;
}

/**
 * A reusable internal statement. Every run bypasses the authorizer, because SQLite may recompile
 * the statement, and so consult the authorizer, on any run.
 */
export class InternalStatement {
  readonly #prepare: () => Statement;
  readonly #authorizer: SqlAuthorizer;
  #prepared: Statement | undefined;

  constructor(prepare: () => Statement, authorizer: SqlAuthorizer) {
    this.#prepare = prepare;
    this.#authorizer = authorizer;
  }

  get #statement(): Statement {
    return this.#prepared ??= this.#prepare();
  }

  /** Binds, runs to the end, resets. @throws {SqliteError} */
  run(...values: readonly BindValue[]): void {
    this.#authorizer.isTrusted = true;
    try {
      if (values.length > 0) this.#statement.bindAll(values);
      this.#statement.run();
    } finally {
      this.#authorizer.isTrusted = false;
    }
  }

  /** Returns the number in the only result row. @throws {SqliteError} */
  number(): number {
    this.#authorizer.isTrusted = true;
    try {
      assert(this.#statement.step(), "InternalStatement: no row");
      return this.#statement.columnReal(0);
    } finally {
      this.#prepared?.reset();
      this.#authorizer.isTrusted = false;
    }
  }

  /** Binds, reads all rows, resets. @throws {SqliteError} */
  rows(...values: readonly BindValue[]): ReadValue[][] {
    this.#authorizer.isTrusted = true;
    try {
      return this.#statement.all(...values);
    } finally {
      this.#authorizer.isTrusted = false;
    }
  }
}

export class SqlSession {
  /** The id under which the costs of its statements are counted. */
  readonly database: number;
  readonly connection: Connection;
  readonly authorizer: SqlAuthorizer;
  readonly cache: StatementCache;
  /**
   * Set when a statement that may change the schema is compiled, even unsuccessfully. Cleared by
   * the caller.
   */
  schemaTouched = false;
  /** Set instead for a statement that `isRepeatedCreate`. It counts as a write, but needs no reload. */
  createRepeated = false;
  /** What SQLite has. Set by connection_settings.ts. */
  hasStrictQuotes = false;
  readonly #isWriter: boolean;
  readonly #views: ViewCache;

  constructor(
    connection: Connection,
    options: {
      readonly isWriter: boolean;
      readonly database?: number | undefined;
      /** Defaults to `STATEMENTS_CACHED_MAX`. */
      readonly statementsCachedMax?: number | undefined;
    },
  ) {
    this.connection = connection;
    this.#isWriter = options.isWriter;
    this.database = options.database ?? DEFAULT_DATABASE;
    const { statementsCachedMax = STATEMENTS_CACHED_MAX } = options;
    this.cache = new StatementCache(connection, statementsCachedMax);
    this.authorizer = new SqlAuthorizer(connection, options);
    this.#views = new ViewCache(connection, () => this.reloadSchema());
    this.#limitParameters();
  }

  get rules(): ApplyRules {
    return applyRulesOf(this.authorizer.applyVersion);
  }

  /** Follows the SQL policy of an apply version (F3). The cache was filled under another. */
  useApplyVersion(version: number): void {
    if (version === this.authorizer.applyVersion) return;
    this.authorizer.applyVersion = version;
    this.cache.clear();
    this.#views.isStrict = undefined;
    const { hasAddedSql = false, hasLaterFunctions = false, hasVectorCodes = false } = this.rules;
    showLaterFunctions(this.connection, { isShown: hasLaterFunctions });
    showAddedSql(this.connection, { isShown: hasAddedSql });
    useVectorCodes(this.connection, { isUsed: hasVectorCodes });
    this.#limitParameters();
  }

  #limitParameters(): void {
    const { parameterCount = SQL_LIMITS.parameterCount } = this.rules;
    setLimits(this.connection, { parameterCount });
  }

  /** Compiles a statement that Dust runs in place of a client's. The caller must finalize it. */
  compileSubstitute(sql: string): Statement {
    const { statement } = this.compileNext(new SqlText(sql), 0);
    assert(statement !== undefined, "SqlSession.compileSubstitute: no statement");
    return statement;
  }

  /** Prepares an internal statement for reuse. */
  own(sql: string): InternalStatement {
    const statement = this.trusted(() => this.connection.prepare(sql));
    return new InternalStatement(() => statement, this.authorizer);
  }

  /** Like `own`, for a statement that many connections never run. Its first run prepares it. */
  ownLazily(sql: string): InternalStatement {
    return new InternalStatement(() => this.connection.prepare(sql), this.authorizer);
  }

  /** Runs `work` with the authorizer bypassed, for internal statements. */
  trusted<T>(work: () => T): T {
    const { isTrusted } = this.authorizer;
    this.authorizer.isTrusted = true;
    try {
      return work();
    } finally {
      this.authorizer.isTrusted = isTrusted;
    }
  }

  /**
   * Forces a schema reload (Q5). Rolling back a CREATE makes SQLite discard its cached schema and
   * statistics. Names are tried until one is not in use by a client. Unlike a table, a view takes no
   * page from the freelist, which may be damaged (S7).
   */
  reloadSchema(): void {
    this.#views.onSchemaReloaded();
    this.trusted(() => {
      this.connection.exec("SAVEPOINT dust_reset");
      for (let attempt = 0;; attempt++) {
        const sql = `CREATE VIEW dust_reset_${attempt} AS SELECT 1`;
        if (sqlFailureOf(() => this.connection.exec(sql)) === undefined) break;
      }
      this.connection.exec("ROLLBACK TO dust_reset; RELEASE dust_reset");
    });
  }

  /** Returns the properties of a statement that this session compiled. */
  info(statement: Statement): StatementInfo {
    const info = infoOf(statement);
    if (info === undefined) throw new TypeError("SqlSession.facts: not one of its statements");
    return info;
  }

  /** Compiles the first statement of a string. @throws {SqliteError} @throws {StatementError} */
  compile(
    sql: string,
  ): {
    readonly statement: Statement | undefined;
    readonly tail: number;
    readonly isCached: boolean;
  } {
    let prepared: ReturnType<StatementCache["prepare"]>;
    try {
      prepared = this.#guarded(() => firstKeyword(sql), () => this.cache.prepare(sql));
    } catch (error) {
      return { ...this.#compileAlterColumn(error, () => sql), isCached: false };
    }
    const { statement, tail } = prepared;
    if (statement === undefined) return prepared;
    const info = infoOf(statement) ??
      this.#learn(statement, isRestEmpty(sql, tail));
    const isReadersPragma = info.pragma !== undefined && !this.#isWriter;
    if (info.touchesSchema) this.#touch(info);
    else if (statement.explain === 0 && !isReadersPragma) return prepared;
    if (!prepared.isCached) return prepared;
    // Do not cache these. Whether DROP ... IF EXISTS writes is determined at compile time and is
    // stale on the next run, so the result would depend on the cache. EXPLAIN does not notice a
    // schema change either, and would read table names from memory that SQLite has freed.
    // Nor does a pragma such as index_list, if a reader has compiled it without knowing the table.
    this.cache.release(sql);
    return { statement, tail, isCached: false };
  }

  /** Checks that the first statement compiles now, bypassing the cache. @throws like `compile` */
  checkCompiles(sql: string): void {
    this.#guarded(() => firstKeyword(sql), () => this.connection.prepareNext(new SqlText(sql), 0))
      .statement?.finalize();
  }

  /** Compiles the statement at byte `from`. @throws {SqliteError} @throws {StatementError} */
  compileNext(
    text: SqlText,
    from: number,
  ): { readonly statement: Statement | undefined; readonly tail: number } {
    const rest = (): Uint8Array => text.bytes.subarray(from, text.sizeBytes);
    let prepared: Prepared;
    try {
      prepared = this.#guarded(
        () => firstKeywordOf(rest()),
        () => this.connection.prepareNext(text, from),
      );
    } catch (error) {
      const { statement, tail } = this.#compileAlterColumn(error, () => UTF8.decode(rest()));
      return { statement, tail: from + tail };
    }
    if (prepared.statement === undefined) return prepared;
    // A script often ends with a line break, which must not hide a useless temporary object or pragma.
    const mayBeUseless = this.authorizer.createsTemporary ||
      this.rules.hasRequestKeys === true && this.#pragmaName !== undefined;
    const isLast = prepared.tail >= text.sizeBytes || mayBeUseless &&
        firstKeywordOf(text.bytes.subarray(prepared.tail, text.sizeBytes)) === "";
    const info = this.#learn(prepared.statement, isLast);
    if (info.touchesSchema) this.#touch(info);
    return prepared;
  }

  #touch({ isRepeatedCreate }: StatementInfo): void {
    if (isRepeatedCreate === true) this.createRepeated = true;
    else this.schemaTouched = true;
  }

  /**
   * Called when SQLite has rejected a statement, which may be libSQL's ALTER COLUMN.
   * @throws `error` if it is not.
   */
  #compileAlterColumn(error: unknown, sqlOf: () => string): Prepared {
    const isCandidate = applyRulesOf(this.authorizer.applyVersion).hasAlterColumn &&
      error instanceof SqliteError &&
      /^near "to": syntax error/i.test(error.message);
    const sql = isCandidate ? sqlOf() : "";
    const parsed = parseAlterColumn(sql);
    if (parsed === undefined) throw error;
    const own = sql.slice(0, parsed.length);
    if (own.toLowerCase().includes(SYSTEM_TABLE_PREFIX)) throw new StatementError("not authorized");
    const statement = this.trusted(() => this.connection.prepare(PLACEHOLDER));
    statement.userData = {
      ...{ keyword: "ALTER", isDml: false, touchesSchema: true, alterColumn: parsed.alter },
      ...{ control: undefined, pragma: undefined, parameters: undefined, shape: undefined },
      ...{ createsTemporary: false, listsTables: false, writtenTables: new Set<string>() },
      isOnlyStatement: isBlank(sql.slice(parsed.length)),
    } satisfies StatementInfo;
    return { statement, tail: Buffer.byteLength(own) };
  }

  #guarded<T>(findKeyword: () => string, compile: () => T): T {
    const { authorizer, rules, hasStrictQuotes: isStrict } = this;
    if (!rules.checksQuotes && rules.isolatesQuotes && isStrict !== this.#views.isStrict) {
      this.trusted(() => this.#views.reset({ isStrict }));
    }
    let keyword: string | undefined;
    authorizer.control = undefined;
    authorizer.pragma = undefined;
    authorizer.deniedPragma = undefined;
    authorizer.touchesStatistics = false;
    authorizer.isPastExistenceCheck = false;
    authorizer.createsTemporary = false;
    authorizer.listsTables = false;
    authorizer.readsChanges = false;
    authorizer.writtenTables = new Set();
    authorizer.assignedColumns = [];
    // Memoized: needed for every reference to certain columns, and a statement can have a million
    // of those after megabytes of comment.
    authorizer.keyword = () => keyword ??= findKeyword();
    authorizer.isCompiling = true;
    try {
      return compile();
    } catch (error) {
      if (!HARMLESS.has(authorizer.keyword())) this.schemaTouched = true;
      const { deniedPragma } = this.authorizer;
      if (rules.namesDeniedPragmas && isDenied(error) && deniedPragma !== undefined) {
        throw pragmaRefusal(deniedPragma.toLowerCase(), error);
      }
      // SQL that contains NUL is an ordinary statement error.
      const isRefused = isCode(error, "bad_request");
      throw isRefused ? new StatementError(error.message, { cause: error }) : error;
    } finally {
      authorizer.isCompiling = false;
    }
  }

  get #pragmaName(): string | undefined {
    return this.authorizer.pragma?.name;
  }

  #learn(statement: Statement, isOnlyStatement: boolean): StatementInfo {
    const { sql } = statement;
    const keyword = firstKeyword(sql);
    const { control, pragma, touchesStatistics, createsTemporary, listsTables } = this.authorizer;
    const touchesSchema = touchesStatistics || !HARMLESS.has(keyword);
    const info: StatementInfo = {
      keyword,
      isDml: DML_KEYWORDS.has(keyword) && !statement.isReadonly,
      touchesSchema,
      isRepeatedCreate: keyword === "CREATE" && !this.authorizer.isPastExistenceCheck,
      isOfConsole: sql.startsWith(UNCOUNTED),
      control,
      pragma: keyword === "PRAGMA" ? pragma : undefined,
      createsTemporary: createsTemporary && keyword === "CREATE",
      listsTables,
      readsChanges: this.authorizer.readsChanges,
      showsForeignKeys: keyword === "EXPLAIN" || statement.isReadonly && /foreign_keys/i.test(sql),
      writtenTables: this.authorizer.writtenTables,
      assignedColumns: this.authorizer.assignedColumns,
      isOnlyStatement,
      parameters: undefined,
      shape: undefined,
    };
    // System table protection (Q7): SQL stored in the schema must not even mention a system table.
    if (touchesSchema && sql.toLowerCase().includes(SYSTEM_TABLE_PREFIX)) {
      throw new StatementError("not authorized");
    }
    statement.userData = info;
    return info;
  }
}

function pragmaRefusal(name: string, cause: unknown): StatementError {
  if (name === "secure_delete") return new StatementError(SECURE_DELETE_MESSAGE, { cause });
  const message = `not authorized: Dust does not support this use of PRAGMA ${name}`;
  return new StatementError(message, { cause, code: ResultCode.AUTH });
}

function isDenied(error: unknown): boolean {
  return error instanceof SqliteError && error.extendedCode === ResultCode.AUTH;
}

function isRestEmpty(sql: string, tail: number): boolean {
  // The tail counts bytes.
  if (tail === Buffer.byteLength(sql)) return true;
  return isBlank(sql.slice(new TextEncoder().encodeInto(sql, new Uint8Array(tail)).read));
}
