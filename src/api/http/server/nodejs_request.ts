/**
 * Adapts a `node:http` request to `ClientRequest`. A real `Request` is unsuitable: it costs more
 * than the rest of the handling, normalizes paths, and rejects methods such as TRACE.
 */
import { Buffer } from "node:buffer";
import type { IncomingMessage } from "node:http";
import type { Writable } from "node:stream";
import type { ClientRequest } from "../shared/exchange.ts";

/** The body can be read only once, through `bytes` or `body`. */
export class NodejsRequest implements ClientRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: ClientRequest["headers"];
  readonly #incoming: IncomingMessage;
  readonly #outgoing: Writable;
  #closed: AbortController | undefined;

  constructor(incoming: IncomingMessage, outgoing: Writable) {
    const { method = "GET", url = "/", headers } = incoming;
    this.method = method;
    // Build the same URL as Deno.serve does, also when the request target is an absolute URL.
    this.url = url.startsWith("/") ? `http://${headers.host ?? ""}${url}` : url;
    this.headers = {
      get: (name) => incoming.headersDistinct[name]?.join(", ") ?? null,
      has: (name) => name in headers,
      entries: () =>
        Object.entries(incoming.headersDistinct).map((
          [name, values = []],
        ): [string, string] => [name, values.join(", ")]),
    };
    this.#incoming = incoming;
    this.#outgoing = outgoing;
  }

  /** Aborted once the client disconnects or the response is complete. */
  get signal(): AbortSignal {
    if (this.#closed !== undefined) return this.#closed.signal;
    const closed = new AbortController();
    if (this.#outgoing.destroyed) closed.abort();
    else this.#outgoing.once("close", () => closed.abort());
    this.#closed = closed;
    return closed.signal;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    // Canceling the body must not destroy the socket: the caller still has to respond.
    return ReadableStream.from(this.#incoming.iterator({ destroyOnReturn: false }));
  }

  bytes(): Promise<Uint8Array<ArrayBuffer>> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array<ArrayBuffer>>();
    const chunks: Uint8Array[] = [];
    const incoming = this.#incoming;
    incoming.on("error", reject);
    if (incoming.destroyed) reject(new Error("The client has disconnected"));
    incoming.on("data", (chunk: Uint8Array) => chunks.push(chunk));
    // Copied: a pooled Buffer must not be transferred to another thread.
    incoming.on("end", () => resolve(new Uint8Array(Buffer.concat(chunks))));
    return promise;
  }
}
