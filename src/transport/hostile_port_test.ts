/**
 * Hostile input on the peer port: garbage, other protocols, streams without a handshake, oversized
 * lengths, compression bombs and floods. The port must keep serving its members, nothing may reach
 * the services, and memory must stay bounded.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { logIndex, nodeId, term } from "../base/names/ids.ts";
import type { Message } from "../raft/message.ts";
import { encodeChecked } from "./raft_stream/checked_codec.ts";
import { Packet } from "./generated/dust.ts";
import { makeHello } from "./handshake.ts";
import { GRPC_MESSAGE_BYTES_MAX } from "./limits.ts";
import { emptyPacket } from "./testing/packets.ts";
import { channelCredentials } from "./tls/peer_credentials.ts";
import { OpenSockets } from "./grpc/close_without_goaway.ts";
import {
  identityOf,
  introduce,
  TestNetworks,
  type TestNode,
  until,
  untilConnected,
} from "./testing/fixtures.ts";

const PREFACE = new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const TALK = "/dust.v1.Peer/Talk";
const MEMORY_BYTES_MAX = 100 * 1024 * 1024;

const HEARTBEAT: Message = {
  kind: "heartbeat",
  from: nodeId(1),
  to: nodeId(2),
  term: term(1),
  commit: logIndex(0),
  readRound: 0,
};

interface Target extends AsyncDisposable {
  readonly one: TestNode;
  readonly two: TestNode;
  readonly port: number;
}

/** Opens two connected members. Node 2 is the target. */
async function open(): Promise<Target> {
  const networks = new TestNetworks();
  const [one, two] = [await networks.open(identityOf(1)), await networks.open(identityOf(2))];
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const port = Number(two.peer.address.split(":").at(-1));
  return { one, two, port, [Symbol.asyncDispose]: () => networks[Symbol.asyncDispose]() };
}

/** Asserts that the members still communicate and that the services received nothing else. */
async function assertUnmoved({ one, two }: Target): Promise<void> {
  one.network.send(HEARTBEAT);
  await until(() => two.recorded.messages.length > 0, "a heartbeat");
  deepStrictEqual(two.recorded.messages, [HEARTBEAT]);
  strictEqual(one.network.peers()[0]?.control.connects, 1);
  deepStrictEqual(two.recorded.events.filter((each) => !each.startsWith("refused")), []);
}

/** Sends bytes, then reads until the server closes the connection or `waitMs` has passed. */
async function attack(port: number, bytes: Uint8Array, waitMs = 300): Promise<void> {
  const connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const timer = setTimeout(() => connection.close(), waitMs);
  try {
    await new Blob([bytes as BlobPart]).stream().pipeTo(connection.writable, {
      preventClose: true,
    });
    for (const buffer = new Uint8Array(65_536); await connection.read(buffer) !== null;);
  } catch (error) {
    // One of the two sides closed the connection.
    ok(error instanceof Error);
  }
  clearTimeout(timer);
  try {
    connection.close();
  } catch (error) {
    ok(error instanceof Deno.errors.BadResource);
  }
}

/** A frame of HTTP/2 (RFC 9113, 4.1). */
function frame(options: {
  readonly type: number;
  readonly flags?: number;
  readonly stream?: number;
  readonly content?: readonly number[];
  /** The declared length. Defaults to the real length. */
  readonly length?: number;
}): number[] {
  const { type, flags = 0, stream = 0, content = [] } = options;
  const length = options.length ?? content.length;
  const head = new Uint8Array(9);
  const view = new DataView(head.buffer);
  view.setUint32(0, length * 256 + type);
  view.setUint8(4, flags);
  view.setUint32(5, stream);
  return [...head, ...content];
}

const SETTINGS = frame({ type: 4 });

function raw(...frames: readonly number[][]): Uint8Array {
  return Uint8Array.from([...PREFACE, ...frames.flat()]);
}

/** Deterministic noise. */
function noise(size: number, seed: number): Uint8Array {
  const bytes = new Uint8Array(size);
  let state = seed;
  for (let at = 0; at < size; at++) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    bytes[at] = state >>> 24;
  }
  return bytes;
}

/**
 * HEADERS of a new stream with an empty block, directly followed by RST_STREAM (CVE-2023-44487).
 */
function rapidReset(count: number): number[][] {
  return Array.from({ length: count }, (_, place) => {
    const stream = 2 * place + 1;
    const block = [0x83, 0x86, 0x84, 0x41, 0x01, 0x61];
    return [
      ...frame({ type: 1, flags: 4, stream, content: block }),
      ...frame({ type: 3, stream, content: [0, 0, 0, 8] }),
    ];
  });
}

/** An HPACK literal without indexing (RFC 7541, 6.2.2). `name` is a static table index or text. */
function field(name: number | string, value: string): number[] {
  const text = (from: string): number[] => [from.length, ...new TextEncoder().encode(from)];
  if (typeof name === "string") return [0, ...text(name), ...text(value)];
  return [...(name < 15 ? [name] : [15, name - 15]), ...text(value)];
}

/** Opens calls as a gRPC client does, and leaves them open. */
function openCalls(count: number): number[][] {
  const [path, contentType, authority] = [4, 31, 1];
  const content = [
    0x83,
    0x86,
    ...field(path, TALK),
    ...field(authority, "a"),
    ...field(contentType, "application/grpc"),
    ...field("te", "trailers"),
  ];
  return Array.from(
    { length: count },
    (_, place) => frame({ type: 1, flags: 4, stream: 2 * place + 1, content }),
  );
}

const LEAVE = [0, 0, 0, 0, 0, 0, 0, 0];

const ATTACKS: readonly (readonly [string, Uint8Array])[] = [
  ["noise", noise(100_000, 1)],
  ["noise after a preface", Uint8Array.from([...PREFACE, ...noise(100_000, 2)])],
  ["HTTP/1.1", new TextEncoder().encode("GET / HTTP/1.1\r\nHost: a\r\n\r\n")],
  ["a TLS client hello", Uint8Array.from([22, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3, ...noise(194, 3)])],
  ["a frame of 16 MiB", raw(SETTINGS, frame({ type: 0, stream: 1, length: 0xff_ffff }))],
  [
    "a header block that never ends",
    raw(
      SETTINGS,
      frame({ type: 1, stream: 1, content: [0x83] }),
      ...Array.from(
        { length: 3000 },
        () => frame({ type: 9, stream: 1, content: [0x00, 1, 97, 1, 98] }),
      ),
    ),
  ],
  ["a SETTINGS flood", raw(...Array.from({ length: 20_000 }, () => SETTINGS))],
  [
    "a PING flood",
    raw(
      SETTINGS,
      ...Array.from(
        { length: 20_000 },
        () => frame({ type: 6, content: [0, 0, 0, 0, 0, 0, 0, 0] }),
      ),
    ),
  ],
  ["a hundred calls left open", raw(SETTINGS, ...openCalls(100))],
  [
    "an illegal frame, with calls open",
    raw(
      SETTINGS,
      ...openCalls(20),
      frame({ type: 0, stream: 0, content: [1] }),
    ),
  ],
  [
    "a GOAWAY with calls open",
    raw(
      SETTINGS,
      ...openCalls(20),
      frame({ type: 7, content: LEAVE }),
    ),
  ],
  ["streams opened and reset at once", raw(SETTINGS, ...rapidReset(5000))],
];

for (const [name, bytes] of ATTACKS) {
  Deno.test(`peer port: ${name} has no effect`, async () => {
    await using target = await open();
    const before = Deno.memoryUsage().rss;
    await Promise.all(Array.from({ length: 3 }, () => attack(target.port, bytes)));
    await assertUnmoved(target);
    const grown = Deno.memoryUsage().rss - before;
    ok(grown < MEMORY_BYTES_MAX, `${grown} bytes more`);
  });
}

/** Opens a stream as a plain gRPC client, sends messages, and returns the final status. */
async function talk(port: number, options: {
  readonly messages: readonly Uint8Array[];
  readonly channel?: grpc.ChannelOptions;
}): Promise<grpc.status> {
  const address = `127.0.0.1:${port}`;
  const sockets = new OpenSockets();
  const onSocket = (socket: Socket): void => sockets.add(socket);
  const credentials = channelCredentials(grpc, { tls: undefined, address, onSocket });
  const client = new grpc.Client(address, credentials, {
    "grpc.use_local_subchannel_pool": 1,
    "grpc.max_send_message_length": -1,
    ...options.channel,
  });
  const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);
  const call = client.makeBidiStreamRequest(TALK, asBuffer, (bytes) => bytes);
  call.on("data", () => undefined);
  call.on("error", () => undefined);
  try {
    return await new Promise((resolve) => {
      call.on("status", ({ code }: grpc.StatusObject) => resolve(code));
      for (const message of options.messages) call.write(message);
    });
  } finally {
    sockets.destroy();
    client.close();
  }
}

/** Encodes a packet with the valid hello of node 1, plus `changes`. */
function packet(changes: Partial<Packet>): Uint8Array {
  return encodeChecked(Packet, { ...emptyPacket(), ...changes });
}

Deno.test("peer port: a message above the gRPC size limit is refused before it is read", async () => {
  await using target = await open();
  const messages = [new Uint8Array(GRPC_MESSAGE_BYTES_MAX + 1)];
  strictEqual(await talk(target.port, { messages }), grpc.status.RESOURCE_EXHAUSTED);
  await assertUnmoved(target);
});

Deno.test("peer port: a small message that decompresses to a large one is refused", async () => {
  await using target = await open();
  const before = Deno.memoryUsage().rss;
  const zeros = new Uint8Array(64 * 1024 * 1024);
  const channel = { "grpc.default_compression_algorithm": 2 };
  const code = await talk(target.port, { messages: [zeros], channel });
  strictEqual(code, grpc.status.RESOURCE_EXHAUSTED);
  await assertUnmoved(target);
  // Subtract the sender's own copies, which are in this process too.
  const grown = Deno.memoryUsage().rss - before - 3 * zeros.length;
  ok(grown < MEMORY_BYTES_MAX, `${grown} bytes more`);
});

Deno.test("peer port: a stream is closed if its first message is garbage or has no hello", async () => {
  await using target = await open();
  const garbage = [noise(1000, 4), new Uint8Array(0), packet({}), packet({ ping: 1 })];
  for (const bytes of garbage) {
    const code = await talk(target.port, { messages: [bytes] });
    ok(code !== grpc.status.OK, `status ${code}`);
  }
  await assertUnmoved(target);
});

Deno.test("peer port: streams that send no hello are closed after the handshake timeout", async () => {
  await using target = await open();
  const codes = await Promise.all(
    Array.from({ length: 50 }, () => talk(target.port, { messages: [] })),
  );
  ok(codes.every((code) => code !== grpc.status.OK));
  await assertUnmoved(target);
});

Deno.test("peer port: a corrupt hello from a member is rejected", async () => {
  await using target = await open();
  const hello = makeHello(identityOf(1), { to: target.two.peer, lane: "control" });
  const bytes = packet({ hello });
  bytes[20] = (bytes[20] ?? 0) ^ 1;
  const code = await talk(target.port, { messages: [bytes] });
  ok(code !== grpc.status.OK);
  await assertUnmoved(target);
});

Deno.test("peer port: a member's message without its payload or file closes the stream and is not delivered", async () => {
  await using target = await open();
  const entry = { index: 1, term: 1, isConfChange: false, size: 3, payload: undefined };
  const place = { prevIndex: 0, prevTerm: 0, commit: 0 };
  const entries = [{ ...entry, isDetached: false }];
  const configuration = { voters: [1, 2], votersOutgoing: [], learners: [], learnersNext: [] };
  const snapshot = { index: 9, term: 1, configuration: { ...configuration, autoLeave: false } };
  // A guest: a node that has joined but is not yet known as a member.
  const from = 100;
  const hello = makeHello(identityOf(from), { to: target.two.peer, lane: "control" });
  const kinds = [
    { $case: "append", value: { ...place, entries } },
    { $case: "snapshot", value: snapshot },
  ] as const;
  for (const kind of kinds) {
    const messages = [packet({ hello }), packet({ messages: [{ from, to: 2, term: 1, kind }] })];
    const code = await talk(target.port, { messages });
    strictEqual(code, grpc.status.UNAVAILABLE);
  }
  deepStrictEqual(target.two.recorded.messages, []);
});
