/**
 * Serves HTTP on a connection that the caller has accepted.
 *
 * Limitation (Deno 2.9.11): `Deno.serve` accepts connections itself, until the process is out of file
 * descriptors, and cannot leave a connection to another server. This uses the internal function
 * behind it. Remove this file when Deno can limit connections, or offers that function.
 */

import { takeResourceId } from "./deno_resource_ids.ts";

type Handler = (request: Request) => Response | Promise<Response>;

interface Internals {
  serveHttpOnConnection(
    connection: Deno.Conn,
    signal: AbortSignal | undefined,
    handler: Handler,
    onError: (error: unknown) => Response,
    onListen: () => void,
  ): Pick<Deno.HttpServer, "finished" | "shutdown">;
  readonly core: {
    readonly hostObjectBrand: symbol;
    tryClose(resource: number): void;
    getTransferableResource(type: string): unknown;
    registerTransferableResource(type: string, send: (value: { resource: number }) => number): void;
  };
}

const FORGOTTEN = "dust.forgotten";

export interface ServedConnection extends Pick<Deno.HttpServer, "finished" | "shutdown"> {
  /**
   * Call between the upgrade to a WebSocket and the response. That response finishes HTTP, and Deno
   * would close the WebSocket with it, unless it no longer finds the server's resource.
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
  const next = takeResourceId();
  return {
    // Deno keeps the resource for ever if the connection has failed, for example by a reset.
    finished: finished.finally(() => core.tryClose(next - 1)),
    shutdown,
    keepWebSocket: () => forget(next - 1),
  };
}

/**
 * Removes a resource from Deno's table without closing it; it lives until its operations end. Only a
 * transfer does that: it removes the resource before it finds that it cannot be transferred.
 */
function forget(resource: number): void {
  const { core } = internals();
  if (core.getTransferableResource(FORGOTTEN) === undefined) {
    core.registerTransferableResource(FORGOTTEN, (value) => value.resource);
  }
  const { port1, port2 } = new MessageChannel();
  const transferable: object = { [core.hostObjectBrand]: FORGOTTEN, resource };
  try {
    port1.postMessage(undefined, [transferable as Transferable]);
  } catch (error) {
    // A TypeError says that a shutdown has removed it already.
    if (!(error instanceof Deno.errors.NotSupported || error instanceof TypeError)) throw error;
  } finally {
    port1.close();
    port2.close();
  }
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

/** Why this Deno cannot run a node, if it has removed an internal function. */
export function missingInternals(found: unknown = internals()): string | undefined {
  const functions = { ...Object(found).core, ...Object(found) };
  const name = [
    ...["serveHttpOnConnection", "createCancelHandle", "tryClose"],
    ...["getTransferableResource", "registerTransferableResource"],
  ].find((each) => typeof functions[each] !== "function");
  return name &&
    `Deno ${Deno.version.deno} lacks the internal function ${name}, which Dust needs; ` +
      "use Deno 2.9.11, as in npx -y deno@2.9.11 task start, or Dust's executable";
}
