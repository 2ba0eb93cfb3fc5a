/** What the two HTTP servers (server.ts and nodejs_server.ts) have in common. */
import type { Clock } from "../../../base/os/clock.ts";
import type { Client, ClientRequest } from "../shared/exchange.ts";
import type { ConnectionCount } from "./connection_count.ts";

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
  handle(request: ClientRequest, client: Client): Promise<Response>;
  onShutdown(): Promise<void>;
}

/** A running server. */
export interface HttpServer {
  /** The bound address. The port is the actual one, even if 0 was requested. */
  readonly hostname: string;
  readonly port: number;
  /**
   * Uses this certificate for new connections, and closes only those whose client is no longer trusted. TLS only.
   * @throws {OperatingError} `conflict` if Deno cannot use the certificate; the old one stays.
   */
  updateCertificates(certificate: ServerCertificate): void;
  /** Stops accepting connections, and resolves when the requests in flight are finished. */
  shutdown(): Promise<void>;
}

export interface HttpServerOptions {
  readonly api: ServedApi;
  readonly hostname: string;
  /** 0 picks a free port. */
  readonly port: number;
  /** Undefined for plain HTTP. */
  readonly certificate?: ServerCertificate | undefined;
  /** Other threads listen on the same port. */
  readonly sharesPort?: boolean;
  readonly connections: ConnectionCount;
  readonly clock: Clock;
  readonly crash: (error: unknown) => void;
}
