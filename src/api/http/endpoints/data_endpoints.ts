/**
 * /db/execute, /db/query, /db/request and /db/sql. Turns the body and options into a call to
 * `DataPort`. Responses are built in response/data_responses.ts. Statements are parsed behind the
 * port.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { LARGE_BODY_CHARACTERS } from "../../../base/limits.ts";
import {
  type BodyText,
  FORMAT,
  type MixedRequest,
  type QueryRequest,
  type TextBody,
} from "../../../command/request.ts";
import { parseStatements } from "../../../command/parsing/statement_parser.ts";
import type { DataPort } from "../../../node/ports/clients.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { Counters } from "../shared/counters.ts";
import type { DataResponses } from "../response/data_responses.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import type { ClientRequest, Endpoint, Exchange, Routes } from "../shared/exchange.ts";
import { goString } from "../response/go_json.ts";
import type { SlowUploads } from "../request/slow_uploads.ts";
import { writeKey } from "../request/idempotency_key.ts";
import {
  DISCONNECT_WATCH_DELAY_MS,
  LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
  TIMEOUT_MS_DEFAULT,
} from "../limits.ts";
import { READ_LEVELS, type RequestOptions } from "../shared/query_string.ts";
import type { BodyReader, ReadBody } from "../request/request_body.ts";
import { JSON_TYPE } from "../response/responses.ts";

/** The endpoints that run a client's SQL. */
export class DataEndpoints {
  readonly #database: DataPort;
  readonly #clock: Clock;
  readonly #dataResponses: DataResponses;
  readonly #bodies: BodyReader;
  readonly #slowUploads: SlowUploads;
  readonly #counters: Counters;
  readonly #disconnects: DelayedCalls;
  readonly #nextId: () => number;

  constructor(options: {
    readonly database: DataPort;
    readonly clock: Clock;
    readonly dataResponses: DataResponses;
    readonly bodies: BodyReader;
    readonly slowUploads: SlowUploads;
    readonly counters: Counters;
    /** Generates the ids by which database requests can be canceled. */
    readonly nextId: () => number;
  }) {
    const { clock } = options;
    this.#nextId = options.nextId;
    this.#database = options.database;
    this.#clock = clock;
    this.#dataResponses = options.dataResponses;
    this.#bodies = options.bodies;
    this.#slowUploads = options.slowUploads;
    this.#counters = options.counters;
    this.#disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  /** POST /db/execute without `queue`. */
  async execute(exchange: Exchange): Promise<Response> {
    const { options, request } = exchange;
    this.#counters.add("executions");
    const idempotency = writeKey(request);
    const reading = readStatements(this.#bodies, request);
    const requestId = idempotency?.requestId &&
      await this.#slowUploads.follow(exchange, idempotency.requestId, reading);
    const body = await reading;
    try {
      const statements = statementsBody(request, body.text);
      const work = { body: statements, level: undefined };
      const redirected = options.redirect
        ? await this.#dataResponses.redirect(exchange, work)
        : undefined;
      if (redirected !== undefined) return redirected;
      const result = await this.#database.execute({
        body: statements,
        transaction: options.transaction,
        format: options.format,
        timeoutMs: options.dbTimeoutMs,
        leaderTimeoutMs: leaderTimeoutMs(options),
        credentials: exchange.sender?.credentials,
        address: exchange.client?.remoteAddr.hostname,
        database: exchange.database?.id,
        idempotencyKey: idempotency?.idempotencyKey,
        idempotencyUser: idempotency?.idempotencyUser,
        requestId,
      });
      return this.#dataResponses.respond(exchange, result);
    } catch (error) {
      return this.#dataResponses.respondWithError(exchange, error, body.text);
    } finally {
      this.#bodies.release(body.sizeBytes);
      this.#recordLatency("execute", exchange);
    }
  }

  /** GET and POST /db/query. */
  query(exchange: Exchange): Promise<Response> {
    this.#counters.add("queries");
    return this.#runCancelable("query", exchange);
  }

  /** POST /db/request. */
  request(exchange: Exchange): Promise<Response> {
    this.#counters.add("requests");
    return this.#runCancelable("request", exchange);
  }

  /**
   * GET and POST /db/sql. In rqlite this shows how statements are rewritten before replication.
   * Dust does not rewrite them, because it makes time and randomness deterministic inside SQLite.
   * Each statement is returned unchanged, and nothing is compiled or run.
   */
  async sql(exchange: Exchange): Promise<Response> {
    const { options: { q }, request } = exchange;
    this.#counters.add("sql_analyze");
    if (request.method === "GET") {
      if (q === undefined) throw new OperatingError("bad_request", "query not specified");
      return this.#echoStatements(exchange, { kind: "sql", text: q });
    }
    const body = await this.#bodies.read(request);
    try {
      return this.#echoStatements(exchange, jsonBody(body.text));
    } finally {
      this.#bodies.release(body.sizeBytes);
    }
  }

  #echoStatements(exchange: Exchange, body: TextBody): Response {
    try {
      if (body.text.length > LARGE_BODY_CHARACTERS) {
        throw new OperatingError(
          "too_large",
          `Request too large: /db/sql accepts at most ${LARGE_BODY_CHARACTERS} bytes`,
        );
      }
      const results = parseStatements(body)
        .map(({ sql }) => goString(sql))
        .map((text) => `{"original":${text},"rewritten":${text}}`);
      return this.#dataResponses.envelope(exchange, { results: `[${results.join()}]` });
    } catch (error) {
      return this.#dataResponses.respondWithError(exchange, error, body.text);
    }
  }

  #queryRequest(exchange: Exchange, id: number, body: TextBody): QueryRequest {
    const { options } = exchange;
    if (options.level === undefined) {
      throw new OperatingError(
        "bad_request",
        `Unknown level: it is one of ${READ_LEVELS.join(", ")}`,
      );
    }
    return {
      id,
      body,
      transaction: options.transaction,
      format: options.typed ? options.format | FORMAT.hrana : options.format,
      timeoutMs: options.dbTimeoutMs,
      level: options.level,
      freshnessMs: options.freshnessMs,
      freshnessStrict: options.freshnessStrict,
      linearizableTimeoutMs: options.linearizableTimeoutMs,
      minIndex: options.minIndex === 0
        ? undefined
        : { index: options.minIndex, timeoutMs: options.timeoutMs },
      leaderTimeoutMs: leaderTimeoutMs(options),
      credentials: exchange.sender?.credentials,
      address: exchange.client?.remoteAddr.hostname,
      database: exchange.database?.id,
    };
  }

  /** Runs a query or mixed request, and cancels it if the client disconnects. */
  async #runCancelable(endpoint: "query" | "request", exchange: Exchange): Promise<Response> {
    const { request, options } = exchange;
    // Validate the key first, so that the client need not send the body of a rejected request.
    const idempotency = endpoint === "request" ? writeKey(request) : undefined;
    const reading = request.method === "GET"
      ? undefined
      : endpoint === "query"
      ? readStatements(this.#bodies, request)
      : this.#bodies.read(request);
    const requestId = idempotency?.requestId &&
      await this.#slowUploads.follow(exchange, idempotency.requestId, reading);
    const read = reading ? await reading : { text: options.q ?? "", sizeBytes: 0 };
    const id = this.#nextId();
    const onDisconnect = (): void => this.#database.cancel(id);
    const watch = new DisconnectWatch({ delays: this.#disconnects, exchange, onDisconnect });
    try {
      const query: MixedRequest = endpoint === "query"
        ? this.#queryRequest(exchange, id, statementsBody(request, read.text))
        : {
          ...this.#queryRequest(exchange, id, jsonBody(read.text)),
          ...idempotency,
          ...requestId && { requestId },
          format: options.format,
          linearizableTimeoutMs: LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
        };
      const redirected = options.redirect
        ? await this.#dataResponses.redirect(exchange, query)
        : undefined;
      return redirected ??
        this.#dataResponses.respond(exchange, await this.#database[endpoint](query));
    } catch (error) {
      return this.#dataResponses.respondWithError(exchange, error, read.text);
    } finally {
      watch.end();
      this.#bodies.release(read.sizeBytes);
      if (watch.isDisconnected) this.#counters.add("clients_gone");
      this.#recordLatency(endpoint, exchange);
    }
  }

  #recordLatency(endpoint: "execute" | "query" | "request", { startedMs }: Exchange): void {
    this.#counters.recordLatency(endpoint, this.#clock.monotonicMs() - startedMs);
  }
}

/** Adds the routes that every HTTP thread serves. `execute` handles /db/execute. */
export function addDataRoutes(
  routes: Routes,
  data: DataEndpoints,
  execute: Endpoint["handle"] = (each) => data.execute(each),
): Routes {
  const contentType = JSON_TYPE;
  const post = ["POST"];
  const getAndPost = ["GET", "POST"];
  return routes
    .prefix("/db/execute", { methods: post, contentType, handle: execute })
    .prefix("/db/query", {
      methods: getAndPost,
      contentType,
      isReadOnly: true,
      handle: (each) => data.query(each),
    })
    .prefix("/db/request", { methods: post, contentType, handle: (each) => data.request(each) });
}

/** Reads the body of /db/execute or /db/query, which may be JSON or plain SQL. */
export function readStatements(bodies: BodyReader, request: ClientRequest): Promise<ReadBody> {
  return isPlainText(request) ? bodies.readComplete(request) : bodies.read(request);
}

function isPlainText(request: ClientRequest): boolean {
  return request.headers.get("content-type")?.startsWith("text/plain") ?? false;
}

/** The statements of /db/execute or /db/query. A GET has plain SQL in its query string. */
export function statementsBody(request: ClientRequest, text: BodyText): TextBody {
  const isSql = request.method === "GET" || isPlainText(request);
  return isSql ? { kind: "sql", text } : jsonBody(text);
}

function jsonBody(text: BodyText): TextBody {
  return { kind: "json", text };
}

/** Undefined if the client gave no timeout, so that the node uses its own default. */
function leaderTimeoutMs({ timeoutMs }: RequestOptions): number | undefined {
  return timeoutMs === TIMEOUT_MS_DEFAULT ? undefined : timeoutMs;
}
