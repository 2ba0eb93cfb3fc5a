/**
 * An HTTP thread's end of the relay. It passes requests to the main thread's `HttpApi`, which owns
 * the state that all clients share, such as libSQL streams and the write queue. The connection
 * stays here.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { Client, ClientRequest } from "../http/shared/exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../http/limits.ts";
import { unreadable } from "../http/request/body_stream.ts";
import { adminErrorResponse } from "../http/response/error_response.ts";
import { type Responses, StreamedResponse } from "../http/response/responses.ts";
import { DelayedCalls } from "../http/shared/delayed_calls.ts";
import { DisconnectWatch } from "../http/server/disconnect_watch.ts";
import type { ServerSocket, SocketMessage, SocketUpgrade } from "../http/shared/websocket.ts";
import type { Clock } from "../../base/os/clock.ts";
import { forSending } from "../../base/os/thread_channel.ts";
import type { ChannelToMain, RelayedResponse } from "./services.ts";
import { nextChunk, receiveContent } from "./streams.ts";

interface Body {
  readonly request: ClientRequest;
  reader?: ReadableStreamDefaultReader<Uint8Array> | undefined;
}

export class RelayClient {
  readonly #main: ChannelToMain;
  readonly #responses: Responses;
  readonly #delays: DelayedCalls;
  /** The bodies that the main thread may still read, by request id. */
  readonly #bodies = new Map<number, Body>();
  readonly #sockets = new Map<number, ServerSocket>();
  #lastId = 0;

  constructor({ main, responses, clock }: {
    readonly main: ChannelToMain;
    readonly responses: Responses;
    readonly clock: Clock;
  }) {
    this.#main = main;
    this.#responses = responses;
    this.#delays = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
  }

  async handle(request: ClientRequest, client: Client): Promise<Response> {
    const id = ++this.#lastId;
    const { method, url } = request;
    const { hostname } = client.remoteAddr;
    const onDisconnect = (): void => this.#main.notify("onDisconnect", id);
    const exchange = { request, client };
    const watch = new DisconnectWatch({ delays: this.#delays, exchange, onDisconnect });
    this.#bodies.set(id, { request });
    let reply: RelayedResponse;
    try {
      const head = { id, method, url, hostname, headers: [...request.headers.entries()] };
      reply = await this.#main.call("relay", { ...head, mayUpgrade: client.upgrade !== undefined });
    } catch (error) {
      this.#bodies.delete(id);
      return this.#responses.error(adminErrorResponse(requestFailure(error)));
    } finally {
      watch.end();
    }
    if (reply.kind === "upgrade" || !reply.isReading) this.#bodies.delete(id);
    if (reply.kind === "upgrade") return this.#upgrade(id, client, reply);
    if (this.#bodies.has(id) && request.headers.has("host")) client.discardBody?.();
    const body = reply.body === "" ? null : receiveContent(this.#main, reply.body);
    return new (body instanceof ReadableStream ? StreamedResponse : Response)(body, {
      status: reply.status,
      headers: reply.headers,
    });
  }

  readBody(id: number): Promise<Uint8Array<ArrayBuffer>> {
    return this.#read(id, ({ request }) => request.bytes());
  }

  async readChunk(id: number): Promise<Uint8Array | undefined> {
    const chunk = await this.#read(id, async (body) => {
      body.reader ??= body.request.body?.getReader();
      return body.reader === undefined ? undefined : await nextChunk(body.reader);
    });
    if (chunk === undefined) this.#bodies.delete(id);
    return chunk;
  }

  async cancelBody(id: number): Promise<void> {
    await this.#read(id, async ({ request, reader }) => await (reader ?? request.body)?.cancel());
    this.#bodies.delete(id);
  }

  /** @returns the socket's `bufferedAmount`. */
  sendOnSocket(id: number, message: SocketMessage): number {
    const socket = this.#sockets.get(id);
    socket?.send(message);
    return socket?.bufferedAmount ?? 0;
  }

  closeSocket(id: number, code: number, reason: string): void {
    this.#sockets.get(id)?.close(code, reason);
  }

  /** @throws {OperatingError} `bad_request` if the connection has failed. */
  async #read<Result>(id: number, read: (body: Body) => Promise<Result>): Promise<Result> {
    const body = this.#bodies.get(id);
    if (body === undefined) throw unreadable(undefined);
    try {
      return await read(body);
    } catch (error) {
      this.#bodies.delete(id);
      throw unreadable(error);
    }
  }

  #upgrade(
    id: number,
    client: Client,
    settings: Pick<SocketUpgrade, "protocol" | "messageBytesMax">,
  ): Response {
    const onClose = (): void => {
      this.#sockets.delete(id);
      this.#main.notify("onSocketClose", id);
    };
    const onOpen: SocketUpgrade["onOpen"] = (socket) => {
      this.#sockets.set(id, socket);
      this.#main.notify("onSocketOpen", id);
      const onMessage = (data: SocketMessage): void => {
        const message = typeof data === "string" ? data : forSending(data);
        this.#main.notify("onSocketMessage", { id, message, unsentBytes: socket.bufferedAmount });
      };
      return { onMessage, onClose };
    };
    try {
      return assertDefined(client.upgrade, "RelayClient: no upgrade")({
        ...settings,
        onOpen,
        onFailure: onClose,
      });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      onClose();
      return this.#responses.error(adminErrorResponse(error));
    }
  }
}
