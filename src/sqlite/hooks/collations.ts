/**
 * Stubs for the collations that a schema names and only its application has. Without them SQLite
 * cannot even open an index or a WITHOUT ROWID table that uses one.
 */
import { newCallback } from "../../base/os/deno_workarounds/deno_callbacks.ts";
import { quoteName } from "../../base/names/quote_name.ts";
import type { Connection } from "../connection.ts";
import { sqlFailureOf } from "../errors.ts";
import { cString } from "../library.ts";

const UTF8 = 1;
const COMPARE = {
  parameters: ["pointer", "i32", "pointer", "i32", "pointer"],
  result: "i32",
} as const;

/**
 * A stub does not know the real order, so the connection may then only read whole b-trees. It must
 * not search them or write to them.
 */
export function stubMissingCollations(connection: Connection): void {
  // Loading the schema adds the names in its indexes to the list.
  connection.query("SELECT 1 FROM sqlite_schema LIMIT 0");
  const missing = connection.query("PRAGMA collation_list").map(([, name]) => String(name))
    .filter((name) => !isDefined(connection, name));
  if (missing.length === 0) return;
  const compare = newCallback(COMPARE, () => 1);
  connection.onClose(() => compare.close());
  const { sqlite3_create_collation: create } = connection.library.symbols;
  for (const name of missing) {
    connection.check(create(connection.pointer, cString(name), UTF8, null, compare.pointer));
  }
}

function isDefined(connection: Connection, name: string): boolean {
  const sql = `SELECT 'a' < 'b' COLLATE ${quoteName(name)}`;
  return sqlFailureOf(() => connection.prepare(sql).finalize()) === undefined;
}
