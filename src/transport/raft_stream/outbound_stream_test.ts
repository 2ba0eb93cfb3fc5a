import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import type { StreamEnd, StreamEvents } from "../grpc/byte_stream.ts";
import { emptyPacket } from "../testing/packets.ts";
import { decodeChecked, encodeChecked } from "./checked_codec.ts";
import { Packet } from "../generated/dust.ts";
import { makeHello } from "../handshake.ts";
import {
  BULK_QUEUE_BYTES_MAX,
  CONTROL_SILENCE_MS_MAX,
  DETACH_BYTES,
  HANDSHAKE_TIMEOUT_MS,
  PING_INTERVAL_MS,
  REDIAL_MS_MAX,
  REDIAL_MS_MIN,
  WINDOW_BYTES,
} from "../limits.ts";
import { OutboundStream } from "./outbound_stream.ts";
import { identityOf } from "../testing/fixtures.ts";
import type { TalkMessage } from "./packet_writer.ts";

/** One connection attempt, as seen by the peer. */
interface Attempt {
  readonly atMs: number;
  readonly events: StreamEvents;
  readonly packets: Packet[];
  /** Callbacks of the writes that the connection has not accepted yet. */
  readonly untaken: (() => void)[];
  isClosed: boolean;
}

/** Opens an outbound stream whose peer is simulated by the test. */
function openStream(): {
  readonly outbound: OutboundStream;
  readonly clock: FakeClock;
  readonly attempts: Attempt[];
  readonly ends: StreamEnd[];
  readonly last: () => Attempt;
  readonly greet: () => void;
  readonly dropped: () => number;
} {
  const clock = new FakeClock();
  const attempts: Attempt[] = [];
  const ends: StreamEnd[] = [];
  let dropped = 0;
  const outbound = new OutboundStream({
    clock,
    entropy: { bytes: (count) => new Uint8Array(count), below: (limit) => limit - 1 },
    queueBytesMax: BULK_QUEUE_BYTES_MAX,
    handshakeMsMax: HANDSHAKE_TIMEOUT_MS,
    silenceMsMax: CONTROL_SILENCE_MS_MAX,
    dial: (events) => {
      const attempt: Attempt = {
        atMs: clock.monotonicMs(),
        events,
        packets: [],
        untaken: [],
        isClosed: false,
      };
      attempts.push(attempt);
      const stream = {
        write: (bytes: Uint8Array, onAccepted: () => void): void => {
          attempt.packets.push(decodeChecked(Packet, bytes));
          attempt.untaken.push(onAccepted);
        },
        finish: () => undefined,
        close: (): void => void (attempt.isClosed = true),
        pause: () => undefined,
        resume: () => undefined,
      };
      return { stream, disconnect: () => undefined };
    },
    hello: () => makeHello(identityOf(1), { lane: "control" }),
    checkHello: () => undefined,
    receiver: {
      onMessage() {},
      onCall() {},
      traffic: { sentBytes: 0, receivedPackets: 0, receivedBytes: 0, inboundBulkBytes: 0 },
      onReport: () => {},
    },
    onUp: () => undefined,
    onDown: (end) => void ends.push(end),
    onRoundTrip: () => undefined,
    onDropped: (count) => void (dropped += count),
    onBug: (error) => {
      throw error;
    },
  });
  const last = (): Attempt => {
    const attempt = attempts.at(-1);
    if (attempt === undefined) throw new Error("Nothing was dialled");
    return attempt;
  };
  const greet = (): void => {
    const hello = makeHello(identityOf(2), {});
    last().events.onBytes(encodeChecked(Packet, { ...emptyPacket(), hello }));
  };
  outbound.start();
  return { outbound, clock, attempts, ends, last, greet, dropped: () => dropped };
}

let appendCount = 0;

function append(size: number): TalkMessage {
  const payload = new Uint8Array(size);
  const entry = { index: logIndex(1), term: term(1), kind: "normal", size, payload } as const;
  const envelope = { from: nodeId(1), to: nodeId(2), term: term(1), commit: logIndex(0) };
  return {
    kind: "append",
    ...envelope,
    // Each append starts after the previous one, as the Raft core sends them.
    prevIndex: logIndex(++appendCount),
    prevTerm: term(0),
    entries: [entry],
  };
}

/** Lets pending microtasks run. */
const turn = (): Promise<void> => Promise.resolve();

Deno.test("OutboundStream accepts no message before the handshake completes", () => {
  const { outbound, greet } = openStream();
  ok(!outbound.packets?.send(append(1)));
  greet();
  ok(outbound.packets?.send(append(1)));
  outbound.close();
});

Deno.test("OutboundStream redials with a backoff that doubles up to REDIAL_MS_MAX", () => {
  const { outbound, clock, attempts, last } = openStream();
  const pausesMs: number[] = [];
  for (let count = 0; count < 7; count++) {
    const failedMs = clock.monotonicMs();
    last().events.onEnd({ kind: "broken", text: "Refused" });
    const before = attempts.length;
    while (attempts.length === before) clock.advance(1);
    pausesMs.push(clock.monotonicMs() - failedMs);
  }
  const expected = [1, 2, 4, 8, 16, 32, 64].map((each) =>
    Math.min(REDIAL_MS_MIN * each, REDIAL_MS_MAX)
  );
  deepStrictEqual(pausesMs, expected);
  outbound.close();
  strictEqual(clock.timerCount, 0);
});

Deno.test("OutboundStream times out an unanswered handshake", () => {
  const { outbound, clock, ends } = openStream();
  clock.advance(HANDSHAKE_TIMEOUT_MS - 1);
  strictEqual(ends.length, 0);
  clock.advance(1);
  deepStrictEqual(ends, [{ kind: "closed", text: "Handshake timed out" }]);
  outbound.close();
});

Deno.test("OutboundStream closes a silent half-open connection, and keeps one that responds", () => {
  const { outbound, clock, ends, last, greet } = openStream();
  greet();
  const beats = Math.ceil(CONTROL_SILENCE_MS_MAX / PING_INTERVAL_MS) + 1;
  for (let count = 0; count < 10 * beats; count++) {
    clock.advance(PING_INTERVAL_MS);
    outbound.keepAlive();
    const ping = last().packets.at(-1)?.ping ?? 0;
    ok(ping > 0, "it asks");
    last().events.onBytes(encodeChecked(Packet, { ...emptyPacket(), pong: ping }));
  }
  ok(outbound.isUp);
  for (let count = 0; count < beats; count++) {
    clock.advance(PING_INTERVAL_MS);
    outbound.keepAlive();
  }
  match(ends[0]?.text ?? "", /No response from the peer for \d+ ms/);
  ok(!outbound.isUp);
  outbound.close();
});

Deno.test("OutboundStream.resetIdleTimer(): silence during a pause of this node is not blamed on the peer", () => {
  const { outbound, clock, ends, greet } = openStream();
  greet();
  clock.advance(60_000);
  outbound.packets?.resetIdleTimer();
  outbound.keepAlive();
  deepStrictEqual(ends, []);
  ok(outbound.isUp);
  outbound.close();
});

Deno.test("OutboundStream keeps at most one window in flight on a stalled connection", async () => {
  const { outbound, last, greet } = openStream();
  greet();
  const size = DETACH_BYTES - 1000;
  const count = 4 * Math.ceil(WINDOW_BYTES / size);
  for (let sent = 0; sent < count; sent++) ok(outbound.packets?.send(append(size)));
  await turn();
  const messages = (): number =>
    last().packets.reduce((sum, packet) => sum + packet.messages.length, 0);
  ok(messages() * size <= 2 * WINDOW_BYTES, `${messages()} of ${count} were written`);
  ok(messages() < count);
  // The pending writes include the hello. Let the connection accept all of them.
  for (;;) {
    const onAccepted = last().untaken.shift();
    if (onAccepted === undefined) break;
    onAccepted();
  }
  strictEqual(messages(), count);
  outbound.close();
});

Deno.test("OutboundStream drops the queue of a broken stream, and reports the count", async () => {
  const { outbound, clock, last, greet, dropped } = openStream();
  greet();
  for (let sent = 0; sent < 3; sent++) ok(outbound.packets?.send(append(1)));
  last().events.onEnd({ kind: "broken", text: "Reset" });
  strictEqual(dropped(), 3);
  await turn();
  clock.advance(REDIAL_MS_MAX);
  greet();
  await turn();
  strictEqual(last().packets.filter((packet) => packet.messages.length > 0).length, 0);
  outbound.close();
});

Deno.test("OutboundStream closes a stream that delivers corrupt bytes", () => {
  const { outbound, ends, last, greet } = openStream();
  greet();
  last().events.onBytes(new Uint8Array([1, 2, 3]));
  strictEqual(ends[0]?.kind, "broken");
  ok(last().isClosed);
  outbound.close();
});
