/** What /db/load and /boot share: the streamed body, its hand-off to the database, and refusals. */
import { runInBackground } from "../../../base/async/background.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { unpack, type UnpackedStream } from "../../../base/os/unpacked_stream.ts";
import type { DatabaseResponse, LoadRequest } from "../../../command/request.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { DatabasePort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../limits.ts";
import { withoutLength } from "../request/body_stream.ts";
import { marksItsEnd } from "../request/load_content.ts";
import type { BodyReader } from "../request/request_body.ts";
import { adminErrorResponse } from "../response/error_response.ts";
import { type Responses, StreamedResponse } from "../response/responses.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { DisconnectWatch } from "../server/disconnect_watch.ts";

export type UploadedLoad = Pick<
  LoadRequest,
  "kind" | "content" | "expectedBytes" | "idempotencyKey" | "idempotencyUser"
>;

export interface UploadsOptions {
  readonly database: DatabasePort;
  readonly clock: Clock;
  readonly responses: Responses;
  readonly bodies: BodyReader;
}

/** One per API. */
export class Uploads {
  readonly #options: UploadsOptions;
  readonly #delays: DelayedCalls;

  constructor(options: UploadsOptions) {
    this.#options = options;
    this.#delays = new DelayedCalls({ clock: options.clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  /**
   * Calls `respond` with the unpacked body and the Content-Length (0 if there is none). It may
   * return, or throw an `OperatingError`, without having read the body.
   */
  async serve(
    { request, client }: Exchange,
    respond: (body: UnpackedStream, bodyBytes: number) => Promise<Response>,
  ): Promise<Response> {
    const { bodies, responses } = this.#options;
    const body = bodies.stream(request);
    let response: Response;
    try {
      const unpacked = await unpack(body);
      if (!body.hasEnd && !marksItsEnd(unpacked)) throw withoutLength();
      response = await respond(unpacked, body.announcedBytes);
    } catch (error) {
      if (!(error instanceof OperatingError)) {
        await body.close();
        throw error;
      }
      response = responses.error(adminErrorResponse(error));
    }
    // Closing a connection with unread data resets it, and a client that reads only after it has
    // sent everything would never see the response.
    const { isOver } = body;
    const drained = body.drain().then(() => body.close());
    runInBackground(drained, requestFailure);
    // HTTP/2 has no Host header.
    if (!isOver && !request.headers.has("host")) return await heldOpen(response, drained);
    if (!isOver) client?.discardBody?.();
    return response;
  }

  /**
   * Runs a load, which is aborted if the client disconnects.
   * @param waitMs the time limit from the end of the upload; undefined for none.
   * @throws {OperatingError}
   */
  async load(exchange: Exchange, load: UploadedLoad, waitMs?: number): Promise<DatabaseResponse> {
    const { database, clock } = this.#options;
    const { format, dbTimeoutMs: timeoutMs } = exchange.options;
    const abort = new AbortController();
    const onDisconnect = (): void =>
      abort.abort(new OperatingError("canceled", "The client has disconnected"));
    const watch = new DisconnectWatch({ delays: this.#delays, exchange, onDisconnect });
    let timer: Timer | undefined;
    async function* content(): AsyncGenerator<Uint8Array> {
      yield* load.content;
      if (waitMs !== undefined) timer = clock.startTimer(waitMs, () => abort.abort(timedOut()));
    }
    try {
      const { signal } = abort;
      const options = {
        format,
        timeoutMs,
        signal,
        database: exchange.database?.id,
        ...exchange.sender,
      };
      return await database.load({ ...load, ...options, content: content() });
    } catch (error) {
      throw isCode(error, "canceled") && abort.signal.aborted ? abort.signal.reason : error;
    } finally {
      timer?.cancel();
      watch.end();
    }
  }
}

function timedOut(): OperatingError {
  const text = "timeout waiting for the leader to respond; the load may still take effect";
  return new OperatingError("outcome_unknown", text);
}

/**
 * Sends a short response at once, and ends it after `drained`. Deno resets an HTTP/2 stream as soon
 * as its response ends, and curl 7.88 then loses a third of such responses. Over HTTP/1.1, Deno
 * would stop reading the request meanwhile.
 */
async function heldOpen(response: Response, drained: Promise<void>): Promise<Response> {
  const bytes = await response.bytes();
  async function* content(): AsyncGenerator<Uint8Array> {
    yield bytes;
    await drained;
  }
  const { status, headers } = response;
  headers.set("content-length", String(bytes.length));
  return new StreamedResponse(ReadableStream.from(content()), { status, headers });
}
