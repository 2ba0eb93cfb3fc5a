/**
 * Closes gRPC connections without the HTTP/2 GOAWAY frame that gRPC would send from either side.
 *
 * Defect (Deno 2.9.6, denoland/deno#36788): once a connection has carried calls, a GOAWAY can crash
 * the process that receives it. Deno 2.9.11 has the fix.
 *
 * Workaround: destroy the sockets first. To the peer this looks like a process exit, which it
 * already handles.
 *
 * This is only for Dust 0.8, whose members run Deno 2.9.6.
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

/** The listening servers of a bound gRPC server, to which grpc-js has no public access. */
export function listenersOf(server: Grpc.Server): readonly NetServer[] {
  const servers: ReadonlyMap<NetServer, unknown> = Reflect.get(server, "http2Servers");
  return [...servers.keys()];
}

/** Shuts a gRPC server down without sending GOAWAY. */
export class ShutdownWithoutGoaway {
  readonly #server: Grpc.Server;
  readonly #sockets = new OpenSockets();

  /** `server` must be bound and must not have accepted a connection yet. */
  constructor(server: Grpc.Server) {
    this.#server = server;
    for (const listener of listenersOf(server)) {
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
