/** WebSockets of the `node:http` server (nodejs_server.ts), through the `ws` package. */
import { Buffer } from "node:buffer";
import { type IncomingMessage, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
// @ts-types="@types/ws"
import { WebSocketServer } from "ws";
import { TcpSocket } from "../../../base/os/deno_sockets.ts";
import { asksForWebSocket, splitUrl } from "../shared/exchange.ts";
import { SOCKET_HELLO_BYTES_MAX } from "../limits.ts";
import type { ServedApi } from "./http_server.ts";
import { NodejsRequest } from "./nodejs_request.ts";
import type { SocketGuard } from "./socket_guard.ts";
import type { SocketUpgrade } from "../shared/websocket.ts";
import { databasePrefix } from "../request/namespace.ts";

/** After this much silence, TCP starts to probe whether the client still exists. */
const KEEP_ALIVE_MS = 60_000;
const IS_ENABLED = true;

/** A request whose connection `node:http` has handed over. */
export interface Handshake {
  readonly incoming: IncomingMessage;
  readonly socket: Socket;
  /** The bytes that followed the headers. */
  readonly head: Buffer;
}

/** Any other request with an `Upgrade` header is served as if it had none. */
export function isHandshake(incoming: IncomingMessage): boolean {
  const { path } = splitUrl(`http://${incoming.url}`);
  return path.length <= databasePrefix(path).length + 1 &&
    asksForWebSocket(incoming.method, incoming.headers.upgrade);
}

/** Passes the handshake to the API, which accepts it or responds with an error. */
export async function serveHandshake(
  { api, guard }: { readonly api: ServedApi; readonly guard: SocketGuard },
  handshake: Handshake,
): Promise<void> {
  const { incoming, socket } = handshake;
  socket.on("error", () => socket.destroy());
  const accepted = new Response();
  const reply = await api.handle(new NodejsRequest(incoming, socket), {
    remoteAddr: { hostname: socket.remoteAddress ?? "" },
    upgrade: (upgrade) => {
      accept(handshake, upgrade, guard);
      return accepted;
    },
  });
  if (reply === accepted) return;
  const text = await reply.text();
  const lines = [
    `HTTP/1.1 ${reply.status} ${STATUS_CODES[reply.status]}`,
    ...[...reply.headers].map(([name, value]) => `${name}: ${value}`),
    `content-length: ${Buffer.byteLength(text)}`,
    "connection: close",
  ];
  socket.end(`${lines.join("\r\n")}\r\n\r\n${text}`, () => socket.destroy());
}

/** `ws` itself responds to a malformed handshake. */
function accept(
  { incoming, socket, head }: Handshake,
  upgrade: SocketUpgrade,
  guard: SocketGuard,
): void {
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: Math.min(SOCKET_HELLO_BYTES_MAX, upgrade.messageBytesMax),
    handleProtocols: () => upgrade.protocol ?? false,
  });
  server.handleUpgrade(incoming, socket, head, (webSocket) => {
    socket.setKeepAlive(IS_ENABLED, KEEP_ALIVE_MS);
    const { localPort = 0, remoteAddress: hostname = "", remotePort: port = 0 } = socket;
    const listener = guard.open(upgrade, webSocket, new TcpSocket(localPort, { hostname, port }));
    // `ws` has no public way to change the limit.
    webSocket.once(
      "message",
      () => Reflect.get(webSocket, "_receiver")._maxPayload = upgrade.messageBytesMax,
    );
    webSocket.on("message", (data: Buffer, isBinary) => {
      listener.onMessage(isBinary ? data : data.toString());
    });
    webSocket.on("error", () => listener.onClose());
    webSocket.on("close", () => listener.onClose());
  });
}
