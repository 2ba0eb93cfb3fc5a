/**
 * Vector indexes in files that leave or enter Dust. Within Dust they have codes or no entries
 * (sqlite/build/added_sql/vector_index.c). A backup has no codes, which an earlier release would delete.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { unlessSqlFails } from "../../../sqlite/errors.ts";
import { createFunction } from "../../../sqlite/hooks/functions.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { SqlText } from "../../../sqlite/sql_text.ts";
import { installDeterministicMath } from "../../shared/determinism/deterministic_functions.ts";
import { textLiteral } from "../../shared/schema/sql_literal.ts";

const PLAIN = "CREATE INDEX ";
const MARKED = `${PLAIN}/*codes 1*/ `;

const INDEXES = `SELECT name, sql FROM sqlite_schema
  WHERE type='index' AND instr(lower(sql), 'libsql_vector_idx')`;

/** The stored SQL of any object, as its client wrote it. */
export function withoutCodesMark(sql: string): string {
  return sql.startsWith(MARKED) ? PLAIN + sql.slice(MARKED.length) : sql;
}

/**
 * Gives each vector index of a backup an entry for each row. Plain SQLite takes it for an ordinary
 * index, and would otherwise count no rows.
 */
export function fillVectorIndexes(library: Library, path: string): void {
  using connection = Connection.open(library, { path, mode: "readwrite" });
  // Must come before the schema is read. The library then treats them as ordinary indexes too.
  const key = { name: "libsql_vector_idx", argumentCount: -1, deterministic: true };
  createFunction(connection, key, () => null);
  connection.exec("PRAGMA synchronous=OFF");
  removeMarks(connection);
  rebuildUnmarked(connection);
}

/**
 * Gives the vector indexes of a checked file their codes. Also drops the tables in
 * which libSQL keeps its own, which Dust would leave out of date.
 */
export function adoptVectorIndexes(
  connection: Connection,
): void {
  const tables = connection.query(`SELECT name FROM sqlite_schema WHERE type='table' AND name IN (
    SELECT name || '_shadow' FROM (${INDEXES}) UNION SELECT 'libsql_vector_meta_shadow')`);
  for (const [name] of tables) connection.exec(`DROP TABLE main.${quoteName(String(name))}`);
  rebuildUnmarked(connection);
  for (const { name, sql } of indexesOf(connection, { isMarked: false })) {
    const statistics = statisticsOf(connection, name);
    connection.exec(`SAVEPOINT codes; DROP INDEX main.${quoteName(name)}`);
    tryBuilding(connection, sql);
    const hasGot = indexesOf(connection, { isMarked: true }).some((each) => each.name === name);
    connection.exec(`${hasGot ? statistics : "ROLLBACK TO codes;"} RELEASE codes`);
  }
}

/** The SQL that inserts what ANALYZE has stored for the index, which DROP INDEX deletes. */
function statisticsOf(connection: Connection, index: string): string {
  const tables = connection.query("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat1'");
  return tables.length === 0 ? "" : connection.query(
    `SELECT format('INSERT INTO sqlite_stat1 VALUES(%Q, %Q, %Q);', tbl, idx, stat)
      FROM sqlite_stat1 WHERE idx = ${textLiteral(index)}`,
  ).join("");
}

function indexesOf(
  connection: Connection,
  { isMarked }: { readonly isMarked: boolean },
): readonly { readonly name: string; readonly sql: string }[] {
  return connection.query(INDEXES).map(([name, sql]) => ({ name: String(name), sql: String(sql) }))
    .filter(({ sql }) => sql.startsWith(MARKED) === isMarked);
}

function removeMarks(connection: Connection): void {
  for (const { name, sql } of indexesOf(connection, { isMarked: true })) {
    setSwitches(connection, { defensive: false, writableSchema: true });
    connection.query(
      "UPDATE sqlite_schema SET sql=? WHERE type='index' AND name=?",
      withoutCodesMark(sql),
      name,
    );
    connection.exec("PRAGMA writable_schema=RESET");
  }
}

function rebuildUnmarked(connection: Connection): void {
  installDeterministicMath(connection);
  for (const { name } of indexesOf(connection, { isMarked: false })) {
    tryBuilding(connection, `REINDEX main.${quoteName(name)}`);
  }
}

/** Runs only the first statement, as SQLite does with the SQL of a schema. */
function tryBuilding(connection: Connection, sql: string): void {
  // Its condition may need a function that Dust lacks. The file is usable without a rebuild.
  unlessSqlFails(() => {
    using statement = connection.prepareNext(new SqlText(sql), 0).statement;
    statement?.run();
  });
}
