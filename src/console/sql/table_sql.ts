/** The SQL with which the Tables page reads and changes rows. */
import { blobText, quoteText } from "../../base/formats/sql_literals.ts";
import { quoteName } from "../../base/names/quote_name.ts";
import { blobBytes } from "./value_kinds.ts";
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

/** The names are spelled as in the tables' definitions. */
export interface ForeignKey {
  readonly parent: string;
  readonly columns: readonly { readonly from: string; readonly to: string }[];
  /** Such as CASCADE or SET NULL. */
  readonly onUpdate: string;
  readonly onDelete: string;
}

export interface Table {
  readonly name: string;
  readonly kind: "table" | "view" | "virtual";
  readonly hasRowid: boolean;
  readonly columns: readonly Column[];
  /** Only those whose parent exists. */
  readonly foreignKeys: readonly ForeignKey[];
}

export interface Selection {
  /** Text that some column must contain. */
  readonly filter: string;
  /** By column name: text that it must contain, or a comparison such as `>=10`. */
  readonly columnFilters: ReadonlyMap<string, string>;
  readonly sort: { readonly column: string; readonly isDescending: boolean } | undefined;
  readonly page: number;
}

export const PAGE_ROWS = 100;
/** A page has only the start of a longer blob. A page of photos would not fit into a response. */
export const PAGE_BLOB_BYTES = 16_384;

const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;
const BLOB = /^x'[0-9a-f]*'$/i;
const COMPARISON = /^(<=|>=|<>|!=|=|<|>)\s*(.*)$/s;
/** Unlike `=` and `!=`, these work with NULL. */
const OPERATORS: Readonly<Record<string, string>> = { "=": "IS", "!=": "IS NOT", "<>": "IS NOT" };

/** The expressions that identify a row; empty if nothing does, as in a view. */
export function keysOf({ kind, hasRowid, columns }: Table): readonly string[] {
  if (kind === "view") return [];
  if (!hasRowid) return columns.filter((each) => each.keyPlace > 0).map((c) => quoteName(c.name));
  const names = new Set(columns.map(({ name }) => name.toLowerCase()));
  return ["rowid", "_rowid_", "oid"].filter((name) => !names.has(name)).slice(0, 1);
}

/** One page. Each row has the table's columns, and then its keys. */
export function selectSql(table: Table, selection: Selection): string {
  const keys = keysOf(table);
  const values = table.columns.map(({ name }) => quoteName(name)).map((name) =>
    keys.length === 0
      ? name
      : `iif(typeof(${name}) = 'blob' AND length(${name}) > ${PAGE_BLOB_BYTES}, ` +
        `substr(${name}, 1, ${PAGE_BLOB_BYTES}), ${name})`
  );
  return `SELECT ${[...values, ...keys].join(", ")} ${orderedSql(table, selection)} ` +
    `LIMIT ${PAGE_ROWS} OFFSET ${selection.page * PAGE_ROWS}`;
}

/** The rows of all pages, with whole values. */
export function exportSql(table: Table, selection: Selection): string {
  return `SELECT * ${orderedSql(table, selection)}`;
}

/** Whether a value from `selectSql` may be only the start of one, which `cellSql` reads in full. */
export function isCut(table: Table, value: Value): boolean {
  return keysOf(table).length > 0 && value.type === "blob" && blobBytes(value) === PAGE_BLOB_BYTES;
}

export function cellSql(table: Table, row: readonly Value[], column: Column): string {
  return `SELECT ${quoteName(column.name)} FROM ${quoteName(table.name)} ${whereSql(table, row)}`;
}

export function countSql(table: Table, selection: Selection): string {
  return `SELECT count(*) ${fromSql(table, selection)}`;
}

/** The column filter that finds exactly this value. */
export function equalsFilter(value: Value): string {
  return `=${value.type === "text" ? `'${value.value}'` : literalOf(value)}`;
}

/** `row` is from `selectSql`. No row is changed unless it still has these values. */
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
  return !isText && NUMBER.test(input) || isBlob && isBlobLiteral(input) ? input : quoteText(input);
}

function orderedSql(table: Table, selection: Selection): string {
  const { sort } = selection;
  const first = table.columns.filter(({ name }) => name === sort?.column)
    .map(({ name }) => `${quoteName(name)}${sort?.isDescending ? " DESC" : ""}`);
  const order = [...first, ...keysOf(table)].join(", ");
  return `${fromSql(table, selection)}${order && ` ORDER BY ${order}`}`;
}

function fromSql({ name, columns }: Table, { filter, columnFilters }: Selection): string {
  const tests = columns.flatMap((column) => {
    const text = columnFilters.get(column.name);
    return text ? [columnTest(column, text)] : [];
  });
  if (filter !== "") {
    tests.push(`(${columns.map((each) => containsSql(each, filter)).join(" OR ")})`);
  }
  return `FROM ${quoteName(name)}${tests.length === 0 ? "" : ` WHERE ${tests.join(" AND ")}`}`;
}

function columnTest(column: Column, text: string): string {
  const [, operator, operand = ""] = COMPARISON.exec(text) ?? [];
  if (operator === undefined) return containsSql(column, text);
  return `${quoteName(column.name)} ${OPERATORS[operator] ?? operator} ${
    operandLiteral(operand, column)
  }`;
}

/** Quotes make it text, whatever is between them. */
function operandLiteral(operand: string, column: Column): string {
  if (/^'.*'$/s.test(operand)) return quoteText(operand.slice(1, -1));
  if (/^null$/i.test(operand) || isBlobLiteral(operand)) return operand;
  return inputLiteral(operand, column);
}

function containsSql({ name }: Column, text: string): string {
  return `instr(lower(${quoteName(name)}), lower(${quoteText(text)}))`;
}

function isBlobLiteral(text: string): boolean {
  return text.length % 2 === 1 && BLOB.test(text);
}

/** Also matches the values, because after a VACUUM or a delete the keys may be those of another row. */
function whereSql(table: Table, row: readonly Value[]): string {
  const keys = row.slice(table.columns.length);
  const tests = keysOf(table).map((key, at) => `${key} = ${literalOf(keys[at])}`);
  const shown = table.columns.flatMap(({ name, isGenerated }, at) =>
    isGenerated ? [] : [comparandsOf(table, quoteName(name), row[at] ?? NULL)]
  );
  // One AND for each column would exceed SQLite's depth of expressions in a wide table.
  const [names, values] = [0, 1].map((side) => shown.map((each) => each[side]).join(", "));
  return `WHERE ${tests.join(" AND ")} AND (${names}) IS (${values})`;
}

/** Two expressions that are equal only while the column has this value. */
function comparandsOf(table: Table, name: string, value: Value): readonly [string, string] {
  if (isCut(table, value)) {
    return [`substr(CAST(${name} AS BLOB), 1, ${PAGE_BLOB_BYTES})`, literalOf(value)];
  }
  // Text that is not UTF-8 arrives as a blob.
  if (value.type === "blob") return [`CAST(${name} AS BLOB)`, literalOf(value)];
  if (value.type !== "text") return [name, literalOf(value)];
  // The literal of a text with many NULs would be too deep an expression too.
  return value.value.includes("\0")
    ? [`CAST(${name} AS BLOB)`, blobText(new TextEncoder().encode(value.value))]
    : [name, `${literalOf(value)} COLLATE BINARY`];
}
