/**
 * WebSockets of Deno's HTTP server. Deno has no setting for the size of a message: it drops the
 * connection at a frame of 64 MiB, and otherwise delivers the message whole. socket_guard.ts makes
 * up for that.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { flushWebSocket } from "../../../base/os/deno_workarounds/deno_websocket_flush.ts";
import type { SocketUpgrade } from "../shared/websocket.ts";

/** Deno pings a silent client, and closes the socket if no pong arrives within this time. */
const IDLE_SECONDS_MAX = 120;

// Otherwise each socket keeps a buffer of the size of its largest response until it closes.
if (!Deno.env.has("DENO_USE_WRITEV")) Deno.env.set("DENO_USE_WRITEV", "1");

/** Accepts a handshake. @throws {OperatingError} `bad_request` if it is malformed. */
export function upgradeRequest(request: Request, upgrade: SocketUpgrade): Response {
  const { protocol, onOpen, onFailure } = upgrade;
  const { socket, response } = accept(request);
  // Deno's own `protocol` option fails on a list without spaces, which the `ws` package sends.
  if (protocol !== undefined) response.headers.set("sec-websocket-protocol", protocol);
  socket.binaryType = "arraybuffer";
  socket.onclose = socket.onerror = () => onFailure?.();
  socket.onopen = () => {
    const listener = onOpen({
      get bufferedAmount() {
        return socket.bufferedAmount;
      },
      send: (message) => {
        if (socket.readyState === WebSocket.OPEN) socket.send(message);
      },
      flush: () => flushWebSocket(socket),
      close: (code, reason) => socket.close(code, reason),
    });
    socket.onmessage = ({ data }) =>
      listener.onMessage(typeof data === "string" ? data : new Uint8Array(data));
    socket.onclose = socket.onerror = () => listener.onClose();
  };
  return response;
}

function accept(request: Request): Deno.WebSocketUpgrade {
  try {
    return Deno.upgradeWebSocket(request, { idleTimeout: IDLE_SECONDS_MAX });
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw new OperatingError("bad_request", `Invalid WebSocket handshake: ${error.message}`);
  }
}
