/**
 * Constructs responses (JSON, text, errors, empty) with the headers that all responses carry.
 *
 * How a Response is constructed affects performance. With only `content-type` in its init literal,
 * Deno takes a fast path (0.1 µs), and each appended header costs another 0.15 µs. With six headers
 * at once, or with a status, it takes 3 to 6 µs, a third of the budget for a whole request.
 */
import type { Refusal } from "../../auth/token_claims.ts";
import type { ClientRequest, Exchange } from "../shared/exchange.ts";

export const JSON_TYPE = "application/json; charset=utf-8";

/** The content type of plain text, including errors. */
export const TEXT_TYPE = "text/plain; charset=utf-8";

/** Marks a streamed response. server/nodejs_server.ts sends any other response as one string. */
export class StreamedResponse extends Response {}

/** The headers that Dust reads and sends, as far as a web page needs permission for them. */
const REQUEST_HEADERS =
  "Content-Type, Authorization, Accept, Dust-First-Attempt, Idempotency-Key, Last-Event-ID, Range, " +
  "X-Forwarded-Prefix, X-Namespace, X-Namespace-Bin";
const RESPONSE_HEADERS = "Dust-Error-Detail, Dust-Omitted-Databases, Dust-Raft-Index, Dust-Time, " +
  "Location, WWW-Authenticate, X-RQLITE-SERVED-BY, X-RQLITE-VERSION";

/** A factory for responses. */
export class Responses {
  readonly #version: string;
  readonly #allowOrigin: string | undefined;
  readonly #hasUsers: boolean;

  constructor(options: {
    /** The value of `X-RQLITE-VERSION`. */
    readonly version: string;
    /** The value of `Access-Control-Allow-Origin`; undefined for none. */
    readonly allowOrigin: string | undefined;
    /** Whether authentication is on. */
    readonly hasUsers: boolean;
  }) {
    this.#version = options.version;
    this.#allowOrigin = options.allowOrigin;
    this.#hasUsers = options.hasUsers;
  }

  /** The answer to a CORS preflight. Other responses keep rqlite's shorter list of headers. */
  preflight(): Response {
    const response = this.empty({ status: 200 });
    response.headers.set("Access-Control-Allow-Headers", REQUEST_HEADERS);
    return response;
  }

  /** Status 200 with JSON. */
  json(body: string | ReadableStream<Uint8Array>): Response {
    if (typeof body !== "string") return this.bytes(body, JSON_TYPE);
    return this.#withHeaders(
      new Response(body, { headers: { "content-type": "application/json; charset=utf-8" } }),
    );
  }

  /**
   * Like `json`, but without the CORS headers unless a browser may need them. They would cost a sixth
   * of a short request.
   */
  results(body: string, request: Pick<ClientRequest, "headers">): Response {
    if (this.#allowOrigin !== undefined || request.headers.has("origin")) return this.json(body);
    return this.#withIdentity(
      new Response(body, { headers: { "content-type": "application/json; charset=utf-8" } }),
    );
  }

  /** Status 200 with a stream of any content type. */
  bytes(body: ReadableStream<Uint8Array>, contentType: string): Response {
    return this.#withHeaders(
      new StreamedResponse(body, { headers: { "content-type": contentType } }),
    );
  }

  /** A text body, by default with status 200 and TEXT_TYPE. */
  text(
    body: string,
    options: { readonly status?: number; readonly contentType?: string } = {},
  ): Response {
    const { status = 200, contentType = TEXT_TYPE } = options;
    return this.#withHeaders(
      new Response(body, { status, headers: { "content-type": contentType } }),
    );
  }

  /** A plain-text error: the message followed by a newline. */
  error(options: { readonly status: number; readonly message: string }): Response {
    const response = this.text(`${options.message}\n`, { status: options.status });
    response.headers.append("X-Content-Type-Options", "nosniff");
    return response;
  }

  /** An error of the routes that change the cluster. */
  jsonError({ status, message }: { readonly status: number; readonly message: string }): Response {
    return this.text(`${JSON.stringify({ error: message })}\n`, { status, contentType: JSON_TYPE });
  }

  /**
   * An error that libSQL clients show: they need this exact content type, and read either `message`
   * or `error`.
   */
  refusal(status: number, { code, message }: Refusal): Response {
    const body = JSON.stringify({ error: message, message, code });
    return this.text(body, { status, contentType: "application/json" });
  }

  /** A response without a body. */
  empty(options: { readonly status: number; readonly contentType?: string | undefined }): Response {
    const response = this.#withHeaders(new Response(null, { status: options.status }));
    if (options.contentType !== undefined) {
      response.headers.append("Content-Type", options.contentType);
    }
    return response;
  }

  /** A redirect to the same path and query on the leader. */
  toLeader(
    leaderUrl: string,
    { prefix = "", database, path, query = "" }: Pick<
      Exchange,
      "prefix" | "database" | "path" | "query"
    >,
  ): Response {
    // The leader's host name selects no database.
    const base = leaderUrl + (database === undefined ? prefix : `/d/${database.name}`);
    return this.redirect({ status: 301, location: `${base}${path}?${query}` });
  }

  /** A redirect. Its body is empty unless `html` is given. */
  redirect(options: {
    readonly status: 301 | 302;
    readonly location: string;
    readonly html?: string;
  }): Response {
    const response = options.html === undefined
      ? this.empty({ status: options.status })
      : this.text(options.html, {
        status: options.status,
        contentType: "text/html; charset=utf-8",
      });
    response.headers.append("Location", escapeNonAscii(options.location));
    return response;
  }

  #withIdentity(response: Response): Response {
    const { headers } = response;
    headers.append("X-RQLITE-VERSION", this.#version);
    if (this.#hasUsers) headers.append("WWW-Authenticate", 'Basic realm="rqlite"');
    return response;
  }

  #withHeaders(response: Response): Response {
    const { headers } = this.#withIdentity(response);
    headers.append("Access-Control-Allow-Methods", "OPTIONS, GET, POST, DELETE");
    if (this.#hasUsers) {
      headers.append("Access-Control-Allow-Headers", "Content-Type, Authorization");
      headers.append("Access-Control-Allow-Credentials", "true");
    } else headers.append("Access-Control-Allow-Headers", "Content-Type");
    if (this.#allowOrigin !== undefined) {
      headers.append("Access-Control-Allow-Origin", this.#allowOrigin);
      headers.append("Access-Control-Expose-Headers", RESPONSE_HEADERS);
    }
    return response;
  }
}

/** A request path may contain characters that Deno rejects in a header value. */
function escapeNonAscii(url: string): string {
  return url.toWellFormed().replaceAll(/[^\x21-\x7e]/gu, encodeURIComponent);
}
