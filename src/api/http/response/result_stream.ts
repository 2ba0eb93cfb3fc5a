/**
 * Streams large responses: a head, the results and a tail, optionally pretty-printed.
 *
 * The stream applies backpressure: it reads a chunk of results only when the client has taken the
 * previous one, so memory use stays flat. A client that reads nothing for RESPONSE_STALL_MS_MAX is
 * disconnected, because the results hold a read transaction open. If the response ends early for
 * any reason, the results are canceled.
 */
import { assert } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { DelayedCalls } from "../shared/delayed_calls.ts";
import { INDENTED_BYTES_MAX, RESPONSE_CHUNK_CHARACTERS, UNREAD_BYTES_MAX } from "../limits.ts";
import { PrettyPrinter } from "./pretty_json.ts";

const UTF8 = new TextEncoder();
const STALLED_MESSAGE = "Response aborted: the client has stopped reading";
const EVICTED_MESSAGE =
  "Response aborted: too many large responses are pending, and this client was idle the longest";

/** Builds the stream, which takes ownership of `results`. The delay of `stalls` is the timeout. */
export function resultStream(options: {
  readonly head: string;
  readonly results: ReadableStream<Uint8Array>;
  readonly tail: string;
  readonly pretty: boolean;
  readonly stalls: DelayedCalls;
}): ReadableStream<Uint8Array> {
  return new ReadableStream(new ResultSource(options));
}

/**
 * The long responses that clients have not finished reading. When they exceed UNREAD_BYTES_MAX, the
 * one whose client has been idle the longest is aborted. Otherwise a few dozen of them would make Deno
 * run out of memory.
 */
export class UnreadResponses {
  readonly #stalls: DelayedCalls;
  /** By abort function, least recently read first. */
  readonly #held = new Map<(cause: OperatingError) => void, { length: number; stall: number }>();

  #heldLength = 0;

  /** The delay of `stalls` is how long a client may read nothing. */
  constructor(stalls: DelayedCalls) {
    this.#stalls = stalls;
  }

  /** Records that a client has just read, and what is left for it; 0 for nothing. */
  hold(abort: (cause: OperatingError) => void, length: number): void {
    const before = this.#held.get(abort);
    if (before !== undefined) this.#stalls.cancel(before.stall);
    this.#held.delete(abort);
    this.#heldLength += length - (before?.length ?? 0);
    if (length === 0) return;
    const stall = this.#stalls.add(() =>
      this.#abort(abort, new OperatingError("canceled", STALLED_MESSAGE))
    );
    this.#held.set(abort, { length, stall });
    if (length > (before?.length ?? 0)) this.#evictIdle();
  }

  /** Streams the parts. Text is encoded in chunks, so that it does not block the event loop. */
  stream(parts: readonly (string | Uint8Array)[]): ReadableStream<Uint8Array> {
    const rest = parts.filter((part) => part.length > 0).reverse();
    let length = parts.reduce((sum, part) => sum + part.length, 0);
    let from = 0;
    let abort = (_: OperatingError): void => {};
    return new ReadableStream(
      {
        start: (controller) => {
          abort = (cause) => {
            rest.length = 0;
            controller.error(cause);
          };
          this.hold(abort, length);
        },
        pull: (controller) => {
          const part = rest.at(-1) ?? "";
          let to = Math.min(from + RESPONSE_CHUNK_CHARACTERS, part.length);
          if (typeof part === "string") {
            // Do not split a surrogate pair.
            if (to < part.length && isHighSurrogate(part.charCodeAt(to - 1))) to += 1;
            controller.enqueue(UTF8.encode(part.substring(from, to)));
          } else controller.enqueue(part.slice(from, to));
          from = to < part.length ? to : 0;
          if (from === 0) length -= rest.pop()?.length ?? 0;
          if (rest.length === 0) controller.close();
          this.hold(abort, length);
        },
        cancel: () => this.hold(abort, 0),
      },
      { highWaterMark: 0 },
    );
  }

  #evictIdle(): void {
    for (const abort of this.#held.keys()) {
      if (this.#heldLength <= UNREAD_BYTES_MAX || this.#held.size === 1) return;
      this.#abort(abort, new OperatingError("overloaded", EVICTED_MESSAGE));
    }
  }

  #abort(abort: (cause: OperatingError) => void, cause: OperatingError): void {
    this.hold(abort, 0);
    abort(cause);
  }
}

function isHighSurrogate(code: number): boolean {
  return code >= 0xd800 && code <= 0xdbff;
}

/** The underlying source of `resultStream`. Each pull delivers one chunk. */
class ResultSource {
  readonly #options: Parameters<typeof resultStream>[0];
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #printer: PrettyPrinter | undefined;
  readonly #decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  /** The part of the last chunk of results that is not pretty-printed yet. */
  #rest: Uint8Array = new Uint8Array(0);
  #stall: number | undefined;

  constructor(options: Parameters<typeof resultStream>[0]) {
    this.#options = options;
    this.#reader = options.results.getReader();
    this.#printer = options.pretty ? new PrettyPrinter() : undefined;
  }

  start(controller: ReadableStreamDefaultController<Uint8Array>): void {
    this.#enqueue(controller, this.#text(this.#options.head));
  }

  async pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    this.#endStall();
    // Skip empty chunks: a pull that enqueues nothing would not be followed by another pull.
    for (;;) {
      const chunk = await this.#next();
      if (chunk === undefined) {
        this.#enqueue(controller, this.#text(this.#options.tail));
        this.#endStall();
        controller.close();
        return;
      }
      if (chunk.length === 0) continue;
      this.#enqueue(controller, chunk);
      return;
    }
  }

  async cancel(reason: unknown): Promise<void> {
    this.#endStall();
    await this.#reader.cancel(reason);
  }

  /** Returns the next chunk to send, or undefined at the end. */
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

  #enqueue(controller: ReadableStreamDefaultController<Uint8Array>, chunk: Uint8Array): void {
    controller.enqueue(chunk);
    assert(this.#stall === undefined, "ResultSource: a chunk is already pending");
    this.#stall = this.#options.stalls.add(() => this.#onStall(controller));
  }

  #onStall(controller: ReadableStreamDefaultController<Uint8Array>): void {
    this.#stall = undefined;
    const reason = new OperatingError(
      "canceled",
      STALLED_MESSAGE,
    );
    controller.error(reason);
    runInBackground(this.#reader.cancel(reason), () => {
      // Canceling fails only if the results have already failed, so nothing is left to cancel.
    });
  }

  #endStall(): void {
    if (this.#stall !== undefined) this.#options.stalls.cancel(this.#stall);
    this.#stall = undefined;
  }

  #text(text: string): Uint8Array {
    return UTF8.encode(this.#printer === undefined ? text : this.#printer.push(text));
  }

  #indented(printer: PrettyPrinter, chunk: Uint8Array): Uint8Array {
    return UTF8.encode(printer.push(this.#decoder.decode(chunk, { stream: true })));
  }
}
