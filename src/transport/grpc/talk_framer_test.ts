import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer as createHttp2Server } from "node:http2";
import { type AddressInfo, connect, createServer } from "node:net";
import * as fc from "fast-check";
import { assertProperty } from "../../base/testing/property.ts";
import { HANDSHAKE_TIMEOUT_MS } from "../limits.ts";
import { identityOf, TestNetworks } from "../testing/fixtures.ts";
import type { StreamEnd, StreamEvents } from "./byte_stream.ts";
import { TalkDialer } from "./talk_connections.ts";
import { ACCEPTANCE, openingOf, TalkFramer } from "./talk_framer.ts";

const NOTHING = (): void => {};

/** A framer whose output and events are recorded. */
function open(side: "client" | "server") {
  const written: Uint8Array[] = [];
  const messages: Uint8Array[] = [];
  const ends: StreamEnd[] = [];
  const socket = {
    ...{ destroy: NOTHING, destroySoon: NOTHING, pause: NOTHING, resume: NOTHING, isFull: false },
    write: (bytes: Uint8Array): boolean => written.push(bytes) > 0 && !socket.isFull,
  };
  const framer = new TalkFramer(socket, side);
  written.length = 0;
  framer.attach({
    onBytes: (bytes) => messages.push(bytes),
    onHalfClose: () => framer.finish(),
    onEnd: (end) => ends.push(end),
  });
  return { framer, socket, messages, ends, output: () => Buffer.concat(written.splice(0)) };
}

function feed(framer: TalkFramer, bytes: Uint8Array, sizes: readonly number[]): void {
  for (let at = 0, count = 0; at < bytes.length; count++) {
    framer.onChunk(bytes.subarray(at, at += sizes[count % sizes.length] ?? bytes.length));
  }
}

const chunkSizes = fc.array(
  fc.oneof(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 70_000 })),
  { minLength: 1 },
);
const messages = fc.array(
  fc.oneof(fc.uint8Array(), fc.nat(80_000).map((size) => new Uint8Array(size).fill(size))),
);

Deno.test("TalkFramer delivers messages and the reason for the end, however the bytes are split", async () => {
  const kinds = fc.constantFrom("refused", "busy", "closed");
  const reason = fc.string({ unit: "grapheme", maxLength: 100, size: "max" });
  await assertProperty(
    fc.property(messages, chunkSizes, kinds, reason, (sent, sizes, kind, text) => {
      const [server, client] = [open("server"), open("client")];
      for (const message of sent) server.framer.write(message, NOTHING);
      server.framer.close({ kind, text });
      feed(client.framer, server.output(), sizes);
      deepStrictEqual(client.messages, sent);
      deepStrictEqual(client.ends, [{ kind: kind === "closed" ? "broken" : kind, text }]);
    }),
    { numRuns: 300 },
  );
});

Deno.test("TalkFramer survives any corruption, and ends at most once", async () => {
  const changes = fc.array(fc.tuple(fc.nat(200), fc.nat(255)), { minLength: 1, maxLength: 5 });
  let unusualCount = 0;
  await assertProperty(
    fc.property(
      fc.array(fc.uint8Array()),
      chunkSizes,
      changes,
      fc.boolean(),
      (sent, sizes, all, isClient) => {
        const [sender, receiver] = [open("server"), open(isClient ? "client" : "server")];
        for (const message of sent) sender.framer.write(message, NOTHING);
        sender.framer.close({ kind: "busy", text: "é" });
        const bytes = sender.output();
        for (const [at, byte] of all) bytes[at % bytes.length] = byte;
        feed(receiver.framer, bytes, sizes);
        receiver.framer.abort({ kind: "broken", text: "The connection ended" });
        strictEqual(receiver.ends.length, 1);
        ok(receiver.messages.length <= sent.length);
        unusualCount += Number(receiver.framer.isUnusual);
      },
    ),
    { numRuns: 5000 },
  );
  ok(unusualCount > 1000);
});

Deno.test("TalkFramer accepts writes only as fast as its socket, and grants its window again", () => {
  const [client, server] = [open("client"), open("server")];
  let acceptedCount = 0;
  client.socket.isFull = true;
  client.framer.write(new Uint8Array(2 ** 22), () => acceptedCount++);
  strictEqual(acceptedCount, 0);
  client.framer.onDrain();
  strictEqual(acceptedCount, 1);
  const frame = client.output();
  for (let count = 0; count < 64; count++) server.framer.onChunk(frame);
  const grants = server.output();
  deepStrictEqual([grants[3], grants.readUInt32BE(9), grants.length], [8, 64 * (2 ** 22 + 5), 26]);
  client.framer.onChunk(grants);
  client.framer.finish();
  server.framer.onChunk(client.output());
  client.framer.onChunk(server.output());
  deepStrictEqual([...server.ends, ...client.ends].map(({ kind }) => kind), ["done", "done"]);
});

Deno.test("An HTTP/2 library reads what TalkFramer sends as a gRPC call", async () => {
  const server = createHttp2Server({ settings: { maxFrameSize: 2 ** 20 } }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1").resume();
  socket.write(openingOf("talk", { isSecure: false }));
  const [stream, headers] = await once(server, "stream");
  deepStrictEqual(
    [headers[":path"], headers["content-type"]],
    ["/dust.v1.Peer/Talk", "application/grpc"],
  );
  new TalkFramer(socket, "client").write(Uint8Array.of(7, 8), NOTHING);
  deepStrictEqual([...(await once(stream, "data"))[0]], [0, 0, 0, 0, 2, 7, 8]);
  socket.destroy();
  await new Promise((resolve) => server.close(resolve));
});

Deno.test("TalkDialer leaves a peer to grpc-js that begins otherwise, or has sent something unusual", async () => {
  const ping = Buffer.of(0, 0, 0, 6, 0, 0, 0, 0, 0);
  const answers = [Buffer.from("other"), Buffer.concat([ACCEPTANCE, ping])];
  const server = createServer((socket) =>
    socket.on("error", NOTHING).resume().write(answers.shift() ?? "")
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const dialer = new TalkDialer({
    method: "talk",
    tls: undefined,
    dialByGrpc: (_, { onEnd }) => {
      const write = (bytes: Uint8Array): void =>
        onEnd({ kind: "done", text: `grpc-js has ${bytes}` });
      return {
        stream: { write, finish: NOTHING, close: NOTHING, pause: NOTHING, resume: NOTHING },
        disconnect: NOTHING,
      };
    },
  });
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const dial = async (): Promise<string> => {
    const { promise, resolve: onEnd } = Promise.withResolvers<StreamEnd>();
    const events: StreamEvents = { onBytes: NOTHING, onHalfClose: NOTHING, onEnd };
    dialer.dial(address, events).stream.write(Uint8Array.of(5), NOTHING);
    const { text } = await promise;
    await new Promise((resolve) => setTimeout(resolve, 20));
    return text;
  };
  deepStrictEqual(
    [await dial(), await dial(), await dial()],
    ["grpc-js has 5", "The peer sent a frame of type 6", "grpc-js has 5"],
  );
  await once(server.close(), "close");
  match(await dial(), /^No connection: .*ECONNREFUSED/);
});

Deno.test("The peer port closes a connection that does not complete its opening", async () => {
  await using networks = new TestNetworks();
  const { peer } = await networks.open(identityOf(1));
  const socket = connect(Number(peer.address.split(":")[1]), "127.0.0.1").resume();
  socket.write(openingOf("talk", { isSecure: false }).subarray(0, 50));
  await once(socket, "close", { signal: AbortSignal.timeout(10 * HANDSHAKE_TIMEOUT_MS) });
  strictEqual(socket.bytesRead, 0);
});
