/**
 * A `fetch` whose signal also aborts the reading of the body.
 *
 * Defect (Deno 2.9.11): it links the signal to the body only through the `Response`, so once that is
 * garbage collected, a stalled download never ends.
 */

/** Keeps each response alive as long as its body. */
const responses = new WeakMap<ReadableStream, Response>();

export async function abortableFetch(
  url: string,
  init: RequestInit & { readonly client?: Deno.HttpClient },
): Promise<Response> {
  const response = await fetch(url, init);
  if (response.body !== null) responses.set(response.body, response);
  return response;
}
