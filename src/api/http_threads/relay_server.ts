/** The main thread's end of the relay: passes the requests of one HTTP thread to `HttpApi`. */
import { runInBackground } from "../../base/async/background.ts";
import type { Client, ClientRequest } from "../http/shared/exchange.ts";
import type { HttpApi } from "../http/http_api.ts";
import { StreamedResponse } from "../http/response/responses.ts";
import type {
  ServerSocket,
  SocketListener,
  SocketMessage,
  SocketUpgrade,
} from "../http/shared/websocket.ts";
import { forSending } from "../../base/os/thread_channel.ts";
import type { ChannelToThread, RelayedResponse, RequestHead } from "./services.ts";
import { type OfferedStreams, remoteStream } from "./streams.ts";

export interface RelayServerOptions {
  readonly api: Pick<HttpApi, "handle">;
  readonly thread: ChannelToThread;
  readonly streams: OfferedStreams;
  readonly crash: (error: unknown) => void;
}

export class RelayServer {
  readonly #options: RelayServerOptions;
  readonly #requests = new Map<number, RelayedRequest>();
  readonly #sockets = new Map<number, RelayedSocket>();

  constructor(options: RelayServerOptions) {
    this.#options = options;
  }

  async handle(head: RequestHead): Promise<RelayedResponse> {
    const { api, thread, streams, crash } = this.#options;
    const { id } = head;
    const request = new RelayedRequest(head, thread);
    const upgrade = (upgrade: SocketUpgrade): Response => {
      this.#sockets.set(id, new RelayedSocket({ id, upgrade, thread, crash }));
      return new Response();
    };
    const client: Client = {
      remoteAddr: { hostname: head.hostname },
      upgrade: head.mayUpgrade ? upgrade : undefined,
    };
    this.#requests.set(id, request);
    const response = await api.handle(request, client);
    this.#requests.delete(id);
    const socket = this.#sockets.get(id);
    if (socket !== undefined) {
      const { protocol, messageBytesMax } = socket.upgrade;
      return { kind: "upgrade", protocol, messageBytesMax };
    }
    const stream = response instanceof StreamedResponse ? response.body : null;
    const headers = [...response.headers];
    const body = streams.offer(stream ?? await response.text());
    const { isReading } = request;
    return { kind: "response", status: response.status, headers, body, isReading };
  }

  onDisconnect(id: number): void {
    this.#requests.get(id)?.abort();
  }

  /** Undefined once it is closed. */
  socket(id: number): RelayedSocket | undefined {
    return this.#sockets.get(id);
  }

  onSocketClose(id: number): void {
    this.#sockets.get(id)?.onClose();
    this.#sockets.delete(id);
  }
}

/** A request whose connection is on an HTTP thread. */
class RelayedRequest implements ClientRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: ClientRequest["headers"];
  readonly #id: number;
  readonly #thread: ChannelToThread;
  #body: ReadableStream<Uint8Array> | undefined;
  #disconnect: AbortController | undefined;

  constructor(head: RequestHead, thread: ChannelToThread) {
    const headers = new Map(head.headers);
    this.method = head.method;
    this.url = head.url;
    this.headers = {
      get: (name) => headers.get(name) ?? null,
      has: (name) => headers.has(name),
      entries: () => headers,
    };
    this.#id = head.id;
    this.#thread = thread;
  }

  get signal(): AbortSignal {
    return (this.#disconnect ??= new AbortController()).signal;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    this.#body ??= remoteStream({
      read: () => this.#thread.call("readChunk", this.#id),
      cancel: () => this.#thread.call("cancelBody", this.#id),
    });
    return this.#body as ReadableStream<Uint8Array<ArrayBuffer>>;
  }

  /** Whether the body was opened as a stream. Its reader then reads it to the end or cancels it. */
  get isReading(): boolean {
    return this.#body !== undefined;
  }

  bytes(): Promise<Uint8Array<ArrayBuffer>> {
    return this.#thread.call("readBody", this.#id);
  }

  abort(): void {
    (this.#disconnect ??= new AbortController()).abort();
  }
}

interface RelayedSocketOptions extends Pick<RelayServerOptions, "thread" | "crash"> {
  readonly id: number;
  readonly upgrade: SocketUpgrade;
}

/** A WebSocket whose connection is on an HTTP thread. */
export class RelayedSocket implements ServerSocket {
  readonly #options: RelayedSocketOptions;
  #listener: SocketListener | undefined;
  /** On their way to the HTTP thread. */
  #travelingBytes = 0;
  /** What the HTTP thread had buffered when it last reported. */
  #unsentBytes = 0;

  constructor(options: RelayedSocketOptions) {
    this.#options = options;
  }

  get upgrade(): SocketUpgrade {
    return this.#options.upgrade;
  }

  get bufferedAmount(): number {
    return this.#travelingBytes + this.#unsentBytes;
  }

  send(data: SocketMessage): void {
    const { id, thread, crash } = this.#options;
    const message = typeof data === "string" ? data : forSending(data);
    this.#travelingBytes += message.length;
    const sent = thread.call("sendOnSocket", { id, message }).then((unsentBytes) => {
      this.#travelingBytes -= message.length;
      this.#unsentBytes = unsentBytes;
    });
    runInBackground(sent, crash);
  }

  close(code: number, reason: string): void {
    this.#options.thread.notify("closeSocket", { id: this.#options.id, code, reason });
  }

  onOpen(): void {
    this.#listener = this.upgrade.onOpen(this);
  }

  onMessage(message: SocketMessage, unsentBytes: number): void {
    this.#unsentBytes = unsentBytes;
    this.#listener?.onMessage(message);
  }

  onClose(): void {
    this.#listener?.onClose();
  }
}
