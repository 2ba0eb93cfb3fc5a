/** Hrana over HTTP, the protocol of libSQL clients. pipelines.ts runs it. */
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
import { cursorEntriesOf, cursorPipeline } from "./cursor.ts";
import { protocolErrorOf } from "./errors.ts";
import type { Pipelines } from "./pipelines.ts";
import { parseJson, readPipeline } from "./request.ts";

/** Clients show an error's body only if the content type is exactly this, without a charset. */
const BARE_JSON_TYPE = "application/json";
const PROTOBUF_TYPE = "application/x-protobuf";

/** The error codes that blame the statement. For these /v1 responds with 400, else with 500. */
const CLIENT_ERROR = /^(SQL_|SQLITE_(?!BUSY)|ARGS_|TOO_LARGE)/;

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

/** Serves the routes under /v1, /v2, /v3 and /v3-protobuf. */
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

  /** POST /v1/execute and /v1/batch: runs one request on a stream of its own. */
  single(exchange: Exchange, type: "execute" | "batch"): Promise<Response> {
    const { pipelines, responses } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { stmt, batch } = parseJson(decodeBody(body), "body");
      const requests = [{ type, stmt, batch }, { type: "close" }];
      const { results: [result = ""] } = await pipelines.run(
        { baton: undefined, requests },
        caller,
      );
      const head = `{"type":"ok","response":{"type":"${type}",`;
      if (result.startsWith(head)) {
        return this.#text(`{${result.slice(head.length, -1)}`, BARE_JSON_TYPE);
      }
      const { error } = JSON.parse(result);
      const status = CLIENT_ERROR.test(error.code) ? 400 : 500;
      return responses.text(JSON.stringify(error), { status, contentType: BARE_JSON_TYPE });
    });
  }

  /** POST /v2/pipeline and /v3/pipeline: runs requests on one stream, with one result for each. */
  pipeline(exchange: Exchange): Promise<Response> {
    const { pipelines } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { baton = null, results } = await pipelines.run(readPipeline(decodeBody(body)), caller);
      const head = `{"baton":${JSON.stringify(baton)},"base_url":null`;
      return this.#text(`${head},"results":[${results.join()}]}`, JSON_TYPE);
    });
  }

  /** POST /v3/cursor: runs one batch, and returns its results as JSON lines. */
  cursor(exchange: Exchange): Promise<Response> {
    const { pipelines } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { baton = null, results } = await pipelines.run(
        cursorPipeline(decodeBody(body)),
        caller,
      );
      const head = `{"baton":${JSON.stringify(baton)},"base_url":null}`;
      return this.#text(`${[head, ...cursorEntriesOf(results[0] ?? "")].join("\n")}\n`, TEXT_TYPE);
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
    const { pipelines } = this.#options;
    return this.#serve(exchange, "Protobuf", async (body, caller) => {
      const { decodeCursor, encodeCursor } = await import("./protobuf.ts");
      const { baton, results } = await pipelines.run(decodeCursor(bytesOf(body)), caller);
      return this.#binary(encodeCursor(baton, cursorEntriesOf(results[0] ?? "")));
    });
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
