/**
 * Posts change events to an HTTP endpoint. Errors and status show only the endpoint's origin,
 * because the rest of the URL may contain secrets.
 *
 * Invariant: after a redirect to another origin, no request carries the password or the client
 * certificate.
 */
import type { Fetch } from "../../base/os/fetch.ts";
import type { Destination } from "./change_feed.ts";

/** The status codes that confirm delivery. */
const DELIVERED: ReadonlySet<number> = new Set([200, 202]);

/** The redirects that keep the method and the body. The others would turn the POST into a GET. */
const REDIRECTS: ReadonlySet<number> = new Set([307, 308]);
const REDIRECTS_MAX = 10;

const PUBLIC_HEADERS = { "content-type": "application/json" };

/**
 * Matches the URL in Deno's `error sending request for url (http://...): connection refused`. A URL
 * contains no spaces.
 */
const QUOTED_URL = / for url \S+/;
const ANY_URL = /https?:\/\/\S+/gi;

export interface HttpDestinationOptions {
  /** For a delivery with all its redirects. */
  readonly timeoutMs: number;
  readonly fetch: Fetch;
  /** For the other origins to which the endpoint redirects. */
  readonly foreignFetch: Fetch;
}

export class HttpDestination implements Destination {
  readonly place: string;
  readonly #url: string;
  readonly #headers: Headers;
  readonly #options: HttpDestinationOptions;

  /** @param endpoint a URL. A user name and password in it are sent as basic authentication. */
  constructor(endpoint: string, options: HttpDestinationOptions) {
    const url = new URL(endpoint);
    this.place = url.origin;
    this.#headers = new Headers(PUBLIC_HEADERS);
    if (url.username !== "" || url.password !== "") {
      const login = [url.username, url.password].map(decodeURIComponent).join(":");
      this.#headers.set("authorization", `Basic ${new TextEncoder().encode(login).toBase64()}`);
      url.username = url.password = "";
    }
    this.#url = url.href;
    this.#options = options;
  }

  async send(body: string, stop: AbortSignal): Promise<void> {
    const signal = AbortSignal.any([stop, AbortSignal.timeout(this.#options.timeoutMs)]);
    let target = { url: new URL(this.#url), isForeign: false };
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const { status, headers, body: responseBody } = await this.#post(target, { body, signal });
      await responseBody?.cancel();
      if (DELIVERED.has(status)) return;
      if (!REDIRECTS.has(status)) throw new Error(`Endpoint responded with status ${status}`);
      const url = redirectTarget(target.url, headers.get("location"));
      target = { url, isForeign: target.isForeign || url.origin !== this.place };
    }
    throw new Error(`Endpoint redirected more than ${REDIRECTS_MAX} times`);
  }

  async #post(
    { url, isForeign }: { readonly url: URL; readonly isForeign: boolean },
    request: { readonly body: string; readonly signal: AbortSignal },
  ): Promise<Response> {
    const fetch = isForeign ? this.#options.foreignFetch : this.#options.fetch;
    const headers = isForeign ? PUBLIC_HEADERS : this.#headers;
    try {
      return await fetch(url.href, { ...request, method: "POST", headers, redirect: "manual" });
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      // The original error quotes the URL, so it is not attached as the cause.
      const { message } = error.cause instanceof Error ? error.cause : error;
      throw new Error(message.replace(QUOTED_URL, ":").replace(ANY_URL, url.origin));
    }
  }
}

/** @throws {Error} unless events may go to `location`. They never leave TLS. */
function redirectTarget(from: URL, location: string | null): URL {
  const url = location === null ? null : URL.parse(location, from);
  if (url === null || url.protocol !== "https:" && url.protocol !== "http:") {
    throw new Error("Endpoint redirected without a valid Location");
  }
  if (url.protocol === "http:" && from.protocol === "https:") {
    throw new Error(`Endpoint redirected from HTTPS to ${url.origin}, which is not encrypted`);
  }
  return url;
}
