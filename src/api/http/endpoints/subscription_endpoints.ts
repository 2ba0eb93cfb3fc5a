/** /db/changes and /db/live: a subscription as lines of JSON, or as server-sent events. */
import { EXPIRED } from "../../auth/tokens.ts";
import { accessRemoved, type Users } from "../../auth/users.ts";
import { escapeLineBreaks } from "../../../base/formats/json_lines.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { decodeBody, FORMAT } from "../../../command/request.ts";
import { ExpiredIndexError, type Message } from "../../../command/subscription.ts";
import type { DatabasesPort } from "../../../node/ports/clients.ts";
import type { Subscription } from "../../../node/ports/subscription.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { SubscriptionsPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import type { BodyReader } from "../request/request_body.ts";
import { adminErrorResponse } from "../response/error_response.ts";
import { JSON_TYPE, type Responses } from "../response/responses.ts";
import type { UnreadResponses } from "../response/result_stream.ts";
import { readStatements, statementsBody } from "./data_endpoints.ts";

const UTF8 = new TextEncoder();

/** A smaller message is not counted as unread: thousands of subscribers may get it at once. */
const COUNTED_BYTES_MIN = 64 * 1024;

/** Until a token's last seconds, the heartbeats suffice to check it. */
const EXPIRY_TIMER_MS = 15_000;

/** How messages are written. JSON has no raw line breaks, so data cannot forge a line or an event. */
class Framing {
  readonly contentType: string;
  /** The last line or event, which has the reason. */
  readonly end: (json: string) => string;
  readonly #text: (lines: string, idSuffix: string) => string;
  readonly #encoded = new WeakMap<Message, Uint8Array>();

  constructor(
    options: Pick<Framing, "contentType" | "end"> & {
      text(lines: string, idSuffix: string): string;
    },
  ) {
    this.contentType = options.contentType;
    this.end = (json) => options.end(escapeLineBreaks(json));
    this.#text = (lines, idSuffix) => options.text(escapeLineBreaks(lines), idSuffix);
  }

  /** The subscribers that share a message have the same `requiredCluster`. */
  bytes(message: Message, { requiredCluster }: Subscription): Uint8Array {
    const idSuffix = requiredCluster === undefined ? "" : `@${requiredCluster}`;
    const bytes = this.#encoded.get(message) ?? UTF8.encode(this.#text(message.lines, idSuffix));
    this.#encoded.set(message, bytes);
    return bytes;
  }
}

const LINES = new Framing({
  contentType: "application/x-ndjson",
  // A space keeps proxies from timing out, and parses as part of the next line.
  text: (lines) => lines === "" ? " " : `${lines}\n`,
  end: (json) => `${json}\n`,
});

const EVENTS = new Framing({
  contentType: "text/event-stream",
  text: (lines, idSuffix) =>
    lines === "" ? ":\n\n" : lines.split("\n")
      .map((line) => `id: ${/\d+/.exec(line)?.[0]}${idSuffix}\ndata: ${line}\n\n`).join(""),
  end: (json) => `event: end\nretry: 1000\ndata: ${json}\n\n`,
});

export interface SubscriptionEndpointsOptions {
  readonly databases: Pick<DatabasesPort, "assertOpen" | "untilKnown">;
  readonly users?: Users | undefined;
  readonly subscriptions: SubscriptionsPort;
  readonly responses: Responses;
  readonly unread: UnreadResponses;
  readonly bodies: BodyReader;
  readonly clock: Clock;
}

export class SubscriptionEndpoints {
  readonly #options: SubscriptionEndpointsOptions;

  constructor(options: SubscriptionEndpointsOptions) {
    this.#options = options;
  }

  /** GET /db/changes. */
  changes(exchange: Exchange): Promise<Response> {
    const parameters = new URLSearchParams(exchange.query);
    // An EventSource that reconnects repeats its first URL.
    const [lastIndex, lastCluster] = exchange.request.headers.get("last-event-id")?.split("@") ??
      [];
    const since = lastIndex || parameters.get("since");
    if (since !== null && !/^\d{1,15}$/.test(since)) {
      throw new OperatingError("bad_request", "since must be a log index, such as 12");
    }
    return this.#respond(
      exchange,
      this.#options.subscriptions.changes({
        database: exchange.database?.id,
        since: since === null ? undefined : Number(since),
        cluster: lastCluster ?? parameters.get("cluster") ?? undefined,
        tables: parameters.getAll("table"),
      }),
    );
  }

  /** GET and POST /db/live. */
  async live(exchange: Exchange): Promise<Response> {
    const { subscriptions, bodies } = this.#options;
    const { request, options: { q = "", typed, format, dbTimeoutMs } } = exchange;
    const read = request.method === "GET" ? undefined : await readStatements(bodies, request);
    if (read !== undefined) bodies.release(read.sizeBytes);
    const text = decodeBody(read?.text ?? q);
    return await this.#respond(
      exchange,
      subscriptions.live({
        database: exchange.database?.id,
        body: { ...statementsBody(request, text), text },
        format: typed ? format | FORMAT.hrana : format,
        timeoutMs: dbTimeoutMs,
      }),
    );
  }

  async #respond(exchange: Exchange, opening: Promise<Subscription>): Promise<Response> {
    const { request } = exchange;
    const { responses } = this.#options;
    const framing = request.headers.get("accept")?.includes(EVENTS.contentType) ? EVENTS : LINES;
    let response: Response;
    try {
      const stream = this.#stream(await opening, framing, exchange);
      response = responses.bytes(stream, framing.contentType);
    } catch (error) {
      if (error instanceof ExpiredIndexError) {
        return responses.text(`${reasonJson(error)}\n`, { status: 410, contentType: JSON_TYPE });
      }
      if (!(error instanceof OperatingError)) throw error;
      const { status, message } = adminErrorResponse(error);
      const isPassing = status === 503 || error.code === "timeout";
      if (!isPassing) throw error;
      if (framing === LINES || error.code === "overloaded") {
        return responses.error({ status: 503, message });
      }
      // An EventSource gives up after any other status, but retries after the end of a stream.
      response = responses.text(framing.end(reasonJson(error)), framing);
    }
    response.headers.append("Cache-Control", "no-store, no-transform");
    // nginx would otherwise hold the stream back until its buffer is full.
    response.headers.append("X-Accel-Buffering", "no");
    return response;
  }

  /** Asks for a message only when the client has taken the last one. Ends when its access does. */
  #stream(
    subscription: Subscription,
    framing: Framing,
    { grant, database, sender }: Exchange,
  ): ReadableStream<Uint8Array> {
    const { unread, clock, databases, users } = this.#options;
    let checkedVersion = 0;
    const untilMs = grant?.untilMs ?? Infinity;
    let expiry: Timer | undefined;
    const expire = (): void => abort(new OperatingError("unauthorized", EXPIRED.message));
    let isOver = false;
    // If the client has left, Deno's server cancels the stream from within `enqueue`.
    let isCanceled = false;
    let abort = (_: OperatingError): void => {};
    const finish = (): void => {
      isOver = true;
      expiry?.cancel();
      unread.hold(abort, 0);
      subscription.close();
    };
    return new ReadableStream(
      {
        start: (controller) => {
          abort = (cause) => {
            finish();
            controller.enqueue(UTF8.encode(framing.end(reasonJson(cause))));
            if (!isCanceled) controller.close();
          };
          // The server may never read the stream of a client that has left.
          unread.hold(abort, 1);
        },
        pull: async (controller) => {
          unread.hold(abort, 0);
          try {
            const message = await subscription.next();
            // A live query may see an entry early. Change events are read only up to the applied index.
            if (database !== undefined) await databases.untilKnown(indexIn(message.lines));
            if (users !== undefined && users.version !== checkedVersion) {
              checkedVersion = users.version;
              if (!await users.allows(sender?.credentials, ["query"], undefined, database)) {
                throw accessRemoved();
              }
            }
            const bytes = framing.bytes(message, subscription);
            if (isOver) return;
            if (database !== undefined) databases.assertOpen(database);
            const leftMs = untilMs - clock.wallMs();
            if (leftMs <= 0) return expire();
            if (leftMs < EXPIRY_TIMER_MS) expiry ??= clock.startTimer(leftMs, expire);
            controller.enqueue(bytes);
            if (isCanceled) return;
            unread.hold(abort, bytes.length < COUNTED_BYTES_MIN ? 1 : bytes.length);
          } catch (error) {
            if (!isOver) abort(error instanceof OperatingError ? error : requestFailure(error));
          }
        },
        cancel: () => {
          isCanceled = true;
          finish();
        },
      },
      { highWaterMark: 0 },
    );
  }
}

function indexIn(line: string): number {
  return Number(/^\{"index":(\d+),"results"/.exec(line)?.[1] ?? 0);
}

function reasonJson(error: OperatingError): string {
  const oldest = error instanceof ExpiredIndexError ? error.oldestIndex : undefined;
  return JSON.stringify({ error: error.message, oldest_index: oldest });
}
