/**
 * The default HTTP server, in front of an `HttpApi`. It starts before the node is open, so that
 * scripts can poll /status. It accepts and counts the connections, and has Deno serve them. Those
 * whose first request asks for an upgrade go to nodejs_server.ts, unless TLS hides that. Requests
 * that Deno's parser rejects never reach the API.
 */
/// <reference lib="deno.unstable" />
import { Buffer } from "node:buffer";
import { runInBackground } from "../../../base/async/background.ts";
import { messageOf, OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import {
  deferAccepting,
  hasUnaccepted,
  sendWithoutDelay,
  TcpSocket,
} from "../../../base/os/deno_sockets.ts";
import { readInBursts } from "../../../base/os/deno_workarounds/deno_chunked_body.ts";
import {
  releaseConnection,
  serveConnection,
  type ServedConnection,
} from "../../../base/os/deno_workarounds/deno_serve_connection.ts";
import { BODY_IDLE_MS_MAX, HEAD_BYTES_MAX } from "../limits.ts";
import { upgradeRequest } from "./deno_websocket.ts";
import { HangUpPoller } from "./hangup_poller.ts";
import type { HttpServer, HttpServerOptions, ServerCertificate } from "./http_server.ts";
import type { NodejsServer } from "./nodejs_server.ts";
import { SocketGuard } from "./socket_guard.ts";
import type { SocketUpgrade } from "../shared/websocket.ts";

type Connection = Deno.TcpConn | Deno.TlsConn;
type Listener = Deno.Listener<Connection, Deno.NetAddr>;

/** How often an outdated listener looks for a moment in which no connection waits. */
const EMPTY_POLLS_MAX = 500;

/** The delay after a failure to accept, such as a shortage of descriptors on the whole machine. */
const ACCEPT_RETRY_MS = 50;

const ASKS_FOR_UPGRADE = /^(?:[^\r]|\r(?!\n\r))*?\r\nupgrade:/i;
const PEEK_BYTES = 4096;

const REFUSAL_TEXT = "Too many connections: this node is at its limit of open files\n";
const REFUSAL = "HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n" +
  `content-length: ${REFUSAL_TEXT.length}\r\n\r\n${REFUSAL_TEXT}`;

/**
 * Starts the server.
 * @throws {Deno.errors.AddrInUse} or another system error, if it cannot listen.
 */
export function startHttpServer(options: HttpServerOptions): HttpServer {
  return new AcceptingServer(options);
}

class AcceptingServer implements HttpServer {
  readonly hostname: string;
  readonly port: number;
  readonly #options: HttpServerOptions;
  readonly #hangUps: HangUpPoller;
  readonly #guard: SocketGuard;
  readonly #served = new Set<ServedConnection>();
  readonly #peeked = Buffer.alloc(PEEK_BYTES);
  /** Undefined once the server is stopping. */
  #listener: Listener | undefined;
  /** Also has the one with the earlier certificate, until it is closed. */
  readonly #open = new Set<Listener>();
  #nodejs: Promise<NodejsServer> | undefined;
  /** Whether this system tells the state of a TCP connection. */
  #findsSockets = false;

  constructor(options: HttpServerOptions) {
    const { hostname, port, certificate, sharesPort = false, clock } = options;
    this.#options = options;
    this.#hangUps = new HangUpPoller(clock);
    this.#guard = new SocketGuard(clock);
    // With `reusePort`, listening would not fail if another process is using the port.
    if (certificate !== undefined && port !== 0 && !sharesPort) {
      Deno.listen({ hostname, port }).close();
    }
    ({ hostname: this.hostname, port: this.port } = this.#listen(port, certificate));
  }

  /** The new listener opens before the old one closes. */
  updateCertificates(certificate: ServerCertificate): void {
    const old = this.#listener;
    if (old === undefined) return;
    try {
      this.#listen(this.port, certificate);
    } catch (error) {
      throw new OperatingError("conflict", `Cannot use the new certificate: ${messageOf(error)}`);
    }
    runInBackground(this.#closeWhenEmpty(old), this.#options.crash);
  }

  /** Closing a listener resets the connections that it has not accepted. */
  async #closeWhenEmpty(listener: Listener): Promise<void> {
    for (let count = 0; count < EMPTY_POLLS_MAX && hasUnaccepted(this.port); count++) {
      await this.#options.clock.sleep(1);
    }
    this.#close(listener);
  }

  #close(listener: Listener): void {
    if (this.#open.delete(listener)) listener.close();
  }

  async shutdown(): Promise<void> {
    this.#listener = undefined;
    for (const listener of this.#open) this.#close(listener);
    await Promise.all([
      this.#options.api.onShutdown(),
      this.#closeIdle(),
      this.#nodejs?.then((server) => server.shutdown()),
    ]);
  }

  /** Closes idle connections now, and busy ones after their response. */
  async #closeIdle(): Promise<void> {
    // A connection that fails meanwhile is closed too.
    await Promise.allSettled([...this.#served].map((served) => served.shutdown()));
  }

  #listen(port: number, certificate: ServerCertificate | undefined): Deno.NetAddr {
    const { hostname, sharesPort = false, crash } = this.#options;
    const listener = this.#listener = certificate === undefined
      ? Deno.listen({ hostname, port, reusePort: sharesPort })
      : Deno.listenTls({
        ...{ hostname, port, reusePort: true, alpnProtocols: ["h2", "http/1.1"] },
        ...{ cert: certificate.certificate, key: certificate.key },
      });
    this.#open.add(listener);
    sendWithoutDelay(listener.addr.port);
    if (certificate === undefined) deferAccepting(listener.addr.port);
    runInBackground(this.#accept(listener), crash);
    return listener.addr;
  }

  async #accept(listener: Listener): Promise<void> {
    const { connections, clock, crash } = this.#options;
    let isInherited = false;
    while (this.#open.has(listener)) {
      const [accepted] = await Promise.allSettled([listener.accept()]);
      if (accepted.status === "rejected") {
        await clock.sleep(ACCEPT_RETRY_MS);
        continue;
      }
      this.#findsSockets ||= TcpSocket.of(accepted.value).traffic !== undefined;
      // The first connections may have arrived before `sendWithoutDelay`.
      isInherited ||= TcpSocket.of(accepted.value).ensureNoDelay();
      if (!connections.admit()) await this.#refuse(accepted.value);
      else runInBackground(this.#serve(accepted.value).then(() => connections.release()), crash);
    }
  }

  async #refuse(connection: Connection): Promise<void> {
    const tcp = TcpSocket.of(connection);
    // `close` alone would keep the descriptor until a handshake has ended.
    if ("handshake" in connection) tcp.shutDown();
    else if (tcp.peek(this.#peeked) > 0) {
      // Closing with unread data would reset the connection. Neither call waits, and both may fail.
      await Promise.allSettled([
        connection.read(new Uint8Array(HEAD_BYTES_MAX)),
        connection.write(Buffer.from(REFUSAL)),
      ]);
    }
    connection.close();
  }

  /** Resolves when the connection is closed. */
  async #serve(connection: Connection): Promise<void> {
    const tcp = TcpSocket.of(connection);
    if ("handshake" in connection) {
      const isOpen = await this.#shakeHands(connection, tcp) && this.#listener !== undefined;
      return isOpen ? await this.#serveByDeno(connection, tcp) : connection.close();
    }
    const head = this.#peeked.toString("latin1", 0, tcp.peek(this.#peeked));
    const descriptor = ASKS_FOR_UPGRADE.test(head) ? tcp.duplicate() : -1;
    if (descriptor < 0) return await this.#serveByDeno(connection, tcp);
    await releaseConnection(connection);
    // Imported lazily: few clients need it.
    this.#nodejs ??= import("./nodejs_server.ts").then(({ NodejsServer }) =>
      new NodejsServer({ ...this.#options, guard: this.#guard })
    );
    await (await this.#nodejs).adopt(descriptor);
  }

  /** @returns whether the client has completed the TLS handshake in time. */
  async #shakeHands(connection: Deno.TlsConn, tcp: TcpSocket): Promise<boolean> {
    const timer = this.#options.clock.startTimer(BODY_IDLE_MS_MAX, () => tcp.shutDown());
    const [{ status }] = await Promise.allSettled([connection.handshake()]);
    timer.cancel();
    return status === "fulfilled";
  }

  /** The socket of a TLS connection is found by its peer's address, which a reset removes. */
  #hasLeft(tcp: TcpSocket): boolean {
    return tcp.hasHungUp || this.#findsSockets && tcp.traffic === undefined;
  }

  async #serveByDeno(connection: Connection, tcp: TcpSocket): Promise<void> {
    const { api } = this.#options;
    const { remoteAddr } = connection;
    let webSocketClosed: Promise<void> | undefined;
    let isFinished = false;
    const watch = (onHangUp: () => void): () => void => this.#hangUps.watch(tcp, onHangUp);
    // Deno closes its descriptor after such a response, which would reset the connection.
    let unread: number | undefined;
    const discardBody = (): void => void (unread ??= tcp.duplicate());
    const upgradeOf = (request: Request) => (upgrade: SocketUpgrade): Response => {
      // Defect (Deno 2.9.11): it never closes the descriptor of an upgrade whose response it cannot
      // send. That still happens if the client leaves between this check and the response.
      if (isFinished || this.#hasLeft(tcp)) {
        throw new OperatingError("canceled", "The client has disconnected");
      }
      const response = upgradeRequest(request, {
        ...upgrade,
        onOpen: (socket) => {
          const { onMessage, onClose } = this.#guard.open(upgrade, socket, tcp);
          const { promise, resolve } = Promise.withResolvers<void>();
          webSocketClosed = promise;
          return { onMessage, onClose: () => resolve(onClose()) };
        },
      });
      served.keepWebSocket();
      return response;
    };
    const served = serveConnection(connection, (request) => {
      // Makes Deno fetch all headers at once. Each `get` would otherwise be a call into its runtime.
      const upgrade = request.headers.has("upgrade") ? upgradeOf(request) : undefined;
      if (request.headers.has("transfer-encoding")) readInBursts(request, tcp);
      const reply = api.handle(request, { remoteAddr, watch, upgrade, discardBody });
      return request.method === "HEAD" ? withoutBody(reply) : reply;
    }, (error) => {
      // The API handles its own errors. This is a streamed response that has failed, which the client
      // sees as truncated.
      requestFailure(error);
      return new Response(null, { status: 500 });
    });
    this.#served.add(served);
    // It rejects for a client that resets the connection or breaks the protocol.
    await Promise.allSettled([served.finished]);
    isFinished = true;
    this.#served.delete(served);
    await webSocketClosed;
    if (unread !== undefined && unread >= 0) await discardInput(unread);
  }
}

/** Reads a socket until the client closes it or stalls, and then closes it. */
async function discardInput(descriptor: number): Promise<void> {
  const { Socket } = await import("node:net");
  const socket = new Socket({ fd: descriptor, allowHalfOpen: true });
  const close = (): void => void socket.destroy();
  socket.on("error", close).on("end", close).setTimeout(BODY_IDLE_MS_MAX, close).resume().end();
  await new Promise((resolve) => socket.once("close", resolve));
}

/** Strips the body for HEAD. Deno does so for HTTP/1.1 but not HTTP/2, where clients then fail. */
async function withoutBody(reply: Promise<Response>): Promise<Response> {
  const response = await reply;
  const { length } = await response.bytes();
  response.headers.set("content-length", String(length));
  return new Response(null, response);
}
