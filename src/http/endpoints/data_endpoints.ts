/**
 * /db/execute, /db/query, /db/request and /db/sql. Turns the body and options into a call to
 * `DatabasePort`. Responses are built in response/data_responses.ts. Statements are parsed behind
 * the port, except for queued writes.
 */
import { notLeader, OperatingError } from "../../base/errors.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import type { BodyText, MixedRequest, QueryRequest, RequestBody } from "../../command/request.ts";
import { parseStatements } from "../../command/parsing/statement_parser.ts";
import type { Clock } from "../../os/clock.ts";
import type { Counters } from "../counters.ts";
import type { DataResponses } from "../response/data_responses.ts";
import type { AdminPort, DatabasePort } from "../database_port.ts";
import { DelayedCalls } from "../server/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import type { ClientRequest, Exchange } from "../exchange.ts";
import { goString } from "../response/go_json.ts";
import { idempotencyKey } from "../request/idempotency_key.ts";
import {
  DISCONNECT_WATCH_DELAY_MS,
  LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
  TIMEOUT_MS_DEFAULT,
} from "../limits.ts";
import { READ_LEVELS, type RequestOptions } from "../request/query_string.ts";
import type { BodyReader, ReadBody } from "../request/request_body.ts";
import type { Responses } from "../response/responses.ts";
import type { WriteQueue } from "../write_queue.ts";

/** The endpoints that run a client's SQL. */
export class DataEndpoints {
  readonly #database: DatabasePort;
  readonly #admin: AdminPort;
  readonly #clock: Clock;
  readonly #responses: Responses;
  readonly #dataResponses: DataResponses;
  readonly #bodies: BodyReader;
  readonly #counters: Counters;
  readonly #queue: WriteQueue;
  readonly #disconnects: DelayedCalls;
  readonly #nextId: () => number;

  constructor(options: {
    readonly database: DatabasePort;
    readonly admin: AdminPort;
    readonly clock: Clock;
    readonly responses: Responses;
    readonly dataResponses: DataResponses;
    readonly bodies: BodyReader;
    readonly counters: Counters;
    readonly queue: WriteQueue;
    /** Generates the ids by which database requests can be canceled. */
    readonly nextId: () => number;
  }) {
    const { clock } = options;
    this.#nextId = options.nextId;
    this.#database = options.database;
    this.#admin = options.admin;
    this.#clock = clock;
    this.#responses = options.responses;
    this.#dataResponses = options.dataResponses;
    this.#bodies = options.bodies;
    this.#counters = options.counters;
    this.#queue = options.queue;
    this.#disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  /** POST /db/execute. */
  async execute(exchange: Exchange): Promise<Response> {
    const { options, request } = exchange;
    this.#counters.add("executions");
    const idempotency = idempotencyKey(request);
    if (options.queue && idempotency !== undefined) {
      throw new OperatingError("bad_request", "Cannot queue a write that has an Idempotency-Key");
    }
    const body = await this.#readStatements(request);
    try {
      if (options.queue) return await this.#enqueue(exchange, body.text);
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
        idempotencyKey: idempotency?.idempotencyKey,
        idempotencyUser: idempotency?.idempotencyUser,
      });
      return this.#dataResponses.respond(exchange, result);
    } catch (error) {
      return this.#dataResponses.respondWithError(exchange, error);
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

  /** Reads the body of /db/execute or /db/query, which may be JSON or plain SQL. */
  #readStatements(request: ClientRequest): Promise<ReadBody> {
    return isPlainText(request) ? this.#bodies.readComplete(request) : this.#bodies.read(request);
  }

  #echoStatements(exchange: Exchange, body: RequestBody): Response {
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
      return this.#dataResponses.respondWithError(exchange, error);
    }
  }

  #queryRequest(exchange: Exchange, id: number, body: RequestBody): QueryRequest {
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
      format: options.format,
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
    };
  }

  /** Runs a query or mixed request, and cancels it if the client disconnects. */
  async #runCancelable(endpoint: "query" | "request", exchange: Exchange): Promise<Response> {
    const { request, options } = exchange;
    // Validate the key first, so that the client need not send the body of a rejected request.
    const idempotency = endpoint === "request" ? idempotencyKey(request) : undefined;
    const read = request.method === "GET"
      ? { text: options.q ?? "", sizeBytes: 0 }
      : endpoint === "query"
      ? await this.#readStatements(request)
      : await this.#bodies.read(request);
    const id = this.#nextId();
    const onDisconnect = (): void => this.#database.cancel(id);
    const watch = new DisconnectWatch({ delays: this.#disconnects, exchange, onDisconnect });
    try {
      const query: MixedRequest = endpoint === "query"
        ? this.#queryRequest(exchange, id, statementsBody(request, read.text))
        : {
          ...this.#queryRequest(exchange, id, jsonBody(read.text)),
          ...idempotency,
          linearizableTimeoutMs: LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
        };
      const redirected = options.redirect
        ? await this.#dataResponses.redirect(exchange, query)
        : undefined;
      return redirected ??
        this.#dataResponses.respond(exchange, await this.#database[endpoint](query));
    } catch (error) {
      return this.#dataResponses.respondWithError(exchange, error);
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

  async #enqueue(exchange: Exchange, text: BodyText): Promise<Response> {
    const { wait, noLeader, timeoutMs } = exchange.options;
    this.#counters.add("queued_executions");
    if (!noLeader && !(await this.#admin.hasLeader({ timeoutMs }))) {
      throw notLeader();
    }
    const credentials = exchange.sender?.credentials;
    const queued = await this.#queue.submit({ text, wait, timeoutMs, credentials });
    if (wait) {
      this.#counters.add("queued_executions_wait");
      if (!(await this.#queue.written(queued, { timeoutMs }))) {
        this.#counters.add("queued_executions_wait_timeout");
        return this.#responses.error({ status: 408, message: "queue wait timeout" });
      }
    }
    const { sequenceNumber } = queued;
    return this.#dataResponses.envelope(exchange, { results: "[]", sequenceNumber });
  }
}

function isPlainText(request: ClientRequest): boolean {
  return request.headers.get("content-type")?.startsWith("text/plain") ?? false;
}

/** The statements of /db/execute or /db/query. A GET has plain SQL in its query string. */
function statementsBody(request: ClientRequest, text: BodyText): RequestBody {
  const isSql = request.method === "GET" || isPlainText(request);
  return isSql ? { kind: "sql", text } : jsonBody(text);
}

function jsonBody(text: BodyText): RequestBody {
  return { kind: "json", text };
}

/** Undefined if the client gave no timeout, so that the node uses its own default. */
function leaderTimeoutMs({ timeoutMs }: RequestOptions): number | undefined {
  return timeoutMs === TIMEOUT_MS_DEFAULT ? undefined : timeoutMs;
}
