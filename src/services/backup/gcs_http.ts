/**
 * HTTP requests to Google Cloud Storage and to its token endpoint. Classifies failures as Google's
 * retry strategy does: 408, 429, 5xx, timeouts and lost connections are transient.
 */
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import type { JsonFields } from "../../base/formats/settings_file.ts";
import { abortableFetch } from "../../base/os/deno_workarounds/deno_abortable_fetch.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";
import type { RequestTimeouts } from "./request_timeouts.ts";
import { AlreadyExistsError, TransientStorageError } from "./storage.ts";

/** The wait for each chunk of a response is longer, because a download is not resumed. */
const CHUNK_WAIT_MS = 30_000;
/** Limit for JSON responses. The largest is a page of 1,000 names of up to 1,024 bytes. */
const TEXT_CHARACTERS_MAX = 4 * 1024 * 1024;
/** Maximum length of the service's error text in a message. */
const REASON_CHARACTERS_MAX = 300;

export const INVALID_RESPONSE = "invalid GCS response";

export interface GcsRequest {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer> | URLSearchParams | string;
  readonly signal: AbortSignal;
}

/** A response of any status. The caller must consume or cancel `body`. */
export interface GcsResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: ReadableStream<Uint8Array>;
}

/**
 * Sends one request. Redirects are not followed: status 308 is part of the upload protocol.
 * @throws {TransientStorageError} if the connection fails or stalls. So does the response's body.
 */
export async function send(
  url: string,
  request: GcsRequest,
  timeouts: RequestTimeouts,
): Promise<GcsResponse> {
  const timeout = new AbortController();
  const sizeBytes = request.body instanceof Uint8Array ? request.body.length : 0;
  const signal = AbortSignal.any([request.signal, timeout.signal]);
  const response = await timeouts.within(
    { timeout, sizeBytes },
    () => abortableFetch(url, { ...request, signal, redirect: "manual" }).catch(throwTransient),
  );
  const reader = (response.body ?? new Blob([]).stream()).getReader();
  const read = () => reader.read().then(({ value }) => value, throwTransient);
  const body = pulledStream(
    () => timeouts.within({ timeout, waitMsMin: CHUNK_WAIT_MS }, read),
    (reason) => reader.cancel(reason),
  );
  return { status: response.status, headers: response.headers, body };
}

/** Reads a JSON object. Any other body gives an object without fields. */
export async function jsonOf(response: GcsResponse): Promise<JsonFields> {
  return fieldsOf(unlessInvalidJson(await textOf(response)));
}

/** The fields of a JSON object; none for any other value. */
export function fieldsOf(value: unknown): JsonFields {
  return typeof value === "object" ? { ...value } : {};
}

/** Reads an error response. Its message is "status N: " and the service's reason. */
export async function errorOf(response: GcsResponse): Promise<Error> {
  const { status } = response;
  const message = `status ${status}: ${reasonOf(await textOf(response))}`;
  if (status === 412) return new AlreadyExistsError(message);
  const isTransient = status === 408 || status === 429 || status >= 500;
  return isTransient ? new TransientStorageError(message) : new Error(message);
}

/** A CRC-32C as GCS writes it: big-endian, in base64. */
export function checksumText(crc: number): string {
  return btoa(String.fromCharCode(crc >>> 24, crc >>> 16 & 0xff, crc >>> 8 & 0xff, crc & 0xff));
}

async function textOf({ body }: GcsResponse): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of body) {
    text += decoder.decode(chunk, { stream: true });
    if (text.length > TEXT_CHARACTERS_MAX) break;
  }
  return text;
}

/** The API reports errors as JSON, downloads as plain text, and the token endpoint as OAuth does. */
function reasonOf(text: string): string {
  const { error, error_description: description = "" } = fieldsOf(unlessInvalidJson(text));
  const reason = typeof error === "string"
    ? `${error}: ${description}`
    : String(fieldsOf(error).message ?? text).trim();
  const isPage = reason === "" || reason.startsWith("<");
  return isPage ? INVALID_RESPONSE : reason.slice(0, REASON_CHARACTERS_MAX);
}

/** Deno reports network failures as TypeErrors. The URL is removed: an upload's is a credential. */
function throwTransient(error: unknown): never {
  if (!(error instanceof TypeError)) throw error;
  const { message } = error.cause instanceof Error ? error.cause : error;
  throw new TransientStorageError(message.replaceAll(/ for (url )?\(?https?:\/\/\S*/g, ":"));
}
