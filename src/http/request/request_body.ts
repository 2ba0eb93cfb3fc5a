/**
 * Reading a request's body, with limits on its size, its time and the sum of all bodies. Invariant: `#heldBytes` is
 * the sum over all bodies not yet released: of small ones their announced length, of others what has arrived.
 *
 * Bytes that are not UTF-8 become U+FFFD, as JSON on the wire has it.
 */
import { assert } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { type BodyText, decodeBody } from "../../command/request.ts";
import type { DelayedCalls } from "../server/delayed_calls.ts";
import type { ClientRequest } from "../exchange.ts";
import {
  BODIES_IN_FLIGHT_BYTES_MAX,
  BODY_BYTES_AT_ONCE_MAX,
  BODY_BYTES_MAX,
  BODY_PACE_BYTES,
  LARGE_BODIES_IN_FLIGHT_BYTES_MAX,
} from "../limits.ts";

const WITHOUT_LENGTH =
  "Cannot take SQL or a file by HTTP/2 without its length, as it may be cut off: send Content-Length";

/** A body that was read; `release` it with its size when its request is answered. */
export interface ReadBody {
  readonly text: BodyText;
  readonly sizeBytes: number;
}

/** What is read of a request. */
type BodySource = Pick<ClientRequest, "headers" | "text" | "body">;

/** Reads bodies within common bounds. */
export class BodyReader {
  readonly #stalls: DelayedCalls;
  readonly #bodyBytesMax: number;
  #heldBytes = 0;
  #isStopping = false;

  constructor(options: {
    /** Delays by BODY_IDLE_MS_MAX. */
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

  /** Bytes of the bodies held. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** From now on the runtime cuts off bodies that still arrive: their clients get 503 rather than 400. */
  onShutdown(): void {
    this.#isStopping = true;
  }

  /**
   * Reads all of the body: as text when it is small, otherwise as its bytes. With `onPiece`, which sees each piece as it
   * comes and may refuse it, always as its bytes.
   * @throws {OperatingError} `too_large`; `overloaded` when all bodies together are, or the node is stopping;
   *   `canceled` when the client stops sending; `bad_request` when what it sends is no body.
   */
  read(request: BodySource, onPiece?: (piece: Uint8Array) => void): Promise<ReadBody> {
    const header = request.headers.get("content-length");
    // The runtime has already refused lengths that are no numbers, and those that contradict. One that a proxy has added
    // again stands there twice: "2, 2".
    const announcedBytes = Number.parseInt(header ?? "0", 10);
    if (!(announcedBytes <= this.#bodyBytesMax)) {
      return Promise.reject(tooLarge(this.#bodyBytesMax));
    }
    const isSmall = header !== null && announcedBytes <= BODY_BYTES_AT_ONCE_MAX;
    if (isSmall && onPiece === undefined) return this.#readAtOnce(request, announcedBytes);
    const { body } = request;
    return body === null
      ? Promise.resolve({ text: "", sizeBytes: 0 })
      : this.#readPieces(body, { announcedBytes, onPiece });
  }

  /**
   * As `read`, for what is no JSON. By HTTP/2 the runtime shows a body whose client gives up as one that has ended (Deno
   * 2.9.6). Half an array is refused anyway, but half of `DELETE FROM t WHERE id = 1` does more than the whole.
   */
  async readWhole(
    request: ClientRequest,
    onPiece?: (piece: Uint8Array) => void,
  ): Promise<ReadBody> {
    const { headers } = request;
    const hasLength = headers.has("content-length");
    if (hasLength && onPiece === undefined) return await this.read(withWholeText(request));
    // Chunks, which only HTTP/1.1 has, say themselves where they end.
    const hasEnd = hasLength || headers.has("transfer-encoding");
    const { text, sizeBytes } = await this.read(request, (piece) => {
      // The runtime gives an empty one where there is no body.
      if (!hasEnd && piece.length > 0) throw new OperatingError("bad_request", WITHOUT_LENGTH);
      onPiece?.(piece);
    });
    return { text: onPiece === undefined ? textOfSmall(text) : text, sizeBytes };
  }

  /** Gives back what a body held. */
  release(sizeBytes: number): void {
    assert(sizeBytes <= this.#heldBytes, "BodyReader.release: more than is held");
    this.#heldBytes -= sizeBytes;
  }

  /** Counts bytes of a body of `bodyBytes` so far. Large ones leave room for the small. */
  #hold(sizeBytes: number, options: { readonly bodyBytes: number }): void {
    const heldBytesMax = options.bodyBytes <= BODY_BYTES_AT_ONCE_MAX
      ? BODIES_IN_FLIGHT_BYTES_MAX
      : LARGE_BODIES_IN_FLIGHT_BYTES_MAX;
    if (this.#heldBytes + sizeBytes > heldBytesMax) {
      throw new OperatingError(
        "overloaded",
        `Cannot read request: ${this.#heldBytes} bytes of others are in work`,
      );
    }
    this.#heldBytes += sizeBytes;
  }

  /**
   * The runtime's own way is the fastest, but cannot be stopped: a stall leaves it behind. Whoever looks at
   * `request.body` before makes a stream of it, which costs a short request a sixth of its time.
   */
  #readAtOnce(request: BodySource, sizeBytes: number): Promise<ReadBody> {
    return new Promise((resolve, reject) => {
      this.#hold(sizeBytes, { bodyBytes: sizeBytes });
      const refuse = (error: OperatingError): void => {
        this.release(sizeBytes);
        reject(this.#isStopping ? stopping(error) : error);
      };
      const stall = this.#stalls.add(() => refuse(stalled()));
      request.text().then((text) => {
        if (this.#stalls.cancel(stall)) resolve({ text, sizeBytes });
      }, (error) => {
        if (this.#stalls.cancel(stall)) refuse(unreadable(error));
      });
    });
  }

  /** Piece by piece. What is only announced counts for nothing: whoever sent it slowly would keep out all others. */
  async #readPieces(
    body: ReadableStream<Uint8Array>,
    options: {
      readonly announcedBytes: number;
      readonly onPiece: ((piece: Uint8Array) => void) | undefined;
    },
  ): Promise<ReadBody> {
    const reader = body.getReader();
    const { announcedBytes, onPiece } = options;
    const pieces = new PieceBuffer(announcedBytes > 0 ? announcedBytes : this.#bodyBytesMax);
    let sizeBytes = 0;
    let heldBytes = 0;
    const pace = new BodyPace(this.#stalls);
    try {
      for (;;) {
        const piece = await pace.read(reader);
        if (piece === undefined) {
          if (announcedBytes > 0 && sizeBytes !== announcedBytes) throw unreadable(undefined);
          const bytes = pieces.take();
          return { text: onPiece === undefined ? textOfSmall(bytes) : bytes, sizeBytes };
        }
        sizeBytes += piece.length;
        if (sizeBytes > this.#bodyBytesMax) throw tooLarge(this.#bodyBytesMax);
        this.#hold(piece.length, { bodyBytes: sizeBytes });
        heldBytes += piece.length;
        onPiece?.(piece);
        pieces.add(piece);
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

/** The same body, whose `text` fails where bytes are missing. */
function withWholeText(request: ClientRequest): BodySource {
  return {
    headers: request.headers,
    text: async () => {
      const bytes = await request.bytes();
      const announcedBytes = Number.parseInt(request.headers.get("content-length") ?? "0", 10);
      if (bytes.length !== announcedBytes) throw new Error("The body was cut off");
      return decodeBody(bytes);
    },
    get body() {
      return request.body;
    },
  };
}

/** The pieces of a body in one buffer that grows, of the right size in the end when its length is known. */
class PieceBuffer {
  readonly #buffer: ArrayBuffer;
  readonly #bytes: Uint8Array<ArrayBuffer>;
  #sizeBytes = 0;

  constructor(bytesMax: number) {
    this.#buffer = new ArrayBuffer(0, { maxByteLength: bytesMax });
    this.#bytes = new Uint8Array(this.#buffer);
  }

  add(piece: Uint8Array): void {
    const sizeBytes = this.#sizeBytes + piece.length;
    if (sizeBytes > this.#buffer.byteLength) {
      const roomBytes = sizeBytes - sizeBytes % BODY_PACE_BYTES + BODY_PACE_BYTES;
      this.#buffer.resize(Math.min(roomBytes, this.#buffer.maxByteLength));
    }
    this.#bytes.set(piece, this.#sizeBytes);
    this.#sizeBytes = sizeBytes;
  }

  take(): Uint8Array<ArrayBuffer> {
    return this.#bytes.subarray(0, this.#sizeBytes);
  }
}

/** A small body is text, like those that are read at once. */
function textOfSmall(text: BodyText): BodyText {
  return text.length <= BODY_BYTES_AT_ONCE_MAX ? decodeBody(text) : text;
}

/**
 * How one body keeps up: the time begins anew whenever BODY_PACE_BYTES have come, since a client that
 * sends a byte now and then would otherwise keep its place for hours.
 */
class BodyPace {
  readonly #stalls: DelayedCalls;
  #stall: number;
  #missingBytes = BODY_PACE_BYTES;
  #isStalled = false;
  #refuse: ((error: OperatingError) => void) | undefined;

  constructor(stalls: DelayedCalls) {
    this.#stalls = stalls;
    this.#stall = this.#start();
  }

  /** The next piece; undefined behind the last. @throws {OperatingError} `canceled`, `bad_request`. */
  async read(
    reader: ReadableStreamDefaultReader<Uint8Array>,
  ): Promise<Uint8Array | undefined> {
    if (this.#isStalled) throw stalled();
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | undefined>();
    this.#refuse = reject;
    reader.read().then(
      (result) => resolve(result.value),
      (error) => reject(unreadable(error)),
    );
    const piece = await promise;
    this.#missingBytes -= piece?.length ?? 0;
    if (this.#missingBytes <= 0) {
      this.end();
      this.#missingBytes = BODY_PACE_BYTES;
      this.#stall = this.#start();
    }
    return piece;
  }

  /** Stops watching. */
  end(): void {
    this.#stalls.cancel(this.#stall);
  }

  #start(): number {
    return this.#stalls.add(() => {
      this.#isStalled = true;
      this.#refuse?.(stalled());
    });
  }
}

async function cancelQuietly(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
  try {
    await reader.cancel();
  } catch (error) {
    // A body that has failed already cannot be cancelled, and need not be.
    if (!(error instanceof Error)) throw error;
  }
}

function tooLarge(bodyBytesMax: number): OperatingError {
  return new OperatingError(
    "too_large",
    `Cannot take request: its body is over ${bodyBytesMax} bytes (--http-max-body)`,
  );
}

function stalled(): OperatingError {
  return new OperatingError("canceled", "Cannot read request: its body stopped arriving");
}

function stopping(cause: unknown): OperatingError {
  return new OperatingError("overloaded", "Cannot read request: this node is stopping", { cause });
}

function unreadable(cause: unknown): OperatingError {
  return new OperatingError("bad_request", "Cannot read request: its body broke off", { cause });
}
