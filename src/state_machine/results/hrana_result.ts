/**
 * Results as libSQL's protocol Hrana has them: columns with their declared types, values with their own, and what
 * was changed. Not here: errors, which the HTTP layer words.
 */
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import { jsonString, type JsonWriter } from "./json_writer.ts";

/** What a statement has changed. */
export interface Changes {
  readonly rowsAffected: number;
  /** 0: it has inserted none. */
  readonly lastInsertId: number | bigint;
}

/** Of a statement that only reads. */
export const NO_CHANGES: Changes = { rowsAffected: 0, lastInsertId: 0 };

/** A result up to its first row. */
export function hranaHead(statement: Statement, names: readonly string[]): string {
  return `{"cols":${columnList(statement, names)},"rows":[`;
}

/** What a statement is, which was not run. */
export function hranaDescription(statement: Statement): string {
  const parameters: string[] = [];
  for (let number = 1; number <= statement.parameterCount; number++) {
    const name = statement.parameterName(number);
    parameters.push(`{"name":${name === undefined ? "null" : jsonString(name)}}`);
  }
  const columns = columnList(statement, statement.columnNames());
  const { explain, isReadonly } = statement;
  return `{"params":[${parameters.join()}],"cols":${columns},"is_explain":${explain !== 0},` +
    `"is_readonly":${isReadonly}}`;
}

function columnList(statement: Statement, names: readonly string[]): string {
  const columns = names.map((name, index) => {
    const declared = statement.columnDeclaredType(index);
    const type = declared === undefined ? "null" : jsonString(declared);
    return `{"name":${jsonString(name)},"decltype":${type}}`;
  });
  return `[${columns.join()}]`;
}

/** A result behind its last row. */
export function hranaTail({ rowsAffected, lastInsertId }: Changes): string {
  const rowid = lastInsertId === 0 ? "null" : `"${lastInsertId}"`;
  return `],"affected_row_count":${rowsAffected},"last_insert_rowid":${rowid}}`;
}

/** A result without columns. */
export function hranaChanges(changes: Changes): string {
  return `{"cols":[],"rows":[${hranaTail(changes)}`;
}

/**
 * A value of the present row. An infinity, which JSON does not have, is a number that is read as one. `onPiece`: a piece
 * of a long value is written, and may leave.
 */
export function writeHranaValue(
  writer: JsonWriter,
  statement: Statement,
  { column, onPiece }: { readonly column: number; readonly onPiece: () => void },
): void {
  switch (statement.columnType(column)) {
    case ValueType.INTEGER:
      return writer.raw(`{"type":"integer","value":"${statement.columnInteger(column)}"}`);
    case ValueType.REAL:
      writer.raw('{"type":"float","value":');
      writer.real(statement.columnReal(column));
      break;
    case ValueType.TEXT:
      writer.raw('{"type":"text","value":');
      writer.columnText(statement, column, onPiece);
      break;
    case ValueType.BLOB:
      writer.raw('{"type":"blob","base64":');
      // libSQL's client for Go takes a blob that is padded for NULL.
      writer.columnBase64(statement, column, onPiece, { omitPadding: true });
      break;
    default:
      return writer.raw('{"type":"null"}');
  }
  writer.raw("}");
}
