/**
 * Finds a name by which Dust's statements can refer to the rowid of a user table.
 *
 * PRAGMA table_list would report which tables have no rowid, but it must never be run on a user
 * schema, because it compiles every view. Views can be nested deeply enough to overflow the stack,
 * or refer to each other so often that compiling them takes hours.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { sqlFailureOf } from "../../../sqlite/errors.ts";

const ROWID_NAMES = ["rowid", "_rowid_", "oid"] as const;

/**
 * @returns undefined if the table has no rowid, or if `columns` shadow all its aliases.
 * @throws {SqliteError}
 */
export function rowidName(
  connection: Connection,
  table: string,
  columns: readonly string[],
): string | undefined {
  const taken = new Set(columns.map((column) => column.toLowerCase()));
  const name = ROWID_NAMES.find((each) => !taken.has(each));
  if (name === undefined) return undefined;
  const sql = `SELECT ${name} FROM main.${quoteName(table)} NOT INDEXED`;
  return sqlFailureOf(() => connection.prepare(sql).finalize()) === undefined ? name : undefined;
}
