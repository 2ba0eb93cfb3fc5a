/** Splits a stream of SQL into statements in linear time, holding little more than one in memory. */
import { Buffer } from "node:buffer";
import { skipBlank, statementEnd } from "../../../base/sql_text/statements.ts";
import { StatementError } from "../../sql/statement_error.ts";

const CHUNK_BYTES = 32 * 1024;

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const BYTE_ORDER_MARK = "\xef\xbb\xbf";

/** One per script. */
export class ScriptReader {
  /** The line, from 1, on which the last statement from `next` begins, or the one that it rejected. */
  line = 1;
  /** Bytes up to the end of that statement. */
  doneBytes = 0;
  readonly #read: (target: Uint8Array) => number;
  readonly #statementBytesMax: number;
  #buffer = Buffer.alloc(2 * CHUNK_BYTES);
  /** Where the bytes in `#buffer` start that have been read and not returned. */
  #from = 0;
  /**
   * Those bytes as one character each, so that offsets agree and a read may end within a character. The
   * tokens stay the same, because SQL gives no character beyond ASCII a meaning, except that a byte
   * order mark is whitespace.
   */
  #text = "";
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
      this.line = this.#nextLine;
      let end = statementEnd(this.#text, 0);
      while (end === undefined && this.#refill()) end = statementEnd(this.#text, 0);
      const text = this.#text.slice(0, end);
      if (text === "") return undefined;
      const start = skipBlank(text);
      this.line += countLines(text, start);
      this.#nextLine += countLines(text, text.length);
      const sql = this.#take(text.length);
      if (start < text.length) return sql;
    }
  }

  #take(sizeBytes: number): string {
    const bytes = this.#buffer.subarray(this.#from, this.#from + sizeBytes);
    this.#from += sizeBytes;
    this.#text = this.#text.slice(sizeBytes);
    this.doneBytes += sizeBytes;
    try {
      return UTF8.decode(bytes);
    } catch (cause) {
      throw new StatementError("SQL is not valid UTF-8", { cause });
    }
  }

  /** Doubles what is held of a long statement, so that scanning it again takes linear time in total. */
  #refill(): boolean {
    const rest = this.#buffer.subarray(this.#from, this.#from + this.#text.length);
    if (rest.length > this.#statementBytesMax) {
      throw new StatementError(`statement is longer than ${this.#statementBytesMax} bytes`);
    }
    const wantedBytes = rest.length + Math.max(rest.length, CHUNK_BYTES);
    const sizeBytes = Math.min(wantedBytes, this.#statementBytesMax + 1);
    if (sizeBytes > this.#buffer.length) this.#buffer = Buffer.alloc(sizeBytes);
    this.#buffer.set(rest);
    const count = this.#read(this.#buffer.subarray(rest.length, sizeBytes));
    this.#from = 0;
    if (count === 0) return false;
    const text = this.#buffer.toString("latin1", 0, rest.length + count);
    this.#text = text.replaceAll(BYTE_ORDER_MARK, "   ");
    return true;
  }
}

function countLines(text: string, to: number): number {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0 && at < to; at = text.indexOf("\n", at + 1)) count++;
  return count;
}
