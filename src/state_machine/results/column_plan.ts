/**
 * The parts of a result that are the same for every row: column names, types and value encodings
 * as in rqlite's API. They are computed once per statement and format.
 *
 * A plan must be made after the first step, which may recompile the statement if the schema has
 * changed. A column without a declared type takes its type from the first row, so the result header
 * is cached only if all columns have declared types.
 */
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import { type Statement, StatementStatus } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import { SYSTEM_TABLE_PREFIX } from "../sql/sql_authorizer.ts";
import { hranaColumns, hranaHead } from "./hrana_result.ts";
import { jsonString } from "./json_text.ts";
import { isColumnUtf8, JsonConstant } from "./json_writer.ts";
import { COLUMN_NAMES_LENGTH_MAX } from "../shared/determinism/replicated_limits.ts";
import { UnencodableValueError } from "../sql/statement_error.ts";

/** Special encodings that a column's declared type selects for its values. */
export const ColumnKind = { plain: 0, boolean: 1, time: 2 } as const;

const TIME_TYPES = new Set(["date", "datetime", "timestamp"]);
const TEXT_TYPES =
  /^(?:text$|json$|$|varchar|varying character|nchar|native character|nvarchar|clob)/;

const SCHEMA_READERS = /sqlite_(?:master|schema)|table_list/i;
const SCHEMA_TABLES = /^(?:sqlite_(?:master|schema)|pragma_table_list)$/;
const NAME_COLUMNS = new Set(["name", "tbl_name", "sql"]);
const SYSTEM_OBJECT = new RegExp(`^(?:CREATE TABLE )?${SYSTEM_TABLE_PREFIX}`);
const NO_COLUMNS: readonly number[] = [];

const UTF8 = new TextEncoder();

/** One column of a result. */
export interface PlannedColumn {
  /** The column's index in the statement. */
  readonly index: number;
  /** One of `ColumnKind`. */
  readonly kind: number;
  /** Whether a BLOB in it is written as text, if it is UTF-8. */
  readonly isTextLike: boolean;
  /** Only in the associative form: `"name":`, with a comma before it unless it comes first. */
  readonly key: JsonConstant | undefined;
}

export interface ColumnPlan {
  /** In output order. In the associative form they are sorted, and the last duplicate name wins. */
  readonly columns: readonly PlannedColumn[];
  /**
   * The header, `{"columns":[...],"types":[...]` or `{"types":{...},`, unless it depends on a row.
   */
  readonly head: Uint8Array | undefined;
  readonly names: readonly string[];
  /** Declared types in lower case; undefined where there is none. */
  readonly declaredTypes: readonly (string | undefined)[];
  readonly format: ResultFormat;
  /** Columns that name schema objects. Rows that name a Dust system table there are hidden. */
  readonly nameColumns: readonly number[];
  /** False if the names and types are too long. There is then no header, and nothing is written. */
  readonly isEncodable: boolean;
  /** The statement's recompilation count when the plan was made. */
  readonly reprepares: number;
}

const plans = new WeakMap<Statement, ColumnPlan>();

/** The plan of a statement that was just stepped. */
export function columnPlan(statement: Statement, format: ResultFormat): ColumnPlan {
  const reprepares = statement.status(StatementStatus.REPREPARE);
  const kept = plans.get(statement);
  if (kept !== undefined && kept.format === format && kept.reprepares === reprepares) return kept;
  const plan = makePlan(statement, { format, reprepares });
  plans.set(statement, plan);
  return plan;
}

function makePlan(
  statement: Statement,
  options: { readonly format: ResultFormat; readonly reprepares: number },
): ColumnPlan {
  const { format } = options;
  const names = columnNames(statement, format);
  const declaredTypes = names.map((_, index) => statement.columnDeclaredType(index)?.toLowerCase());
  const nameColumns = schemaNameColumns(statement, names);
  if (lengthOf(names) + lengthOf(declaredTypes) > COLUMN_NAMES_LENGTH_MAX) {
    const isEncodable = false;
    return {
      columns: [],
      names,
      declaredTypes,
      nameColumns,
      isEncodable,
      head: undefined,
      ...options,
    };
  }
  const isAssociative = (format & FORMAT.associative) !== 0;
  const order = isAssociative ? sorted(names) : names.map((_, index) => index);
  const columns = order.map((index, at) => {
    const key = isAssociative
      ? new JsonConstant(`${at === 0 ? "" : ","}${jsonString(names[index] ?? "")}:`)
      : undefined;
    return plannedColumn(index, declaredTypes[index] ?? "", key);
  });
  const plan = { columns, names, declaredTypes, nameColumns, isEncodable: true, ...options };
  if ((format & FORMAT.hrana) !== 0) {
    return {
      ...plan,
      head: UTF8.encode(hranaHead(hranaColumns(statement, names, format), format)),
    };
  }
  const isDeclared = declaredTypes.every((type) => type !== undefined);
  return { ...plan, head: isDeclared ? UTF8.encode(headText(plan, declaredTypes)) : undefined };
}

function lengthOf(texts: readonly (string | undefined)[]): number {
  return texts.reduce((length, text = "") => length + text.length, 0);
}

function plannedColumn(index: number, declared: string, key: PlannedColumn["key"]): PlannedColumn {
  const kind = declared === "boolean"
    ? ColumnKind.boolean
    : TIME_TYPES.has(declared)
    ? ColumnKind.time
    : ColumnKind.plain;
  return { index, kind, isTextLike: TEXT_TYPES.test(declared), key };
}

function columnNames(statement: Statement, format: ResultFormat): readonly string[] {
  const names = statement.columnNames();
  if ((format & FORMAT.qualifyColumns) === 0) return names;
  return names.map((name, index) => {
    const { table, column } = statement.columnOrigin(index);
    return table === undefined || column === undefined ? name : `${table}.${column}`;
  });
}

/**
 * Finds the columns that could reveal Dust's system tables (Q7). These tables are in the schema
 * like any other, because VACUUM and copies must keep them, but they are hidden from clients. The
 * pinned SQLite build hides them itself (patch own-tables). With the system's library this filter
 * is all there is, and it works only for rows that contain the name.
 */
function schemaNameColumns(statement: Statement, names: readonly string[]): readonly number[] {
  const { sql } = statement;
  if (!SCHEMA_READERS.test(sql)) return NO_COLUMNS;
  const isPragma = /table_list/i.test(sql);
  return names.map((_, index) => index).filter((index) => {
    const { table, column } = statement.columnOrigin(index);
    if (table === undefined) return isPragma && names[index] === "name";
    return SCHEMA_TABLES.test(table) && NAME_COLUMNS.has(column ?? "");
  });
}

/** Whether the current row describes a Dust system table. */
export function isSystemSchemaRow(plan: ColumnPlan, statement: Statement): boolean {
  return plan.nameColumns.some((index) => SYSTEM_OBJECT.test(statement.columnText(index)));
}

/** Column indexes sorted bytewise by name. The last duplicate name wins. */
function sorted(names: readonly string[]): number[] {
  const last = new Map(names.map((name, index) => [name, index]));
  const keys = [...last].map(([name, index]) => ({ index, bytes: UTF8.encode(name) }));
  return keys.sort((left, right) => compareBytes(left.bytes, right.bytes)).map(({ index }) =>
    index
  );
}

function compareBytes(left: Uint8Array, right: Uint8Array): number {
  const length = Math.min(left.length, right.length);
  for (let at = 0; at < length; at++) {
    const difference = (left[at] as number) - (right[at] as number);
    if (difference !== 0) return difference;
  }
  return left.length - right.length;
}

/**
 * Encodes the result header. Undeclared types come from the current row, if there is one.
 * @throws {UnencodableValueError} if the header would be too long.
 */
export function headBytes(
  plan: ColumnPlan,
  statement: Statement,
  options: { readonly hasRow: boolean },
): Uint8Array {
  if (plan.head !== undefined) return plan.head;
  if (!plan.isEncodable) {
    throw new UnencodableValueError(
      `result is too large: its columns' names may have ${COLUMN_NAMES_LENGTH_MAX} characters`,
    );
  }
  const types = plan.declaredTypes.map((type, index) =>
    type ?? (options.hasRow ? typeName(statement, index, plan.format) : "")
  );
  return UTF8.encode(headText(plan, types));
}

function typeName(statement: Statement, index: number, format: ResultFormat): string {
  switch (statement.columnType(index)) {
    case ValueType.INTEGER:
      return "integer";
    case ValueType.REAL:
      return "real";
    case ValueType.TEXT:
      return "text";
    case ValueType.BLOB:
      return (format & FORMAT.lossy) !== 0 || isColumnUtf8(statement, index) ? "text" : "blob";
    default:
      return "";
  }
}

function headText(
  plan: Pick<ColumnPlan, "columns" | "names" | "format">,
  types: readonly (string | undefined)[],
): string {
  const type = (index: number): string => jsonString(types[index] ?? "");
  if ((plan.format & FORMAT.associative) !== 0) {
    const members = plan.columns.map(({ index }) =>
      `${jsonString(plan.names[index] ?? "")}:${type(index)}`
    );
    return members.length === 0 ? "{" : `{"types":{${members.join(",")}},`;
  }
  if (plan.names.length === 0) return "{";
  const names = plan.names.map(jsonString).join(",");
  return `{"columns":[${names}],"types":[${plan.names.map((_, index) => type(index)).join(",")}]`;
}
