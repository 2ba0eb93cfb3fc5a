/**
 * Computes the digest of the whole replicated database for the consistency check (V1).
 *
 * It covers the schema and every table's rows with their rowids (which VACUUM can renumber, fault
 * S19), value types and exact bits. Dust's system tables and shadow tables are included. Virtual
 * tables themselves, root page numbers, indexes and virtual generated columns are not. Replicas
 * with different physical layouts thus have the same digest as long as SQL cannot tell them apart.
 *
 * The result chain is excluded and compared separately, because only a difference in content counts
 * as a failed check. The digest is computed in slices, so that the caller (digest_worker.ts) can
 * pause or cancel it.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { stubMissingCollations } from "../../../sqlite/hooks/collations.ts";
import { RowDigest } from "../../../sqlite/row_digest.ts";
import { rowidName } from "../../shared/schema/rowid_name.ts";

/**
 * Ordered by name, because the schema's row order reflects creation order and VACUUM changes it.
 */
export const SCHEMA =
  `SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY name, type, tbl_name`;

export const TABLES =
  "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 ORDER BY name";

/** The `hidden` values of ordinary columns and of stored generated columns. */
const STORED: ReadonlySet<unknown> = new Set([0, 3]);

/** SQLite's own limit on the columns of a result. */
const COLUMNS_AT_ONCE_MAX = 2000;

/**
 * Computes the digest of what `connection` sees in its open read transaction, yielding after about
 * every `sliceBytes` of input. The library must support row digests (`hasRowDigest`).
 * @returns 32 hex digits.
 * @throws {SqliteError} if the file cannot be read.
 */
export function* digestState(
  connection: Connection,
  options: { readonly sliceBytes: number },
): Generator<void, string, void> {
  stubMissingCollations(connection);
  const digest = new RowDigest(connection.library);
  yield* addRows(digest, connection, { sql: SCHEMA, ...options });
  for (const [value] of connection.query(TABLES)) {
    const name = String(value);
    addTableName(digest, connection, name);
    for (const sql of selectsOf(connection, name)) {
      yield* addRows(digest, connection, { sql, ...options });
    }
  }
  return digest.end();
}

export function addTableName(digest: RowDigest, connection: Connection, name: string): void {
  using head = connection.prepare("VALUES('table', ?)");
  head.bindText(1, name);
  while (digest.add(head, 1));
}

export function* addRows(
  digest: RowDigest,
  connection: Connection,
  options: { readonly sql: string; readonly sliceBytes: number },
): Generator<void, void, void> {
  using statement = connection.prepare(options.sql);
  while (digest.add(statement, options.sliceBytes)) yield;
}

/**
 * The queries that read a table; more than one only if it exceeds the column limit. NOT INDEXED
 * forces key order regardless of indexes and statistics.
 */
export function selectsOf(connection: Connection, table: string): readonly string[] {
  const { names } = storedColumns(connection, table);
  const lists: string[] = [];
  for (let from = 0; from < names.length; from += COLUMNS_AT_ONCE_MAX) {
    lists.push(names.slice(from, from + COLUMNS_AT_ONCE_MAX).join(", "));
  }
  return lists.map((list) => `SELECT ${list} FROM main.${quoteName(table)} NOT INDEXED`);
}

/** The quoted names of the columns that are compared. The rowid comes first, if it can be read. */
export function storedColumns(
  connection: Connection,
  table: string,
): { readonly names: readonly string[]; readonly hasRowid: boolean } {
  const columns = connection.query(`PRAGMA main.table_xinfo(${quoteName(table)})`)
    .filter(([, , , , , , hidden]) => STORED.has(hidden))
    .map(([, name]) => String(name));
  if (table === "sqlite_dust_state") columns.splice(columns.indexOf("result_chain"), 1);
  const rowid = rowidName(connection, table, columns);
  const names = (rowid === undefined ? columns : [rowid, ...columns]).map(quoteName);
  return { names, hasRowid: rowid !== undefined };
}
