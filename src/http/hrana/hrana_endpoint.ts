/**
 * Hrana over HTTP with JSON encoding, the protocol of libSQL clients. request.ts parses requests,
 * and stream.ts executes them.
 */
import { OperatingError } from "../../base/errors.ts";
import { decodeBody } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { Counters } from "../counters.ts";
import type { DatabasePort } from "../database_port.ts";
import { DelayedCalls } from "../server/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import type { Exchange } from "../exchange.ts";
import { responseTooLarge, RESULT_BYTES_MAX } from "./outcomes.ts";
import { type Caller, type HranaBody, protocolError, readBody } from "./request.ts";
import { HranaSql } from "./sql.ts";
import { HranaStream } from "./stream.ts";
import { HranaStreams, isStatelessBaton } from "./streams.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../limits.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { Responses } from "../response/responses.ts";

/** Clients show an error's body only if the content type is exactly this, without a charset. */
const BARE_JSON_TYPE = "application/json";

/** The error for an unknown baton. On its code, STREAM_EXPIRED, programs retry the transaction. */
const STREAM_EXPIRED_MESSAGE =
  "The stream has expired: it was idle for 10 s, or belongs to another node";

/** Serves /v2, /v3, /v2/pipeline, /v3/pipeline and /v3/cursor. */
export class HranaEndpoint {
  readonly #database: DatabasePort;
  readonly #clock: Clock;
  readonly #counters: Counters;
  readonly #disconnects: DelayedCalls;
  readonly #responses: Responses;
  readonly #bodies: BodyReader;
  readonly #sql: HranaSql;
  readonly #streams: HranaStreams;

  constructor(options: {
    readonly database: DatabasePort;
    readonly clock: Clock;
    readonly counters: Counters;
    readonly entropy: Entropy;
    readonly responses: Responses;
    readonly bodies: BodyReader;
    /** Generates the ids by which database requests can be canceled. */
    readonly nextId: () => number;
  }) {
    const { clock } = options;
    this.#database = options.database;
    this.#clock = clock;
    this.#counters = options.counters;
    this.#disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
    this.#responses = options.responses;
    this.#bodies = options.bodies;
    this.#sql = new HranaSql(options);
    this.#streams = new HranaStreams(options);
  }

  /** GET /v2 and /v3, with which clients probe for a protocol version. */
  version(): Response {
    return this.#responses.text("Hrana over HTTP, in JSON\n");
  }

  /** POST /v2/pipeline and /v3/pipeline: runs requests on one stream, with one result for each. */
  pipeline(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, async ({ requests }, stream, caller) => {
      const results: string[] = [];
      for (const each of requests) results.push(await stream.handle(each, caller));
      const baton = JSON.stringify(this.#streams.keep(stream) ?? null);
      return this.#responses.json(
        `{"baton":${baton},"base_url":null,"results":[${results.join()}]}`,
      );
    });
  }

  /** POST /v3/cursor: runs one batch, and returns its results as JSON lines. */
  cursor(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, async ({ batch }, stream, caller) => {
      const lines = await stream.cursor(batch, caller);
      const baton = JSON.stringify(this.#streams.keep(stream) ?? null);
      return this.#responses.text(`{"baton":${baton},"base_url":null}\n${lines}`);
    });
  }

  async #serve(
    exchange: Exchange,
    handle: (body: HranaBody, stream: HranaStream, caller: Caller) => Promise<Response>,
  ): Promise<Response> {
    const { request, sender, startedMs } = exchange;
    this.#counters.add("pipelines");
    const read = await this.#bodies.read(request);
    let runningId = 0;
    const watch = new DisconnectWatch({
      delays: this.#disconnects,
      exchange,
      onDisconnect: () => this.#database.cancel(runningId),
    });
    const assertConnected = (): void => {
      if (watch.isDisconnected) throw new OperatingError("canceled", "The client has disconnected");
    };
    const begin = (id: number): void => {
      assertConnected();
      runningId = id;
    };
    let characters = 0;
    const reserveSpace: Caller["reserveSpace"] = (count, about) => {
      if (characters + count > RESULT_BYTES_MAX) throw responseTooLarge(about);
      characters += count;
    };
    let stream: HranaStream | undefined;
    try {
      const body = readBody(decodeBody(read.text));
      stream = this.#streamOf(body.baton);
      const response = await handle(body, stream, { sender, begin, assertConnected, reserveSpace });
      // The client will not return, and other transactions may be waiting for its write turn.
      if (watch.isDisconnected) stream.close();
      return response;
    } catch (error) {
      stream?.close();
      if (!(error instanceof OperatingError) || error.code !== "bad_request") throw error;
      const { message } = error;
      const code = message === STREAM_EXPIRED_MESSAGE ? "STREAM_EXPIRED" : "HRANA_PROTO_ERROR";
      // The Go client shows only `error`; the other clients show `message`.
      const text = JSON.stringify({ message, code, error: message });
      return this.#responses.text(text, { status: 400, contentType: BARE_JSON_TYPE });
    } finally {
      watch.end();
      if (watch.isDisconnected) this.#counters.add("clients_gone");
      this.#counters.recordLatency("pipeline", this.#clock.monotonicMs() - startedMs);
      this.#bodies.release(read.sizeBytes);
    }
  }

  #streamOf(baton: string | undefined): HranaStream {
    if (baton === undefined || isStatelessBaton(baton)) return new HranaStream(this.#sql);
    const stream = this.#streams.take(baton);
    if (stream !== undefined) return stream;
    throw protocolError(STREAM_EXPIRED_MESSAGE);
  }
}
