/**
 * Converts a statement's result from the database's form to the one that libSQL's server sends.
 * The database's form cannot change, because the results of writes are hashed and stored.
 */
import { mainKeyword } from "../../sql_text/statements.ts";
import type { Success } from "./batch.ts";
import type { Stmt } from "./request.ts";

/** These patterns cannot occur inside a JSON string, where quotes are escaped. */
const ROWS = '],"rows":[';
const ROW = '[{"type":';
const COUNTS = '],"affected_row_count":';
const INFINITY = /\{"type":"float","value":-?9\.0e\+999\}/g;

const ROWID = ',"last_insert_rowid":';

/** The JSON array of columns, from a result or from its text before the first row. */
export function columnsOf(result: string): string {
  return result.slice('{"cols":'.length, result.indexOf(ROWS) + 1);
}

/** The JSON array of the rows that the client wants. */
export function rowsOf(result: string, { want_rows }: Stmt): string {
  if (want_rows === false) return "[]";
  return result.slice(result.indexOf(ROWS) + ROWS.length - 1, result.lastIndexOf(COUNTS) + 1);
}

/** Puts rows back into a result from which `piecesOf` has taken them. */
export function withRows(result: string, rows: readonly string[]): string {
  return rows.length === 0 ? result : result.replace(ROWS, () => ROWS + rows.join());
}

/** The members `affected_row_count` and `last_insert_rowid`. */
export function changeMembers(result: string, { sql }: Stmt): string {
  return changesOf(result, sql).members;
}

/** Hrana's StmtResult. */
export function statementResult(
  { result, omittedRowCount = 0 }: Success,
  { stmt, durationMs }: { readonly stmt: Stmt; readonly durationMs: number },
): string {
  const { members, count, isInsert } = changesOf(result, stmt.sql);
  // Stock SQLite does not count the rows that a statement visits, so this is a lower bound.
  const readCount = isInsert ? 0 : Math.max(count, omittedRowCount + rowCountOf(result));
  return `{"cols":${columnsOf(result)},"rows":${rowsOf(result, stmt)},${members},` +
    `"rows_read":${readCount},"rows_written":${count},` +
    `"query_duration_ms":${Math.round(durationMs * 1000) / 1000}}`;
}

/**
 * Writes infinities as null, as libSQL's server does in JSON. The parsers of Go and Rust would
 * reject the whole response for a number that is out of range.
 */
export function withoutInfinities(json: string): string {
  return json.replace(INFINITY, '{"type":"float","value":null}');
}

/** Only an INSERT has a rowid. It is the connection's latest, even if the INSERT added no row. */
function changesOf(
  result: string,
  sql: string,
): { readonly members: string; readonly count: number; readonly isInsert: boolean } {
  const rowidAt = result.lastIndexOf(ROWID);
  const count = Number(result.slice(result.lastIndexOf(COUNTS) + COUNTS.length, rowidAt));
  const keyword = mainKeyword(sql);
  const isInsert = keyword === "INSERT" || keyword === "REPLACE";
  const rowid = isInsert ? result.slice(rowidAt + ROWID.length, -1).replace("null", '"0"') : "null";
  return { members: `"affected_row_count":${count}${ROWID}${rowid}`, count, isInsert };
}

function rowCountOf(result: string): number {
  let count = 0;
  for (let at = result.indexOf(ROW); at >= 0; at = result.indexOf(ROW, at + ROW.length)) count++;
  return count;
}
