/**
 * An HTTP endpoint that takes changes. Nothing that is said of it shows more than its host: the rest may be a secret.
 */
import type { Fetch } from "../os/fetch.ts";
import type { Destination } from "./change_feed.ts";

/** What the endpoint has to answer. */
const DELIVERED: ReadonlySet<number> = new Set([200, 202]);

/** The runtime says `error sending request for url (http://...): connection refused`. A URL has no blanks. */
const QUOTED_URL = / for url \S+/;
const ANY_URL = /https?:\/\/\S+/gi;

/** See the file's header. */
export class HttpDestination implements Destination {
  readonly place: string;
  readonly #url: string;
  readonly #headers: Headers;
  readonly #timeoutMs: number;
  readonly #fetch: Fetch;

  /** `endpoint`: a URL, with a name and a password in it or not. */
  constructor(endpoint: string, options: { readonly timeoutMs: number; readonly fetch: Fetch }) {
    const url = new URL(endpoint);
    this.place = url.origin;
    this.#headers = new Headers({ "content-type": "application/json" });
    if (url.username !== "" || url.password !== "") {
      const login = [url.username, url.password].map(decodeURIComponent).join(":");
      this.#headers.set("authorization", `Basic ${new TextEncoder().encode(login).toBase64()}`);
      url.username = url.password = "";
    }
    this.#url = url.href;
    this.#timeoutMs = options.timeoutMs;
    this.#fetch = options.fetch;
  }

  async send(body: string, stop: AbortSignal): Promise<void> {
    const signal = AbortSignal.any([stop, AbortSignal.timeout(this.#timeoutMs)]);
    const { status, body: answer } = await this.#post(body, signal);
    await answer?.cancel();
    if (!DELIVERED.has(status)) throw new Error(`It answers with status ${status}`);
  }

  async #post(body: string, signal: AbortSignal): Promise<Response> {
    const init = { method: "POST", headers: this.#headers, body, signal } as const;
    try {
      // Nobody else may send changes elsewhere.
      return await this.#fetch(this.#url, { ...init, redirect: "manual" });
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      // Not as the new error's cause: it quotes the URL.
      const { message } = error.cause instanceof Error ? error.cause : error;
      throw new Error(message.replace(QUOTED_URL, ":").replace(ANY_URL, this.place));
    }
  }
}
