/**
 * POST /v2/pipeline and /v3/pipeline: the protocol of libSQL's clients, Hrana over HTTP in JSON. What a request is
 * stands in request.ts, what a stream does in stream.ts.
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
import { answerTooLarge, RESULT_BYTES_MAX } from "./outcomes.ts";
import { type Caller, type HranaBody, protocolError, readBody } from "./request.ts";
import { HranaSql } from "./sql.ts";
import { HranaStream } from "./stream.ts";
import { HranaStreams, isOfEmpty } from "./streams.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../limits.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { Responses } from "../response/responses.ts";

/** Clients show what is in an error's body only when it says exactly this. */
const BARE_JSON_TYPE = "application/json";

/** Of a baton whose stream is gone. By the code that libSQL has for it, programs begin their transaction again. */
const STREAM_ENDED = "The stream has ended: it was unused for 10 s, or is another node's";

/** See the file's header. */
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
    /** Names requests to the database that are under way. */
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

  /** GET /v2 and /v3: whether that version is spoken. */
  version(): Response {
    return this.#responses.text("Hrana over HTTP, in JSON\n");
  }

  /** POST of a pipeline: requests to one stream, and an answer to each. */
  pipeline(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, async ({ requests }, stream, caller) => {
      const results: string[] = [];
      for (const each of requests) results.push(await stream.answer(each, caller));
      const baton = JSON.stringify(this.#streams.keep(stream) ?? null);
      return this.#responses.json(
        `{"baton":${baton},"base_url":null,"results":[${results.join()}]}`,
      );
    });
  }

  /** POST of a cursor: one batch, whose answers are lines. */
  cursor(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, async ({ batch }, stream, caller) => {
      const lines = await stream.cursor(batch, caller);
      const baton = JSON.stringify(this.#streams.keep(stream) ?? null);
      return this.#responses.text(`{"baton":${baton},"base_url":null}\n${lines}`);
    });
  }

  async #serve(
    exchange: Exchange,
    answer: (body: HranaBody, stream: HranaStream, caller: Caller) => Promise<Response>,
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
    const assertPresent = (): void => {
      if (watch.isGone) throw new OperatingError("canceled", "The client has gone away");
    };
    const begin = (id: number): void => {
      assertPresent();
      runningId = id;
    };
    let characters = 0;
    const takeRoom: Caller["takeRoom"] = (count, about) => {
      if (characters + count > RESULT_BYTES_MAX) throw answerTooLarge(about);
      characters += count;
    };
    let stream: HranaStream | undefined;
    try {
      const body = readBody(decodeBody(read.text));
      stream = this.#streamOf(body.baton);
      const response = await answer(body, stream, { sender, begin, assertPresent, takeRoom });
      // Nobody will come back to it, and others may wait for its turn.
      if (watch.isGone) stream.close();
      return response;
    } catch (error) {
      stream?.close();
      if (!(error instanceof OperatingError) || error.code !== "bad_request") throw error;
      const { message } = error;
      const code = message === STREAM_ENDED ? "STREAM_EXPIRED" : "HRANA_PROTO_ERROR";
      // The client for Go shows nothing but `error`, the others `message`.
      const text = JSON.stringify({ message, code, error: message });
      return this.#responses.text(text, { status: 400, contentType: BARE_JSON_TYPE });
    } finally {
      watch.end();
      if (watch.isGone) this.#counters.add("clients_gone");
      this.#counters.answered("pipeline", this.#clock.monotonicMs() - startedMs);
      this.#bodies.release(read.sizeBytes);
    }
  }

  #streamOf(baton: string | undefined): HranaStream {
    if (baton === undefined || isOfEmpty(baton)) return new HranaStream(this.#sql);
    const stream = this.#streams.take(baton);
    if (stream !== undefined) return stream;
    throw protocolError(STREAM_ENDED);
  }
}
