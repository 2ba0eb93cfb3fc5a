/** What `dust migrate` reads from the database before it changes anything, from one snapshot. */
import { quoteName } from "../../base/names/quote_name.ts";
import { textLiteral } from "../../state_machine/shared/schema/sql_literal.ts";
import type { NodeConnection } from "../client/responses.ts";
import { LAYOUTS } from "./layouts/layouts.ts";
import type { RecordFormat, ToolRow } from "./layouts/record_formats.ts";
import { RECORDS } from "./migration_records.ts";
import { MigrationStream } from "./migration_stream.ts";

/** A table with the records of another tool. Its rows are read only if the format is known. */
export interface ToolTable {
  readonly name: string;
  readonly format: RecordFormat | undefined;
  readonly rows: readonly ToolRow[];
}

export interface DatabaseState {
  /** Of the applied migrations by name, oldest first. */
  readonly checksums: ReadonlyMap<string, string>;
  /** Whether it has no tables but Dust's and SQLite's. */
  readonly isEmpty: boolean;
  /** The CREATE statements of tables and triggers. */
  readonly schema: readonly string[];
  readonly filledTables: readonly string[];
  readonly toolTables: readonly ToolTable[];
}

/** Also matches the tables of tools that have no layout here, and most that a user has renamed. */
export const TOOL_TABLE =
  /(?:^|_)migrations?(?:$|_)|migrations?history|schema_?(?:version|history|revision)|^(?:goose_|alembic_version$|databasechangelog$|sequelizemeta$)/i;

/** @throws {ClientError} */
export async function readDatabaseState(client: NodeConnection): Promise<DatabaseState> {
  await using stream = new MigrationStream(client);
  await stream.run("BEGIN TRANSACTION READONLY");
  const objects = await stream.run(
    "SELECT name, sql FROM sqlite_schema WHERE type IN ('table', 'trigger') AND name NOT GLOB 'sqlite_*'",
  );
  const own = objects.filter(([name]) => name !== RECORDS);
  const records = own.length === objects.length
    ? []
    : await stream.run(`SELECT name, checksum FROM ${RECORDS} ORDER BY rowid`);
  const tables = own.filter(([, sql]) => sql?.startsWith("CREATE TABLE")).map(([name = ""]) =>
    name
  );
  const filledTables = await filledOf(tables, stream);
  const toolTables: ToolTable[] = [];
  for (const name of filledTables.filter((each) => TOOL_TABLE.test(each))) {
    toolTables.push(await readToolTable(name, stream));
  }
  return {
    checksums: new Map(records.map(([name = "", checksum = ""]) => [name, checksum])),
    isEmpty: own.length === 0,
    schema: own.map(([, sql = ""]) => sql),
    filledTables,
    toolTables,
  };
}

async function filledOf(tables: readonly string[], stream: MigrationStream): Promise<string[]> {
  if (tables.length === 0) return [];
  const tests = tables.map((name) => `(EXISTS(SELECT 1 FROM ${quoteName(name)}))`);
  const rows = await stream.run(`VALUES ${tests.join()}`);
  return tables.filter((_, index) => rows[index]?.[0] === "1");
}

async function readToolTable(name: string, stream: MigrationStream): Promise<ToolTable> {
  const columns =
    (await stream.run(`SELECT lower(name) FROM pragma_table_info(${textLiteral(name)})`)).flat();
  const format = LAYOUTS.map(({ records }) => records)
    .find((each) => each?.table === name.toLowerCase() && each.hasColumns(columns));
  if (format === undefined) return { name, format, rows: [] };
  const texts = columns.map(quoteName).map((each) =>
    `iif(typeof(${each}) = 'blob', lower(hex(${each})), ifnull(${each}, ''))`
  );
  const rows = (await stream.run(`SELECT ${texts.join()} FROM ${quoteName(name)}`))
    .map((row) => Object.fromEntries(columns.map((column, at) => [column, row[at] ?? ""])));
  return { name, format, rows };
}
