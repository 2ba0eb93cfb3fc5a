/**
 * Sends a stream to a resumable upload session of Google Cloud Storage, one chunk at a time. The
 * object appears only with the last chunk. An abandoned session leaves no object and expires after
 * a week, so it needs no cleanup.
 */
import { crc32c } from "../../base/checksums/crc32c.ts";
import { checksumText, errorOf, INVALID_RESPONSE, jsonOf, send } from "./gcs_http.ts";
import type { RequestTimeouts } from "./request_timeouts.ts";
import { type RetryOptions, withRetries } from "./retry.ts";
import { TransientStorageError } from "./storage.ts";

/** Every chunk but the last must be a multiple of 256 KiB. Google recommends at least 8 MiB. */
export const CHUNK_BYTES = 8 * 1024 * 1024;

/** The status of a session that expects more bytes. */
const RESUME_INCOMPLETE = 308;

export type UploadOptions = RetryOptions & { readonly timeouts: RequestTimeouts };

/** The bytes of the object from `offset` on. */
interface Chunk {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly offset: number;
  /** The checksum of the whole object, in the last chunk only. */
  readonly checksum?: string;
}

/**
 * Uploads `content`. The session's URL authorizes the requests, so no token can expire meanwhile.
 * @returns the size in bytes.
 */
export async function uploadTo(
  sessionUrl: string,
  content: ReadableStream<Uint8Array>,
  options: UploadOptions,
): Promise<number> {
  const buffer = new Uint8Array(CHUNK_BYTES);
  let [offset, filled, crc] = [0, 0, 0];
  for await (const piece of content) {
    crc = crc32c(piece, crc);
    for (let at = 0; at < piece.length;) {
      if (filled === CHUNK_BYTES) {
        await sendChunk(sessionUrl, { bytes: buffer, offset }, options);
        offset += filled;
        filled = 0;
      }
      const taken = piece.subarray(at, at + CHUNK_BYTES - filled);
      buffer.set(taken, filled);
      filled += taken.length;
      at += taken.length;
    }
  }
  const last = { bytes: buffer.subarray(0, filled), offset, checksum: checksumText(crc) };
  await sendChunk(sessionUrl, last, options);
  return offset + filled;
}

/**
 * GCS may store only the start of a chunk; the rest is then sent again. A failed request is simply
 * repeated, as in Google's Go client: GCS ignores bytes that it already has.
 */
async function sendChunk(url: string, chunk: Chunk, options: UploadOptions): Promise<void> {
  for (let rest: Chunk | undefined = chunk; rest !== undefined;) {
    const sending: Chunk = rest;
    rest = await withRetries(() => put(url, sending, options), options);
  }
}

/** @returns the part of the chunk that remains to be sent, if any. */
async function put(
  url: string,
  chunk: Chunk,
  { timeouts, signal }: UploadOptions,
): Promise<Chunk | undefined> {
  const { bytes, offset, checksum } = chunk;
  const end = offset + bytes.length;
  const range = bytes.length === 0 ? "*" : `${offset}-${end - 1}`;
  // With the checksum, GCS rejects a damaged upload before it replaces the previous backup.
  const headers = checksum === undefined
    ? { "content-range": `bytes ${range}/*` }
    : { "content-range": `bytes ${range}/${end}`, "x-goog-hash": `crc32c=${checksum}` };
  const response = await send(url, { method: "PUT", headers, body: bytes, signal }, timeouts);
  if (response.status === 200 || response.status === 201) {
    const { size, crc32c: stored = checksum } = await jsonOf(response);
    if (checksum === undefined || size === undefined) throw new Error(INVALID_RESPONSE);
    if (Number(size) === end && stored === checksum) return undefined;
    throw new Error("the stored object differs from the upload in size or checksum");
  }
  if (response.status !== RESUME_INCOMPLETE) throw await errorOf(response);
  await response.body.cancel();
  // Without a Range header, nothing has been stored.
  const storedBytes =
    Number(/^bytes=0-(\d+)$/.exec(response.headers.get("range") ?? "")?.[1] ?? -1) + 1;
  if (storedBytes < offset || storedBytes > end) {
    throw new Error(`the storage reports ${storedBytes} bytes of an upload that has sent ${end}`);
  }
  if (storedBytes === offset) throw new TransientStorageError("the upload makes no progress");
  if (storedBytes === end && checksum === undefined) return undefined;
  return { ...chunk, bytes: bytes.subarray(storedBytes - offset), offset: storedBytes };
}
