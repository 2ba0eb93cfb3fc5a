/** Requests to the node that served the page, with the browser's credentials. */
import { linesOf } from "../../base/text_lines.ts";

/** The node did not respond, so the request may or may not have taken effect. */
export class NoResponse extends Error {}

/** A larger response would exhaust the page's memory. */
const RESPONSE_BYTES_MAX = 128 * 1024 * 1024;

/** Relative to /console/, so that the page also works behind a proxy that adds a prefix. */
function urlOf(path: string): string {
  // `location.origin` omits credentials, with which `fetch` rejects a URL.
  return new URL(`..${path}`, location.origin + location.pathname).href;
}

/** @returns the body. @throws {Error} with a message for the user. */
export async function request(
  path: string,
  { json, ...init }: RequestInit & { readonly json?: unknown } = {},
): Promise<string> {
  let response: Response;
  let text: string;
  try {
    response = await fetch(urlOf(path), { ...init, ...json === undefined ? {} : jsonBody(json) });
    text = await readText(response);
  } catch (error) {
    throw noResponse(error);
  }
  if (!response.ok) throw failure(response.status, text);
  return text;
}

/** Yields the lines of a response as they arrive. @throws {Error} with a message for the user. */
export async function* streamLines(
  path: string,
  { json, signal }: { readonly json: unknown; readonly signal: AbortSignal },
): AsyncGenerator<string> {
  try {
    const response = await fetch(urlOf(path), { method: "POST", signal, ...jsonBody(json) });
    if (!response.ok || response.body === null) {
      throw failure(response.status, await response.text());
    }
    yield* linesOf(response.body);
  } catch (error) {
    throw noResponse(error);
  }
}

function jsonBody(json: unknown): RequestInit {
  return { body: JSON.stringify(json), headers: { "content-type": "application/json" } };
}

/** Other errors than those of `fetch` are unchanged. */
function noResponse(error: unknown): unknown {
  if (!(error instanceof TypeError || error instanceof DOMException)) return error;
  return new NoResponse(error.name === "AbortError" ? "Canceled" : "The node does not respond");
}

/** Downloads, or with `upload` uploads, and reports the share that is done. */
export function transfer(path: string, { upload, onProgress }: {
  readonly upload?: Blob;
  readonly onProgress: (share: number) => void;
}): Promise<Blob> {
  // `fetch` reports no progress of an upload.
  const xhr = new XMLHttpRequest();
  xhr.open(upload === undefined ? "GET" : "POST", urlOf(path));
  xhr.responseType = "blob";
  (upload === undefined ? xhr : xhr.upload).onprogress = ({ loaded, total }) => {
    if (total > 0) onProgress(loaded / total);
  };
  return new Promise<Blob>((resolve, reject) => {
    const doubt = upload === undefined ? "" : ". Check whether the data has changed";
    xhr.onload = () => resolve(xhr.response);
    xhr.onerror = () => reject(new NoResponse(`The connection to the node was lost${doubt}`));
    xhr.send(upload);
  }).then(async (blob) => {
    if (xhr.status !== 200) throw failure(xhr.status, await blob.text());
    return blob;
  });
}

/** Uploads SQL or a database file. @throws {Error} also for an SQL error, which has status 200. */
export async function load(
  path: string,
  options: Required<Parameters<typeof transfer>[1]>,
): Promise<void> {
  const body: { error?: string; results?: { error?: string }[] } = JSON.parse(
    await (await transfer(path, options)).text(),
  );
  const error = body.error ?? body.results?.find((result) => result.error !== undefined)?.error;
  if (error !== undefined) throw new Error(error);
}

export function saveFile(name: string, content: Blob): void {
  const link = Object.assign(document.createElement("a"), {
    href: URL.createObjectURL(content),
    download: name,
  });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

async function readText(response: Response): Promise<string> {
  let sizeBytes = 0;
  const limit = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller): void {
      sizeBytes += chunk.length;
      if (sizeBytes <= RESPONSE_BYTES_MAX) controller.enqueue(chunk);
      else controller.error(new Error("The response is too large"));
    },
  });
  try {
    return await new Response(response.body?.pipeThrough(limit)).text();
  } catch (error) {
    if (sizeBytes <= RESPONSE_BYTES_MAX) throw error;
    throw new Error("The result is too large for this page: add a LIMIT, or use dust shell");
  }
}

function failure(status: number, text: string): Error {
  if (status === 401) return new Error("Your user lacks the permission for this");
  const message: unknown = /^\{("error":.*)?"message":/.test(text)
    ? JSON.parse(text).message
    : text.trim();
  return new Error(String(message) || `The node responded with status ${status}`);
}
