/**
 * Encodes results for Hrana, libSQL's protocol: columns with their declared types, typed values,
 * and change counts. The HTTP layer formats errors.
 */
import { RECORD } from "../../command/hrana/result_records.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import { jsonString } from "./json_text.ts";
import { JsonConstant, type JsonWriter } from "./json_writer.ts";
import { protobufColumns, protobufDescription } from "./protobuf_result.ts";

const INTEGER = new JsonConstant('{"type":"integer","value":"');
const FLOAT = new JsonConstant('{"type":"float","value":');
const TEXT = new JsonConstant('{"type":"text","value":');
const BLOB = new JsonConstant('{"type":"blob","base64":');
const NULL = new JsonConstant('{"type":"null"');
const QUOTE = 0x22;
const CLOSE_BRACE = 0x7d;

/** What a statement has changed. */
export interface Changes {
  readonly rowsAffected: number;
  /** 0 if the statement inserted no row. */
  readonly lastInsertId: number | bigint;
}

/** The counts of a read-only statement. */
export const NO_CHANGES: Changes = { rowsAffected: 0, lastInsertId: 0 };

export function isRecords(format: ResultFormat): boolean {
  return (format & FORMAT.records) !== 0;
}

export function isProtobuf(format: ResultFormat): boolean {
  return (format & FORMAT.protobuf) !== 0;
}

/** The part of a result before its first row. */
export function hranaHead(columns: string, format: ResultFormat): string {
  return isRecords(format) ? `${RECORD.columns}${columns}\n` : `{"cols":${columns},"rows":[`;
}

/** Describes a statement without running it. */
export function hranaDescription(statement: Statement, format: ResultFormat): string {
  if (isProtobuf(format)) return RECORD.description + protobufDescription(statement);
  const parameters: string[] = [];
  for (let number = 1; number <= statement.parameterCount; number++) {
    const name = statement.parameterName(number);
    parameters.push(`{"name":${name === undefined ? "null" : jsonString(name)}}`);
  }
  const columns = hranaColumns(statement, statement.columnNames(), format);
  const { explain, isReadonly } = statement;
  const tag = isRecords(format) ? RECORD.description : "";
  return `${tag}{"params":[${parameters.join()}],"cols":${columns},"is_explain":${explain !== 0},` +
    `"is_readonly":${isReadonly}}`;
}

export function hranaColumns(
  statement: Statement,
  names: readonly string[],
  format: ResultFormat,
): string {
  if (isProtobuf(format)) return protobufColumns(statement, names);
  const columns = names.map((name, index) => {
    const declared = statement.columnDeclaredType(index);
    const type = declared === undefined ? "null" : jsonString(declared);
    return `{"name":${jsonString(name)},"decltype":${type}}`;
  });
  return `[${columns.join()}]`;
}

/** The part of a result after its last row. */
export function hranaTail({ rowsAffected, lastInsertId }: Changes, format: ResultFormat): string {
  if (isRecords(format)) return `\n${RECORD.done}${rowsAffected} ${lastInsertId}`;
  const rowid = lastInsertId === 0 ? "null" : `"${lastInsertId}"`;
  return `],"affected_row_count":${rowsAffected},"last_insert_rowid":${rowid}}`;
}

/** A result without columns. */
export function hranaChanges(changes: Changes, format: ResultFormat): string {
  return hranaHead("[]", format) + hranaTail(changes, format);
}

/**
 * Writes one value of the current row. `onPiece` is called after each chunk of a long value and may
 * send the output.
 */
export function writeHranaValue(
  writer: JsonWriter,
  statement: Statement,
  { column, isLossy, onPiece }: {
    readonly column: number;
    /** @see FORMAT.lossy */
    readonly isLossy: boolean;
    readonly onPiece: () => void;
  },
): void {
  switch (statement.columnType(column)) {
    case ValueType.INTEGER:
      writer.constant(INTEGER);
      writer.integer(statement.columnInteger(column));
      writer.byte(QUOTE);
      break;
    case ValueType.REAL:
      writer.constant(FLOAT);
      writer.real(statement.columnReal(column));
      break;
    case ValueType.TEXT: {
      const from = writer.size;
      writer.constant(TEXT);
      if (isLossy) writer.columnText(statement, column, onPiece);
      else if (!writer.maybeColumnText(statement, column, onPiece)) {
        writer.truncate(from);
        writeBlob(writer, statement, { column, onPiece });
      }
      break;
    }
    case ValueType.BLOB:
      writeBlob(writer, statement, { column, onPiece });
      break;
    default:
      writer.constant(NULL);
  }
  writer.byte(CLOSE_BRACE);
}

function writeBlob(
  writer: JsonWriter,
  statement: Statement,
  { column, onPiece }: { readonly column: number; readonly onPiece: () => void },
): void {
  writer.constant(BLOB);
  // libSQL's Go client reads a padded blob as NULL.
  writer.columnBase64(statement, column, onPiece, { omitPadding: true });
}
