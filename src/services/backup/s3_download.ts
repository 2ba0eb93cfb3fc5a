/**
 * Downloads an object from S3. A download that breaks off continues at the same byte, provided that
 * the object is still the same.
 */
import type { OpenResponse, S3Client } from "./s3_client.ts";
import { INVALID_RESPONSE } from "./s3_responses.ts";
import { AlreadyExistsError, NotFoundError, TransientStorageError } from "./storage.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";

interface Source {
  readonly client: S3Client;
  readonly url: string;
  readonly signal: AbortSignal;
}

/** The stream fails with `TransientStorageError` if only a new download can succeed. */
export async function download(source: Source): Promise<ReadableStream<Uint8Array>> {
  const { client, url, signal } = source;
  let response = await client.retry(signal, () => client.open({ method: "GET", url, signal }));
  if (!isObject(response)) {
    response.close();
    throw new Error(`status ${response.status}: ${INVALID_RESPONSE}`);
  }
  // A body that `fetch` decompresses has no length, and its offsets are not those of the object.
  const etag = response.headers.has("content-length") ? response.headers.get("etag") : null;
  let offset = 0;
  let isCanceled = false;
  // Each chunk gets all attempts, so a long download survives any number of breaks.
  const nextChunk = (resumableTag: string): Promise<Uint8Array | undefined | "changed"> =>
    client.retry(signal, async (attempt) => {
      if (attempt > 1 && !isCanceled) {
        const rest = await openRest(source, { etag: resumableTag, offset });
        if (rest === undefined) return "changed";
        response = rest;
      }
      if (!isCanceled) return await response.nextChunk();
      response.close();
      return undefined;
    });
  return pulledStream(async () => {
    const chunk = await (etag === null ? response.nextChunk() : nextChunk(etag));
    if (chunk === "changed") {
      throw new TransientStorageError("the download broke off and cannot be resumed");
    }
    offset += chunk?.length ?? 0;
    return chunk;
  }, () => {
    isCanceled = true;
    response.close();
  });
}

/** @returns undefined if the object was replaced or deleted, or the storage ignores the range. */
async function openRest(
  { client, url, signal }: Source,
  { etag, offset }: { readonly etag: string; readonly offset: number },
): Promise<OpenResponse | undefined> {
  const headers = { range: `bytes=${offset}-`, "if-match": etag };
  try {
    const rest = await client.open({ method: "GET", url, headers, signal });
    const isRest = rest.status === 206 && rest.headers.get("etag") === etag &&
      rest.headers.get("content-range")?.startsWith(`bytes ${offset}-`) === true;
    if (isRest) return rest;
    rest.close();
    return undefined;
  } catch (error) {
    // The first stands for any failed precondition.
    if (error instanceof AlreadyExistsError || error instanceof NotFoundError) return undefined;
    throw error;
  }
}

/** Whether a 2xx response to a GET is the whole object, not a proxy's page or empty response. */
function isObject({ status, headers }: OpenResponse): boolean {
  const isPage = headers.get("content-type")?.startsWith("text/html") === true;
  const isEmpty = headers.get("content-length") === "0";
  return status === 200 && (headers.has("etag") || !(isPage || isEmpty));
}
