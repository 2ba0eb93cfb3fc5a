/** Splits the streamed JSON array of a request's results, so that its rows need not all be held. */
import { responseTooLarge, RESULT_BYTES_MAX } from "./outcomes.ts";

/** Some rows of the current result. `head` is that result's text before its first row. */
export interface Rows {
  readonly kind: "rows";
  readonly head: string;
  readonly rows: readonly string[];
}

/** The rows of a result come first, and then its text without them. */
export type ResultPiece = Rows | { readonly kind: "result"; readonly text: string };

/** How many brackets are open within a result, and within one of its rows. */
const RESULT_DEPTH = 2;
const ROW_DEPTH = 4;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const BRACKET = { open: 0x5b, close: 0x5d } as const;
const BRACE = { open: 0x7b, close: 0x7d } as const;

/** Cancels `results` if it ends early. @throws {OperatingError} `too_large` for one huge row. */
export async function* piecesOf(results: ReadableStream<Uint8Array>): AsyncGenerator<ResultPiece> {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  const splitter = new ResultSplitter();
  for await (const chunk of results) {
    yield* splitter.push(decoder.decode(chunk, { stream: true }));
    if (splitter.pendingLength > RESULT_BYTES_MAX) throw responseTooLarge({ isWritten: false });
  }
}

class ResultSplitter {
  #depth = 0;
  #isInString = false;
  /** 1 if the previous chunk ended with a backslash, which escapes the first character of the next. */
  #skipped = 0;
  /** Empty until the current result has a row. */
  #head = "";
  /** The text since the start of the current row or result, or since the end of the last one. */
  #pending = "";

  get pendingLength(): number {
    return this.#pending.length;
  }

  push(chunk: string): readonly ResultPiece[] {
    const pieces: ResultPiece[] = [];
    let rows: string[] | undefined;
    let from = 0;
    const cut = (to: number): string => {
      const text = this.#pending + chunk.slice(from, to);
      this.#pending = "";
      from = to;
      return text;
    };
    let at = this.#skipped;
    for (; at < chunk.length; at++) {
      const code = chunk.charCodeAt(at);
      if (code === QUOTE) this.#isInString = !this.#isInString;
      else if (this.#isInString) at += code === BACKSLASH ? 1 : 0;
      else if (code === BRACKET.open || code === BRACE.open) {
        const depth = ++this.#depth;
        if (depth === RESULT_DEPTH) cut(at);
        // Columns are as deep as rows, but are objects.
        if (depth !== ROW_DEPTH || code !== BRACKET.open) continue;
        const before = cut(at);
        this.#head ||= before;
      } else if (code === BRACKET.close || code === BRACE.close) {
        const depth = this.#depth--;
        if (depth === ROW_DEPTH && code === BRACKET.close) {
          if (rows === undefined) pieces.push({ kind: "rows", head: this.#head, rows: rows = [] });
          rows.push(cut(at + 1));
        } else if (depth === RESULT_DEPTH) {
          pieces.push({ kind: "result", text: this.#head + cut(at + 1) });
          this.#head = "";
          rows = undefined;
        }
      }
    }
    this.#skipped = at - chunk.length;
    this.#pending += chunk.slice(from);
    return pieces;
  }
}
