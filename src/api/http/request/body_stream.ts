/**
 * Reads one request body chunk by chunk, and detects truncation and stalled clients.
 *
 * The timeout restarts only after each BODY_PACE_BYTES; otherwise a client could hold memory or
 * disk space for hours by sending a byte at a time.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { ClientRequest } from "../shared/exchange.ts";
import { BODY_PACE_BYTES } from "../limits.ts";
import type { DelayedCalls } from "../shared/delayed_calls.ts";

/**
 * Deno seldom polls other sockets while one always has data. Without pauses, a fast upload would keep
 * clients and Raft's messages waiting for a second at a time. A chunked body has pauses of its own
 * (deno_chunked_body.ts).
 */
const PAUSE_BYTES = 4 * 1024 * 1024;

export interface BodyStreamOptions {
  readonly clock: Clock;
  /** Must have a delay of BODY_IDLE_MS_MAX. */
  readonly stalls: DelayedCalls;
  /** Rejects a body whose truncation could not be detected. */
  readonly needsEnd: boolean;
  readonly isStopping: () => boolean;
}

/** The owner must call `close`. Leaving a loop over the chunks does not, so `drain` can follow. */
export class BodyStream implements AsyncIterator<Uint8Array> {
  /** The Content-Length; 0 if there is none. */
  readonly announcedBytes: number;
  /** Whether its truncation would be detected. */
  readonly hasEnd: boolean;
  readonly #options: BodyStreamOptions;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  /** Fails each read that is waiting for the client. */
  readonly #waiting = new Set<(error: OperatingError) => void>();
  #sizeBytes = 0;
  #missingBytes = BODY_PACE_BYTES;
  #stall: number | undefined;
  #isOver = false;

  constructor(request: Pick<ClientRequest, "headers" | "body">, options: BodyStreamOptions) {
    const { headers, body } = request;
    this.announcedBytes = Number.parseInt(headers.get("content-length") ?? "0", 10);
    this.#options = options;
    this.#reader = body?.getReader();
    // Chunked encoding, which exists only in HTTP/1.1, marks its own end.
    this.hasEnd = headers.has("content-length") || headers.has("transfer-encoding");
  }

  /** Whether the body has ended or failed. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /**
   * @throws {OperatingError} `canceled` if the client stalls; `bad_request` if the body is
   *   incomplete; `overloaded` instead of those if the node is stopping.
   */
  async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    try {
      const chunk = await this.#read();
      if (chunk === undefined) {
        this.#isOver = true;
        const { announcedBytes } = this;
        if (announcedBytes > 0 && this.#sizeBytes !== announcedBytes) throw unreadable(undefined);
        return { done: true, value: undefined };
      }
      // Deno delivers an empty chunk for a request without a body.
      if (this.#options.needsEnd && !this.hasEnd && chunk.length > 0) throw withoutLength();
      const isPauseDue = this.#sizeBytes % PAUSE_BYTES < chunk.length;
      if (isPauseDue && (this.announcedBytes > 0 || !this.hasEnd)) {
        await this.#options.clock.sleep(1);
      }
      return { done: false, value: chunk };
    } catch (error) {
      this.#isOver = true;
      throw this.#options.isStopping() ? stopping(error) : error;
    }
  }

  /** Discards the rest of the body, until it ends or the client disconnects or stalls. */
  async drain(): Promise<void> {
    try {
      while (!this.#isOver) await this.next();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  async close(): Promise<void> {
    this.#isOver = true;
    this.#stopTimeout();
    this.#failReads(unreadable(undefined));
    try {
      await this.#reader?.cancel();
    } catch (error) {
      // A stream that has already failed cannot be canceled, and does not need to be.
      if (!(error instanceof Error)) throw error;
    }
  }

  async #read(): Promise<Uint8Array | undefined> {
    if (this.#isOver) throw unreadable(undefined);
    if (this.#reader === undefined) return undefined;
    // A timeout while no read is waiting is the node's own delay, and fails nothing.
    this.#stall ??= this.#options.stalls.add(() => {
      this.#stopTimeout();
      this.#failReads(stalled());
    });
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | undefined>();
    this.#waiting.add(reject);
    this.#reader.read().then(({ value }) => resolve(value), (error) => reject(unreadable(error)));
    try {
      const chunk = await promise;
      this.#sizeBytes += chunk?.length ?? 0;
      this.#missingBytes -= chunk?.length ?? 0;
      if (this.#missingBytes <= 0) this.#stopTimeout();
      return chunk;
    } finally {
      this.#waiting.delete(reject);
    }
  }

  #stopTimeout(): void {
    if (this.#stall !== undefined) this.#options.stalls.cancel(this.#stall);
    this.#stall = undefined;
    this.#missingBytes = BODY_PACE_BYTES;
  }

  #failReads(error: OperatingError): void {
    for (const fail of this.#waiting) fail(error);
  }
}

export function withoutLength(): OperatingError {
  return new OperatingError(
    "bad_request",
    "SQL or a file sent over HTTP/2 needs a Content-Length header, so that truncation can be " +
      "detected; or use HTTP/1.1, as with curl --http1.1",
  );
}

export function stalled(): OperatingError {
  return new OperatingError("canceled", "Cannot read request: timed out waiting for the body");
}

export function stopping(cause: unknown): OperatingError {
  return new OperatingError("overloaded", "Cannot read request: this node is stopping", { cause });
}

export function unreadable(cause: unknown): OperatingError {
  return new OperatingError("bad_request", "Cannot read request: incomplete body", { cause });
}
