/**
 * Implements libSQL's `ALTER TABLE t ALTER COLUMN c TO definition` by replacing the column's text in
 * the schema. Unlike libSQL, it then brings the existing rows in line, and fails if they break the
 * new definition: SQLite's integrity check would report such a table as corrupt.
 *
 * The error messages are results, so they must not change.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import {
  type AlterColumn,
  bodyAt,
  type ColumnDefinition,
  findColumn,
} from "../../sql/alter_column_syntax.ts";
import type { SqlSession } from "../../sql/sql_session.ts";
import { StatementError } from "../../sql/statement_error.ts";
import { Interruption, WHOLE_ENTRY } from "./interruption.ts";
import { foreignKeyViolation } from "./savepoints.ts";
import type { WriterContext } from "./writer_context.ts";

/**
 * These keywords determine which b-trees the table has and what they store, which must not change.
 */
const STRUCTURAL_WORDS = ["PRIMARY", "UNIQUE", "AUTOINCREMENT", "DESC"];

/** What SQLite reports of a column. */
interface Column {
  readonly name: string;
  readonly position: number;
  readonly type: string;
  readonly defaultValue: unknown;
  readonly isKey: boolean;
}

/** Runs an ALTER COLUMN atomically. @throws {SqliteError|StatementError} like any statement. */
export function runAlterColumn(
  context: Pick<WriterContext, "session" | "savepoints" | "settings">,
  alter: AlterColumn,
): void {
  const { session, savepoints, settings } = context;
  const { connection } = session;
  session.schemaTouched = true;
  savepoints.open("alter");
  // Rewriting a row must have no effect but on the row.
  setSwitches(connection, { triggers: false, foreignKeys: false });
  try {
    session.trusted(() => change(session, alter));
  } catch (error) {
    if (error instanceof SqliteError && error.class !== "result") throw error;
    if (connection.isAutocommit && error instanceof Error) {
      const counters = { code: undefined, lastInsertRowid: 0, changes: 0 };
      const failure = { statement: WHOLE_ENTRY, message: error.message, ...counters };
      throw new Interruption({ kind: "rolled_back", failure });
    }
    savepoints.rollback("alter");
    throw error;
  } finally {
    setSwitches(connection, { triggers: true, foreignKeys: settings.foreignKeys });
  }
  savepoints.release("alter");
}

function change(session: SqlSession, alter: AlterColumn): void {
  const { connection } = session;
  const { definition } = alter;
  const table = findTable(session, alter);
  const target = `main.${quoteName(table)}`;
  const before = columnOf(session, table, alter.column);
  if (before.name !== definition.name) {
    const names = `${quoteName(before.name)} TO ${quoteName(definition.name)}`;
    connection.exec(`ALTER TABLE ${target} RENAME COLUMN ${names}`);
  }
  const oldSql = createSqlOf(session, table);
  const old = findColumn(oldSql, before.position);
  assertSameStructure(old, definition);
  const newSql = oldSql.slice(0, old.from) + definition.text + oldSql.slice(old.to);
  // A schema that SQLite cannot parse would make the database unreadable.
  const probe = `CREATE TABLE temp.${quoteName(table)}${newSql.slice(bodyAt(newSql))}`;
  connection.prepare(probe).finalize();
  const column = quoteName(definition.name);
  const rewriteRows = (): void =>
    connection.exec(`UPDATE OR ABORT ${target} SET ${column}=${column}`);

  writeSchema(session, table, newSql);
  const after = columnOf(session, table, definition.name);
  const isRetyped = after.type !== before.type;
  const hasCollation = [old, definition].some(({ words }) => words.includes("COLLATE"));
  if (before.isKey && (isRetyped || hasCollation)) {
    throw refused("cannot change the type or collation of a PRIMARY KEY column");
  }
  if (isRetyped || after.defaultValue !== before.defaultValue) {
    // Rows from before an ADD COLUMN do not store the column, and would show the new default.
    writeSchema(session, table, oldSql);
    rewriteRows();
    writeSchema(session, table, newSql);
  }
  if (isRetyped || hasCollation) {
    connection.exec(`REINDEX ${target}`);
    rewriteRows();
  }
  assertRowsFit(session, table, definition);
}

/** @returns the table's name as the schema stores it. */
function findTable({ connection }: SqlSession, { schema = "main", table }: AlterColumn): string {
  const found = connection.query("SELECT schema, name, type FROM pragma_table_list(?)", table);
  const [, name, type] = found.find(([each]) => each === schema.toLowerCase()) ?? [];
  if (found.some(([each]) => each === "temp")) {
    throw refused("cannot alter a column of a temporary table");
  }
  if (typeof name !== "string") throw refused(`no such table: ${table}`);
  if (type !== "table" || /^sqlite_/i.test(name)) throw refused(`table ${name} may not be altered`);
  // SQLite runs temporary triggers even while triggers are switched off.
  const triggers = "SELECT 1 FROM temp.sqlite_schema WHERE tbl_name=? COLLATE NOCASE";
  if (connection.query(triggers, name).length > 0) {
    throw refused("cannot alter a column of a table that has a temporary trigger");
  }
  return name;
}

function createSqlOf({ connection }: SqlSession, table: string): string {
  const query = "SELECT sql FROM main.sqlite_schema WHERE type='table' AND name=?";
  return String(connection.query(query, table)[0]?.[0]);
}

function columnOf({ connection }: SqlSession, table: string, name: string): Column {
  const [row] = connection.query(
    `SELECT name, cid, upper(type), dflt_value, pk FROM pragma_table_xinfo(?, 'main')
      WHERE name=? COLLATE NOCASE`,
    table,
    name,
  );
  if (row === undefined) throw refused(`no such column: "${name}"`);
  const [own, position, type, defaultValue, key] = row;
  const isKey = key !== 0;
  return { name: String(own), position: Number(position), type: String(type), defaultValue, isKey };
}

function assertSameStructure(old: ColumnDefinition, next: ColumnDefinition): void {
  if (old.words.includes("AS") || next.words.includes("AS")) {
    throw refused("cannot alter a generated column: drop it and add it again");
  }
  const structureOf = ({ words }: ColumnDefinition): string =>
    words.filter((word) => STRUCTURAL_WORDS.includes(word)).join();
  if (structureOf(old) === structureOf(next)) return;
  throw refused(
    "ALTER COLUMN cannot add or remove PRIMARY KEY or UNIQUE: repeat them in the new definition, " +
      "or use an index or a new table",
  );
}

function writeSchema(session: SqlSession, table: string, sql: string): void {
  const { connection } = session;
  const [[version] = []] = connection.query("PRAGMA main.schema_version");
  setSwitches(connection, { defensive: false, writableSchema: true });
  try {
    connection.query(
      "UPDATE main.sqlite_schema SET sql=? WHERE type='table' AND name=?",
      sql,
      table,
    );
    // This is what makes other connections read the schema again.
    connection.exec(`PRAGMA main.schema_version=${Number(version) + 1}`);
  } finally {
    setSwitches(connection, { defensive: true, writableSchema: false });
  }
  session.reloadSchema();
}

function assertRowsFit(
  { connection }: SqlSession,
  table: string,
  { name, words }: ColumnDefinition,
): void {
  const [[problem] = []] = connection.query(`PRAGMA main.quick_check(${quoteName(table)})`);
  if (problem !== "ok") {
    const message = `existing rows break the new definition of column ${name}: ${problem}`;
    throw new StatementError(message, { code: ResultCode.CONSTRAINT });
  }
  if (!words.includes("REFERENCES")) return;
  const orphans = connection.query(
    `SELECT 1 FROM pragma_foreign_key_check(?1, 'main') WHERE fkid IN
      (SELECT id FROM pragma_foreign_key_list(?1, 'main') WHERE "from"=?2 COLLATE NOCASE) LIMIT 1`,
    table,
    name,
  );
  if (orphans.length > 0) throw foreignKeyViolation();
}

function refused(message: string): StatementError {
  return new StatementError(message, { code: ResultCode.ERROR });
}
