/**
 * Reads request bodies, with limits on size, on time, and on the total size of all bodies.
 *
 * Invariant: `#heldBytes` is the sum over all unreleased bodies of the Content-Length (small
 * bodies) or the bytes received so far (others).
 *
 * Invalid UTF-8 becomes U+FFFD, as in rqlite's JSON decoding.
 */
import { assert } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { type BodyText, decodeBody } from "../../command/request.ts";
import type { DelayedCalls } from "../server/delayed_calls.ts";
import type { ClientRequest } from "../exchange.ts";
import {
  BODIES_IN_FLIGHT_BYTES_MAX,
  BODY_BYTES_MAX,
  BODY_PACE_BYTES,
  LARGE_BODIES_IN_FLIGHT_BYTES_MAX,
  SMALL_BODY_BYTES_MAX,
} from "../limits.ts";

const WITHOUT_LENGTH =
  "SQL or a file sent over HTTP/2 needs a Content-Length header, so that truncation can be detected";

/** A body that was read. Pass its size to `release` when the request is finished. */
export interface ReadBody {
  readonly text: BodyText;
  readonly sizeBytes: number;
}

/** The parts of a request that `BodyReader` uses. */
type BodySource = Pick<ClientRequest, "headers" | "text" | "body">;

/** Reads the bodies of all requests, under shared limits. */
export class BodyReader {
  readonly #stalls: DelayedCalls;
  readonly #bodyBytesMax: number;
  #heldBytes = 0;
  #isStopping = false;

  constructor(options: {
    /** Must have a delay of BODY_IDLE_MS_MAX. */
    readonly stalls: DelayedCalls;
    /** 1 to BODY_BYTES_MAX. */
    readonly bodyBytesMax: number;
  }) {
    assert(
      options.bodyBytesMax >= 1 && options.bodyBytesMax <= BODY_BYTES_MAX,
      "BodyReader: bodyBytesMax is out of bounds",
    );
    this.#stalls = options.stalls;
    this.#bodyBytesMax = options.bodyBytesMax;
  }

  /** Total bytes of the unreleased bodies. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** During shutdown Deno cuts off bodies in transit. Makes those fail with 503 instead of 400. */
  onShutdown(): void {
    this.#isStopping = true;
  }

  /**
   * Reads the whole body: as text if it is small, otherwise as bytes. If `onChunk` is given, it
   * sees each chunk as it arrives and may throw to reject the body, and the result is always bytes.
   * @throws {OperatingError} `too_large`; `overloaded` if the total of all bodies is too large or
   *   the node is stopping; `canceled` if the client stalls; `bad_request` if it is malformed.
   */
  read(request: BodySource, onChunk?: (chunk: Uint8Array) => void): Promise<ReadBody> {
    const header = request.headers.get("content-length");
    // Deno has already rejected non-numeric and conflicting lengths. If a proxy has duplicated the
    // header, the value appears twice: "2, 2".
    const announcedBytes = Number.parseInt(header ?? "0", 10);
    if (!(announcedBytes <= this.#bodyBytesMax)) {
      return Promise.reject(tooLarge(this.#bodyBytesMax));
    }
    const isSmall = header !== null && announcedBytes <= SMALL_BODY_BYTES_MAX;
    if (isSmall && onChunk === undefined) return this.#readAtOnce(request, announcedBytes);
    const { body } = request;
    return body === null
      ? Promise.resolve({ text: "", sizeBytes: 0 })
      : this.#readChunks(body, { announcedBytes, onChunk });
  }

  /**
   * Like `read`, but also detects truncation; for bodies that are not JSON. Works around a defect
   * of Deno 2.9.6: over HTTP/2, a body that the client aborts looks complete. Truncated JSON
   * fails to parse anyway, but a truncated `DELETE FROM t WHERE id = 1` can delete every row.
   */
  async readComplete(
    request: ClientRequest,
    onChunk?: (chunk: Uint8Array) => void,
  ): Promise<ReadBody> {
    const { headers } = request;
    const hasLength = headers.has("content-length");
    if (hasLength && onChunk === undefined) return await this.read(withLengthCheck(request));
    // Chunked encoding, which exists only in HTTP/1.1, marks its own end.
    const hasEnd = hasLength || headers.has("transfer-encoding");
    const { text, sizeBytes } = await this.read(request, (chunk) => {
      // Deno delivers an empty chunk for a request without a body.
      if (!hasEnd && chunk.length > 0) throw new OperatingError("bad_request", WITHOUT_LENGTH);
      onChunk?.(chunk);
    });
    return { text: onChunk === undefined ? decodeIfSmall(text) : text, sizeBytes };
  }

  /** Reserves the shared budget for a WebSocket message. @throws {OperatingError} `overloaded` */
  hold(sizeBytes: number): void {
    this.#hold(sizeBytes, { bodyBytes: sizeBytes });
  }

  /** Returns a body's bytes to the shared budget. */
  release(sizeBytes: number): void {
    assert(sizeBytes <= this.#heldBytes, "BodyReader.release: more than is held");
    this.#heldBytes -= sizeBytes;
  }

  /** Reserves bytes for a body of `bodyBytes` so far. Large bodies leave space for small ones. */
  #hold(sizeBytes: number, options: { readonly bodyBytes: number }): void {
    const heldBytesMax = options.bodyBytes <= SMALL_BODY_BYTES_MAX
      ? BODIES_IN_FLIGHT_BYTES_MAX
      : LARGE_BODIES_IN_FLIGHT_BYTES_MAX;
    if (this.#heldBytes + sizeBytes > heldBytesMax) {
      throw new OperatingError(
        "overloaded",
        `Too many requests: ${this.#heldBytes} bytes of request bodies are in flight`,
      );
    }
    this.#heldBytes += sizeBytes;
  }

  /**
   * Reads with `request.text()`, which is fastest but cannot be canceled: after a stall the read is
   * abandoned. Accessing `request.body` first would create a stream, which costs a sixth of a short
   * request.
   */
  #readAtOnce(request: BodySource, sizeBytes: number): Promise<ReadBody> {
    return new Promise((resolve, reject) => {
      this.#hold(sizeBytes, { bodyBytes: sizeBytes });
      const fail = (error: OperatingError): void => {
        this.release(sizeBytes);
        reject(this.#isStopping ? stopping(error) : error);
      };
      const stall = this.#stalls.add(() => fail(stalled()));
      request.text().then((text) => {
        if (this.#stalls.cancel(stall)) resolve({ text, sizeBytes });
      }, (error) => {
        if (this.#stalls.cancel(stall)) fail(unreadable(error));
      });
    });
  }

  /**
   * Reads chunk by chunk. Only received bytes count against the budget. If Content-Length counted,
   * a slow sender could lock out all other clients.
   */
  async #readChunks(
    body: ReadableStream<Uint8Array>,
    options: {
      readonly announcedBytes: number;
      readonly onChunk: ((chunk: Uint8Array) => void) | undefined;
    },
  ): Promise<ReadBody> {
    const reader = body.getReader();
    const { announcedBytes, onChunk } = options;
    const chunks = new ChunkBuffer(announcedBytes > 0 ? announcedBytes : this.#bodyBytesMax);
    let sizeBytes = 0;
    let heldBytes = 0;
    const pace = new BodyPace(this.#stalls);
    try {
      for (;;) {
        const chunk = await pace.read(reader);
        if (chunk === undefined) {
          if (announcedBytes > 0 && sizeBytes !== announcedBytes) throw unreadable(undefined);
          const bytes = chunks.take();
          return { text: onChunk === undefined ? decodeIfSmall(bytes) : bytes, sizeBytes };
        }
        sizeBytes += chunk.length;
        if (sizeBytes > this.#bodyBytesMax) throw tooLarge(this.#bodyBytesMax);
        this.#hold(chunk.length, { bodyBytes: sizeBytes });
        heldBytes += chunk.length;
        onChunk?.(chunk);
        chunks.add(chunk);
      }
    } catch (error) {
      this.release(heldBytes);
      await cancelQuietly(reader);
      throw this.#isStopping ? stopping(error) : error;
    } finally {
      pace.end();
    }
  }
}

/** Wraps a request so that `text` fails if the body is shorter than its Content-Length. */
function withLengthCheck(request: ClientRequest): BodySource {
  return {
    headers: request.headers,
    text: async () => {
      const bytes = await request.bytes();
      const announcedBytes = Number.parseInt(request.headers.get("content-length") ?? "0", 10);
      if (bytes.length !== announcedBytes) throw new Error("The body was truncated");
      return decodeBody(bytes);
    },
    get body() {
      return request.body;
    },
  };
}

/** Collects chunks in one growing buffer, which ends up exactly sized if the length is known. */
class ChunkBuffer {
  readonly #buffer: ArrayBuffer;
  readonly #bytes: Uint8Array<ArrayBuffer>;
  #sizeBytes = 0;

  constructor(bytesMax: number) {
    this.#buffer = new ArrayBuffer(0, { maxByteLength: bytesMax });
    this.#bytes = new Uint8Array(this.#buffer);
  }

  add(chunk: Uint8Array): void {
    const sizeBytes = this.#sizeBytes + chunk.length;
    if (sizeBytes > this.#buffer.byteLength) {
      const capacityBytes = sizeBytes - sizeBytes % BODY_PACE_BYTES + BODY_PACE_BYTES;
      this.#buffer.resize(Math.min(capacityBytes, this.#buffer.maxByteLength));
    }
    this.#bytes.set(chunk, this.#sizeBytes);
    this.#sizeBytes = sizeBytes;
  }

  take(): Uint8Array<ArrayBuffer> {
    return this.#bytes.subarray(0, this.#sizeBytes);
  }
}

/** Decodes a small body to text, for consistency with bodies that are read in one call. */
function decodeIfSmall(text: BodyText): BodyText {
  return text.length <= SMALL_BODY_BYTES_MAX ? decodeBody(text) : text;
}

/**
 * Enforces a minimum transfer rate on one body. The timeout restarts only after each
 * BODY_PACE_BYTES; otherwise a client could hold its memory for hours by sending a byte at a time.
 */
class BodyPace {
  readonly #stalls: DelayedCalls;
  #stall: number;
  #missingBytes = BODY_PACE_BYTES;
  #isStalled = false;
  #fail: ((error: OperatingError) => void) | undefined;

  constructor(stalls: DelayedCalls) {
    this.#stalls = stalls;
    this.#stall = this.#start();
  }

  /** The next chunk, or undefined at the end. @throws {OperatingError} `canceled`, `bad_request` */
  async read(
    reader: ReadableStreamDefaultReader<Uint8Array>,
  ): Promise<Uint8Array | undefined> {
    if (this.#isStalled) throw stalled();
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | undefined>();
    this.#fail = reject;
    reader.read().then(
      (result) => resolve(result.value),
      (error) => reject(unreadable(error)),
    );
    const chunk = await promise;
    this.#missingBytes -= chunk?.length ?? 0;
    if (this.#missingBytes <= 0) {
      this.end();
      this.#missingBytes = BODY_PACE_BYTES;
      this.#stall = this.#start();
    }
    return chunk;
  }

  /** Cancels the timeout. */
  end(): void {
    this.#stalls.cancel(this.#stall);
  }

  #start(): number {
    return this.#stalls.add(() => {
      this.#isStalled = true;
      this.#fail?.(stalled());
    });
  }
}

async function cancelQuietly(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
  try {
    await reader.cancel();
  } catch (error) {
    // A stream that has already failed cannot be canceled, and does not need to be.
    if (!(error instanceof Error)) throw error;
  }
}

function tooLarge(bodyBytesMax: number): OperatingError {
  return new OperatingError(
    "too_large",
    `Request too large: its body is over ${bodyBytesMax} bytes (--http-max-body)`,
  );
}

function stalled(): OperatingError {
  return new OperatingError("canceled", "Cannot read request: timed out waiting for the body");
}

function stopping(cause: unknown): OperatingError {
  return new OperatingError("overloaded", "Cannot read request: this node is stopping", { cause });
}

function unreadable(cause: unknown): OperatingError {
  return new OperatingError("bad_request", "Cannot read request: incomplete body", { cause });
}
