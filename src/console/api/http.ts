/** Requests to the node that served the page, with the browser's credentials. */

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
  const body = { body: JSON.stringify(json), headers: { "content-type": "application/json" } };
  let response: Response;
  let text: string;
  try {
    response = await fetch(urlOf(path), { ...init, ...json === undefined ? {} : body });
    text = await readText(response);
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof DOMException)) throw error;
    throw new NoResponse(error.name === "AbortError" ? "Canceled" : "The node does not respond");
  }
  if (!response.ok) throw failure(response.status, text);
  return text;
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
  const message: unknown = text.startsWith('{"message"') ? JSON.parse(text).message : text.trim();
  return new Error(String(message) || `The node responded with status ${status}`);
}
