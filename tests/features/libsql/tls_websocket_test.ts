/** WebSockets over TLS, where Deno's server needs two workarounds. */
import { ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { serverOptions } from "../../../src/api/http/testing/server_options.ts";
import { startHttpServer } from "../../../src/api/http/server/server.ts";
import type { ServerSocket } from "../../../src/api/http/shared/websocket.ts";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";

const HANDSHAKE = "GET / HTTP/1.1\r\nHost: dust\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
  `Sec-WebSocket-Key: ${btoa("x".repeat(16))}\r\nSec-WebSocket-Version: 13\r\n\r\n`;

/** Occurs in neither the response to the handshake nor the header of a frame. */
const FILLER = "#";

/** Well before Deno's own ping, which flushes too. */
const READ_MS_MAX = 30_000;

function setUp() {
  const authority = makeTestCertificate({ commonName: "authority", isAuthority: true });
  const certificate = makeTestCertificate({
    commonName: "dust",
    authority,
    addresses: ["127.0.0.1"],
  });
  let onOpen: (socket: ServerSocket) => void;
  let onClose: () => void;
  const options = serverOptions({
    handle: (_, client) =>
      Promise.resolve(
        client.upgrade?.({
          ...{ protocol: undefined, messageBytesMax: 1024 },
          onOpen: (socket) => (onOpen(socket), { onMessage: () => {}, onClose }),
        }) ?? Response.error(),
      ),
    onShutdown: () => Promise.resolve(),
  });
  const { clock } = options;
  const server = startHttpServer({ ...options, certificate });
  /** The client reads only when it is told to. */
  const open = async () => {
    const opened = new Promise<ServerSocket>((resolve) => onOpen = resolve);
    const closed = new Promise<void>((resolve) => onClose = resolve);
    const { hostname, port } = server;
    const client = await Deno.connectTls({ hostname, port, caCerts: [authority.certificate] });
    await client.write(Buffer.from(HANDSHAKE));
    const socket = await opened;
    let unreadBytes = 0;
    /** @returns whether Deno has taken all of it. */
    const send = async (sizeBytes: number): Promise<boolean> => {
      unreadBytes += sizeBytes;
      socket.send(FILLER.repeat(sizeBytes));
      for (let count = 0; count < 50 && socket.bufferedAmount > 0; count++) await clock.sleep(2);
      return socket.bufferedAmount === 0;
    };
    const readAll = async (): Promise<void> => {
      const timer = clock.startTimer(READ_MS_MAX, () => client.close());
      for (const buffer = Buffer.alloc(65_536); unreadBytes > 0;) {
        const count = await client.read(buffer);
        ok(count !== null, `the socket was closed with ${unreadBytes} bytes to come`);
        unreadBytes -= buffer.toString("latin1", 0, count).split(FILLER).length - 1;
      }
      timer.cancel();
      strictEqual(unreadBytes, 0);
    };
    return { send, readAll, [Symbol.asyncDispose]: () => (client[Symbol.dispose](), closed) };
  };
  return { open, [Symbol.asyncDispose]: () => server.shutdown() };
}

Deno.test("A WebSocket over TLS that is accepted at once outlives the end of HTTP", async () => {
  await using server = setUp();
  for (let count = 0; count < 20; count++) {
    await using socket = await server.open();
    await socket.send(1);
    await socket.readAll();
    await socket.send(1);
    await socket.readAll();
  }
});

Deno.test({
  ...testUnless(
    Deno.build.os === "linux" ? undefined : "only Linux tells when to flush",
    "A WebSocket over TLS delivers a last message that has filled the kernel's buffer",
  ),
  fn: async () => {
    await using server = setUp();
    const messageBytes = 60_000;
    let takenCount = 0;
    {
      await using probe = await server.open();
      while (await probe.send(messageBytes)) ok(++takenCount < 1000, "the buffers have no limit");
      await probe.readAll();
    }
    // The buffers of two connections differ a little.
    for (let total = takenCount - 2; total <= takenCount + 2; total++) {
      await using socket = await server.open();
      for (let count = 0; count < total; count++) await socket.send(messageBytes);
      await socket.readAll();
    }
  },
});
