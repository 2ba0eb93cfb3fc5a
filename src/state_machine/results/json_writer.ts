/**
 * Writes JSON as bytes, appending to one growing buffer.
 *
 * Strings are escaped as json_text.ts does it. Invalid UTF-8 becomes U+FFFD, unless the caller rules that out.
 *
 * Invariant: the first `size` bytes are the document so far; `truncate` discards an unfinished
 * part. The structure of a result is defined in result_encoder.ts.
 */
import { Buffer, isUtf8 } from "node:buffer";
import { realJson } from "../../command/value.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { JSON_BYTES_MAX } from "../shared/determinism/replicated_limits.ts";
import { UnencodableValueError } from "../sql/statement_error.ts";
import { ESCAPED_BYTES_MAX, escapeUtf8, jsonString, SPARE_BYTES } from "./json_text.ts";

const INITIAL_SIZE_BYTES = 64 * 1024;
/** A buffer that a large result has grown beyond this size is released afterwards. */
const KEEP_SIZE_BYTES_MAX = 1024 * 1024;
/** Up to this length, a loop over the characters is faster than calling TextEncoder. */
const LOOP_LENGTH_MAX = 32;
/**
 * Longer values are written in chunks, each of which may be sent before the next is written.
 * Divisible by 3 for base64.
 */
const PIECE_BYTES = 48 * 1024;

const QUOTE = 0x22;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const MINUS = 0x2d;
const ZERO = 0x30;

const UTF8 = new TextEncoder();
const LITTLE_ENDIAN = true;

/** The part of a text that is being escaped. One more byte shows whether it would split a character. */
const piece = Buffer.alloc(PIECE_BYTES + 1 + SPARE_BYTES);
const pieceWords = new DataView(piece.buffer, piece.byteOffset, piece.length);

/** The encoding of each byte in a byte list: its digits and a comma. */
const LISTED = Array.from({ length: 256 }, (_, byte) => UTF8.encode(`${byte},`));

export interface Quoting {
  readonly quote: number;
  readonly escape: typeof escapeUtf8;
}

const JSON_STRING: Quoting = { quote: QUOTE, escape: escapeUtf8 };

/** JSON that many values repeat. It is written four bytes at a time. */
export class JsonConstant {
  readonly size: number;
  readonly words: Int32Array;

  constructor(json: string) {
    const bytes = Buffer.from(json + "\0\0\0");
    this.size = bytes.length - 3;
    this.words = Int32Array.from(
      { length: bytes.length >> 2 },
      (_, at) => bytes.readInt32LE(4 * at),
    );
  }
}

/** One instance per thread. Call `clear` between documents. */
export class JsonWriter {
  #bytes: Uint8Array<ArrayBuffer> = new Uint8Array(new ArrayBuffer(INITIAL_SIZE_BYTES));
  #buffer: Buffer<ArrayBuffer> = Buffer.from(this.#bytes.buffer);
  #words = new DataView(this.#bytes.buffer);
  #at = 0;

  /** Bytes written. */
  get size(): number {
    return this.#at;
  }

  /** Discards the document. */
  clear(): void {
    this.#at = 0;
    if (this.#bytes.length > KEEP_SIZE_BYTES_MAX) this.#use(INITIAL_SIZE_BYTES);
  }

  /** Discards everything after the first `size` bytes. */
  truncate(size: number): void {
    this.#at = size;
  }

  /** The document as a string. */
  text(): string {
    return this.#buffer.toString("utf8", 0, this.#at);
  }

  /**
   * Returns the document in a transferable buffer and clears the writer. A large one is not copied.
   */
  take(): Uint8Array<ArrayBuffer> {
    const document = this.#bytes.subarray(0, this.#at);
    this.#at = 0;
    if (this.#bytes.length <= KEEP_SIZE_BYTES_MAX) return document.slice();
    this.#use(INITIAL_SIZE_BYTES);
    return document;
  }

  /** One ASCII character. */
  byte(code: number): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = code;
  }

  /** Appends encoded JSON without escaping. */
  raw(json: string): void {
    this.#reserve(json.length <= PIECE_BYTES ? json.length * 3 : Buffer.byteLength(json));
    if (json.length <= LOOP_LENGTH_MAX && this.#ascii(json)) return;
    this.#at += UTF8.encodeInto(json, this.#bytes.subarray(this.#at)).written;
  }

  /** Appends encoded JSON bytes. */
  rawBytes(json: Uint8Array): void {
    this.#reserve(json.length);
    this.#bytes.set(json, this.#at);
    this.#at += json.length;
  }

  constant({ size, words }: JsonConstant): void {
    this.#reserve(size + 3);
    const target = this.#words;
    const from = this.#at;
    for (let at = 0; at < words.length; at++) {
      target.setInt32(from + 4 * at, words[at] as number, LITTLE_ENDIAN);
    }
    this.#at = from + size;
  }

  /** A string with its quotes. */
  string(text: string): void {
    this.raw(jsonString(text));
  }

  /** Appends an integer of up to 64 bits. */
  integer(value: number | bigint): void {
    this.#reserve(24);
    if (typeof value === "bigint" || value < -99_999_999 || value > 99_999_999) {
      this.#ascii(String(value));
      return;
    }
    const bytes = this.#bytes;
    let rest = value;
    if (rest < 0) {
      bytes[this.#at++] = MINUS;
      rest = -rest;
    }
    const end = this.#at + digitCount(rest);
    for (let at = end - 1; at >= this.#at; at--) {
      const next = (rest / 10) | 0;
      bytes[at] = ZERO + rest - next * 10;
      rest = next;
    }
    this.#at = end;
  }

  /** Appends a REAL. */
  real(value: number): void {
    this.#reserve(32);
    this.#ascii(realJson(value));
  }

  /**
   * Appends a TEXT or BLOB of the current row as a string, treating its bytes as UTF-8. `onPiece` is
   * called after each chunk of a long value.
   */
  columnText(statement: Statement, column: number, onPiece?: () => void): void {
    const size = statement.columnSize(column);
    this.byte(QUOTE);
    for (let from = 0; from < size;) {
      const count = readPiece(statement, column, from, size);
      this.#pieceReplacing(count);
      from += count;
      onPiece?.();
    }
    this.byte(QUOTE);
  }

  /** Like `columnText`. @returns false, and writes nothing, unless it is UTF-8. */
  maybeColumnText(statement: Statement, column: number, onPiece?: () => void): boolean {
    if (this.maybeQuoted(statement, column, JSON_STRING)) return true;
    // The first piece of a long value may be sent before the last is written.
    if (!isColumnUtf8(statement, column)) return false;
    this.columnText(statement, column, onPiece);
    return true;
  }

  /** Appends a TEXT in quotes. @returns false, and writes nothing, if it is long or cannot be escaped. */
  maybeQuoted(statement: Statement, column: number, { quote, escape }: Quoting): boolean {
    const size = statement.columnSize(column);
    if (size > PIECE_BYTES) return false;
    statement.copyColumn(column, piece, 0, size);
    this.byte(quote);
    const isWritten = this.#maybePiece(size, escape);
    if (isWritten) this.#bytes[this.#at++] = quote;
    else this.#at--;
    return isWritten;
  }

  /** Text in UTF-8 as a JSON string. */
  textBytes(text: Uint8Array): void {
    this.byte(QUOTE);
    for (let from = 0; from < text.length;) {
      piece.set(text.subarray(from, from + PIECE_BYTES + 1));
      const count = pieceSize(text.length - from);
      this.#pieceReplacing(count);
      from += count;
    }
    this.byte(QUOTE);
  }

  /** The bytes of a BLOB as a JSON string in base64. */
  columnBase64(
    statement: Statement,
    column: number,
    onPiece?: () => void,
    form?: { readonly omitPadding: boolean },
  ): void {
    const size = statement.columnSize(column);
    this.byte(QUOTE);
    for (let from = 0; from < size; from += PIECE_BYTES) {
      const count = Math.min(size - from, PIECE_BYTES);
      statement.copyColumn(column, piece, from, count);
      this.raw(new Uint8Array(piece.buffer, piece.byteOffset, count).toBase64(form));
      onPiece?.();
    }
    this.byte(QUOTE);
  }

  /** The bytes of a BLOB as a list of numbers. */
  columnByteList(statement: Statement, column: number, onPiece?: () => void): void {
    const size = statement.columnSize(column);
    this.byte(OPEN_BRACKET);
    for (let from = 0; from < size; from += PIECE_BYTES) {
      const bytes = statement.columnBytes(column, { from, sizeBytesMax: PIECE_BYTES });
      this.#reserve(4 * bytes.length);
      for (const byte of bytes) {
        const listed = LISTED[byte] as Uint8Array;
        for (let at = 0; at < listed.length; at++) this.#bytes[this.#at++] = listed[at] as number;
      }
      // No comma after the last byte.
      if (from + bytes.length === size) this.#at--;
      onPiece?.();
    }
    this.byte(CLOSE_BRACKET);
  }

  /** Escapes `size` bytes of `piece`, with room for more. @returns false, and writes nothing, unless they are UTF-8. */
  #maybePiece(size: number, escape: Quoting["escape"]): boolean {
    this.#reserve(size * ESCAPED_BYTES_MAX + SPARE_BYTES);
    const end = escape(pieceWords, size, this.#words, this.#at);
    if (end >= 0) this.#at = end;
    return end >= 0;
  }

  #pieceReplacing(size: number): void {
    if (this.#maybePiece(size, escapeUtf8)) return;
    this.raw(jsonString(piece.toString("utf8", 0, size)).slice(1, -1));
  }

  /** Writes `text` and returns true if it is ASCII. The caller must have reserved the space. */
  #ascii(text: string): boolean {
    const bytes = this.#bytes;
    const at = this.#at;
    for (let index = 0; index < text.length; index++) {
      const code = text.charCodeAt(index);
      if (code > 0x7f) return false;
      bytes[at + index] = code;
    }
    this.#at = at + text.length;
    return true;
  }

  #reserve(size: number): void {
    if (this.#at + size <= this.#bytes.length) return;
    if (this.#at + size > JSON_BYTES_MAX) {
      throw new UnencodableValueError(
        `result is too large: a write may have ${JSON_BYTES_MAX} bytes of JSON`,
      );
    }
    const written = this.#bytes.subarray(0, this.#at);
    this.#use(Math.min(Math.max(2 * this.#bytes.length, this.#at + size), JSON_BYTES_MAX));
    this.#bytes.set(written);
  }

  #use(size: number): void {
    this.#bytes = new Uint8Array(new ArrayBuffer(size));
    this.#buffer = Buffer.from(this.#bytes.buffer);
    this.#words = new DataView(this.#bytes.buffer);
  }
}

export function isColumnUtf8(statement: Statement, column: number): boolean {
  const size = statement.columnSize(column);
  for (let from = 0; from < size;) {
    const count = readPiece(statement, column, from, size);
    if (!isUtf8(piece.subarray(0, count))) return false;
    from += count;
  }
  return true;
}

function digitCount(value: number): number {
  if (value < 10_000) {
    if (value < 100) return value < 10 ? 1 : 2;
    return value < 1000 ? 3 : 4;
  }
  if (value < 1_000_000) return value < 100_000 ? 5 : 6;
  return value < 10_000_000 ? 7 : 8;
}

/** Fills `piece` from a value of `size` bytes. @returns how many of its bytes to use. */
function readPiece(statement: Statement, column: number, from: number, size: number): number {
  statement.copyColumn(column, piece, from, Math.min(size - from, PIECE_BYTES + 1));
  return pieceSize(size - from);
}

/** Where to end `piece` without splitting a character, if the text has `restSize` bytes from its start. */
function pieceSize(restSize: number): number {
  if (restSize <= PIECE_BYTES) return restSize;
  for (let at = PIECE_BYTES; at > PIECE_BYTES - 4; at--) {
    if (((piece[at] as number) & 0xc0) !== 0x80) return at;
  }
  // Four continuation bytes in a row are invalid UTF-8, so no character is split.
  return PIECE_BYTES;
}
