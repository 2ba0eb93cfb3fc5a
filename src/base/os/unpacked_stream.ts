/** Reads the first bytes of a stream, to detect its type, and removes gzip compression. */
import { OperatingError } from "../errors/errors.ts";

/** Enough for SQLite's header, and to tell text from random bytes. */
const HEAD_BYTES = 512;

/** Deno unpacks each input chunk at once, and gzip expands up to 1,000-fold. */
const PACKED_CHUNK_BYTES_MAX = 4096;

export interface UnpackedStream {
  /** The first bytes of `content`: HEAD_BYTES, or all of it if it is shorter. */
  readonly head: Uint8Array;
  /** All bytes, including the head. */
  readonly content: AsyncIterableIterator<Uint8Array>;
  readonly wasCompressed: boolean;
}

/** Whether `head` starts with the gzip magic number. */
export function isCompressed(head: ArrayLike<number>): boolean {
  return head[0] === 0x1f && head[1] === 0x8b;
}

/**
 * The caller must close `source`, because the content may never be read.
 * @throws {OperatingError} `bad_request` for truncated or corrupt gzip, here or from the content.
 *   Errors of `source` pass through unchanged.
 */
export async function unpack(source: AsyncIterator<Uint8Array>): Promise<UnpackedStream> {
  const outer = await peek(source);
  if (!isCompressed(outer.head)) return { ...outer, wasCompressed: false };
  return { ...await peek(gunzip(outer.content)), wasCompressed: true };
}

async function peek(
  source: AsyncIterator<Uint8Array>,
): Promise<Omit<UnpackedStream, "wasCompressed">> {
  const head = new Uint8Array(HEAD_BYTES);
  const first: Uint8Array[] = [];
  let sizeBytes = 0;
  while (sizeBytes < HEAD_BYTES) {
    const { done, value } = await source.next();
    if (done === true) break;
    head.set(value.subarray(0, HEAD_BYTES - sizeBytes), sizeBytes);
    first.push(value);
    sizeBytes += value.length;
  }
  async function* content(): AsyncGenerator<Uint8Array> {
    yield* first.splice(0);
    if (sizeBytes >= HEAD_BYTES) yield* { [Symbol.asyncIterator]: () => source };
  }
  return { head: head.subarray(0, sizeBytes), content: content() };
}

async function* gunzip(packed: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let sourceError: unknown;
  async function* slices(): AsyncGenerator<BufferSource> {
    try {
      for await (const chunk of packed) {
        for (let at = 0; at < chunk.length; at += PACKED_CHUNK_BYTES_MAX) {
          yield chunk.slice(at, at + PACKED_CHUNK_BYTES_MAX);
        }
      }
    } catch (error) {
      sourceError = error;
      throw error;
    }
  }
  try {
    yield* ReadableStream.from(slices()).pipeThrough(new DecompressionStream("gzip"));
  } catch (error) {
    if (error === sourceError || !(error instanceof TypeError)) throw error;
    // Deno's error for anything after the first gzip member.
    const message = error.message.includes("failed to write whole buffer")
      ? "Cannot unpack: more data follows the end of the gzip stream; unpack it first (gunzip)"
      : `Cannot unpack: the gzip data is truncated or corrupt (${error.message})`;
    throw new OperatingError("bad_request", message, { cause: error });
  }
}
