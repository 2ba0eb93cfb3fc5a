/**
 * Replaces a UTF-16 database file by a UTF-8 one with the same content. SQLite cannot change a
 * file's encoding, nor attach a file with another one, so the rows are copied one by one. Shadow
 * tables are copied like any others: full-text indexes store their terms as UTF-8 in every file.
 */
import { renameSync } from "node:fs";
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { ValueType } from "../../../sqlite/values.ts";
import { rowidName } from "../../shared/schema/rowid_name.ts";
import { installDeterministicMath } from "../../shared/determinism/deterministic_functions.ts";
import { refusal } from "../files/database_check.ts";
import type { WorkFile } from "./work_file.ts";

/** The first two must be set before anything is written. */
const KEPT_PRAGMAS = ["page_size", "auto_vacuum", "application_id", "user_version"];

/** @throws {OperatingError} `bad_request` if the schema needs a missing function or collation. */
export function convertToUtf8(file: WorkFile): void {
  const converted = `${file.path}.utf8`;
  try {
    using source = file.open();
    using target = file.open(converted);
    copyDatabase(file, source, target);
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    throw refusal(`it cannot be converted from UTF-16 to UTF-8: ${error.message}`);
  }
  renameSync(converted, file.path);
}

function copyDatabase(file: WorkFile, source: Connection, target: Connection): void {
  for (const name of KEPT_PRAGMAS) {
    target.exec(`PRAGMA ${name}=${source.query(`PRAGMA ${name}`)[0]?.[0]}`);
  }
  installDeterministicMath(target);
  setSwitches(target, { writableSchema: true });
  target.exec("PRAGMA ignore_check_constraints=ON; BEGIN");
  const objects = (condition: string): readonly (readonly string[])[] =>
    source.query(
      `SELECT name, sql, type, tbl_name FROM sqlite_schema WHERE sql NOT NULL AND ${condition}
        ORDER BY name='sqlite_sequence', rowid`,
    ).map((row) => row.map(String));
  for (const [name = "", sql = ""] of objects("type='table' AND rootpage>0")) {
    // The first AUTOINCREMENT table has created sqlite_sequence, and the copied rows have filled it.
    const isThere = target.query("SELECT 1 FROM sqlite_schema WHERE name=?", name).length > 0;
    target.exec(isThere ? `DELETE FROM ${quoteName(name)}` : sql);
    copyRows(file, { source, target, table: name });
  }
  for (const [, sql = ""] of objects("type='index'")) target.exec(sql);
  for (const object of objects("coalesce(rootpage, 0)=0")) {
    target.query(
      "INSERT INTO sqlite_schema(name, sql, type, tbl_name, rootpage) VALUES(?, ?, ?, ?, 0)",
      ...object,
    );
  }
  target.exec("COMMIT");
}

function copyRows(
  file: WorkFile,
  { source, target, table }: {
    readonly source: Connection;
    readonly target: Connection;
    readonly table: string;
  },
): void {
  const name = quoteName(table);
  const columns = source.query(`PRAGMA main.table_xinfo(${name})`);
  const rowid = rowidName(source, table, columns.map(([, column]) => String(column)));
  const stored = columns.filter(([, , , , , , hidden]) => hidden === 0)
    .map(([, column]) => quoteName(String(column)));
  if (rowid !== undefined) stored.unshift(rowid);
  using rows = source.prepare(`SELECT ${stored} FROM ${name} NOT INDEXED`);
  using insert = target.prepare(`INSERT INTO ${name}(${stored}) VALUES(${stored.map(() => "?")})`);
  while (rows.step()) {
    for (let column = 0; column < stored.length; column++) copyValue(rows, insert, column);
    insert.run();
    file.poll();
  }
}

function copyValue(from: Statement, to: Statement, column: number): void {
  const type = from.columnType(column);
  if (type === ValueType.REAL) to.bindReal(column + 1, from.columnReal(column));
  else to.bindValue(column + 1, from.columnValue(column));
}
