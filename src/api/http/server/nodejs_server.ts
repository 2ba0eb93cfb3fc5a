/**
 * The HTTP server on `node:http`, which serves less than half as many requests as Deno's (server.ts).
 * It has the whole port or single connections, for what Deno's cannot do:
 *
 * - require client certificates (mutual TLS);
 * - serve a request that has both a body and an `Upgrade` header, as Java's HttpClient sends
 *   without TLS (`Upgrade: h2c`);
 * - stop reading a WebSocket message at a limit.
 *
 * An exception in one of the event listeners here terminates the node.
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from "node:http";
import { createServer as createTlsServer, type Server as TlsServer } from "node:https";
import { type AddressInfo, Server as NetServer, Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { TrustedSockets } from "../../../base/os/deno_trusted_sockets.ts";
import { HEAD_BYTES_MAX } from "../limits.ts";
import type { HttpServer, HttpServerOptions, ServerCertificate } from "./http_server.ts";
import { NodejsRequest } from "./nodejs_request.ts";
import { isHandshake, serveHandshake } from "./nodejs_websocket.ts";
import { StreamedResponse } from "../response/responses.ts";
import { SocketGuard } from "./socket_guard.ts";

/** Which client certificates to accept. */
export interface ClientCertificates {
  /** The required common name; undefined accepts any. */
  readonly commonName: string | undefined;
}

export interface NodejsServerOptions extends Omit<HttpServerOptions, "sharesPort"> {
  /** Requires `certificate`. If undefined, clients need no certificate. */
  readonly clients?: ClientCertificates | undefined;
}

/** Pipelined requests per connection. Beyond it the connection is closed: Node would buffer all. */
const PIPELINED_REQUESTS_MAX = 64;

/** How long to keep draining a request body after the response was sent. */
const DRAIN_MS_MAX = 1_000;

/** Matches Deno.serve: idle connections stay open, and the API enforces the body timeout. */
const SERVER_OPTIONS: ServerOptions = {
  maxHeaderSize: HEAD_BYTES_MAX,
  keepAliveTimeout: 0,
  requestTimeout: 0,
  shouldUpgradeCallback: isHandshake,
};

/** Starts the server. @throws {Error} the system error, if it cannot listen. */
export async function startNodejsServer(options: NodejsServerOptions): Promise<HttpServer> {
  const { hostname: host, port, certificate } = options;
  const server = certificate === undefined
    ? createServer(SERVER_OPTIONS)
    : createTlsServer({ ...SERVER_OPTIONS, ...tlsOptions(certificate, options.clients) });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once("error", reject);
  server.listen({ host, port }, resolve);
  await promise;
  server.on("connection", (socket: Socket) => {
    if (options.connections.admit()) socket.once("close", () => options.connections.release());
    else socket.destroy();
  });
  const bound = server.address() as AddressInfo;
  const guard = new SocketGuard(options.clock);
  return new NodejsServer({ ...options, hostname: bound.address, port: bound.port, guard }, server);
}

export class NodejsServer implements HttpServer {
  readonly hostname: string;
  readonly port: number;
  readonly #options: NodejsServerOptions;
  readonly #server: Server | TlsServer;
  /** The connections that may carry further requests. */
  readonly #sockets = new Set<Socket>();
  readonly #waitingCounts = new WeakMap<Socket, number>();
  readonly #inFlight = new Set<IncomingMessage>();
  readonly #clients: TrustedSockets;
  /** Set when shutdown starts; resolves once all requests in flight are finished. */
  #end: PromiseWithResolvers<void> | undefined;

  /** Without `server`, it serves only the connections that are passed to `adopt`. */
  constructor(
    options: NodejsServerOptions & { readonly guard: SocketGuard },
    server: Server | TlsServer = createAdoptingServer(),
  ) {
    const { clients, crash } = options;
    const isSecure = options.certificate !== undefined;
    this.hostname = options.hostname;
    this.port = options.port;
    this.#options = options;
    this.#server = server;
    this.#clients = new TrustedSockets(options.certificate?.clientAuthorities ?? "");
    server.on("request", (incoming: IncomingMessage, outgoing: ServerResponse) => {
      if (outgoing.socket === null) this.#wait(incoming, outgoing);
      else this.#startRequest(incoming, outgoing);
    });
    server.on("upgrade", (incoming: IncomingMessage, socket: Socket, head: Buffer) => {
      // From here on the API closes the connection. One that is not in the set is being closed.
      if (!this.#sockets.delete(socket)) socket.destroy();
      else runInBackground(serveHandshake(options, { incoming, socket, head }), crash);
    });
    server.on(isSecure ? "secureConnection" : "connection", (socket: Socket | TLSSocket) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
      if (clients !== undefined) this.#admit(socket as TLSSocket, clients);
    });
  }

  /** Takes over a connection without TLS. Resolves when it is closed. */
  adopt(descriptor: number): Promise<void> {
    const socket = new Socket({ fd: descriptor, allowHalfOpen: true }).setNoDelay();
    this.#server.emit("connection", socket);
    return new Promise((resolve) => socket.once("close", () => resolve()));
  }

  updateCertificates(certificate: ServerCertificate): void {
    try {
      (this.#server as TlsServer).setSecureContext(tlsOptions(certificate, this.#options.clients));
      this.#clients.setAuthorities(certificate.clientAuthorities ?? "");
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      throw new OperatingError("conflict", `Cannot use the new certificate: ${error.message}`);
    }
  }

  async shutdown(): Promise<void> {
    this.#end = Promise.withResolvers<void>();
    const sockets = this.#options.api.onShutdown();
    // http.Server.close() would also close connections that are still waiting for a response.
    if (this.#server.listening) NetServer.prototype.close.call(this.#server);
    this.#closeConnections();
    // Reject requests whose body is still arriving, as Deno.serve does.
    for (const incoming of this.#inFlight) {
      const isRead = incoming.listenerCount("error") > 0;
      if (!incoming.complete && isRead) incoming.emit("error", new Error("This node is stopping"));
    }
    if (this.#inFlight.size > 0) await this.#end.promise;
    await sockets;
  }

  /** Closes idle connections now, and busy ones after their response. */
  #closeConnections(): void {
    const busy = new Set([...this.#inFlight].map(({ socket }) => socket));
    for (const socket of this.#sockets) if (!busy.has(socket)) socket.destroy();
    this.#sockets.clear();
  }

  #admit(socket: TLSSocket, { commonName }: ClientCertificates): void {
    if (commonName === undefined || socket.getPeerCertificate().subject?.CN === commonName) {
      this.#clients.add(socket);
    } else socket.destroy();
  }

  /** Defers a pipelined request until the previous one is done, since it may read that write. */
  #wait(incoming: IncomingMessage, outgoing: ServerResponse): void {
    const { socket } = incoming;
    const count = this.#waitingCounts.get(socket) ?? 0;
    if (count === PIPELINED_REQUESTS_MAX) socket.destroy();
    if (socket.destroyed) return;
    this.#waitingCounts.set(socket, count + 1);
    outgoing.once("socket", () => {
      this.#waitingCounts.set(socket, (this.#waitingCounts.get(socket) ?? 0) - 1);
      this.#startRequest(incoming, outgoing);
    });
  }

  #startRequest(incoming: IncomingMessage, outgoing: ServerResponse): void {
    // Saved because `incoming.socket` is cleared once the response is sent.
    const { socket } = incoming;
    // Pipelined requests keep arriving briefly after the socket is destroyed.
    if (socket.destroyed) return;
    this.#inFlight.add(incoming);
    outgoing.once("close", () => {
      this.#inFlight.delete(incoming);
      if (!this.#sockets.has(socket)) socket.end();
      if (this.#inFlight.size === 0) this.#end?.resolve();
    });
    runInBackground(this.#respond(incoming, outgoing), (error) => {
      requestFailure(error);
      socket.destroy();
    });
  }

  async #respond(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const [, otherHost] = incoming.headersDistinct.host ?? [];
    if (otherHost !== undefined) {
      outgoing.writeHead(400, { connection: "close" }).end();
      return;
    }
    const { socket } = incoming;
    const request = new NodejsRequest(incoming, outgoing);
    const remoteAddr = { hostname: socket.remoteAddress ?? "" };
    const reply = await this.#options.api.handle(request, { remoteAddr });
    if (!this.#sockets.has(socket)) reply.headers.set("connection", "close");
    const isLast = !outgoing.shouldKeepAlive;
    // With `Connection: close`, Node would close the socket while the client is still sending.
    const isSending = !incoming.complete;
    if (isSending) outgoing.shouldKeepAlive = true;
    const headers = Object.fromEntries(reply.headers);
    if (reply instanceof StreamedResponse && reply.body !== null) {
      outgoing.writeHead(reply.status, headers);
      const sizeBytes = Number(headers["content-length"] ?? Infinity);
      await send(reply.body, outgoing, { closed: request.signal, sizeBytes });
    } else {
      const text = await reply.text();
      headers["content-length"] = `${Buffer.byteLength(text)}`;
      outgoing.writeHead(reply.status, headers).end(text);
    }
    if (!isSending) return;
    if (isLast) incoming.once("end", () => socket.end());
    this.#drainBody(incoming, socket);
  }

  /**
   * Drains the rest of a body, because some clients read the response only after sending all of it.
   * Gives up after DRAIN_MS_MAX, unless the API itself drains a refused load and data still arrives.
   */
  #drainBody(incoming: IncomingMessage, socket: Socket): void {
    incoming.resume();
    const { bytesRead } = socket;
    this.#options.clock.startTimer(DRAIN_MS_MAX, () => {
      if (incoming.complete) return;
      const isBeingRead = incoming.listenerCount("readable") > 0 && socket.bytesRead > bytesRead;
      if (isBeingRead) this.#drainBody(incoming, socket);
      else socket.destroy();
    });
  }
}

/**
 * A server without a port of its own. Deno's would close each connection after one response, in spite
 * of `Connection: keep-alive`, because it takes a server that is not listening to be shutting down.
 */
function createAdoptingServer(): Server {
  return Object.defineProperty(createServer(SERVER_OPTIONS), "listening", { value: true });
}

/**
 * Streams a response body. On failure the socket is destroyed, so the client sees an incomplete
 * response. `closed` is aborted when the client disconnects.
 *
 * The chunk that completes `sizeBytes` is sent with the end of the response. If the client had it
 * earlier, its next request on the connection could arrive before that end, and get no response.
 */
async function send(
  body: ReadableStream<Uint8Array>,
  outgoing: ServerResponse,
  { closed, sizeBytes }: { readonly closed: AbortSignal; readonly sizeBytes: number },
): Promise<void> {
  let missingBytes = sizeBytes;
  let last: Uint8Array | undefined;
  const sink = new WritableStream<Uint8Array>({
    write: async (chunk) => {
      missingBytes -= chunk.length;
      if (missingBytes === 0) last ??= chunk;
      else if (!outgoing.write(chunk)) await once(outgoing, "drain", { signal: closed });
    },
  });
  try {
    await body.pipeTo(sink, { signal: closed });
    outgoing.end(last);
  } catch (error) {
    outgoing.destroy();
    if (!closed.aborted && !(error instanceof OperatingError)) throw error;
  }
}

function tlsOptions(
  { certificate, key, clientAuthorities }: ServerCertificate,
  clients: ClientCertificates | undefined,
): Parameters<typeof createTlsServer>[0] {
  return {
    cert: certificate,
    key,
    minVersion: "TLSv1.2",
    ...(clients === undefined ? {} : { requestCert: true, rejectUnauthorized: true }),
    ...(clientAuthorities === undefined ? {} : { ca: clientAuthorities }),
  };
}
