/**
 * How a statement of ours can name the rowid of a client's table.
 *
 * PRAGMA table_list would say which tables have none, and is never asked on a client's schema: it compiles all views
 * for that. Those can be nested past the end of the stack, or refer to each other so often that it takes hours.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { quoteName } from "./sql_literal.ts";

const ROWID_NAMES = ["rowid", "_rowid_", "oid"] as const;

/** Undefined for a table without, and for one whose `columns` have all its names. @throws {SqliteError} */
export function rowidName(
  connection: Connection,
  table: string,
  columns: readonly string[],
): string | undefined {
  const taken = new Set(columns.map((column) => column.toLowerCase()));
  const name = ROWID_NAMES.find((each) => !taken.has(each));
  if (name === undefined) return undefined;
  try {
    connection.prepare(`SELECT ${name} FROM main.${quoteName(table)} NOT INDEXED`).finalize();
    return name;
  } catch (error) {
    if (error instanceof SqliteError && error.class === "result") return undefined;
    throw error;
  }
}
