/** Hrana over HTTP with JSON encoding, the protocol of libSQL clients. pipelines.ts runs it. */
import type { Users } from "../../auth/users.ts";
import { decodeBody } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Counters } from "../counters.ts";
import type { Exchange } from "../exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../limits.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { Responses } from "../response/responses.ts";
import { DelayedCalls } from "../server/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";
import { Caller } from "./caller.ts";
import { cursorEntriesOf, cursorPipeline } from "./cursor.ts";
import { protocolErrorOf } from "./errors.ts";
import type { Pipelines } from "./pipelines.ts";
import { readPipeline } from "./request.ts";

/** Clients show an error's body only if the content type is exactly this, without a charset. */
const BARE_JSON_TYPE = "application/json";

export interface HranaEndpointOptions {
  readonly pipelines: Pipelines;
  readonly clock: Clock;
  readonly counters: Counters;
  readonly responses: Responses;
  readonly bodies: BodyReader;
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
}

/** Serves /v2, /v3, /v2/pipeline, /v3/pipeline and /v3/cursor. */
export class HranaEndpoint {
  readonly #options: HranaEndpointOptions;
  readonly #disconnects: DelayedCalls;

  constructor(options: HranaEndpointOptions) {
    const { clock } = options;
    this.#options = options;
    this.#disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  /** GET /v2 and /v3, with which clients probe for a protocol version. */
  version(): Response {
    return this.#options.responses.text("Hrana over HTTP, in JSON\n");
  }

  /** POST /v2/pipeline and /v3/pipeline: runs requests on one stream, with one result for each. */
  pipeline(exchange: Exchange): Promise<Response> {
    const { pipelines, responses } = this.#options;
    return this.#serve(exchange, async (text, caller) => {
      const { baton = null, results } = await pipelines.run(readPipeline(text), caller);
      return responses.json(
        `{"baton":${JSON.stringify(baton)},"base_url":null,"results":[${results.join()}]}`,
      );
    });
  }

  /** POST /v3/cursor: runs one batch, and returns its results as JSON lines. */
  cursor(exchange: Exchange): Promise<Response> {
    const { pipelines, responses } = this.#options;
    return this.#serve(exchange, async (text, caller) => {
      const { baton = null, results } = await pipelines.run(cursorPipeline(text), caller);
      const head = `{"baton":${JSON.stringify(baton)},"base_url":null}`;
      return responses.text(`${[head, ...cursorEntriesOf(results[0] ?? "")].join("\n")}\n`);
    });
  }

  async #serve(
    exchange: Exchange,
    handle: (text: string, caller: Caller) => Promise<Response>,
  ): Promise<Response> {
    const { clock, counters, responses, bodies, users } = this.#options;
    const { request, client, startedMs } = exchange;
    const credentials = exchange.sender?.credentials;
    counters.add("pipelines");
    const mayWrite = users === undefined || await users.allows(credentials, ["execute"], client);
    const caller = new Caller({ credentials, mayWrite });
    const read = await bodies.read(request);
    const onDisconnect = (): void => caller.disconnect();
    const watch = new DisconnectWatch({ delays: this.#disconnects, exchange, onDisconnect });
    try {
      return await handle(decodeBody(read.text), caller);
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
