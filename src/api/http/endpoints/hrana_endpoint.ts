/** Hrana over HTTP, the protocol of libSQL clients. hrana/routing/pipelines.ts runs it. */
import { Buffer } from "node:buffer";
import type { Users } from "../../auth/users.ts";
import { escapeLineBreaks } from "../../../base/formats/json_lines.ts";
import { assertDefined } from "../../../base/errors/assert.ts";
import { type BodyText, decodeBody } from "../../../command/request.ts";
import {
  type CursorEntry,
  entryJson,
  pipelineParts,
  responseMembers,
  type StreamResult,
} from "../../hrana/protocol/response.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { Counters } from "../shared/counters.ts";
import type { Exchange, Routes } from "../shared/exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS, RESPONSE_TEXT_CHARACTERS_MAX } from "../limits.ts";
import type { BodyReader } from "../request/request_body.ts";
import { JSON_TYPE, type Responses, TEXT_TYPE } from "../response/responses.ts";
import type { UnreadResponses } from "../response/result_stream.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import { leavesOpen } from "../../hrana/stream/request_effects.ts";
import { Caller, hranaLevel } from "../../hrana/stream/caller.ts";
import { cursorPipeline } from "../../hrana/stream/cursor.ts";
import { cursorBody } from "../response/cursor_body.ts";
import { catchProtocolError, isClientError, LEFT_OPEN } from "../../hrana/protocol/errors.ts";
import { FirstApiRequest } from "../../hrana/protocol/first_api.ts";
import type { Pipelines } from "../../hrana/routing/pipelines.ts";
import { parseJson, readPipeline, readRequests } from "../../hrana/protocol/request.ts";
import { attemptOf } from "../request/idempotency_key.ts";
import type { SlowUploads } from "../request/slow_uploads.ts";

/** Clients show an error's body only if the content type is exactly this, without a charset. */
const BARE_JSON_TYPE = "application/json";
const PROTOBUF_TYPE = "application/x-protobuf";

const UTF8 = new TextEncoder();

export interface HranaEndpointOptions {
  readonly pipelines: Pick<Pipelines, "run">;
  readonly clock: Clock;
  readonly counters: Counters;
  readonly responses: Responses;
  readonly unread: UnreadResponses;
  readonly bodies: BodyReader;
  readonly slowUploads: SlowUploads;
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
      const request = await FirstApiRequest.parse(decodeBody(body));
      const result = await this.#runAlone(
        { type: "batch", batch: { steps: request.steps } },
        caller,
      );
      const { status, text } = await request.responseOf(result);
      if (status === 200) return this.#text(text, BARE_JSON_TYPE);
      return responses.text(text, { status, contentType: BARE_JSON_TYPE });
    });
  }

  /** POST /v1/execute and /v1/batch: runs one request on a stream of its own. */
  single(exchange: Exchange, type: "execute" | "batch"): Promise<Response> {
    const { responses } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const { stmt, batch } = await parseJson(decodeBody(body), "body");
      const requests = type === "batch" ? await readRequests({ requests: [{ type, batch }] }) : [];
      const result = requests.some(leavesOpen)
        ? LEFT_OPEN
        : await this.#runAlone({ type, stmt, batch }, caller);
      if (result.kind !== "error") {
        return this.#text(`{${await responseMembers(result)}}`, BARE_JSON_TYPE);
      }
      const { error } = result;
      const status = isClientError(error) ? 400 : 500;
      return responses.text(JSON.stringify(error), { status, contentType: BARE_JSON_TYPE });
    });
  }

  /** POST /v2/pipeline and /v3/pipeline: runs requests on one stream, with one result for each. */
  pipeline(exchange: Exchange): Promise<Response> {
    const { pipelines, responses, unread } = this.#options;
    return this.#serve(exchange, "JSON", async (body, caller) => {
      caller.takesRowBytes = true;
      const parts = await pipelineParts(
        await pipelines.run(await readPipeline(decodeBody(body)), caller),
      );
      const length = parts.reduce((sum, part) => sum + part.length, 0);
      const isText = length <= RESPONSE_TEXT_CHARACTERS_MAX &&
        parts.every((part) => typeof part === "string");
      if (isText) return responses.results(parts.join(""), exchange.request);
      return responses.bytes(unread.stream(parts), JSON_TYPE);
    });
  }

  /** POST /v3/cursor: runs one batch, and returns its results as JSON lines. */
  cursor(exchange: Exchange, pipelines: Pipelines): Promise<Response> {
    const { responses, unread } = this.#options;
    const linesOf = (entries: readonly CursorEntry[]): string =>
      escapeLineBreaks(entries.map((entry) => `${entryJson(entry)}\n`).join(""));
    return this.#serve(exchange, "JSON", async (body, caller) => {
      const pipeline = await cursorPipeline(decodeBody(body));
      const { baton = null, cursor } = await pipelines.openCursor(pipeline, caller);
      const head = JSON.stringify({ baton, base_url: null });
      const first = `${head}\n${linesOf(await cursor.take(Infinity))}`;
      if (cursor.isDone) return this.#text(first, TEXT_TYPE);
      const encode = (entries: readonly CursorEntry[]): Uint8Array => UTF8.encode(linesOf(entries));
      const stream = cursorBody(cursor, { head: UTF8.encode(first), encode, unread });
      return responses.bytes(stream, TEXT_TYPE);
    });
  }

  /** POST /v3-protobuf/pipeline. */
  binaryPipeline(exchange: Exchange): Promise<Response> {
    return this.#serve(exchange, "Protobuf", async (body, caller) => {
      const { decodePipeline, encodePipeline } = await import("../../hrana/protocol/protobuf.ts");
      const response = await this.#options.pipelines.run(
        await decodePipeline(bytesOf(body)),
        caller,
      );
      return this.#binary(await encodePipeline(response));
    });
  }

  /** POST /v3-protobuf/cursor. */
  binaryCursor(exchange: Exchange, pipelines: Pipelines): Promise<Response> {
    const { responses, unread } = this.#options;
    return this.#serve(exchange, "Protobuf", async (body, caller) => {
      const { decodeCursor, encodeCursorEntries: encode, encodeCursorHead } = await import(
        "../../hrana/protocol/protobuf.ts"
      );
      const { baton, cursor } = await pipelines.openCursor(
        await decodeCursor(bytesOf(body)),
        caller,
      );
      const head = Buffer.concat([encodeCursorHead(baton), encode(await cursor.take(Infinity))]);
      if (cursor.isDone) return this.#binary(head);
      return responses.bytes(cursorBody(cursor, { head, encode, unread }), PROTOBUF_TYPE);
    });
  }

  /** Runs one request on a stream of its own. */
  async #runAlone(request: unknown, caller: Caller): Promise<StreamResult> {
    const pipeline = { baton: undefined, requests: [request, { type: "close" }] };
    const { results: [result] } = await this.#options.pipelines.run(pipeline, caller);
    return assertDefined(result, "HranaEndpoint: a request has no result");
  }

  #text(text: string, contentType: string): Response {
    const { responses, unread } = this.#options;
    if (text.length > RESPONSE_TEXT_CHARACTERS_MAX) {
      return responses.bytes(unread.stream([text]), contentType);
    }
    return responses.text(text, { contentType });
  }

  #binary(bytes: Uint8Array): Response {
    const { responses, unread } = this.#options;
    const response = responses.bytes(unread.stream([bytes]), PROTOBUF_TYPE);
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
    const { request, client, startedMs, database } = exchange;
    const credentials = exchange.sender?.credentials;
    counters.add("pipelines");
    const mayWrite = users === undefined || exchange.grant?.permissions?.has("execute") === true ||
      await users.allows(credentials, ["execute"], client, database);
    const caller = new Caller({
      credentials,
      mayWrite,
      database,
      level: hranaLevel(exchange.options.level),
      usesProtobuf: encoding === "Protobuf",
      isBeforeHrana3: !exchange.path.startsWith("/v3"),
      address: client?.remoteAddr.hostname,
      attempt: attemptOf(request),
    });
    // With a callback for its chunks, a Protobuf body stays bytes.
    const reading = encoding === "JSON" ? bodies.read(request) : bodies.readBytes(request);
    if (mayWrite) {
      caller.attempt &&= await this.#options.slowUploads.follow(exchange, caller.attempt, reading);
    }
    const read = await reading;
    const onDisconnect = (): void => caller.disconnect();
    const watch = new DisconnectWatch({ delays: this.#disconnects, exchange, onDisconnect });
    try {
      return await handle(read.text, caller);
    } catch (error) {
      const known = catchProtocolError(error);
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

/** Adds the routes that HTTP threads serve too. */
export function addPipelineRoutes(routes: Routes, hrana: HranaEndpoint): Routes {
  const post = { methods: ["POST"], isHrana: true };
  return routes
    .exact("/v1/execute", { ...post, handle: (each) => hrana.single(each, "execute") })
    .exact("/v1/batch", { ...post, handle: (each) => hrana.single(each, "batch") })
    .exact("/v2/pipeline", { ...post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3/pipeline", { ...post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3-protobuf/pipeline", { ...post, handle: (each) => hrana.binaryPipeline(each) });
}

/** A request without a body is read as empty text. */
function bytesOf(body: BodyText): Uint8Array {
  return typeof body === "string" ? new Uint8Array() : body;
}
