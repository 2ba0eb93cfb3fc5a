/** HTTP requests to Consul. */
import type { Fetch } from "../../base/os/fetch.ts";
import { RESPONSE_MS_MAX } from "./shared_key.ts";

/** Maximum length of the store's error text in a message. */
const REASON_CHARACTERS_MAX = 300;

export interface StoreResponse {
  readonly status: number;
  readonly text: string;
}

/** @throws {Error} if no response arrives. An error status is returned, not thrown. */
export async function requestStore(
  fetch: Fetch,
  url: string,
  init: RequestInit,
): Promise<StoreResponse> {
  try {
    // Do not follow redirects: another host must not get the credentials, and its "no such key"
    // would bootstrap a second cluster.
    const limits = { redirect: "manual", signal: AbortSignal.timeout(RESPONSE_MS_MAX) } as const;
    const response = await fetch(url, { ...init, ...limits });
    return { status: response.status, text: await response.text() };
  } catch (error) {
    // Deno's own message says only that the fetch failed; the cause has the reason.
    throw error instanceof Error && error.cause instanceof Error ? error.cause : error;
  }
}

/** Parses a JSON response. @throws {Error} with the response text unless the status is 200. */
export function parseStoreResponse({ status, text }: StoreResponse): unknown {
  if (status === 200) return JSON.parse(text);
  throw new Error(`status ${status}: ${text.slice(0, REASON_CHARACTERS_MAX).trim()}`);
}
