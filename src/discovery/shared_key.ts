/**
 * The interface to one key in a shared key-value store (etcd or Consul), and the HTTP helpers of
 * its implementations. Every write is a compare-and-swap, so only one concurrent write succeeds.
 */
import type { Fetch } from "../os/fetch.ts";

/** Methods reject with an {Error} if the store does not respond or returns an error. */
export interface SharedKey {
  /** The location for messages, such as `/rqlite/leader in etcd`. */
  readonly place: string;
  /** Returns undefined if the key does not exist. */
  read(): Promise<SharedValue | undefined>;
  /**
   * Writes `text` if the key is unchanged since `before` was read or, if `before` is undefined, if
   * the key does not exist. If no response arrives, the write may or may not have happened.
   * @returns whether the value was written.
   */
  replace(before: SharedValue | undefined, text: string): Promise<boolean>;
}

export interface SharedValue {
  readonly text: string;
  /** Changes with every write. */
  readonly revision: string;
}

/** A store on the same network responds within milliseconds. */
const RESPONSE_MS_MAX = 2_000;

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
