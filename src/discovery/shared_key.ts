/**
 * One key of a store that several machines share, such as etcd or Consul, as an interface; and how the stores are
 * asked. Each change names what it replaces, so that of several that are made at once only one is.
 */
import type { Fetch } from "../os/fetch.ts";

/** See the file's header. Calls reject with an {Error} when the store does not answer, or refuses. */
export interface SharedKey {
  /** Such as `/rqlite/leader in etcd`, for people. */
  readonly place: string;
  /** undefined: there is no such key. */
  read(): Promise<SharedValue | undefined>;
  /**
   * Writes `text` if the key still is as `before`, which was read; undefined: as long as there is none. Whoever gets
   * no answer does not know whether it was written. @returns whether it was.
   */
  replace(before: SharedValue | undefined, text: string): Promise<boolean>;
}

/** What a key holds. */
export interface SharedValue {
  readonly text: string;
  /** Another one after each change. */
  readonly revision: string;
}

/** A store on the same network answers in milliseconds. */
const ANSWER_MS_MAX = 2_000;

/** What a refusal's text may take in a message. */
const REASON_CHARACTERS_MAX = 300;

/** What a store says to one request. */
export interface StoreAnswer {
  readonly status: number;
  readonly text: string;
}

/** @throws {Error} when there is no answer; one that refuses is one. */
export async function askStore(fetch: Fetch, url: string, init: RequestInit): Promise<StoreAnswer> {
  try {
    // Another host is not to get the password, and that it has no such key would begin a second cluster.
    const limits = { redirect: "manual", signal: AbortSignal.timeout(ANSWER_MS_MAX) } as const;
    const response = await fetch(url, { ...init, ...limits });
    return { status: response.status, text: await response.text() };
  } catch (error) {
    // The runtime's own words are only that it failed.
    throw error instanceof Error && error.cause instanceof Error ? error.cause : error;
  }
}

/** The JSON of an answer. @throws {Error} with the store's own words when it refuses. */
export function contentOf({ status, text }: StoreAnswer): unknown {
  if (status === 200) return JSON.parse(text);
  throw new Error(`status ${status}: ${text.slice(0, REASON_CHARACTERS_MAX).trim()}`);
}
