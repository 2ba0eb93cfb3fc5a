/**
 * Compares indexes with their table by sorting the table's keys. SQLite's `integrity_check` searches
 * each index once per row instead, which reads a page per row when the index exceeds the cache.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { hasRowDigest, RowDigest } from "../../../sqlite/row_digest.ts";
import { StatementStatus } from "../../../sqlite/statement.ts";
import { rowidName } from "../../shared/schema/rowid_name.ts";

const SLICE_BYTES = 1024 * 1024;

/**
 * Covers complete indexes on ordinary columns of a table with rowids. The file must have passed
 * `quick_check`.
 * @returns true if all indexes of the table are right; false if one is wrong or not covered.
 */
export function areIndexesProven(connection: Connection, table: string): boolean {
  const pragma = (name: string, of: unknown): ReturnType<Connection["query"]> =>
    connection.query(`PRAGMA main.${name}(${quoteName(String(of))})`);
  const indexes = pragma("index_list", table);
  if (indexes.length === 0) return true;
  const columns = pragma("table_xinfo", table);
  const rowid = rowidName(connection, table, columns.map(([, name]) => String(name)));
  if (rowid === undefined || !hasRowDigest(connection.library)) return false;
  const ordinary = new Set(
    columns.filter(([, , , , , , hidden]) => hidden === 0).map(([id]) => id),
  );
  return indexes.every(([, index, isUnique, , isPartial]) => {
    const keys = pragma("index_xinfo", index).filter(([, , , , , isKey]) => isKey === 1);
    if (isPartial === 1 || keys.some(([, id]) => !ordinary.has(id))) return false;
    const names = keys.map(([, , name]) => quoteName(String(name)));
    const terms = keys.map(([, , , , collation], at) =>
      `${names[at]} COLLATE ${quoteName(String(collation))}`
    );
    const order = keys.map(([, , , isDescending], at) => terms[at] + (isDescending ? " DESC" : ""));
    const rows = `main.${quoteName(table)} NOT INDEXED`;
    const entries = `main.${quoteName(table)} INDEXED BY ${quoteName(String(index))}`;
    const read = (from: string): ReturnType<typeof digestOf> =>
      digestOf(connection, `SELECT ${names}, ${rowid} FROM ${from} ORDER BY ${order}, ${rowid}`);
    const stored = read(entries);
    // A sort would hide entries that are out of order.
    if (stored.wasSorted || stored.digest !== read(rows).digest) return false;
    if (isUnique !== 1) return true;
    const duplicates = `SELECT 1 FROM ${entries} GROUP BY ${terms}
      HAVING count(*) > 1 AND ${names.map((name) => `${name} NOT NULL`).join(" AND ")} LIMIT 1`;
    return connection.query(duplicates).length === 0;
  });
}

function digestOf(
  connection: Connection,
  sql: string,
): { readonly digest: string; readonly wasSorted: boolean } {
  const digest = new RowDigest(connection.library);
  using statement = connection.prepare(sql);
  while (digest.add(statement, SLICE_BYTES));
  return { digest: digest.end(), wasSorted: statement.status(StatementStatus.SORT) > 0 };
}
