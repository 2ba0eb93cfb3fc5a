/**
 * Dumps a database as SQL text that recreates it in one transaction: first the tables with their
 * rows, then indexes, views and triggers. The dump loads into Dust, rqlite and the SQLite shell.
 *
 * Virtual tables are created and filled through their public interface, because a write may not
 * change shadow tables. Some cannot be recreated that way, such as a contentless full-text index.
 * Those are dumped verbatim, as the SQLite shell does: their shadow tables as ordinary tables, and
 * their row of the schema table. Dust's system tables are removed beforehand (user_copy.ts).
 */
import { Buffer } from "node:buffer";
import { OperatingError } from "../../../base/errors/errors.ts";
import { quoteName } from "../../../base/names/quote_name.ts";
import { allTokensOf, tokensOf, unquote } from "../../../base/sql_text/tokenizer.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { sqlFailureOf, SqliteError } from "../../../sqlite/errors.ts";
import { setProgressHandler } from "../../../sqlite/hooks/progress_handler.ts";
import {
  SOFT_LIMIT_STEPS_DEFAULT,
  SQL_LIMITS,
} from "../../shared/determinism/replicated_limits.ts";
import { PROGRESS_STEPS } from "../../shared/limits.ts";
import { rowidName } from "../../shared/schema/rowid_name.ts";
import { literalOf, textLiteral } from "../../shared/schema/sql_literal.ts";
import {
  allTables,
  columnsOf,
  contentOption,
  declaredColumns,
  extensionShadows,
  FULL_TEXT,
  hasTable,
  HIDDEN,
  isInTable,
  moduleOf,
  SHADOWS,
  shadowsOf,
  SPATIAL,
  type Table,
} from "../../shared/schema/table_schema.ts";
import { withoutCodesMark } from "../files/vector_indexes.ts";
import { dumpRows, type Rows } from "./dump_rows.ts";

/**
 * VM step budget for comparing full-text indexes with the views that they index, which may be
 * infinite. They share one budget, because a single log entry may fill all these indexes.
 */
const VIEWS_PROBE_STEPS = SOFT_LIMIT_STEPS_DEFAULT;

/** Errors for a virtual table that needs code of the application from which the file came. */
const MISSING_CODE = /^(?:no such (?:module|tokenizer)|unknown tokenizer)/;

const RANDOM_FUNCTION = /^random(?:blob)?$/i;

const MISSING_FUNCTION = /^(?:no such|unknown) (?:function|collation)/;

/** The default of `application_id` and `user_version`, which need not be dumped. */
const NOT_SET = 0;

/** Pieces of SQL. Those with rows are in UTF-8. */
type Dump = Generator<string | Uint8Array>;

export interface DumpOptions {
  /** Names of tables; empty for all. */
  readonly tables: readonly string[];
}

/** A dump is wrapped in a transaction, so that it loads atomically. */
export const DUMP_HEAD = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n";
export const DUMP_END = "COMMIT;\n";

/**
 * Dumps a whole database, or selected tables with their indexes and triggers.
 * The connection must be read-write, although nothing is
 * changed, and is good for nothing else afterward.
 * @throws {OperatingError} `bad_request` for an unknown table, or one that could not be loaded again.
 */
export function* dumpDatabase(connection: Connection, { tables }: DumpOptions): Dump {
  const wanted = tables.length === 0
    ? undefined
    : new Set(tables.map((name) => storedName(connection, name)));
  const isWanted = (name: string): boolean => wanted?.has(name) ?? true;
  const all = allTables(connection);
  const verbatim = verbatimTables(connection, all.filter(({ name }) => isWanted(name)));
  const shadows = new Set(all.flatMap((table) => shadowsOf(connection, table)));
  const copied = new Set(verbatim.flatMap((table) => verbatimShadows(table, all)));
  const written = all.filter((table) =>
    (copied.has(table.name) || isWanted(table.name) && !shadows.has(table.name)) &&
    !verbatim.includes(table)
  );
  assertLoadable(connection, written);
  yield DUMP_HEAD;
  if (wanted === undefined) yield* versions(connection);
  for (const table of written) {
    if (contentOption(table) === undefined) yield* dumpTable(connection, table);
  }
  yield* declarations(verbatim);
  yield* sequences(connection, isWanted);
  if (wanted === undefined) yield* statistics(connection);
  const rest = restOfSchema(connection).filter(({ table }) => isWanted(table));
  for (const { type, sql } of rest) if (type !== "trigger") yield terminated(withoutCodesMark(sql));
  yield* externalContentIndexes(connection, written);
  // Triggers come last, so that they do not fire for the restored rows.
  for (const { type, sql } of rest) if (type === "trigger") yield terminated(sql);
  yield DUMP_END;
}

/** A loaded file may have tables and indexes that only its application can create. */
function assertLoadable(connection: Connection, tables: readonly Table[]): void {
  using empty = Connection.open(connection.library, { path: ":memory:", mode: "create" });
  for (const { name, sql } of tables) {
    try {
      empty.prepare(sql).finalize();
      if (moduleOf({ sql }) !== undefined) continue;
      for (const [, index] of connection.query(`PRAGMA main.index_list(${quoteName(name)})`)) {
        connection.prepare(`REINDEX main.${quoteName(String(index))}`).finalize();
      }
    } catch (error) {
      if (!(error instanceof SqliteError) || !MISSING_FUNCTION.test(error.message)) throw error;
      throw new OperatingError(
        "bad_request",
        `Cannot write table ${name} as SQL that loads again (${error.message}): back up the database as a file`,
      );
    }
  }
}

/** The spelling that the schema has for the name of a table or view. */
function storedName(connection: Connection, name: string): string {
  const sql =
    "SELECT name FROM sqlite_schema WHERE name=? COLLATE NOCASE AND type IN ('table', 'view')";
  const [[stored] = []] = connection.query(sql, name);
  if (stored !== undefined) return String(stored);
  throw new OperatingError("bad_request", `Cannot back up: no such table: ${name}`);
}

/**
 * Terminates a schema statement. SQLite stores a trailing comment with the statement, and that
 * comment would swallow the semicolon.
 */
export function terminated(sql: string): string {
  let last = "";
  for (const { text } of allTokensOf(`${sql};`)) last = text;
  if (last.startsWith("--")) return `${sql}\n;\n`;
  return last.startsWith("/*") ? `${sql}*/;\n` : `${sql};\n`;
}

/** Dumps the two user-defined header fields, in which migration tools record their progress. */
function* versions(connection: Connection): Generator<string> {
  for (const name of ["application_id", "user_version"]) {
    const [[value] = []] = connection.query(`PRAGMA ${name}`);
    if (value !== NOT_SET) yield `PRAGMA ${name}=${value};\n`;
  }
}

function* dumpTable(connection: Connection, table: Table): Dump {
  yield terminated(table.sql);
  const module = moduleOf(table);
  if (module === undefined) {
    const isUnchecked = failsCheck(connection, table);
    if (isUnchecked) yield "PRAGMA ignore_check_constraints=ON;\n";
    const rowid = neededRowid(connection, table.name);
    yield* dumpRows(connection, ordinaryRows(connection, table.name, rowid));
    if (isUnchecked) yield "PRAGMA ignore_check_constraints=OFF;\n";
  } else if (SPATIAL.test(module)) {
    yield* dumpRows(connection, spatialRows(connection, { name: table.name, module }));
  } else if (FULL_TEXT.test(module)) yield* dumpFullText(connection, table);
  // A virtual table without shadow tables only exposes data held elsewhere.
  else if (extensionShadows(connection, table).length > 0) {
    yield* dumpRows(
      connection,
      namedRows(table.name, visibleColumns(connection, table.name)),
    );
  }
}

/** Whether a row may fail a CHECK constraint, because it was ignored then, or depends on chance. */
function failsCheck(connection: Connection, { name, sql }: Table): boolean {
  let clause: string | undefined;
  let hasCheck = false;
  for (const { kind, key, text } of tokensOf(sql)) {
    // Elsewhere in a table's definition, only a DEFAULT can call these functions.
    if (key === "CHECK" || key === "DEFAULT") clause = key;
    if (clause !== "CHECK") continue;
    hasCheck = true;
    if (kind !== "string" && RANDOM_FUNCTION.test(unquote(text))) return true;
  }
  if (!hasCheck) return false;
  return !succeeds(() => {
    using findings = connection.prepare(`PRAGMA main.quick_check(${quoteName(name)})`);
    return findings.step() && findings.columnText(0) === "ok";
  });
}

/** A name for the table's rowid, unless inserting the rows in order gives them the same ones. */
function neededRowid(connection: Connection, table: string): string | undefined {
  const columns = columnsOf(connection, table);
  const hasKeyIndex = connection.query(`PRAGMA main.index_list(${quoteName(table)})`)
    .some(([, , , origin]) => origin === "pk");
  const isShown = columns.some(({ isKey }) => isKey) && !hasKeyIndex;
  // At the column limit the rowid does not fit into a result, so these rows get new rowids.
  const isFull = columns.length >= SQL_LIMITS.columnCount;
  if (isShown || isFull) return undefined;
  const rowid = rowidName(connection, table, columns.map(({ name }) => name));
  if (rowid === undefined) return undefined;
  const [[hasGaps] = []] = connection.query(
    `SELECT min(${rowid})<>1 OR max(${rowid})<>count(*) FROM ${quoteName(table)} NOT INDEXED`,
  );
  return hasGaps === 1 ? rowid : undefined;
}

/**
 * Generated columns are omitted. NOT INDEXED prevents a covering index from reordering the rows.
 */
function ordinaryRows(connection: Connection, table: string, rowid?: string): Rows {
  const all = columnsOf(connection, table);
  const stored = all.filter(({ hidden }) => hidden === HIDDEN.no).map(({ name }) =>
    quoteName(name)
  );
  const isPlain = stored.length === all.length && rowid === undefined;
  if (rowid !== undefined) stored.unshift(rowid);
  const list = isPlain ? "" : `(${stored.join(",")})`;
  return {
    select: `SELECT ${stored.join(",")} FROM ${quoteName(table)} NOT INDEXED`,
    insert: `INSERT INTO ${quoteName(table)}${list} VALUES(`,
  };
}

function visibleColumns(connection: Connection, table: string): readonly string[] {
  return columnsOf(connection, table).filter(({ hidden }) => hidden === HIDDEN.no)
    .map(({ name }) => name);
}

/** An R-Tree's key is its first column. A Geopoly table has no key column and needs its rowid. */
function spatialRows(
  connection: Connection,
  { name: table, module }: { readonly name: string; readonly module: string },
): Rows {
  const columns = columnsOf(connection, table).map(({ name }) => name);
  const rowid = module === "geopoly" ? rowidName(connection, table, columns) : undefined;
  return namedRows(table, rowid === undefined ? columns : [rowid, ...columns]);
}

function namedRows(table: string, columns: readonly string[]): Rows {
  const list = columns.map(quoteName).join(",");
  const name = quoteName(table);
  return { select: `SELECT ${list} FROM ${name}`, insert: `INSERT INTO ${name}(${list}) VALUES(` };
}

/** The statements that restore the options of an FTS5 index, such as its ranking function. */
export function dumpSettings(connection: Connection, table: Table): string {
  if (moduleOf(table) !== "fts5") return "";
  const quoted = quoteName(table.name);
  return Buffer.concat([...dumpRows(connection, {
    select: `SELECT k, v FROM ${quoteName(`${table.name}_config`)} WHERE k<>'version'`,
    insert: `INSERT INTO ${quoted}(${quoted},"rank") VALUES(`,
  })]).toString();
}

function* dumpFullText(connection: Connection, table: Table): Dump {
  const { name } = table;
  yield dumpSettings(connection, table);
  // External content: `externalContentIndexes` fills the index.
  if (contentOption(table) !== undefined) return;
  yield* dumpRows(connection, namedRows(name, ["rowid", ...declaredColumns(connection, name)]));
}

/**
 * The virtual tables that statements cannot recreate: those that need missing code, and full-text
 * indexes without content or out of sync with it.
 */
function verbatimTables(connection: Connection, tables: readonly Table[]): readonly Table[] {
  let stepsLeft = VIEWS_PROBE_STEPS;
  let isCounting = false;
  setProgressHandler(
    connection,
    PROGRESS_STEPS,
    () => !isCounting || (stepsLeft -= PROGRESS_STEPS) > 0,
  );
  return tables.filter((table) => {
    if (moduleOf(table) === undefined) return false;
    const content = contentOption(table);
    if (content === undefined) return needsMissingCode(connection, table);
    if (content === "") return true;
    isCounting = !isInTable(connection, table);
    const isVerbatim = !isInSync(connection, table);
    isCounting = false;
    return isVerbatim;
  });
}

/** Whether a full-text index agrees with its external content. */
export function isInSync(connection: Connection, table: Table): boolean {
  const name = quoteName(table.name);
  const check = moduleOf(table) === "fts5"
    ? `INSERT INTO ${name}(${name},"rank") VALUES('integrity-check',1)`
    : `INSERT INTO ${name}(${name}) VALUES('integrity-check')`;
  return succeeds(() => connection.query(check).length === 0);
}

function needsMissingCode({ library }: Connection, { sql }: Table): boolean {
  using empty = Connection.open(library, { path: ":memory:", mode: "create" });
  return MISSING_CODE.test(sqlFailureOf(() => empty.exec(sql))?.message ?? "");
}

/** The tables that may hold a virtual table's data. For an unknown module only the names tell. */
function verbatimShadows(table: Table, all: readonly Table[]): readonly string[] {
  const [, suffixes] = SHADOWS.find(([pattern]) => pattern.test(moduleOf(table) ?? "")) ?? [];
  const prefix = `${table.name}_`;
  return all.map(({ name }) => name).filter((name) =>
    name.startsWith(prefix) && (suffixes?.includes(name.slice(prefix.length)) ?? true)
  );
}

/** Declares virtual tables whose shadow tables exist already. RESET makes SQLite see them. */
function* declarations(tables: readonly Table[]): Generator<string> {
  if (tables.length === 0) return;
  yield "PRAGMA writable_schema=ON;\n";
  for (const { name, sql } of tables) {
    const values = `'table',${textLiteral(name)},${textLiteral(name)},0,${textLiteral(sql)}`;
    yield `INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql) VALUES(${values});\n`;
  }
  yield "PRAGMA writable_schema=RESET;\n";
}

/**
 * Dumps the full-text indexes that have external content. They must follow their content, which may
 * be a view, because some take their columns from it.
 */
function* externalContentIndexes(
  connection: Connection,
  tables: readonly Table[],
): Dump {
  const indexes = tables.filter((table) => contentOption(table) !== undefined);
  for (const table of indexes) yield* dumpTable(connection, table);
  // Fill after all are created: the content of one index can be a view over another.
  for (const table of indexes) yield fillStatement(connection, table);
}

/**
 * The statement that fills an external-content index. FTS5 refuses to 'rebuild' from a view or a
 * virtual table, which might read another virtual table, so those rows are inserted explicitly.
 */
export function fillStatement(connection: Connection, table: Table): string {
  const name = quoteName(table.name);
  if (isInTable(connection, table) || moduleOf(table) !== "fts5") {
    return `INSERT INTO ${name}(${name}) VALUES('rebuild');\n`;
  }
  const columns = ["rowid", ...declaredColumns(connection, table.name).map(quoteName)].join(",");
  return `INSERT INTO ${name}(${columns}) SELECT ${columns} FROM ${name};\n`;
}

/** The result of `test`; false if user SQL makes it fail or exceed its step budget. */
function succeeds(test: () => boolean): boolean {
  try {
    return test();
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    if (error.class === "interrupted" || error.class === "result") return false;
    throw error;
  }
}

/**
 * Dumps the AUTOINCREMENT counters, which may be ahead of the rows. Counters of tables that are not
 * in the dump are left unchanged.
 */
function* sequences(
  connection: Connection,
  isWanted: (name: string) => boolean,
): Generator<string> {
  if (!hasTable(connection, "sqlite_sequence")) return;
  using rows = connection.prepare("SELECT name, seq FROM sqlite_sequence");
  while (rows.step()) {
    if (!isWanted(rows.columnText(0))) continue;
    // Quote both values: clients can store anything here, including text that would inject SQL.
    const [name, sequence] = [literalOf(rows, 0), literalOf(rows, 1)];
    yield `DELETE FROM "sqlite_sequence" WHERE name=${name};\n`;
    yield `INSERT INTO "sqlite_sequence" VALUES(${name},${sequence});\n`;
  }
}

/** Dumps the ANALYZE statistics, so that query plans stay the same. */
function* statistics(connection: Connection): Dump {
  if (!hasTable(connection, "sqlite_stat1")) return;
  yield 'ANALYZE "sqlite_master";\n';
  yield* dumpRows(connection, ordinaryRows(connection, "sqlite_stat1"));
}

/** Indexes, views and triggers, in dependency order. */
function restOfSchema(
  connection: Connection,
): readonly { readonly type: string; readonly table: string; readonly sql: string }[] {
  return connection.query(
    `SELECT type, tbl_name, sql FROM sqlite_schema
      WHERE type IN ('index', 'view', 'trigger') AND sql NOT NULL
      ORDER BY CASE type WHEN 'index' THEN 1 WHEN 'view' THEN 2 ELSE 3 END, rowid`,
  ).map(([type, table, sql]) => ({
    type: String(type),
    table: String(table),
    sql: String(sql),
  }));
}
