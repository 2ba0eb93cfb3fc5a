/** Encodes rows, columns and descriptions for `FORMAT.protobuf`, as messages of proto/hrana.proto. */
import { Buffer } from "node:buffer";
import { RECORD } from "../../command/hrana/result_records.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import { characterBytes } from "./json_text.ts";

/** A larger row is streamed in pieces, as JSON: a message would have to begin with its length. */
const ROW_BYTES_MAX = 256 * 1024;
/** Two tags, and two lengths or a number. */
const VALUE_FRAME_BYTES_MAX = 16;
/** The length of the shortest value in JSON, with its comma. */
const VALUE_CHARACTERS = '{"type":"null"},'.length;
/** A field's number and wire type. */
const TAG = { value: 0x0a, null: 0x0a, integer: 0x10, float: 0x19, text: 0x22, blob: 0x2a };
const LENGTH_DELIMITED = 2;
const LITTLE_ENDIAN = true;

const row = Buffer.from(new ArrayBuffer(ROW_BYTES_MAX));
const rowWords = new DataView(row.buffer);

/** The record of the current row; undefined if the row is too large, or has text that is not UTF-8. */
export function protobufRow(statement: Statement, columnCount: number): string | undefined {
  let at = 0;
  let characters = columnCount * VALUE_CHARACTERS;
  for (let column = 0; column < columnCount; column++) {
    const type = statement.columnType(column);
    const isSized = type === ValueType.TEXT || type === ValueType.BLOB;
    const size = isSized ? statement.columnSize(column) : 0;
    if (at + VALUE_FRAME_BYTES_MAX + size > ROW_BYTES_MAX) return undefined;
    row[at++] = TAG.value;
    if (isSized) {
      at = putSize(at, type === ValueType.TEXT ? TAG.text : TAG.blob, size);
      statement.copyColumn(column, new Uint8Array(row.buffer, at), 0, size);
      const length = type === ValueType.TEXT ? textLength(at, at + size) : size;
      if (length < 0) return undefined;
      at += size;
      characters += length;
    } else if (type === ValueType.NULL) at = putSize(at, TAG.null, 0);
    else {
      const isReal = type === ValueType.REAL;
      const end = isReal
        ? row.writeDoubleLE(statement.columnReal(column), at + 2)
        : putSigned(at + 2, statement.columnInteger(column));
      row[at] = end - at - 1;
      row[at + 1] = isReal ? TAG.float : TAG.integer;
      at = end;
    }
  }
  return `${RECORD.protobufRow}${characters} ${row.toString("base64", 0, at)}`;
}

/** The length of a text in `row` as a string; -1 unless it is UTF-8. Overwrites the word after it. */
function textLength(from: number, to: number): number {
  rowWords.setInt32(to, 0);
  let length = to - from;
  for (let at = from; at < to;) {
    const word = rowWords.getInt32(at, LITTLE_ENDIAN);
    const isAscii = (word & 0x80808080) === 0;
    const count = isAscii ? 4 : characterBytes(word);
    if (count === 0) return -1;
    if (!isAscii) length -= Math.min(count - 1, 2);
    at += count;
  }
  return length;
}

/** Writes a `Value` up to its content. This and the next two return where they have ended. */
function putSize(from: number, tag: number, size: number): number {
  const sizeLength = putVarint(from, size) - from;
  const at = putVarint(from, 1 + sizeLength + size);
  row[at] = tag;
  return putVarint(at + 1, size);
}

function putSigned(from: number, value: number | bigint): number {
  if (typeof value === "number" && (value | 0) === value) {
    return putVarint(from, (value << 1 ^ value >> 31) >>> 0);
  }
  let at = from;
  let rest = BigInt(value) << 1n ^ BigInt(value) >> 63n;
  for (; rest > 0x7fn; rest >>= 7n) row[at++] = Number(rest & 0x7fn) | 0x80;
  return putVarint(at, Number(rest));
}

function putVarint(from: number, value: number): number {
  let at = from;
  let rest = value;
  for (; rest > 0x7f; rest >>>= 7) row[at++] = rest | 0x80;
  row[at] = rest;
  return at + 1;
}

/** A `Description` that has only the columns, in base64. */
export function protobufColumns(statement: Statement, names: readonly string[]): string {
  return Buffer.concat(columnFields(statement, names)).toString("base64");
}

export function protobufDescription(statement: Statement): string {
  const parameters = Array.from(
    { length: statement.parameterCount },
    (_, at) => field(1, field(1, statement.parameterName(at + 1))),
  );
  const columns = columnFields(statement, statement.columnNames());
  const { explain, isReadonly } = statement;
  const flags = Uint8Array.of(3 << 3, Number(explain !== 0), 4 << 3, Number(isReadonly));
  return Buffer.concat([...parameters, ...columns, flags]).toString("base64");
}

function columnFields(statement: Statement, names: readonly string[]): Uint8Array[] {
  return names.map((name, index) =>
    field(2, Buffer.concat([field(1, name), field(2, statement.columnDeclaredType(index))]))
  );
}

function field(number: number, content: string | Uint8Array | undefined): Uint8Array {
  if (content === undefined) return new Uint8Array();
  const bytes = typeof content === "string" ? Buffer.from(content) : content;
  row[0] = number << 3 | LENGTH_DELIMITED;
  return Buffer.concat([row.subarray(0, putVarint(1, bytes.length)), bytes]);
}
