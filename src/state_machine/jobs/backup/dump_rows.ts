/** Writes the rows of a dump as INSERT statements. Most values go from SQLite to the output as bytes. */
import { Buffer } from "node:buffer";
import type { Connection } from "../../../sqlite/connection.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { ValueType } from "../../../sqlite/values.ts";
import { BACKUP_CHUNK_BYTES } from "../../shared/limits.ts";
import { characterBytes } from "../../results/json_text.ts";
import { JsonConstant, JsonWriter, type Quoting } from "../../results/json_writer.ts";
import { literalOf } from "../../shared/schema/sql_literal.ts";

/** The query that reads the rows, and the INSERT prefix to put before their values. */
export interface Rows {
  readonly select: string;
  readonly insert: string;
}

const END = new JsonConstant(");\n");
const COMMA = 0x2c;
const APOSTROPHE = 0x27;

const CARRIAGE_RETURN = 0x0d;
/** U+FFFD, as the low bytes of a word. */
const REPLACEMENT = 0xbdbfef;
const LITTLE_ENDIAN = true;
const SQL_STRING: Quoting = { quote: APOSTROPHE, escape: escapeSql };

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

/** Writes an integer, or a text that `literalOf` would not write in hex. */
function maybeWritePlain(rows: Statement, column: number): boolean {
  const type = rows.columnType(column);
  if (type === ValueType.INTEGER) writer.integer(rows.columnInteger(column));
  else return type === ValueType.TEXT && writer.maybeQuoted(rows, column, SQL_STRING);
  return true;
}

/** Like `escapeUtf8`, but it doubles apostrophes, and also refuses NUL, CR and U+FFFD. */
function escapeSql(source: DataView, size: number, target: DataView, from: number): number {
  source.setInt32(size, 0);
  let to = from;
  for (let at = 0; at < size;) {
    const word = source.getInt32(at, LITTLE_ENDIAN);
    target.setInt32(to, word, LITTLE_ENDIAN);
    // The top bit of the first byte that is not ASCII, a control character or an apostrophe.
    const special = (word | word - 0x20202020 | (word ^ 0x27272727) - 0x01010101) & 0x80808080;
    let count = special === 0 ? 4 : 31 - Math.clz32(special & -special) >> 3;
    if (count === 0) {
      const first = word & 0xff;
      count = characterBytes(word);
      if (count === 0 || first === 0 || first === CARRIAGE_RETURN) return -1;
      if ((word & 0xffffff) === REPLACEMENT) return -1;
      if (first === APOSTROPHE) target.setUint8(++to, APOSTROPHE);
    }
    at += count;
    to += count;
  }
  return to;
}
