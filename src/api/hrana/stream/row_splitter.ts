/** Takes the JSON rows out of streamed records (result_records.ts), so that they are sent without being decoded. */
import { RECORD } from "../../../command/hrana/result_records.ts";

const LINE_BREAK = 0x0a;
const COMMA = 0x2c;
const ROW = RECORD.row.charCodeAt(0);

/** What each byte of UTF-8 adds to a string: a continuation nothing, the first of four a surrogate pair. */
const UNITS = new Uint8Array(256).fill(1).fill(0, 0x80, 0xc0).fill(2, 0xf0);

/** Consecutive rows, each with a comma after it. The first and the last may be incomplete. */
export interface RowBytes {
  readonly bytes: Uint8Array;
  /** How many rows begin in it. */
  readonly count: number;
  /** Its length as a string. */
  readonly characters: number;
}

/** One per stream. */
export class RowSplitter {
  /** Undefined at the start of a line. */
  #isInRow: boolean | undefined;

  /** Yields the rows, and the bytes of the other records between them. Changes `chunk`. */
  *split(chunk: Uint8Array): Generator<RowBytes | Uint8Array> {
    for (let at = 0; at < chunk.length;) {
      const [from, areRows] = [at, this.#isRowAt(chunk, at)];
      let count = 0;
      while (at < chunk.length && this.#isRowAt(chunk, at) === areRows) {
        if (this.#isInRow === undefined) count++;
        const end = chunk.indexOf(LINE_BREAK, at);
        if (end >= 0 && areRows) chunk[end] = COMMA;
        this.#isInRow = end < 0 ? areRows : undefined;
        at = end < 0 ? chunk.length : end + 1;
      }
      const bytes = chunk.subarray(from, at);
      yield areRows ? { bytes, count, characters: charactersOf(bytes) } : bytes;
    }
  }

  #isRowAt(chunk: Uint8Array, at: number): boolean {
    return this.#isInRow ?? chunk[at] === ROW;
  }
}

function charactersOf(utf8: Uint8Array): number {
  const words = new DataView(utf8.buffer, utf8.byteOffset, utf8.length);
  let count = 0;
  for (let at = 0; at < utf8.length;) {
    const isAscii = at + 4 <= utf8.length && (words.getInt32(at) & 0x80808080) === 0;
    count += isAscii ? 4 : UNITS[utf8[at] as number] as number;
    at += isAscii ? 4 : 1;
  }
  return count;
}
