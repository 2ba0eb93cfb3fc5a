/** Hrana over HTTP, the protocol of libSQL clients. pipelines.ts runs it. */
import { Buffer } from "node:buffer";
import type { Users } from "../../auth/users.ts";
import { type BodyText, decodeBody } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Counters } from "../counters.ts";
import type { Exchange } from "../exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS, RESPONSE_TEXT_CHARACTERS_MAX } from "../limits.ts";
import type { BodyReader } from "../request/request_body.ts";
import { JSON_TYPE, type Responses, TEXT_TYPE } from "../response/responses.ts";
import type { UnreadResponses } from "../response/result_stream.ts";
import { DelayedCalls } from "../server/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import { Caller } from "./caller.ts";
import { cursorPipeline } from "./cursor.ts";
import { cursorBody } from "./cursor_body.ts";
import { isClientError, protocolErrorOf } from "./errors.ts";
import { FirstApiRequest } from "./first_api.ts";
import type { Pipelines } from "./pipelines.ts";
import { parseJson, readPipeline } from "./request.ts";
import { withoutInfinities } from "./statement_result.ts";

/** Clients show an error's body only if the content type is exactly this, without a charset. */
const BARE_JSON_TYPE = "application/json";
const PROTOBUF_TYPE = "application/x-protobuf";

const UTF8 = new TextEncoder();

export interface HranaEndpointOptions {
  readonly pipelines: Pipelines;
  readonly clock: Clock;
  readonly counters: Counters;
  readonly responses: Responses;
  readonly unread: UnreadResponses;
  readonly bodies: BodyReader;
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
}

/** Serves POST /, and the routes under /v1, /v2, /v3 and /v3-protobuf. */
export class HranaEndpoint {
  readonly #options: HranaEndpointOptions;
  readonly #disconnects: DelayedCalls;

  constructor(options: HranaEndpointOptions) {
    const { clock } = options;
    this.#options = options;
    this.#disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  /** GET /v2 and the like, with which clients probe for a protocol version. */
  version(encoding: "JSON" | "Protobuf"): Response {
    return this.#options.responses.text(`Hrana over HTTP, in ${encoding}\n`);
  }

  /** POST /: libSQL's first API, which runs a list of statements. */
  statements(exchange: Exchange): Promise<Response> {
    const { responses } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const request = new FirstApiRequest(decodeBody(body));
      const result = await this.#runAlone(
        { type: "batch", batch: { steps: request.steps } },
        caller,
      );
      const { status, text } = request.responseOf(result);
      if (status === 200) return this.#text(text, BARE_JSON_TYPE);
      return responses.text(text, { status, contentType: BARE_JSON_TYPE });
    });
  }

  /** POST /v1/execute and /v1/batch: runs one request on a stream of its own. */
  single(exchange: Exchange, type: "execute" | "batch"): Promise<Response> {
    const { responses } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { stmt, batch } = parseJson(decodeBody(body), "body");
      const result = withoutInfinities(await this.#runAlone({ type, stmt, batch }, caller));
      const head = `{"type":"ok","response":{"type":"${type}",`;
      if (result.startsWith(head)) {
        return this.#text(`{${result.slice(head.length, -1)}`, BARE_JSON_TYPE);
      }
      const { error } = JSON.parse(result);
      const status = isClientError(error) ? 400 : 500;
      return responses.text(JSON.stringify(error), { status, contentType: BARE_JSON_TYPE });
    });
  }

  /** POST /v2/pipeline and /v3/pipeline: runs requests on one stream, with one result for each. */
  pipeline(exchange: Exchange): Promise<Response> {
    const { pipelines } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { baton = null, results } = await pipelines.run(readPipeline(decodeBody(body)), caller);
      const head = `{"baton":${JSON.stringify(baton)},"base_url":null`;
      const text = `${head},"results":[${results.join()}]}`;
      return this.#text(jsonFor(exchange, text), JSON_TYPE);
    });
  }

  /** POST /v3/cursor: runs one batch, and returns its results as JSON lines. */
  cursor(exchange: Exchange): Promise<Response> {
    const { pipelines, responses, unread } = this.#options;
    const linesOf = (entries: readonly string[]): string =>
      jsonFor(exchange, `${entries.join("\n")}\n`);
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const pipeline = cursorPipeline(decodeBody(body));
      const { baton = null, cursor } = await pipelines.openCursor(pipeline, caller);
      const head = JSON.stringify({ baton, base_url: null });
      const first = linesOf([head, ...await cursor.take(Infinity)]);
      if (cursor.isDone) return this.#text(first, TEXT_TYPE);
      const encode = (entries: readonly string[]): Uint8Array => UTF8.encode(linesOf(entries));
      const stream = cursorBody(cursor, { head: UTF8.encode(first), encode, unread });
      return responses.bytes(stream, TEXT_TYPE);
    });
  }

  /** POST /v3-protobuf/pipeline. */
  binaryPipeline(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, "Protobuf", async (body, caller) => {
      const { decodePipeline, encodePipeline } = await import("./protobuf.ts");
      const response = await this.#options.pipelines.run(decodePipeline(bytesOf(body)), caller);
      return this.#binary(encodePipeline(response));
    });
  }

  /** POST /v3-protobuf/cursor. */
  binaryCursor(exchange: Exchange): Promise<Response> {
    const { pipelines, responses, unread } = this.#options;
    return this.#serve(exchange, "Protobuf", async (body, caller) => {
      const { decodeCursor, encodeCursorEntries: encode, encodeCursorHead } = await import(
        "./protobuf.ts"
      );
      const { baton, cursor } = await pipelines.openCursor(decodeCursor(bytesOf(body)), caller);
      const head = Buffer.concat([encodeCursorHead(baton), encode(await cursor.take(Infinity))]);
      if (cursor.isDone) return this.#binary(head);
      return responses.bytes(cursorBody(cursor, { head, encode, unread }), PROTOBUF_TYPE);
    });
  }

  /** Runs one request on a stream of its own. @returns its StreamResult. */
  async #runAlone(request: unknown, caller: Caller): Promise<string> {
    const pipeline = { baton: undefined, requests: [request, { type: "close" }] };
    const { results: [result = ""] } = await this.#options.pipelines.run(pipeline, caller);
    return result;
  }

  #text(text: string, contentType: string): Response {
    const { responses, unread } = this.#options;
    if (text.length > RESPONSE_TEXT_CHARACTERS_MAX) {
      return responses.bytes(unread.stream(text), contentType);
    }
    return contentType === JSON_TYPE ? responses.json(text) : responses.text(text, { contentType });
  }

  #binary(bytes: Uint8Array): Response {
    const { responses, unread } = this.#options;
    const response = responses.bytes(unread.stream(bytes), PROTOBUF_TYPE);
    // Protobuf does not mark its end, so a truncated response could look complete.
    response.headers.append("Content-Length", String(bytes.length));
    return response;
  }

  async #serve(
    exchange: Exchange,
    encoding: "JSON" | "Protobuf",
    handle: (body: BodyText, caller: Caller) => Promise<Response>,
  ): Promise<Response> {
    const { clock, counters, responses, bodies, users } = this.#options;
    const { request, client, startedMs } = exchange;
    const credentials = exchange.sender?.credentials;
    counters.add("pipelines");
    const mayWrite = users === undefined || await users.allows(credentials, ["execute"], client);
    const caller = new Caller({ credentials, mayWrite });
    const read = await (encoding === "JSON"
      ? bodies.read(request)
      // With a callback for its chunks, the body stays bytes.
      : bodies.readBytes(request));
    const onDisconnect = (): void => caller.disconnect();
    const watch = new DisconnectWatch({ delays: this.#disconnects, exchange, onDisconnect });
    try {
      return await handle(read.text, caller);
    } catch (error) {
      const known = protocolErrorOf(error);
      if (known === undefined) throw error;
      // The Go client shows only `error`; the other clients show `message`.
      const text = JSON.stringify({ ...known, error: known.message });
      return responses.text(text, { status: 400, contentType: BARE_JSON_TYPE });
    } finally {
      watch.end();
      if (watch.isDisconnected) counters.add("clients_gone");
      counters.recordLatency("pipeline", clock.monotonicMs() - startedMs);
      bodies.release(read.sizeBytes);
    }
  }
}

/** A request without a body is read as empty text. */
function bytesOf(body: BodyText): Uint8Array {
  return typeof body === "string" ? new Uint8Array() : body;
}

/** The shell and the console ask for infinities, whose sign they show and export. */
function jsonFor({ query }: Exchange, json: string): string {
  return query === "infinity" ? json : withoutInfinities(json);
}
