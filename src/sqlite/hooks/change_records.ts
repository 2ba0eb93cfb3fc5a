/** Reads a change file, whose layout is described in build/change_file.c. */
import { Buffer } from "node:buffer";
import { assert } from "../../base/errors/assert.ts";
import type { Statement } from "../statement.ts";
import { ValueType } from "../values.ts";

const CHUNK_BYTES = 256 * 1024;

/** A value's type and bytes, one character for each byte. Values are identical if these are equal. */
export type StoredValue = string;

export const STORED_NULL: StoredValue = String.fromCharCode(ValueType.NULL);

/** Its rows are valid until the next record is read. */
export interface ChangeRecord {
  readonly kind: number;
  /** The table's name, or the note. */
  readonly text: string;
  /** For an update, the old row and then the new one. */
  readonly rows: Uint8Array;
}

export function* readRecords(path: string): Generator<ChangeRecord, undefined> {
  using file = Deno.openSync(path);
  let bytes = Buffer.alloc(CHUNK_BYTES);
  let [at, end] = [0, 0];
  const fill = (sizeBytes: number): boolean => {
    while (end - at < sizeBytes) {
      const target = sizeBytes > bytes.length ? Buffer.alloc(sizeBytes) : bytes;
      target.set(bytes.subarray(at, end));
      [bytes, at, end] = [target, 0, end - at];
      const count = file.readSync(bytes.subarray(end));
      if (count === null) return false;
      end += count;
    }
    return true;
  };
  while (fill(4) && fill(4 + bytes.readUInt32LE(at))) {
    const [next, textEnd] = [at + 4 + bytes.readUInt32LE(at), at + 9 + bytes.readUInt32LE(at + 5)];
    yield {
      kind: bytes.readUInt8(at + 4),
      text: bytes.toString("utf8", at + 9, textEnd),
      rows: new Uint8Array(bytes.buffer, bytes.byteOffset + textEnd, next - textEnd),
    };
    at = next;
  }
  assert(at === end, "readRecords: the last record is incomplete");
}

/** @returns the row before and after the change. These differ only for an update. */
export function decodeRows(
  rows: Uint8Array,
): readonly [readonly StoredValue[], readonly StoredValue[]] {
  const bytes = Buffer.from(rows.buffer, rows.byteOffset, rows.length);
  const text = bytes.toString("latin1");
  const decode = (from: number, to: number): StoredValue[] => {
    const values: StoredValue[] = [];
    for (let at = from; at < to;) {
      const type = bytes.readUInt8(at);
      const isNumber = type === ValueType.INTEGER || type === ValueType.REAL;
      const size = isNumber ? 9 : type === ValueType.NULL ? 1 : 5 + bytes.readUInt32LE(at + 1);
      values.push(text.slice(at, at += size));
    }
    return values;
  };
  const middle = 4 + bytes.readUInt32LE(0);
  const first = decode(4, middle);
  return [first, middle === bytes.length ? first : decode(middle, bytes.length)];
}

/** The rowids before and after the change, if the table has them. Quicker than `decodeRows`. */
export function rowidsOf(rows: Uint8Array): readonly [number, number] | undefined {
  if (rows[4] !== ValueType.INTEGER) return undefined;
  const view = new DataView(rows.buffer, rows.byteOffset, rows.length);
  const middle = 4 + view.getUint32(0, true);
  const rowidAt = (at: number): number => Number(view.getBigInt64(at + 1, true));
  return [rowidAt(4), rowidAt(middle === rows.length ? 4 : middle)];
}

const NUMBER = new DataView(new ArrayBuffer(8));

function numberBytes(value: StoredValue): DataView {
  for (let at = 0; at < 8; at++) NUMBER.setUint8(at, value.charCodeAt(at + 1));
  return NUMBER;
}

export function bindStored(statement: Statement, index: number, value: StoredValue): void {
  switch (value.charCodeAt(0)) {
    case ValueType.INTEGER:
      return statement.bindInteger(index, numberBytes(value).getBigInt64(0, true));
    case ValueType.REAL:
      return statement.bindReal(index, numberBytes(value).getFloat64(0, true));
    case ValueType.TEXT:
      return statement.bindTextBytes(index, Buffer.from(value.slice(5), "latin1"));
    case ValueType.BLOB:
      return statement.bindBlob(index, Buffer.from(value.slice(5), "latin1"));
    default:
      return statement.bindNull(index);
  }
}

/** A text that stays the same if a column's affinity converts the value, as from 1 to '1' or 1.0. */
export function untypedText(value: StoredValue): string {
  switch (value.charCodeAt(0)) {
    case ValueType.INTEGER:
      return String(numberBytes(value).getBigInt64(0, true));
    case ValueType.REAL:
      return String(numberBytes(value).getFloat64(0, true));
    case ValueType.TEXT:
      return value.slice(5);
    default:
      return value;
  }
}
