/**
 * A key of Consul, by its HTTP API: values are read in base64, and written as they are.
 */
import type { Fetch } from "../os/fetch.ts";
import {
  askStore,
  contentOf,
  type SharedKey,
  type SharedValue,
  type StoreAnswer,
} from "./shared_key.ts";

/** Where Consul is, and who asks. */
export interface ConsulSettings {
  /** URL of an agent, without a slash at the end. */
  readonly endpoint: string;
  /** `dc`, `ns` and `partition`, as far as they are given. */
  readonly scope: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
}

/** See the file's header. */
export class ConsulKey implements SharedKey {
  readonly place: string;
  readonly #path: string;
  readonly #settings: ConsulSettings;
  readonly #fetch: Fetch;

  constructor(key: string, settings: ConsulSettings, fetch: Fetch) {
    this.place = `${key} in Consul`;
    this.#path = key.split("/").map(encodeURIComponent).join("/");
    this.#settings = settings;
    this.#fetch = fetch;
  }

  async read(): Promise<SharedValue | undefined> {
    const answer = await this.#ask({ method: "GET" }, {});
    if (answer.status === 404) return undefined;
    const { Value: value, ModifyIndex: revision } = Object(Object(contentOf(answer))[0]);
    const bytes = Uint8Array.fromBase64(value ?? "");
    return { text: new TextDecoder().decode(bytes), revision: String(revision) };
  }

  async replace(before: SharedValue | undefined, text: string): Promise<boolean> {
    // 0: as long as there is no such key.
    const cas = before?.revision ?? "0";
    return contentOf(await this.#ask({ method: "PUT", body: text }, { cas })) === true;
  }

  #ask(init: RequestInit, options: Readonly<Record<string, string>>): Promise<StoreAnswer> {
    const { endpoint, scope, headers } = this.#settings;
    const query = new URLSearchParams({ ...scope, ...options });
    const url = `${endpoint}/v1/kv/${this.#path}?${query}`;
    return askStore(this.#fetch, url, { ...init, headers });
  }
}
