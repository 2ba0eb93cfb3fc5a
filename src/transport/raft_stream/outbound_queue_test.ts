import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { productionConfig } from "../../raft/config.ts";
import {
  BULK_QUEUE_BYTES_MAX,
  DETACH_BYTES,
  MESSAGE_OVERHEAD_BYTES,
  PACKET_BYTES,
  QUEUE_MESSAGES_MAX,
} from "../limits.ts";
import { Packet } from "../generated/dust.ts";
import { readPacket, smallCall } from "../testing/packets.ts";
import { decodeChecked } from "./checked_codec.ts";
import { type CallMessage, OutboundQueue } from "./outbound_queue.ts";
import { PacketWriter, type TalkMessage } from "./packet_writer.ts";

const TO = { from: nodeId(1), to: nodeId(2), term: term(1) };

function heartbeat(commit: number): TalkMessage {
  return {
    kind: "heartbeat",
    ...TO,
    commit: logIndex(commit),
    readRound: 0,
  };
}

function next(queue: OutboundQueue): Packet | undefined {
  const writer = new PacketWriter();
  queue.fill(writer);
  return writer.isEmpty ? undefined : decodeChecked(Packet, writer.finish());
}

let appendCount = 0;

/** By default each append starts after the previous one, as the Raft core sends them. */
function append(size: number, prevIndex = ++appendCount): TalkMessage {
  return {
    kind: "append",
    ...TO,
    prevIndex: logIndex(prevIndex),
    prevTerm: term(0),
    commit: logIndex(0),
    entries: [{
      index: logIndex(prevIndex + 1),
      term: term(1),
      kind: "normal",
      size,
      payload: new Uint8Array(size),
    }],
  };
}

Deno.test("OutboundQueue batches all queued messages into one packet, in order", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  const messages = [heartbeat(1), append(10), heartbeat(2)];
  for (const message of messages) ok(queue.push(message));
  strictEqual(queue.messages, 3);
  deepStrictEqual(readPacket(next(queue) ?? {}), messages);
  strictEqual(next(queue), undefined);
  strictEqual(queue.bytes, 0);
});

Deno.test("OutboundQueue limits the packet size, but sends a single larger message", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  const size = DETACH_BYTES - 1000;
  const fitting = Math.floor(PACKET_BYTES / size);
  for (let count = 0; count < fitting + 1; count++) ok(queue.push(append(size)));
  strictEqual(next(queue)?.messages.length, fitting);
  strictEqual(next(queue)?.messages.length, 1);
});

Deno.test("OutboundQueue sends the payloads of a large append before the next message", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  const size = 2 * DETACH_BYTES + 7;
  for (const message of [heartbeat(1), append(size), heartbeat(2)]) ok(queue.push(message));
  const [first, ...rest] = [next(queue), next(queue), next(queue), next(queue), next(queue)];
  strictEqual(first?.messages.length, 2);
  deepStrictEqual(rest.map((each) => each?.payload.length), [DETACH_BYTES, DETACH_BYTES, 7, 0]);
  strictEqual(rest[3]?.messages.length, 1);
  strictEqual(next(queue), undefined);
});

Deno.test("OutboundQueue refuses messages beyond its byte or count limit, and accepts more once drained", () => {
  const queue = new OutboundQueue(1000);
  ok(queue.push(append(5000)), "The first one always");
  ok(!queue.push(heartbeat(1)));
  next(queue);
  ok(queue.push(append(500)));
  ok(queue.push(append(5000)), "The last one may pass it");
  ok(!queue.push(append(1)));
  strictEqual(queue.messages, 2);
  const many = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  for (let count = 0; count < QUEUE_MESSAGES_MAX; count++) ok(many.push(heartbeat(1)));
  ok(!many.push(heartbeat(1)));
  strictEqual(many.clear(), QUEUE_MESSAGES_MAX);
  strictEqual(many.bytes, 0);
  ok(many.push(heartbeat(1)));
});

Deno.test("The bulk queue holds the Raft core's whole in-flight window, however small the entries", () => {
  const { inflightBytesMax, inflightAppendsMax, entryOverheadBytes } = productionConfig(nodeId(1));
  ok(MESSAGE_OVERHEAD_BYTES <= entryOverheadBytes);
  ok(inflightBytesMax + inflightAppendsMax * MESSAGE_OVERHEAD_BYTES < BULK_QUEUE_BYTES_MAX);
  ok(inflightAppendsMax < QUEUE_MESSAGES_MAX);
});

Deno.test("OutboundQueue.clear() counts a partly sent message", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  ok(queue.push(append(DETACH_BYTES + 1)));
  next(queue);
  strictEqual(queue.clear(), 1);
  strictEqual(next(queue), undefined);
});

Deno.test("OutboundQueue drops only the appends that a later one supersedes", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  const [first, second, again] = [append(10, 5), append(20, 7), append(30, 7)];
  const alive = heartbeat(1);
  for (const message of [first, second, alive, append(40, 9), again]) ok(queue.push(message));
  strictEqual(queue.messages, 3);
  const further = append(50, 8);
  ok(queue.push(further));
  const packet = readPacket(next(queue) ?? {});
  deepStrictEqual(packet, [first, alive, again, further]);
  strictEqual(queue.bytes, 0);
  // An append that has already left the queue is unaffected.
  ok(queue.push(first));
  deepStrictEqual(readPacket(next(queue) ?? {}), [first]);
});

Deno.test("OutboundQueue holds a range of entries once, however often it is resent to a slow peer", () => {
  const queue = new OutboundQueue(BULK_QUEUE_BYTES_MAX);
  const size = 1024 * 1024;
  for (let round = 0; round < 1000; round++) {
    for (let prevIndex = 0; prevIndex < 4; prevIndex++) ok(queue.push(append(size, prevIndex)));
  }
  strictEqual(queue.messages, 4);
  ok(queue.bytes < 5 * size);
});

function call(number: number, { size = 10, isAnswer = false } = {}): CallMessage {
  const body = new Uint8Array(size);
  return { kind: "call", call: smallCall({ number, isAnswer, body }) };
}

Deno.test("OutboundQueue lets calls overtake a backlog of entries, and accepts them when it is full", () => {
  const queue = new OutboundQueue(4 * DETACH_BYTES);
  while (queue.push(append(DETACH_BYTES + 1)));
  ok(queue.push(call(1)));
  deepStrictEqual(next(queue)?.calls.map(({ number }) => number), [1]);
  ok(queue.push(call(2)));
  const piece = next(queue);
  strictEqual(piece?.payload.length, DETACH_BYTES);
  deepStrictEqual(piece.calls.map(({ number }) => number), [2]);
});

Deno.test("OutboundQueue accepts all pieces of a response, and later small responses, when it is full", () => {
  const queue = new OutboundQueue(2 * PACKET_BYTES);
  while (queue.push(call(1, { size: DETACH_BYTES })));
  const { messages } = queue;
  for (let part = 0; part < 10; part++) {
    ok(queue.push(call(2, { size: DETACH_BYTES, isAnswer: true })));
  }
  ok(queue.push(call(3, { isAnswer: true })));
  strictEqual(queue.messages, messages + 11);
});

Deno.test("OutboundQueue limits requests too, and respects the packet size for them", () => {
  const queue = new OutboundQueue(2 * PACKET_BYTES);
  let count = 0;
  while (queue.push(call(++count, { size: DETACH_BYTES - 100 })));
  strictEqual(queue.messages, count - 1);
  strictEqual(next(queue)?.calls.length, 2);
  ok(queue.push(call(count)));
  strictEqual(queue.clear(), count - 2);
  strictEqual(queue.bytes, 0);
});
