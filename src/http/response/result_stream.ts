/**
 * Large answers: head, the stream of the results' bytes, and tail as one stream, indented on request.
 * A piece of the results is taken when the client has taken the one before, so memory stays flat.
 * A client that takes nothing for ANSWER_STALL_MS_MAX is cut off, because the results pin a read
 * transaction. Whatever ends the answer early also cancels the results.
 */
import { assert } from "../../base/assert.ts";
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { DelayedCalls } from "../server/delayed_calls.ts";
import {
  ANSWER_PIECE_CHARACTERS,
  INDENTED_BYTES_MAX,
  LONG_TEXTS_CHARACTERS_MAX,
} from "../limits.ts";
import { PrettyPrinter } from "./pretty_json.ts";

const UTF8 = new TextEncoder();
const LEFT_TOO_LONG =
  "Cannot go on with the answer: there are others, and its client has left it for too long";

/** Composes the stream; `results` belongs to it from now on. `stalls` delays by the stall limit. */
export function answerStream(options: {
  readonly head: string;
  readonly results: ReadableStream<Uint8Array>;
  readonly tail: string;
  readonly pretty: boolean;
  readonly stalls: DelayedCalls;
}): ReadableStream<Uint8Array> {
  return new ReadableStream(new AnswerSource(options));
}

/**
 * Long texts as streams of their bytes, which at once would hold up everything else. While clients leave too much of them,
 * the one breaks off whose client has taken nothing for longest: with some dozens the runtime would end the process.
 */
export class LongTexts {
  /** By what ends each; whose client has just taken some comes last. */
  readonly #lengths = new Map<() => void, number>();

  /** The stream of one more. */
  stream(text: string): ReadableStream<Uint8Array> {
    let from = 0;
    let rest = text;
    let end = (): void => {};
    return new ReadableStream({
      start: (controller) => {
        end = () => {
          rest = "";
          controller.error(new OperatingError("overloaded", LEFT_TOO_LONG));
        };
        this.#lengths.set(end, text.length);
        this.#makeRoom();
      },
      pull: (controller) => {
        this.#lengths.delete(end);
        let to = Math.min(from + ANSWER_PIECE_CHARACTERS, rest.length);
        // Both halves of a pair, or neither.
        if (to < rest.length && isHighSurrogate(rest.charCodeAt(to - 1))) to += 1;
        controller.enqueue(UTF8.encode(rest.substring(from, to)));
        from = to;
        if (from === rest.length) controller.close();
        else this.#lengths.set(end, rest.length);
      },
      cancel: () => void this.#lengths.delete(end),
    }, { highWaterMark: 0 });
  }

  #makeRoom(): void {
    let all = this.#lengths.values().reduce((sum, length) => sum + length, 0);
    for (const [end, length] of this.#lengths) {
      if (all <= LONG_TEXTS_CHARACTERS_MAX || this.#lengths.size === 1) return;
      all -= length;
      this.#lengths.delete(end);
      end();
    }
  }
}

function isHighSurrogate(code: number): boolean {
  return code >= 0xd800 && code <= 0xdbff;
}

/** Pulled once per piece; see the header. */
class AnswerSource {
  readonly #options: Parameters<typeof answerStream>[0];
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #printer: PrettyPrinter | undefined;
  readonly #decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  /** What is not indented yet of the last piece of the results. */
  #rest: Uint8Array = new Uint8Array(0);
  #stall: number | undefined;

  constructor(options: Parameters<typeof answerStream>[0]) {
    this.#options = options;
    this.#reader = options.results.getReader();
    this.#printer = options.pretty ? new PrettyPrinter() : undefined;
  }

  start(controller: ReadableStreamDefaultController<Uint8Array>): void {
    this.#enqueue(controller, this.#text(this.#options.head));
  }

  async pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    this.#endStall();
    // A piece that becomes nothing when indented must not end the pulling: go on until one is there.
    for (;;) {
      const piece = await this.#next();
      if (piece === undefined) {
        this.#enqueue(controller, this.#text(this.#options.tail));
        this.#endStall();
        controller.close();
        return;
      }
      if (piece.length === 0) continue;
      this.#enqueue(controller, piece);
      return;
    }
  }

  async cancel(reason: unknown): Promise<void> {
    this.#endStall();
    await this.#reader.cancel(reason);
  }

  /** The next piece as it is sent; undefined behind the last. */
  async #next(): Promise<Uint8Array | undefined> {
    const printer = this.#printer;
    if (printer === undefined || this.#rest.length === 0) {
      const { done, value } = await this.#reader.read();
      if (done || printer === undefined) return value;
      this.#rest = value;
    }
    const part = this.#rest.subarray(0, INDENTED_BYTES_MAX);
    this.#rest = this.#rest.subarray(part.length);
    return this.#indented(printer, part);
  }

  #enqueue(controller: ReadableStreamDefaultController<Uint8Array>, piece: Uint8Array): void {
    controller.enqueue(piece);
    assert(this.#stall === undefined, "AnswerSource: a piece is waiting already");
    this.#stall = this.#options.stalls.add(() => this.#onStall(controller));
  }

  #onStall(controller: ReadableStreamDefaultController<Uint8Array>): void {
    this.#stall = undefined;
    const reason = new OperatingError(
      "canceled",
      "Cannot send answer: the client has stopped reading",
    );
    controller.error(reason);
    runInBackground(this.#reader.cancel(reason), () => {
      // It fails only when the results have failed themselves: then there is nothing left to end.
    });
  }

  #endStall(): void {
    if (this.#stall !== undefined) this.#options.stalls.cancel(this.#stall);
    this.#stall = undefined;
  }

  #text(text: string): Uint8Array {
    return UTF8.encode(this.#printer === undefined ? text : this.#printer.push(text));
  }

  #indented(printer: PrettyPrinter, piece: Uint8Array): Uint8Array {
    return UTF8.encode(printer.push(this.#decoder.decode(piece, { stream: true })));
  }
}
