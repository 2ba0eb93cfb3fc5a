/**
 * A request to Node's server, as the API wants it. A `Request` would cost more than all the rest, tidies up paths, and
 * there is none for methods such as TRACE.
 */
import { Buffer } from "node:buffer";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { ClientRequest } from "../exchange.ts";

const UTF8 = new TextDecoder();

/** One request. Its body is read once, by `text`, `bytes` or `body`. */
export class NodeRequest implements ClientRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: ClientRequest["headers"];
  readonly #incoming: IncomingMessage;
  readonly #outgoing: ServerResponse;
  #gone: AbortController | undefined;

  constructor(incoming: IncomingMessage, outgoing: ServerResponse) {
    const { method = "GET", url = "/", headers } = incoming;
    this.method = method;
    // As the runtime's server has it, also where the client names the host before the path.
    this.url = url.startsWith("/") ? `http://${headers.host ?? ""}${url}` : url;
    this.headers = {
      get: (name) => incoming.headersDistinct[name]?.join(", ") ?? null,
      has: (name) => name in headers,
    };
    this.#incoming = incoming;
    this.#outgoing = outgoing;
  }

  /** Aborted once the client has hung up, or is answered. */
  get signal(): AbortSignal {
    if (this.#gone !== undefined) return this.#gone.signal;
    const gone = new AbortController();
    if (this.#outgoing.destroyed) gone.abort();
    else this.#outgoing.once("close", () => gone.abort());
    this.#gone = gone;
    return gone.signal;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    // Whoever lets go of the body still wants to answer.
    return ReadableStream.from(this.#incoming.iterator({ destroyOnReturn: false }));
  }

  bytes(): Promise<Uint8Array<ArrayBuffer>> {
    return new Response(this.body).bytes();
  }

  text(): Promise<string> {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const pieces: Uint8Array[] = [];
    const incoming = this.#incoming;
    incoming.on("error", reject);
    if (incoming.destroyed) reject(new Error("The client has hung up"));
    incoming.on("data", (piece: Uint8Array) => pieces.push(piece));
    incoming.on("end", () => {
      const [first] = pieces;
      resolve(UTF8.decode(pieces.length === 1 ? first : Buffer.concat(pieces)));
    });
    return promise;
  }
}
