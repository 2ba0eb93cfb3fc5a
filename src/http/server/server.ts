/**
 * The default HTTP server: `Deno.serve` in front of an `HttpApi`. It starts before the node is
 * open, so that scripts can poll /status. Requests that Deno's parser rejects never get here.
 *
 * Works around three defects of `Deno.serve`: it stops accepting permanently when file descriptors
 * run out, it cannot replace its certificate (both in `RestartingServer`), and it sends a body in
 * response to HEAD over HTTP/2 (`withoutBody`).
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Clock } from "../../os/clock.ts";
import { endConnections } from "../../os/deno_workarounds/deno_connections.ts";
import { isOutOfFiles } from "../../os/deno_workarounds/deno_out_of_files.ts";
import { HangUpPoller, WatchedClient } from "./hangup_poller.ts";
import type { Client } from "../exchange.ts";

/** The server's certificate and its private key, PEM. */
export interface ServerCertificate {
  /** The chain: the server's certificate first, then the intermediates. */
  readonly certificate: string;
  readonly key: string;
  /** The CAs for client certificates, if those are required; undefined for Deno's trust store. */
  readonly clientAuthorities?: string | undefined;
}

/** What a server needs of `HttpApi`. */
export interface ServedApi {
  handle(request: Request, client: Required<Client>): Promise<Response>;
  onShutdown(): Promise<void>;
  closeSockets(reason: string): Promise<void>;
}

/** A running server. */
export interface HttpServer {
  /** The bound address. The port is the actual one, even if 0 was requested. */
  readonly hostname: string;
  readonly port: number;
  /**
   * Uses this certificate for new connections, and closes existing connections once they are idle.
   * WebSockets are closed too, which rolls back their transactions. TLS only.
   * @throws {OperatingError} `conflict` if Deno cannot use the certificate; the old one stays.
   */
  updateCertificates(certificate: ServerCertificate): void;
  /** Stops accepting connections, and resolves when the requests in flight are finished. */
  shutdown(): Promise<void>;
}

/** Delay before retrying to listen on the port. */
const LISTEN_RETRY_MS = 100;

/**
 * Starts the server.
 * @throws {Deno.errors.AddrInUse} or another system error, if it cannot listen.
 */
export function startHttpServer(options: {
  readonly api: ServedApi;
  readonly hostname: string;
  /** 0 picks a free port. */
  readonly port: number;
  /** Undefined for plain HTTP. */
  readonly certificate?: ServerCertificate | undefined;
  /** Other threads listen on the same port. */
  readonly sharesPort?: boolean;
  readonly clock: Clock;
  readonly crash: (error: unknown) => void;
}): HttpServer {
  return new RestartingServer(options);
}

/**
 * Restarts `Deno.serve` in two cases. When the process runs out of file descriptors, Deno stops
 * accepting permanently, so this closes all connections to free descriptors and starts a new
 * server. A new certificate also needs a new server. TLS servers use `reusePort`, so the new one
 * listens before the old one stops. A client that connects at that instant may be disconnected
 * before it has sent anything.
 */
class RestartingServer implements HttpServer {
  readonly hostname: string;
  readonly port: number;
  readonly #options: Parameters<typeof startHttpServer>[0];
  readonly #hangUpPoller: HangUpPoller;
  #server: Deno.HttpServer<Deno.NetAddr> | undefined;
  #certificate: ServerCertificate | undefined;
  /** Settles when all requests to replaced servers are finished. */
  #earlier: Promise<unknown> = Promise.resolve();
  #connections = new AbortController();
  #isStopping = false;

  constructor(options: Parameters<typeof startHttpServer>[0]) {
    this.#options = options;
    this.#certificate = options.certificate;
    const { addr } = this.#listen(options.port);
    this.hostname = addr.hostname;
    this.port = addr.port;
    this.#hangUpPoller = new HangUpPoller({ clock: options.clock, serverPort: addr.port });
  }

  updateCertificates(certificate: ServerCertificate): void {
    const old = { server: this.#server, certificate: this.#certificate };
    this.#certificate = certificate;
    // Without a server #listenAgain is about to start one, with the new certificate.
    if (old.server === undefined || this.#isStopping) return;
    try {
      this.#serve(this.port);
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      this.#certificate = old.certificate;
      throw new OperatingError("conflict", `Cannot use the new certificate: ${error.message}`);
    }
    const { server } = old;
    const sockets = this.#options.api.closeSockets("The certificate has changed");
    this.#earlier = Promise.all([this.#earlier, sockets.then(() => server.shutdown())]);
  }

  async shutdown(): Promise<void> {
    this.#isStopping = true;
    // First, because Deno's shutdown cuts off WebSockets without waiting for their responses.
    await this.#options.api.onShutdown();
    await Promise.all([this.#earlier, this.#server?.shutdown()]);
  }

  #listen(port: number): Deno.HttpServer<Deno.NetAddr> {
    const { hostname, sharesPort = false } = this.#options;
    // With `reusePort`, Deno.serve would not fail if another process is using the port.
    const needsProbe = this.#certificate !== undefined && port !== 0 && !sharesPort;
    if (needsProbe) Deno.listen({ hostname, port }).close();
    return this.#serve(port);
  }

  #serve(port: number): Deno.HttpServer<Deno.NetAddr> {
    const { api, hostname, sharesPort = false, crash } = this.#options;
    const connections = new AbortController();
    const server = Deno.serve({
      hostname,
      port,
      reusePort: sharesPort,
      ...tlsOptions(this.#certificate),
      signal: connections.signal,
      onListen: () => {},
      // The API handles its own errors. This is either a streamed response that failed, which the
      // client sees as truncated, or a bug in the API or in Deno.
      onError: (error) => {
        if (!(error instanceof OperatingError)) crash(error);
        return new Response(null, { status: 500 });
      },
    }, (request, info) => {
      // Makes Deno fetch all headers at once. Each `get` would otherwise be a call into its runtime.
      request.headers.has("host");
      const reply = api.handle(request, new WatchedClient(request, info, this.#hangUpPoller));
      return request.method === "HEAD" ? withoutBody(reply) : reply;
    });
    this.#server = server;
    this.#connections = connections;
    runInBackground(server.finished, (error) => this.#onEnd(server, error));
    return server;
  }

  #onEnd(server: Deno.HttpServer<Deno.NetAddr>, error: unknown): void {
    if (!isOutOfFiles(error)) return this.#options.crash(error);
    // This server was already replaced.
    if (server !== this.#server) return;
    this.#server = undefined;
    this.#connections.abort();
    if (this.#certificate !== undefined) endConnections(this.port);
    this.#listenAgain();
  }

  #listenAgain(): void {
    if (this.#isStopping) return;
    try {
      this.#listen(this.port);
    } catch (error) {
      // The old listener, or the connections' file descriptors, are not closed yet.
      if (!(error instanceof Deno.errors.AddrInUse) && !isOutOfFiles(error)) {
        return this.#options.crash(error);
      }
      setTimeout(() => this.#listenAgain(), LISTEN_RETRY_MS);
    }
  }
}

/** Strips the body for HEAD. Deno does so for HTTP/1.1 but not HTTP/2, where clients then fail. */
async function withoutBody(reply: Promise<Response>): Promise<Response> {
  const response = await reply;
  const { length } = await response.bytes();
  response.headers.set("content-length", String(length));
  return new Response(null, response);
}

function tlsOptions(
  certificate: ServerCertificate | undefined,
): { readonly cert?: string; readonly key?: string; readonly reusePort?: boolean } {
  if (certificate === undefined) return {};
  return { cert: certificate.certificate, key: certificate.key, reusePort: true };
}
