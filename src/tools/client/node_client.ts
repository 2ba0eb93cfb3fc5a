/**
 * The HTTP client of the commands: credentials, timeout, redirects, and failover to alternative nodes.
 * It runs one request at a time, besides background requests.
 *
 * Invariant: a request is retried on another node only if connecting failed, so a write is never
 * executed twice. If a response is lost, the error says that the write may still take effect.
 */
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { InvalidPemError } from "../../base/formats/pem.ts";
import type { CommandTarget } from "../../base/messages/suggested_command.ts";
import { readPemSync } from "../../base/os/deno_pem_file.ts";
import { abortableFetch } from "../../base/os/deno_workarounds/deno_abortable_fetch.ts";
import { CanceledError, ClientError } from "./client_error.ts";
import {
  commandTarget,
  type ConnectionOptions,
  databaseIn,
  prefixOf,
} from "./connection_options.ts";

/** A request whose path is relative to `--prefix`. */
export interface NodeRequest {
  readonly method: "GET" | "POST" | "DELETE";
  /** Without a leading slash: `db/request?level=weak`. */
  readonly path: string;
  /** A function opens a stream, once for each node or redirect that is tried. */
  readonly body?: string | Uint8Array<ArrayBuffer> | (() => ReadableStream<Uint8Array>);
  /** The length of that stream, for the Content-Length of a POST. Without it the body is chunked. */
  readonly streamBytes?: number | undefined;
  readonly contentType?: string;
  readonly idempotencyKey?: string | undefined;
  /** Sends to this node only, without failover. Example: `http://127.0.0.1:4001`. */
  readonly origin?: string;
  /** Disables the timeout, for backup, boot and restore. */
  readonly unlimited?: boolean;
  /** Runs beside the request in flight, on the same node. This signal aborts it; `cancel` does not. */
  readonly background?: AbortSignal;
  /** Consumes the body of a 2xx response as a stream. The returned body is then empty. */
  readonly into?: (content: ReadableStream<Uint8Array>, headers: Headers) => Promise<void>;
}

/** A response whose body has been read completely. */
export interface NodeResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly text: string;
}

/** Explanations for the TLS error names that Deno reports. */
const TLS_ADVICE: ReadonlyMap<string, string> = new Map([
  ["UnknownIssuer", "its certificate is signed by an unknown CA; specify one with --ca-cert FILE"],
  ["CaUsedAsEndEntity", "it presents a CA certificate; a server certificate must have CA:FALSE"],
  ["InvalidContentType", "it does not serve HTTPS"],
]);

/** Maximum number of redirects per request. */
const REDIRECTS_MAX = 21;

/**
 * Creates a client that opens a new connection per request. If a reused connection closes before
 * the response, Deno silently resends the POST, which would execute a write twice. It uses only
 * HTTP/1.1: Deno sends a stream without Content-Length, which a node rejects over HTTP/2.
 * @returns an error message if a certificate or key file cannot be used.
 */
export function createClient(options: ConnectionOptions): NodeClient | string {
  const { caFile, certificateFile, keyFile } = options;
  try {
    const http = Deno.createHttpClient({
      poolMaxIdlePerHost: 0,
      http2: false,
      ...(caFile === undefined ? {} : { caCerts: [readPemSync(caFile, "certificate")] }),
      ...(certificateFile === undefined || keyFile === undefined ? {} : {
        cert: readPemSync(certificateFile, "certificate"),
        key: readPemSync(keyFile, "private key"),
      }),
    });
    return new NodeClient(options, http);
  } catch (error) {
    if (error instanceof InvalidPemError) return error.message;
    if (error instanceof Deno.errors.InvalidData) {
      return `Cannot use ${certificateFile} and ${keyFile}: ${error.message}`;
    }
    if (!(error instanceof Error && "code" in error)) throw error;
    return `Cannot read certificates and keys: ${error.message}`;
  }
}

/** Sends requests to the current node, and moves to the next one if it is unreachable. */
export class NodeClient {
  readonly #options: ConnectionOptions;
  readonly #http: Deno.HttpClient;
  #originIndex = 0;
  #running: AbortController | undefined;

  /** @param http holds the certificates and must not pool connections. */
  constructor(options: ConnectionOptions, http: Deno.HttpClient) {
    this.#options = options;
    this.#http = http;
  }

  /** `host:port` of the node that responded last, or that will be tried first. */
  get address(): string {
    return new URL(this.#origin()).host;
  }

  /** The URL that the paths of requests are relative to, on the same node. */
  get baseUrl(): string {
    return this.#origin() + this.#options.prefix;
  }

  get database(): string {
    return databaseIn(this.#options.prefix) ?? DEFAULT_NAME;
  }

  /** For `suggestedCommand`. */
  get target(): CommandTarget {
    return commandTarget(this.#options);
  }

  /** A client of the same nodes, for another database or for none. */
  forDatabase(name: string | undefined): NodeClient {
    return new NodeClient(
      { ...this.#options, prefix: prefixOf(this.#options.prefix, name) },
      this.#http,
    );
  }

  get hasCredentials(): boolean {
    return this.#options.authorization !== undefined;
  }

  /** @throws {ClientError} if no node is reachable or no response arrives. */
  async send(request: NodeRequest): Promise<NodeResponse> {
    const fixed = request.background === undefined ? request.origin : this.#origin();
    const attempts = fixed === undefined ? this.#options.origins.length : 1;
    let failure = "";
    for (let attempt = 0; attempt < attempts; attempt++) {
      try {
        return await this.#sendTo(fixed ?? this.#origin(), request);
      } catch (error) {
        if (!isConnectFailure(error)) throw this.#translate(error, request);
        failure = messageOf(error);
        if (fixed === undefined) this.#originIndex = (this.#originIndex + 1) % attempts;
      }
    }
    const tried = fixed ?? this.#options.origins.join(", ");
    throw new ClientError(`Cannot reach ${tried}: ${withTlsAdvice(failure)}`);
  }

  /** Aborts the request in flight. @returns whether there was one. */
  cancel(): boolean {
    this.#running?.abort();
    return this.#running !== undefined;
  }

  #origin(): string {
    return this.#options.origins[this.#originIndex] ?? "";
  }

  async #sendTo(origin: string, request: NodeRequest): Promise<NodeResponse> {
    const controller = new AbortController();
    const { timeoutMs } = this.#options;
    const limit = request.unlimited || timeoutMs === 0 ? [] : [AbortSignal.timeout(timeoutMs)];
    const { background } = request;
    if (background === undefined) this.#running = controller;
    try {
      const signal = AbortSignal.any([background ?? controller.signal, ...limit]);
      const response = await this.#follow(
        origin + this.#options.prefix + request.path,
        request,
        signal,
      );
      const isStreamed = request.into !== undefined && response.ok && response.body !== null;
      if (isStreamed) await request.into(response.body, response.headers);
      const bytes = isStreamed ? new Uint8Array() : new Uint8Array(await response.arrayBuffer());
      const text = new TextDecoder().decode(bytes);
      return { status: response.status, headers: response.headers, bytes, text };
    } finally {
      if (background === undefined) this.#running = undefined;
    }
  }

  async #follow(url: string, request: NodeRequest, signal: AbortSignal): Promise<Response> {
    let target = url;
    for (let count = 0; count <= REDIRECTS_MAX; count++) {
      const response = await this.#fetch(target, request, signal);
      const location = response.headers.get("location");
      if (response.status !== 301 || location === null) return response;
      await response.body?.cancel();
      target = new URL(location, target).href;
    }
    throw new ClientError(`More than ${REDIRECTS_MAX} redirects`);
  }

  async #fetch(url: string, request: NodeRequest, signal: AbortSignal): Promise<Response> {
    const { method, streamBytes: sizeBytes } = request;
    const headers = this.#headers(request);
    const body = typeof request.body === "function" ? request.body() : request.body ?? null;
    const isSized = sizeBytes !== undefined && body instanceof ReadableStream;
    if (isSized || (this.#options.isUnverified && url.startsWith("https:"))) {
      const { nodejsRequest } = await import("./nodejs_request.ts");
      return await nodejsRequest(url, { method, headers, body, sizeBytes, signal }, this.#options);
    }
    const client = this.#http;
    return await abortableFetch(url, { method, headers, body, redirect: "manual", signal, client });
  }

  #headers(request: NodeRequest): Record<string, string> {
    const { authorization } = this.#options;
    const { idempotencyKey: key } = request;
    const isJson = typeof request.body === "string";
    const type = request.contentType ?? (isJson ? "application/json" : undefined);
    return {
      ...(type === undefined ? {} : { "content-type": type }),
      ...(key === undefined ? {} : { "idempotency-key": key }),
      ...(authorization === undefined ? {} : { authorization }),
    };
  }

  #translate(error: unknown, request: NodeRequest): unknown {
    if (!(error instanceof Error)) return error;
    const mayHaveHappened = request.method === "GET" ? "" : "; a write may still take effect";
    if (error.name === "TimeoutError") {
      const seconds = this.#options.timeoutMs / 1000;
      return new ClientError(`No response within ${seconds} s${mayHaveHappened}`);
    }
    if (error.name === "AbortError") return new CanceledError(`Canceled${mayHaveHappened}`);
    if (error instanceof ClientError || !(error instanceof TypeError)) return error;
    // A TLS server responds to plain HTTP with an alert, which is no status line.
    const origin = request.origin ?? this.#origin();
    if (
      origin.startsWith("http:") && /invalid HTTP version|Expected HTTP\//.test(messageOf(error))
    ) {
      const secure = origin.replace("http:", "https:");
      return new ClientError(`${origin} seems to serve HTTPS, not plain HTTP; use -H ${secure}`);
    }
    return new ClientError(`No response: ${messageOf(error)}${mayHaveHappened}`);
  }
}

/** Replaces a message with a known TLS error name by an explanation. Others are unchanged. */
export function withTlsAdvice(message: string): string {
  const name = [...TLS_ADVICE.keys()].find((each) => message.includes(each));
  return name === undefined ? message : `${TLS_ADVICE.get(name)} (${name})`;
}

/** Only the text of Deno's error distinguishes a failed connect from a later failure. */
function isConnectFailure(error: unknown): boolean {
  return error instanceof TypeError && error.cause instanceof Error &&
    error.cause.message.includes("client error (Connect)");
}

/** Returns the message of the innermost cause, which is the specific one. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error ?? "");
  return error.cause instanceof Error
    ? messageOf(error.cause)
    : error.message.split(": ").at(-1) ?? "";
}
