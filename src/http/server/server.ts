/**
 * The listening socket in front of an `HttpApi`; the only file of src/http that knows the runtime.
 * Starts before the node is open, so that scripts which poll /status find it. What the runtime's parser
 * refuses never gets here.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Clock } from "../../os/clock.ts";
import { endConnections } from "../../os/deno_workarounds/deno_connections.ts";
import { isOutOfFiles } from "../../os/deno_workarounds/deno_out_of_files.ts";
import { HangUps, WatchedClient } from "./hangup_poller.ts";
import type { HttpApi } from "../http_api.ts";

/** The server's certificate and its private key, PEM. */
export interface ServerCertificate {
  /** The chain: its own first, then the intermediate ones. */
  readonly certificate: string;
  readonly key: string;
  /** Who vouches for clients, where they have to show a certificate; undefined: those that the runtime trusts. */
  readonly clientAuthorities?: string | undefined;
}

/** A running server. */
export interface HttpServer {
  /** Where it listens; the port is the real one also when 0 was asked for. */
  readonly hostname: string;
  readonly port: number;
  /**
   * New connections get this certificate from now on; those that are open are closed once nothing is under way on
   * them. Only with TLS.
   * @throws {OperatingError} `conflict` when the runtime cannot use it: the old one stays.
   */
  renew(certificate: ServerCertificate): void;
  /** Refuses new connections, and resolves when the requests in flight are answered. */
  shutdown(): Promise<void>;
}

/** How long to wait until a port is opened again that could not be. */
const LISTEN_RETRY_MS = 100;

/**
 * Listens and serves.
 * @throws {Deno.errors.AddrInUse} and other errors of the system, when it cannot listen.
 */
export function startHttpServer(options: {
  readonly api: HttpApi;
  readonly hostname: string;
  /** 0 for any that is free. */
  readonly port: number;
  /** Undefined: in the clear. */
  readonly certificate?: ServerCertificate | undefined;
  readonly clock: Clock;
  readonly crash: (error: unknown) => void;
}): HttpServer {
  return new RestartingServer(options);
}

/**
 * Replaces the runtime's server in two cases. When the process runs out of file descriptors, the runtime stops
 * accepting for good: all connections are closed, which frees descriptors, and a new server listens. A new
 * certificate needs a new server too: with TLS the port can be shared, so it listens before the old one stops.
 * A client that connects at that very moment may be cut off, before it has sent anything.
 */
class RestartingServer implements HttpServer {
  readonly hostname: string;
  readonly port: number;
  readonly #options: Parameters<typeof startHttpServer>[0];
  readonly #hangUps: HangUps;
  #server: Deno.HttpServer<Deno.NetAddr> | undefined;
  #certificate: ServerCertificate | undefined;
  /** Settles when all requests to earlier servers are answered. */
  #earlier: Promise<unknown> = Promise.resolve();
  #connections = new AbortController();
  #isStopping = false;

  constructor(options: Parameters<typeof startHttpServer>[0]) {
    this.#options = options;
    this.#certificate = options.certificate;
    const { addr } = this.#listen(options.port);
    this.hostname = addr.hostname;
    this.port = addr.port;
    this.#hangUps = new HangUps({ clock: options.clock, serverPort: addr.port });
  }

  renew(certificate: ServerCertificate): void {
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
    this.#earlier = Promise.all([this.#earlier, old.server.shutdown()]);
  }

  async shutdown(): Promise<void> {
    this.#isStopping = true;
    this.#options.api.onShutdown();
    await Promise.all([this.#earlier, this.#server?.shutdown()]);
  }

  #listen(port: number): Deno.HttpServer<Deno.NetAddr> {
    const { hostname } = this.#options;
    // With a shared port, Deno.serve would not fail when another process has it.
    if (this.#certificate !== undefined && port !== 0) Deno.listen({ hostname, port }).close();
    return this.#serve(port);
  }

  #serve(port: number): Deno.HttpServer<Deno.NetAddr> {
    const { api, hostname, crash } = this.#options;
    const connections = new AbortController();
    const server = Deno.serve({
      hostname,
      port,
      ...tlsOptions(this.#certificate),
      signal: connections.signal,
      onListen: () => {},
      // The API answers its own failures. What arrives here is a streamed answer that broke off, of
      // which the client learns by the missing end, or a bug in the API or the runtime.
      onError: (error) => {
        if (!(error instanceof OperatingError)) crash(error);
        return new Response(null, { status: 500 });
      },
    }, (request, info) => {
      const answer = api.handle(request, new WatchedClient(info, this.#hangUps));
      return request.method === "HEAD" ? withoutBody(answer) : answer;
    });
    this.#server = server;
    this.#connections = connections;
    runInBackground(server.finished, (error) => this.#onEnd(server, error));
    return server;
  }

  #onEnd(server: Deno.HttpServer<Deno.NetAddr>, error: unknown): void {
    if (!isOutOfFiles(error)) return this.#options.crash(error);
    // Another one has taken its place already.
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
      // The old listener, or the files of the connections, are not closed yet.
      if (!(error instanceof Deno.errors.AddrInUse) && !isOutOfFiles(error)) {
        return this.#options.crash(error);
      }
      setTimeout(() => this.#listenAgain(), LISTEN_RETRY_MS);
    }
  }
}

/** For HEAD. The runtime leaves out what there is of a body in HTTP/1.1, but not in HTTP/2, where clients fail at it. */
async function withoutBody(answer: Promise<Response>): Promise<Response> {
  const response = await answer;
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
