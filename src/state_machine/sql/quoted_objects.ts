/**
 * Finds the objects of a schema that rely on a string in double quotes, by compiling each with strict
 * quotes in an empty copy of the schema.
 */
import { quoteName } from "../../base/quote_name.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";

export type SchemaRow = readonly [type: string, name: string, table: string, sql: string];

/** Gives the rows in an order in which they can be created. A virtual table creates its own tables. */
export const SCHEMA_ROWS = `SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE sql NOT NULL
  ORDER BY type = 'trigger', type = 'index', sql NOT LIKE 'CREATE VIRTUAL%'`;

const QUOTED = "should this be a string literal in single-quotes?";

/**
 * @param pause is awaited between objects, because a large schema takes long.
 * @returns their types and names, such as "view open_orders".
 * @throws {SqliteError}
 */
export async function quotedObjects(
  rows: readonly SchemaRow[],
  { library, pause }: { readonly library: Library; readonly pause: () => Promise<void> },
): Promise<readonly string[]> {
  if (!rows.some(([, , , sql]) => sql.includes('"'))) return [];
  using copy = Connection.open(library, { path: ":memory:", mode: "readwrite" });
  const found: string[] = [];
  for (const row of rows) {
    const [type, name, , sql] = row;
    if (type === "trigger" ? isQuotedTrigger(copy, row) : isQuoted(copy, sql)) {
      found.push(`${type} ${name}`);
    }
    if (type !== "trigger") errorOf(() => copy.exec(sql));
    await pause();
  }
  for (const [, name] of rows.filter(([type]) => type === "view")) {
    if (isQuoted(copy, `SELECT * FROM ${quoteName(name)}`)) found.push(`view ${name}`);
    await pause();
  }
  return found.sort();
}

/** The trigger exists only meanwhile, so that no other is blamed for it. */
function isQuotedTrigger(copy: Connection, [, name, table, sql]: SchemaRow): boolean {
  const target = quoteName(table);
  let assignments: readonly string[] = [];
  const error = errorOf(() => {
    assignments = copy.query(`PRAGMA table_info(${target})`)
      .map(([, column]) => `${quoteName(String(column))} = NULL`);
    copy.exec(sql);
  });
  if (error !== undefined) return false;
  const isFound = [
    `INSERT INTO ${target} DEFAULT VALUES`,
    `UPDATE ${target} SET ${assignments.join()}`,
    `DELETE FROM ${target}`,
  ].some((write) => isQuoted(copy, write));
  copy.exec(`DROP TRIGGER ${quoteName(name)}`);
  return isFound;
}

function isQuoted(copy: Connection, sql: string): boolean {
  setSwitches(copy, { doubleQuotedStringsInDml: false, doubleQuotedStringsInDdl: false });
  const error = errorOf(() => copy.prepare(sql).finalize());
  setSwitches(copy, { doubleQuotedStringsInDml: true, doubleQuotedStringsInDdl: true });
  return error?.includes(QUOTED) === true;
}

/** Some objects fail under either setting, such as SQLite's own tables, or a view without its table. */
function errorOf(work: () => void): string | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    if (error instanceof SqliteError && error.class === "result") return error.message;
    throw error;
  }
}
