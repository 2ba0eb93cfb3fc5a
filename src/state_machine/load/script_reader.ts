/**
 * Splits a stream of SQL into statements in linear time, holding only one of them in memory. A
 * statement ends at a semicolon outside strings, names and comments. As in `sqlite3_complete()`, a
 * trigger ends only at `; END;`.
 */
import { Buffer } from "node:buffer";
import { skipBlank } from "../sql/sql_keyword.ts";
import { StatementError } from "../sql/statement_error.ts";

const CHUNK_BYTES = 1024 * 1024;

const code = (character: string): number => character.charCodeAt(0);
const [NEWLINE, SEMICOLON, DASH, SLASH, STAR] = [
  code("\n"),
  code(";"),
  code("-"),
  code("/"),
  code("*"),
];

/** For each byte that opens a string or a quoted name, the byte that closes it. */
const CLOSERS = new Uint8Array(256);
for (const [open = "", close = open] of ["'", '"', "`", "[]"]) CLOSERS[code(open)] = code(close);

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const WORD = /[A-Za-z]{1,16}/y;
const TRIGGER_HEAD = /^(?:EXPLAIN (?:QUERY PLAN )?)?CREATE (?:TEMP |TEMPORARY )?TRIGGER /;
const TRIGGER_HEAD_WORDS = 6;

/** One per script. */
export class ScriptReader {
  /** The line, from 1, on which the last statement from `next` begins, or the one that it rejected. */
  line = 1;
  /** Bytes up to the end of that statement. */
  doneBytes = 0;
  readonly #read: (target: Uint8Array) => number;
  readonly #statementBytesMax: number;
  #buffer = Buffer.alloc(CHUNK_BYTES);
  /** The bytes that have been read and not returned are `#data[#from..]`. */
  #data = this.#buffer.subarray(0, 0);
  #from = 0;
  #nextLine = 1;

  /** `read` fills the start of its argument and returns the count, 0 at the end. */
  constructor(read: (target: Uint8Array) => number, statementBytesMax: number) {
    this.#read = read;
    this.#statementBytesMax = statementBytesMax;
  }

  /**
   * @returns the next statement, or undefined at the end.
   * @throws {StatementError} if it is too long or not UTF-8.
   */
  next(): string | undefined {
    for (;;) {
      const first = this.#part();
      if (first === undefined) return undefined;
      const start = skipBlank(first);
      if (start === first.length) continue;
      const line = this.line += countLines(first, start);
      if (!isTrigger(first, start)) return first;
      const trigger = this.#trigger(first);
      this.line = line;
      return trigger;
    }
  }

  #trigger(first: string): string {
    let text = first;
    for (let part = this.#part(); part !== undefined; part = this.#part()) {
      text += part;
      this.#checkSize(text.length);
      const at = skipBlank(part);
      if (wordAt(part, at) === "END" && skipBlank(part, at + "END".length) === part.length) break;
    }
    return text;
  }

  /** The text up to and including the next semicolon, or else up to the end. */
  #part(): string | undefined {
    this.line = this.#nextLine;
    let end = findEnd(this.#data, this.#from);
    while (end < 0 && this.#refill()) end = findEnd(this.#data, this.#from);
    const bytes = this.#data.subarray(this.#from, end < 0 ? undefined : end);
    if (bytes.length === 0) return undefined;
    this.#from += bytes.length;
    this.doneBytes += bytes.length;
    let text: string;
    try {
      text = UTF8.decode(bytes);
    } catch (cause) {
      const readable = bytes.toString();
      this.line += countLines(readable, skipBlank(readable));
      throw new StatementError("SQL is not valid UTF-8", { cause });
    }
    this.#nextLine += countLines(text, text.length);
    return text;
  }

  /** The buffer doubles for a long statement, so that scanning it again takes linear time in total. */
  #refill(): boolean {
    const rest = this.#data.subarray(this.#from);
    this.#checkSize(rest.length);
    if (rest.length > this.#buffer.length / 2) this.#buffer = Buffer.alloc(this.#buffer.length * 2);
    this.#buffer.set(rest);
    const count = this.#read(this.#buffer.subarray(rest.length));
    this.#data = this.#buffer.subarray(0, rest.length + count);
    this.#from = 0;
    return count > 0;
  }

  #checkSize(sizeBytes: number): void {
    if (sizeBytes <= this.#statementBytesMax) return;
    throw new StatementError(`statement is longer than ${this.#statementBytesMax} bytes`);
  }
}

/** The offset after the first semicolon that ends a statement; -1 if there is none. */
function findEnd(data: Buffer, from: number): number {
  for (let at = from; at < data.length; at++) {
    const byte = data[at] ?? 0;
    if (byte === SEMICOLON) return at + 1;
    const closer = CLOSERS[byte] ?? 0;
    if (closer !== 0) at = find(data, closer, at + 1);
    else if (byte === DASH && data[at + 1] === DASH) at = find(data, NEWLINE, at);
    else if (byte === SLASH && data[at + 1] === STAR) {
      at += 2;
      do at = find(data, SLASH, at + 1); while (at < data.length && data[at - 1] !== STAR);
    }
  }
  return -1;
}

/** The offset of `byte`, or else one that is not below the length. */
function find(data: Buffer, byte: number, from: number): number {
  let at = from;
  while (at < data.length && data[at] !== byte) at++;
  return at;
}

function countLines(text: string, to: number): number {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0 && at < to; at = text.indexOf("\n", at + 1)) count++;
  return count;
}

function wordAt(text: string, at: number): string {
  WORD.lastIndex = at;
  return WORD.exec(text)?.[0].toUpperCase() ?? "";
}

function isTrigger(text: string, start: number): boolean {
  const first = wordAt(text, start);
  if (first !== "CREATE" && first !== "EXPLAIN") return false;
  let head = "";
  for (let count = 0, at = start; count < TRIGGER_HEAD_WORDS; count++) {
    const word = wordAt(text, at);
    head += `${word} `;
    at = skipBlank(text, at + word.length);
  }
  return TRIGGER_HEAD.test(head);
}
