/** The SQL with which the Tables page reads and changes rows. */
import { quoteName } from "../../base/quote_name.ts";
import { quoteText } from "./statements.ts";
import { literalOf, NULL, type Value } from "./values.ts";

export interface Column {
  readonly name: string;
  readonly type: string;
  readonly isRequired: boolean;
  /** SQL; undefined for none. */
  readonly defaultValue: string | undefined;
  /** Its place in the primary key, from 1; 0 if it is no part of it. */
  readonly keyPlace: number;
  readonly isGenerated: boolean;
}

export interface Table {
  readonly name: string;
  readonly kind: "table" | "view" | "virtual";
  readonly hasRowid: boolean;
  readonly columns: readonly Column[];
}

export interface Selection {
  /** Text that some column must contain. */
  readonly filter: string;
  readonly sort: { readonly column: number; readonly isDescending: boolean } | undefined;
  readonly page: number;
}

export const PAGE_ROWS = 100;

const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;
const BLOB = /^x'[0-9a-f]*'$/i;

/** The expressions that identify a row; empty if nothing does, as in a view. */
export function keysOf({ kind, hasRowid, columns }: Table): readonly string[] {
  if (kind === "view") return [];
  if (!hasRowid) return columns.filter((each) => each.keyPlace > 0).map((c) => quoteName(c.name));
  const names = new Set(columns.map(({ name }) => name.toLowerCase()));
  return ["rowid", "_rowid_", "oid"].filter((name) => !names.has(name)).slice(0, 1);
}

/** One page. Each row has the table's columns, and then its keys. */
export function selectSql(table: Table, { filter, sort, page }: Selection): string {
  const keys = keysOf(table);
  const names = table.columns.map(({ name }) => quoteName(name));
  const first = sort === undefined ? [] : [`${sort.column + 1}${sort.isDescending ? " DESC" : ""}`];
  const order = [...first, ...keys].join(", ");
  return `SELECT ${[...names, ...keys].join(", ")} ${fromSql(table, filter)}` +
    `${order && ` ORDER BY ${order}`} LIMIT ${PAGE_ROWS} OFFSET ${page * PAGE_ROWS}`;
}

export function countSql(table: Table, filter: string): string {
  return `SELECT count(*) ${fromSql(table, filter)}`;
}

/** `row` is from `selectSql`. */
export function updateSql(
  table: Table,
  { row, column, literal }: {
    readonly row: readonly Value[];
    readonly column: Column;
    readonly literal: string;
  },
): string {
  const assignment = `${quoteName(column.name)} = ${literal}`;
  return `UPDATE ${quoteName(table.name)} SET ${assignment} ${whereSql(table, row)}`;
}

export function deleteSql(table: Table, row: readonly Value[]): string {
  return `DELETE FROM ${quoteName(table.name)} ${whereSql(table, row)}`;
}

/** A column without input gets its default. */
export function insertSql(table: Table, inputs: readonly string[]): string {
  const given = table.columns.flatMap((column, at) =>
    inputs[at] ? [{ name: quoteName(column.name), value: inputLiteral(inputs[at], column) }] : []
  );
  const into = `INSERT INTO ${quoteName(table.name)}`;
  if (given.length === 0) return `${into} DEFAULT VALUES`;
  const [names, values] = [given.map(({ name }) => name), given.map(({ value }) => value)];
  return `${into} (${names.join(", ")}) VALUES (${values.join(", ")})`;
}

/** Input is text, unless it is a number or a blob and the column or the old value is one too. */
export function inputLiteral(input: string, { type }: Column, old: Value = NULL): string {
  const isText = old.type === "text" || /char|clob|text/i.test(type);
  const isBlob = old.type === "blob" || /blob/i.test(type);
  const isBlobLiteral = isBlob && input.length % 2 === 1 && BLOB.test(input);
  return !isText && NUMBER.test(input) || isBlobLiteral ? input : quoteText(input);
}

function fromSql({ name, columns }: Table, filter: string): string {
  const tests = columns.map((column) =>
    `instr(lower(${quoteName(column.name)}), lower(${quoteText(filter)}))`
  );
  return `FROM ${quoteName(name)}${filter && ` WHERE ${tests.join(" OR ")}`}`;
}

function whereSql(table: Table, row: readonly Value[]): string {
  const keys = row.slice(table.columns.length);
  return `WHERE ${keysOf(table).map((key, at) => `${key} = ${literalOf(keys[at])}`).join(" AND ")}`;
}
