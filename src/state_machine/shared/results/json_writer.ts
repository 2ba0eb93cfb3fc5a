/**
 * Writes JSON as bytes, appending to one growing buffer.
 *
 * Strings are encoded as Go's encoder does it: `<`, `>`, `&`, U+2028 and U+2029 are escaped, other
 * text is raw UTF-8, and invalid UTF-8 becomes U+FFFD, which the caller can ask about.
 *
 * Invariant: the first `size` bytes are the document so far; `truncate` discards an unfinished
 * part. The structure of a result is defined in result_encoder.ts.
 */
import { Buffer, isUtf8 } from "node:buffer";
import { realJson } from "../../../command/value.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { JSON_BYTES_MAX } from "../determinism/replicated_limits.ts";
import { UnencodableValueError } from "../sql/statement_error.ts";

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
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const ZERO = 0x30;
const NON_ASCII = 2;

const UTF8 = new TextEncoder();
const HEX = UTF8.encode("0123456789abcdef");

/** Class of each byte: 0 is copied, 1 is escaped, and `NON_ASCII` requires decoding the text. */
const CLASS = new Uint8Array(256);
for (let byte = 0; byte < 256; byte++) {
  if (byte < 0x20 || byte === QUOTE || byte === BACKSLASH) CLASS[byte] = 1;
  if (byte === 0x3c || byte === 0x3e || byte === 0x26) CLASS[byte] = 1;
  if (byte >= 0x80) CLASS[byte] = NON_ASCII;
}

/** The encoding of each byte in a byte list: its digits and a comma. */
const LISTED = Array.from({ length: 256 }, (_, byte) => UTF8.encode(`${byte},`));

/** The letter after the backslash, for characters that have a short escape. */
const SHORT_FORM = new Map<number, number>([
  [QUOTE, QUOTE],
  [BACKSLASH, BACKSLASH],
  [0x08, 0x62],
  [0x09, 0x74],
  [0x0a, 0x6e],
  [0x0c, 0x66],
  [0x0d, 0x72],
]);

// deno-lint-ignore no-control-regex -- the control characters are what is looked for.
const NEEDS_ESCAPE = /[\x00-\x1f"\\<>&\u2028\u2029]/;
// deno-lint-ignore no-control-regex -- as above.
const ESCAPED = /[\x00-\x1f"\\<>&\u2028\u2029]/g;

/** `text` as a JSON string, quotes included. A lone surrogate becomes U+FFFD. */
export function jsonString(text: string): string {
  if (!NEEDS_ESCAPE.test(text)) return `"${text.toWellFormed()}"`;
  const escaped = text.toWellFormed().replace(ESCAPED, (character) => {
    const code = character.charCodeAt(0);
    const letter = SHORT_FORM.get(code);
    if (letter !== undefined) return "\\" + String.fromCharCode(letter);
    return "\\u" + code.toString(16).padStart(4, "0");
  });
  return `"${escaped}"`;
}

/** One instance per thread. Call `clear` between documents. */
export class JsonWriter {
  #bytes: Uint8Array<ArrayBuffer> = new Uint8Array(new ArrayBuffer(INITIAL_SIZE_BYTES));
  #buffer: Buffer<ArrayBuffer> = Buffer.from(this.#bytes.buffer);
  #at = 0;
  /** Set when text has lost bytes that are not UTF-8. */
  #hasReplaced = false;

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

  /** A string with its quotes. */
  string(text: string): void {
    this.raw(jsonString(text));
  }

  /** Appends an integer with a magnitude of at most 2^53. */
  integer(value: number): void {
    this.#reserve(24);
    if (value < 0 ? value < -99_999_999 : value > 99_999_999) {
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
   * Appends a TEXT column of the current row directly from SQLite's memory. `onPiece` is called
   * after each chunk of a long value.
   */
  columnText(statement: Statement, column: number, onPiece?: () => void): void {
    const size = statement.columnSize(column);
    if (size > PIECE_BYTES) return this.columnAsText(statement, column, onPiece);
    this.#reserve(size + 2);
    this.#bytes[this.#at++] = QUOTE;
    const from = this.#at;
    if (size > 0) {
      statement.copyColumnText(column, this.#bytes.subarray(from, from + size), size);
      this.#closeText(from, from + size);
    }
    this.byte(QUOTE);
  }

  /** Like `columnText`. @returns false, and writes nothing, unless it is UTF-8. */
  maybeColumnText(statement: Statement, column: number, onPiece?: () => void): boolean {
    if (statement.columnSize(column) > PIECE_BYTES) {
      // Its first piece may be sent before the last is written.
      if (!isColumnUtf8(statement, column)) return false;
      this.columnAsText(statement, column, onPiece);
      return true;
    }
    const from = this.#at;
    this.#hasReplaced = false;
    this.columnText(statement, column);
    if (this.#hasReplaced) this.#at = from;
    return !this.#hasReplaced;
  }

  /**
   * Appends a TEXT or BLOB as a string, treating its bytes as UTF-8. `onPiece`: see `columnText`.
   */
  columnAsText(statement: Statement, column: number, onPiece?: () => void): void {
    const size = statement.columnSize(column);
    this.byte(QUOTE);
    for (let from = 0; from < size;) {
      // Read one extra byte to detect whether the chunk would split a character.
      const bytes = statement.columnBytes(column, { from, sizeBytesMax: PIECE_BYTES + 1 });
      from += this.#textPiece(bytes);
      onPiece?.();
    }
    this.byte(QUOTE);
  }

  /** Text in UTF-8 as a JSON string. */
  textBytes(text: Uint8Array): void {
    this.byte(QUOTE);
    for (let from = 0; from < text.length;) {
      from += this.#textPiece(text.subarray(from, from + PIECE_BYTES + 1));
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
      this.raw(statement.columnBytes(column, { from, sizeBytesMax: PIECE_BYTES }).toBase64(form));
      onPiece?.();
    }
    this.byte(QUOTE);
  }

  /** The bytes of a BLOB as a list of numbers. */
  columnByteList(statement: Statement, column: number, onPiece?: () => void): void {
    const size = statement.columnSize(column);
    this.byte(OPEN_BRACKET);
    for (let from = 0; from < size; from += PIECE_BYTES) {
      const piece = statement.columnBytes(column, { from, sizeBytesMax: PIECE_BYTES });
      this.#reserve(4 * piece.length);
      for (const byte of piece) {
        const listed = LISTED[byte] as Uint8Array;
        for (let at = 0; at < listed.length; at++) this.#bytes[this.#at++] = listed[at] as number;
      }
      // No comma after the last byte.
      if (from + piece.length === size) this.#at--;
      onPiece?.();
    }
    this.byte(CLOSE_BRACKET);
  }

  /**
   * Writes up to PIECE_BYTES from the start of `bytes`.
   * @returns the number of bytes consumed.
   */
  #textPiece(bytes: Uint8Array): number {
    const piece = bytes.subarray(0, characterEnd(bytes, PIECE_BYTES));
    const at = this.#at;
    this.rawBytes(piece);
    this.#closeText(at, at + piece.length);
    return piece.length;
  }

  /** Escapes the text that was copied to `[from, to)`. Most text needs no change. */
  #closeText(from: number, to: number): void {
    const bytes = this.#bytes;
    let at = from;
    while (at < to && CLASS[bytes[at] as number] === 0) at++;
    this.#at = at;
    if (at === to) return;
    for (let rest = at; rest < to; rest++) {
      if (CLASS[bytes[rest] as number] === NON_ASCII) {
        const decoded = this.#buffer.toString("utf8", at, to);
        this.#hasReplaced = decoded.includes("\ufffd") && !isUtf8(bytes.subarray(at, to));
        const text = jsonString(decoded);
        return this.raw(text.substring(1, text.length - 1));
      }
    }
    this.#escapeAscii(bytes.slice(at, to));
  }

  #escapeAscii(text: Uint8Array): void {
    this.#reserve(text.length * 6);
    const bytes = this.#bytes;
    let at = this.#at;
    for (let index = 0; index < text.length; index++) {
      const code = text[index] as number;
      if (CLASS[code] === 0) {
        bytes[at++] = code;
        continue;
      }
      const letter = SHORT_FORM.get(code);
      bytes[at++] = BACKSLASH;
      if (letter !== undefined) {
        bytes[at++] = letter;
        continue;
      }
      bytes[at++] = 0x75;
      bytes[at++] = ZERO;
      bytes[at++] = ZERO;
      bytes[at++] = HEX[code >> 4] as number;
      bytes[at++] = HEX[code & 15] as number;
    }
    this.#at = at;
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
  }
}

export function isColumnUtf8(statement: Statement, column: number): boolean {
  const size = statement.columnSize(column);
  for (let from = 0; from < size;) {
    const bytes = statement.columnBytes(column, { from, sizeBytesMax: PIECE_BYTES + 1 });
    const piece = bytes.subarray(0, characterEnd(bytes, PIECE_BYTES));
    if (!isUtf8(piece)) return false;
    from += piece.length;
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

/** The last UTF-8 character boundary at or before `to`. */
function characterEnd(text: Uint8Array, to: number): number {
  if (to >= text.length) return text.length;
  for (let at = to; at > to - 4; at--) {
    if (((text[at] as number) & 0xc0) !== 0x80) return at;
  }
  // Four continuation bytes in a row are invalid UTF-8, so no character is split.
  return to;
}
