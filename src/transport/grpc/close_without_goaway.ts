/**
 * Closes gRPC connections without the HTTP/2 GOAWAY frame that gRPC would send from either side.
 *
 * Defect (Deno 2.9.6, denoland/deno#36788): once a connection has carried calls, a GOAWAY can crash
 * the process that sends or receives it.
 *
 * Workaround: destroy the sockets first. To the peer this looks like a process exit, which it
 * already handles.
 *
 * Remove this file when every Deno version that a cluster member may run has the fix.
 */
import type * as Grpc from "@grpc/grpc-js";
import type { Server as NetServer, Socket } from "node:net";

/** The open connections, tracked by the sockets that gRPC writes to. */
export class OpenSockets {
  readonly #sockets = new Set<Socket>();

  /** Tracks a socket until it closes. */
  add(socket: Socket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
  }

  /** Destroys all sockets. Call this before shutting gRPC down. */
  destroy(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }
}

/** Shuts a gRPC server down without sending GOAWAY. */
export class ShutdownWithoutGoaway {
  readonly #server: Grpc.Server;
  readonly #sockets = new OpenSockets();
  /** The underlying listening servers. */
  readonly listeners: readonly NetServer[];

  /** `server` must be bound and must not have accepted a connection yet. */
  constructor(server: Grpc.Server) {
    this.#server = server;
    // grpc-js has no public access to its connections.
    const { http2Servers } = server as unknown as {
      readonly http2Servers: ReadonlyMap<NetServer, unknown>;
    };
    this.listeners = [...http2Servers.keys()];
    for (const listener of this.listeners) {
      listener.on("connection", (socket: Socket) => this.#sockets.add(socket));
      // With TLS, gRPC writes to the TLS socket rather than the TCP socket.
      listener.on("secureConnection", (socket: Socket) => this.#sockets.add(socket));
    }
  }

  /** Drops all connections, then shuts the server down. */
  end(): void {
    this.#sockets.destroy();
    this.#server.forceShutdown();
  }
}
