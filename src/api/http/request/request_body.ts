/**
 * Reads request bodies, with limits on size, on time, and on the total size of all bodies.
 *
 * Invariant: `#held` has the sums over all unreleased bodies of the Content-Length (small bodies) or the
 * bytes received so far (others). A large body that is complete also has a reservation for its copies in the
 * node's memory budget. While that has no room for them, the body is not read further.
 *
 * A text body that is not UTF-8 is rejected: decoding it would store U+FFFD in place of the data.
 */
import { isUtf8 } from "node:buffer";
import { assert } from "../../../base/errors/assert.ts";
import {
  bodyBytesAffordable,
  COPIES,
  countLarge,
  release,
  reserve,
  scaledLimit,
  untilRoom,
} from "../../../base/os/deno_memory_budget.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { BodyText } from "../../../command/request.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { ClientRequest } from "../shared/exchange.ts";
import {
  BODY_BYTES_MAX,
  BODY_IDLE_MS_MAX,
  BODY_PACE_BYTES,
  LARGE_BODIES_BYTES_MAX,
  SMALL_BODIES_BYTES_MAX,
  SMALL_BODY_BYTES_MAX,
} from "../limits.ts";
import { BodyStream, stalled, stopping, unreadable } from "./body_stream.ts";

/** A body that was read. Pass its size to `release` when the request is finished. */
export interface ReadBody {
  readonly text: BodyText;
  readonly sizeBytes: number;
}

/** The parts of a request that `BodyReader` uses. */
type BodySource = Pick<ClientRequest, "headers" | "bytes" | "body">;

interface ReadOptions {
  /** Rejects a body whose truncation could not be detected. */
  readonly needsEnd: boolean;
  readonly keepsBytes: boolean;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Reads the bodies of all requests, under shared limits. */
export class BodyReader {
  readonly #clock: Clock;
  readonly #stalls: DelayedCalls;
  readonly #bodyBytesMax: number;
  readonly #held = { small: 0, large: 0 };
  readonly #heldMax = { small: scaledLimit(SMALL_BODIES_BYTES_MAX), large: LARGE_BODIES_BYTES_MAX };
  #isStopping = false;

  constructor(options: {
    readonly clock: Clock;
    /** 1 to BODY_BYTES_MAX. */
    readonly bodyBytesMax: number;
  }) {
    assert(
      options.bodyBytesMax >= 1 && options.bodyBytesMax <= BODY_BYTES_MAX,
      "BodyReader: bodyBytesMax is out of bounds",
    );
    this.#clock = options.clock;
    this.#stalls = new DelayedCalls({ clock: options.clock, delayMs: BODY_IDLE_MS_MAX });
    this.#bodyBytesMax = options.bodyBytesMax;
  }

  /** The limit of a body that is read into memory. */
  get bodyBytesMax(): number {
    return this.#bodyBytesMax;
  }

  /** Total bytes of the unreleased bodies. */
  get heldBytes(): number {
    return this.#held.small + this.#held.large;
  }

  /** During shutdown Deno cuts off bodies in transit. Makes those fail with 503 instead of 400. */
  onShutdown(): void {
    this.#isStopping = true;
  }

  /**
   * Reads the whole body: as text if it is small, otherwise as bytes.
   * @throws {OperatingError} `too_large`; `overloaded` if the total of all bodies is too large or
   *   the node is stopping; `canceled` if the client stalls; `bad_request` if it is malformed or
   *   not UTF-8.
   */
  read(request: BodySource): Promise<ReadBody> {
    return this.#read(request, { needsEnd: false, keepsBytes: false });
  }

  #read(request: BodySource, options: ReadOptions): Promise<ReadBody> {
    const header = request.headers.get("content-length");
    // Deno has already rejected non-numeric and conflicting lengths. If a proxy has duplicated the
    // header, the value appears twice: "2, 2".
    const announcedBytes = Number.parseInt(header ?? "0", 10);
    if (!(announcedBytes <= this.#bodyBytesMax)) {
      return Promise.reject(tooLarge(this.#bodyBytesMax));
    }
    const isSmall = header !== null && announcedBytes <= SMALL_BODY_BYTES_MAX;
    if (isSmall && !options.keepsBytes) return this.#readAtOnce(request, announcedBytes, options);
    return this.#readChunks(this.#open(request, options), options);
  }

  /**
   * Like `read`, but also detects truncation; for bodies that are not JSON. Works around a defect
   * of Deno 2.9.11: over HTTP/2, a body that the client resets with NO_ERROR looks complete. Truncated JSON
   * fails to parse anyway, but a truncated `DELETE FROM t WHERE id = 1` can delete every row.
   */
  readComplete(request: ClientRequest): Promise<ReadBody> {
    return this.#read(request, { needsEnd: true, keepsBytes: false });
  }

  /** Like `readComplete`, but for a binary body, which is not decoded. */
  readBytes(request: ClientRequest): Promise<ReadBody> {
    return this.#read(request, { needsEnd: true, keepsBytes: true });
  }

  /** Opens a body of any size. The caller must check its `hasEnd`, and close it. */
  stream(request: BodySource): BodyStream {
    return this.#open(request, { needsEnd: false });
  }

  #open(request: BodySource, options: { readonly needsEnd: boolean }): BodyStream {
    const isStopping = (): boolean => this.#isStopping;
    return new BodyStream(request, {
      ...options,
      clock: this.#clock,
      stalls: this.#stalls,
      isStopping,
    });
  }

  /**
   * Reads `chunks` into memory until they end or exceed the body size limit. Only received bytes
   * count against the budget. If Content-Length counted, a slow sender could lock out all other
   * clients. Pass the length of `bytes` to `release`.
   * @param expectedBytes 0 if unknown.
   * @returns `excess`, the chunk that did not fit, unless all did. Nothing is read beyond it.
   * @throws {OperatingError} `overloaded`, or the error of `chunks`.
   */
  async collect(
    chunks: AsyncIterator<Uint8Array>,
    expectedBytes: number,
  ): Promise<{ readonly bytes: Uint8Array<ArrayBuffer>; readonly excess: Uint8Array | undefined }> {
    const bytesMax = Math.min(expectedBytes || Infinity, this.#bodyBytesMax);
    const buffer = new ChunkBuffer(bytesMax);
    let sizeBytes = 0;
    let excess: Uint8Array | undefined;
    try {
      for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
        const grownBytes = sizeBytes + next.value.length;
        excess = grownBytes > bytesMax ? next.value : undefined;
        if (excess !== undefined) break;
        this.#remove(sizeBytes);
        sizeBytes = 0;
        this.#add(grownBytes);
        sizeBytes = grownBytes;
        buffer.add(next.value);
        if (kindOf(sizeBytes) === "large") await untilRoom(sizeBytes * COPIES.body, this.#clock);
      }
    } finally {
      this.#remove(sizeBytes);
    }
    await this.hold(sizeBytes);
    return { bytes: buffer.take(), excess };
  }

  /**
   * Counts a body or a WebSocket message that has arrived, and waits for the memory that it will need.
   * @throws {OperatingError} `overloaded`
   */
  async hold(sizeBytes: number): Promise<void> {
    this.#add(sizeBytes);
    if (kindOf(sizeBytes) === "small") return;
    try {
      await reserve(sizeBytes * COPIES.body, this.#clock);
    } catch (error) {
      this.#remove(sizeBytes);
      countLarge(sizeBytes);
      throw error;
    }
  }

  /** Call when the request of a held body is finished. */
  release(sizeBytes: number): void {
    this.#remove(sizeBytes);
    if (kindOf(sizeBytes) === "small") return;
    release(sizeBytes * COPIES.body);
    countLarge(sizeBytes);
  }

  #add(sizeBytes: number): void {
    const kind = kindOf(sizeBytes);
    if (this.#held[kind] + sizeBytes > this.#heldMax[kind]) {
      throw new OperatingError(
        "overloaded",
        `Too many requests: ${this.heldBytes} bytes of request bodies are in flight`,
      );
    }
    this.#held[kind] += sizeBytes;
  }

  #remove(sizeBytes: number): void {
    const kind = kindOf(sizeBytes);
    assert(sizeBytes <= this.#held[kind], "BodyReader: more is released than is held");
    this.#held[kind] -= sizeBytes;
  }

  /**
   * Reads with `request.bytes()`, which is fastest but cannot be canceled: after a stall the read is
   * abandoned. Accessing `request.body` first would create a stream, which costs a sixth of a short
   * request.
   */
  #readAtOnce(
    request: BodySource,
    sizeBytes: number,
    { needsEnd }: ReadOptions,
  ): Promise<ReadBody> {
    return new Promise((resolve, reject) => {
      this.#add(sizeBytes);
      const fail = (error: OperatingError): void => {
        this.release(sizeBytes);
        reject(this.#isStopping ? stopping(error) : error);
      };
      const stall = this.#stalls.add(() => fail(stalled()));
      request.bytes().then((bytes) => {
        if (!this.#stalls.cancel(stall)) return;
        if (needsEnd && bytes.length !== sizeBytes) {
          return fail(unreadable(new Error("The body was truncated")));
        }
        const text = textOf(bytes);
        if (text === undefined) fail(notUtf8(bytes));
        else resolve({ text, sizeBytes });
      }, (error) => {
        if (this.#stalls.cancel(stall)) fail(unreadable(error));
      });
    });
  }

  async #readChunks(body: BodyStream, { keepsBytes }: ReadOptions): Promise<ReadBody> {
    try {
      const { bytes, excess } = await this.collect(body, body.announcedBytes);
      const sizeBytes = bytes.length;
      if (excess === undefined) {
        const text = keepsBytes ? bytes : textOf(bytes);
        if (text !== undefined) return { text, sizeBytes };
      }
      this.release(sizeBytes);
      throw excess === undefined ? notUtf8(bytes) : tooLarge(this.#bodyBytesMax);
    } finally {
      await body.close();
    }
  }
}

function kindOf(sizeBytes: number): "small" | "large" {
  return sizeBytes <= SMALL_BODY_BYTES_MAX ? "small" : "large";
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

/** Decodes a small body, and only validates a large one. Undefined if it is not UTF-8. */
function textOf(bytes: Uint8Array<ArrayBuffer>): BodyText | undefined {
  if (bytes.length > SMALL_BODY_BYTES_MAX) return isUtf8(bytes) ? bytes : undefined;
  try {
    return UTF8.decode(bytes);
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}

function notUtf8(bytes: Uint8Array): OperatingError {
  return new OperatingError(
    "bad_request",
    `The request body is not UTF-8: invalid byte at offset ${
      validBytes(bytes)
    }; convert it to UTF-8`,
  );
}

/** The size of the longest prefix that is UTF-8. Large steps come first, because a body is large. */
function validBytes(bytes: Uint8Array): number {
  let offset = 0;
  const isValidTo = (end: number): boolean =>
    end <= bytes.length && isUtf8(bytes.subarray(offset, end));
  for (const step of [65_536, 256, 1]) {
    // A character has up to four bytes, so one of these ends lies between two characters.
    const next = (): number | undefined =>
      [0, 1, 2, 3].map((extra) => offset + step + extra).find(isValidTo);
    for (let end = next(); end !== undefined; end = next()) offset = end;
  }
  return offset;
}

export function tooLarge(bodyBytesMax: number, what: "body" | "message" = "body"): OperatingError {
  const cause = bodyBytesMax < bodyBytesAffordable()
    ? "--http-max-body"
    : "the most that this node's memory allows";
  return new OperatingError(
    "too_large",
    `Request too large: its ${what} is over ${bodyBytesMax} bytes (${cause})`,
  );
}
