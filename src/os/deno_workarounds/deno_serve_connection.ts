/**
 * Serves HTTP on a connection that the caller has accepted.
 *
 * Limitation (Deno 2.9.6): `Deno.serve` accepts connections itself, until the process is out of file
 * descriptors, and cannot leave a connection to another server. This uses the internal function
 * behind it. Remove this file when Deno can limit connections, or offers that function.
 */

type Handler = (request: Request) => Response | Promise<Response>;

interface Internals {
  serveHttpOnConnection(
    connection: Deno.Conn,
    signal: AbortSignal | undefined,
    handler: Handler,
    onError: (error: unknown) => Response,
    onListen: () => void,
  ): Pick<Deno.HttpServer, "finished" | "shutdown">;
  readonly core: { createCancelHandle(): number; tryClose(resource: number): void };
}

export interface ServedConnection extends Pick<Deno.HttpServer, "finished" | "shutdown"> {
  /**
   * Call when the connection's WebSocket opens. HTTP is finished then, and Deno would close the
   * WebSocket with it, unless the server's resource is already gone. The WebSocket opens first only
   * if the event loop has turned between the upgrade and the response.
   */
  keepWebSocket(): void;
}

export function serveConnection(
  connection: Deno.Conn,
  handler: Handler,
  onError: (error: unknown) => Response,
): ServedConnection {
  const { serveHttpOnConnection, core } = internals();
  const { finished, shutdown } = serveHttpOnConnection(
    connection,
    undefined,
    handler,
    onError,
    () => {},
  );
  // Resources are numbered consecutively, so the server's is the one before this.
  const next = core.createCancelHandle();
  core.tryClose(next);
  return { finished, shutdown, keepWebSocket: () => core.tryClose(next - 1) };
}

/**
 * Closes Deno's descriptor of a connection that lives on in a duplicate. `close` would also shut the
 * socket down for writing. A server that is aborted before its first turn only drops it.
 */
export function releaseConnection(connection: Deno.Conn): Promise<void> {
  const abort = new AbortController();
  const unused = (): Response => Response.error();
  const server = internals().serveHttpOnConnection(
    connection,
    abort.signal,
    unused,
    unused,
    () => {},
  );
  abort.abort();
  return server.finished;
}

function internals(): Internals {
  return Reflect.get(Deno, Reflect.get(Deno, "internal"));
}
