/**
 * Makes a WebSocket of Deno's server send what it still holds.
 *
 * Bug (Deno 2.9.11): Deno never flushes a WebSocket's TLS stream. If the kernel's buffer is full at the
 * end of a message, up to 64 KiB wait for the next write, although `bufferedAmount` is 0. The only
 * write that a client ignores is a ping, and only Deno's idle timer can send one. Remove this file when
 * Deno flushes.
 */

/** Does nothing in a Deno with other internals, where the regular ping flushes. */
export function flushWebSocket(socket: WebSocket): void {
  const keys = [socket, WebSocket.prototype].flatMap(Object.getOwnPropertySymbols);
  const [startIdleTimer, idleSeconds, readyState, resource] = [
    "[[serverHandleIdleTimeout]]",
    "[[idleTimeout]]",
    "[[readyState]]",
    "[[rid]]",
  ].map((name) => keys.find(({ description }) => description === name));
  if (!startIdleTimer || !idleSeconds || !readyState || !resource) return;
  // The timer runs on a stand-in that is open only for the ping, so no pong is expected of it.
  let readCount = 0;
  Reflect.get(socket, startIdleTimer).call({
    [idleSeconds]: 0.001,
    [resource]: Reflect.get(socket, resource),
    get [readyState](): number {
      return readCount++ === 0 ? socket.readyState : WebSocket.CLOSED;
    },
  });
}
