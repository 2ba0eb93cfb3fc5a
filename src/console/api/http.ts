/** Requests to the node that served the page, with the browser's credentials. */
import { linesOf } from "../../base/formats/text_lines.ts";

/** The node did not respond, so the request may or may not have taken effect. */
export class NoResponse extends Error {}

/** A larger response would exhaust the page's memory. */
const RESPONSE_BYTES_MAX = 128 * 1024 * 1024;

/** The routes that work on one database. The others must work even if that one is missing. */
const DATA_PATH = /^\/(db|v3|statements)\b/;

let database: string | undefined;

/** Names the database of all later requests. Otherwise it would depend on the browser's user. */
export function selectDatabase(name: string): void {
  database = name;
}

function headersOf(path: string): Record<string, string> {
  return database !== undefined && DATA_PATH.test(path) ? { "x-namespace": database } : {};
}

/** The path that a proxy puts before the node's own; "" without one. */
export function proxyPrefix(): string {
  return location.pathname.replace(/(\/d\/[^/]+)?\/console\/[^/]*$/, "");
}

export function newIdempotencyKey(): string {
  // `randomUUID` is missing in a page that came over plain HTTP.
  return [Date.now(), ...crypto.getRandomValues(new Uint32Array(4))].join("-");
}

type Init = Omit<RequestInit, "headers"> & {
  readonly json?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
};

/** Relative to /console/, so that the page also works behind a proxy that adds a prefix. */
export function urlOf(path: string): string {
  // `location.origin` omits credentials, with which `fetch` rejects a URL.
  return new URL(`..${path}`, location.origin + location.pathname).href;
}

/** @returns the body. @throws {Error} with a message for the user. */
export async function request(
  path: string,
  init: Init = {},
): Promise<string> {
  let response: Response;
  let text: string;
  try {
    response = await send(path, init);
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
    const response = await send(path, { method: "POST", signal, json });
    if (!response.ok || response.body === null) {
      throw failure(response.status, await response.text());
    }
    yield* linesOf(response.body);
  } catch (error) {
    throw noResponse(error);
  }
}

function send(path: string, { json, ...init }: Init): Promise<Response> {
  const headers = new Headers({ ...headersOf(path), ...init.headers });
  if (json !== undefined) headers.set("content-type", "application/json");
  return fetch(urlOf(path), { ...init, headers, body: JSON.stringify(json) });
}

/** Other errors than those of `fetch` are unchanged. */
function noResponse(error: unknown): unknown {
  if (!(error instanceof TypeError || error instanceof DOMException)) return error;
  return new NoResponse(error.name === "AbortError" ? "Canceled" : "The node does not respond");
}

/** Downloads, or with `upload` uploads, and reports the share that is done. */
export function transfer(path: string, { upload, headers, onProgress }: Pick<Init, "headers"> & {
  readonly upload?: Blob;
  readonly onProgress?: (share: number) => void;
}): Promise<Blob> {
  // `fetch` reports no progress of an upload.
  const xhr = new XMLHttpRequest();
  xhr.open(upload === undefined ? "GET" : "POST", urlOf(path));
  for (const [name, value] of Object.entries({ ...headersOf(path), ...headers })) {
    xhr.setRequestHeader(name, value);
  }
  xhr.responseType = "blob";
  (upload === undefined ? xhr : xhr.upload).onprogress = ({ loaded, total }) => {
    if (total > 0) onProgress?.(loaded / total);
  };
  return new Promise<Blob>((resolve, reject) => {
    xhr.onload = () => resolve(xhr.response);
    xhr.onerror = () => reject(new NoResponse("The connection to the node was lost"));
    xhr.send(upload);
  }).then(async (blob) => {
    if (xhr.status !== 200) throw failure(xhr.status, await blob.text());
    return blob;
  });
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
  // The idempotency key is that of another request.
  if (status === 422) return new Error("An earlier attempt has already run: check the data");
  const body: { message?: unknown; error?: unknown } = /^\{"(error|message)":/.test(text)
    ? JSON.parse(text)
    : {};
  const message = body.message ?? body.error ?? text.trim();
  return new Error(String(message) || `The node responded with status ${status}`);
}
