/** Writes the rows of a dump as INSERT statements. Most values go from SQLite to the output as bytes. */
import { Buffer, isUtf8 } from "node:buffer";
import type { Connection } from "../../../sqlite/connection.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { ValueType } from "../../../sqlite/values.ts";
import { BACKUP_CHUNK_BYTES } from "../../shared/limits.ts";
import { JsonConstant, JsonWriter } from "../../shared/results/json_writer.ts";
import { literalOf } from "../../shared/schema/sql_literal.ts";

/** The query that reads the rows, and the INSERT prefix to put before their values. */
export interface Rows {
  readonly select: string;
  readonly insert: string;
}

const END = new JsonConstant(");\n");
const COMMA = 0x2c;
const APOSTROPHE = 0x27;

/** One byte for each byte value. U+FFFD begins with 0xef. */
const KINDS = new Uint8Array(256).fill(1, 0x80);
const NOT_ASCII = 1;
const SPECIAL = 2;
for (const byte of [0, 0x0d, APOSTROPHE, 0xef]) KINDS[byte] = SPECIAL;

const text = new Uint8Array(BACKUP_CHUNK_BYTES);
const writer = new JsonWriter();

/** Yields UTF-8 in chunks, which may end within a statement. */
export function* dumpRows(connection: Connection, { select, insert }: Rows): Generator<Uint8Array> {
  using rows = connection.prepare(select);
  const [head, count] = [new JsonConstant(insert), rows.columnCount];
  writer.clear();
  while (rows.step()) {
    writer.constant(head);
    for (let column = 0; column < count; column++) {
      if (column > 0) writer.byte(COMMA);
      if (maybeWritePlain(rows, column)) continue;
      const literal = literalOf(rows, column);
      if (literal.length < BACKUP_CHUNK_BYTES) writer.raw(literal);
      else yield* [writer.take(), Buffer.from(literal)];
      if (writer.size >= BACKUP_CHUNK_BYTES) yield writer.take();
    }
    writer.constant(END);
    if (writer.size >= BACKUP_CHUNK_BYTES) yield writer.take();
  }
  yield writer.take();
}

/** Writes an integer, or a text that `literalOf` would only put in quotes. */
function maybeWritePlain(rows: Statement, column: number): boolean {
  const type = rows.columnType(column);
  if (type === ValueType.INTEGER) {
    writer.integer(rows.columnInteger(column));
    return true;
  }
  const size = type === ValueType.TEXT ? rows.columnSize(column) : Infinity;
  if (size > text.length) return false;
  rows.copyColumn(column, text, 0, size);
  let kinds = 0;
  for (let at = 0; at < size; at++) kinds |= KINDS[text[at] as number] as number;
  const bytes = text.subarray(0, size);
  if (kinds >= SPECIAL || kinds === NOT_ASCII && !isUtf8(bytes)) return false;
  writer.byte(APOSTROPHE);
  writer.rawBytes(bytes);
  writer.byte(APOSTROPHE);
  return true;
}
