import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import * as fc from "fast-check";
import { Buffer } from "node:buffer";
import { crc32c } from "../../base/checksums/crc32c.ts";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { assertProperty } from "../../base/testing/property.ts";
import type { AppendMessage, Message } from "../../raft/message.ts";
import type { ConfState, ProposedEntry } from "../../raft/types.ts";
import { type Message as WireMessage, Packet } from "../generated/dust.ts";
import { DETACH_BYTES } from "../limits.ts";
import { emptyHead } from "../rpc/part_writer.ts";
import { fromWire, toWire } from "../snapshot/snapshot_message.ts";
import { readPacket, smallCall } from "../testing/packets.ts";
import { decodeChecked } from "./checked_codec.ts";
import { isDetached, PacketWriter, payloadBytes, type TalkMessage } from "./packet_writer.ts";
import { WireError } from "./wire_error.ts";

const number = fc.oneof(fc.nat(300), fc.maxSafeNat());
const index = number.map(logIndex);
const terms = number.map(term);
const id = number.map(nodeId);
const envelope = { from: id, to: id, term: terms };
const bytes = fc.uint8Array({ maxLength: 300 });
const proposed: fc.Arbitrary<ProposedEntry> = fc.record({
  kind: fc.constantFrom("normal" as const, "conf_change" as const),
  payload: bytes,
  size: number,
}).map(({ kind, payload, size }) => ({ kind, size: payload?.length ?? size, payload }));
const ids = fc.uniqueArray(fc.integer({ min: 1, max: 1000 }), { maxLength: 5 })
  .map((each) => each.toSorted((a, b) => a - b).map(nodeId));
const configuration: fc.Arbitrary<ConfState> = fc.record({
  voters: ids,
  votersOutgoing: ids,
  learners: ids,
  learnersNext: ids,
  autoLeave: fc.boolean(),
});
const ballot = fc.constantFrom("vote" as const, "pre_vote" as const);

/** One arbitrary per message kind. A missing kind is a compile error. */
const KINDS: {
  readonly [Kind in Message["kind"]]: fc.Arbitrary<Extract<Message, { readonly kind: Kind }>>;
} = {
  append: fc.record({
    kind: fc.constant("append"),
    ...envelope,
    prevIndex: fc.nat(1_000_000).map(logIndex),
    prevTerm: terms,
    entries: fc.array(fc.tuple(proposed, terms), { maxLength: 5 }),
    commit: index,
  }).map((message) => ({
    ...message,
    entries: message.entries.map(([entry, term], place) => ({
      index: logIndex(message.prevIndex + 1 + place),
      term,
      ...entry,
    })),
  })),
  append_response: fc.record({
    kind: fc.constant("append_response"),
    ...envelope,
    index,
    rejection: fc.option(fc.record({ hintIndex: index, hintTerm: terms }), { nil: undefined }),
  }),
  vote_request: fc.record({
    kind: fc.constant("vote_request"),
    ...envelope,
    ballot,
    lastIndex: index,
    lastTerm: terms,
    isTransfer: fc.boolean(),
    commit: index,
    commitTerm: terms,
  }),
  vote_response: fc.record({
    kind: fc.constant("vote_response"),
    ...envelope,
    ballot,
    isGranted: fc.boolean(),
    commit: index,
    commitTerm: terms,
    wallMs: fc.integer({ min: 1, max: 2 ** 48 }),
  }, {
    requiredKeys: ["kind", "from", "to", "term", "ballot", "isGranted", "commit", "commitTerm"],
  }),
  heartbeat: fc.record(
    {
      kind: fc.constant("heartbeat"),
      ...envelope,
      commit: index,
      readRound: number,
      leaderCommit: fc.integer({ min: 1, max: 2 ** 48 }).map(logIndex),
      leaseMs: fc.integer({ min: 1, max: 1000 }),
      leaseEndMs: fc.integer({ min: 1, max: 2 ** 48 }),
    },
    { requiredKeys: ["kind", "from", "to", "term", "commit", "readRound"] },
  ),
  heartbeat_response: fc.record(
    {
      kind: fc.constant("heartbeat_response"),
      ...envelope,
      readRound: number,
      wallMs: fc.integer({ min: 1, max: 2 ** 48 }),
      leaseEndMs: fc.integer({ min: 1, max: 2 ** 48 }),
    },
    { requiredKeys: ["kind", "from", "to", "term", "readRound"] },
  ),
  snapshot: fc.record({
    kind: fc.constant("snapshot"),
    ...envelope,
    snapshot: fc.record({
      index: fc.integer({ min: 1, max: 1_000_000 }).map(logIndex),
      term: terms,
      configuration,
    }),
  }),
  snapshot_request: fc.record({
    kind: fc.constant("snapshot_request"),
    ...envelope,
    indexMin: index,
  }),
  propose: fc.record({
    kind: fc.constant("propose"),
    ...envelope,
    entries: fc.array(proposed, { maxLength: 5 }),
  }),
  read_index: fc.record({ kind: fc.constant("read_index"), ...envelope, requestId: number }),
  read_index_response: fc.record({
    kind: fc.constant("read_index_response"),
    ...envelope,
    requestId: number,
    index,
  }),
  timeout_now: fc.record({ kind: fc.constant("timeout_now"), ...envelope }),
  transfer_leader: fc.record({
    kind: fc.constant("transfer_leader"),
    ...envelope,
    transferee: id,
  }),
};

function encode(message: Message): Uint8Array {
  const writer = new PacketWriter();
  writer.addMessage(message as TalkMessage);
  return writer.finish();
}

function wireOf(message: Message): WireMessage {
  if (message.kind === "snapshot") return toWire(message);
  return decodeChecked(Packet, encode(message)).messages[0] as WireMessage;
}

for (const [kind, arbitrary] of Object.entries(KINDS)) {
  Deno.test(`every ${kind} means the same to the generated code, in both directions`, async () => {
    await assertProperty(
      fc.property(arbitrary as fc.Arbitrary<Message>, (generated) => {
        // The generator's objects have no prototype.
        const message = structuredClone(generated);
        const wire = wireOf(message);
        if (message.kind === "snapshot") return deepStrictEqual(fromWire(wire), message);
        const fields: Record<string, unknown> = { ...wire, ...wire.kind?.value };
        for (const [name, value] of Object.entries(message)) {
          if (["number", "boolean"].includes(typeof value)) strictEqual(fields[name], value, name);
        }
        deepStrictEqual(readPacket({ messages: [wire] }), [message]);
        deepStrictEqual(readPacket(encode(message)), [message]);
      }),
    );
  });
}

Deno.test("a call means the same to the generated code, in both directions", () => {
  const head = { ...emptyHead(), kind: "forward", document: "{}" };
  const body = new Uint8Array(100_000).fill(7);
  for (
    const fields of [
      {},
      { head, body, isAnswer: true, index: 2 ** 40 },
      { format: 3, credentials: "é" },
    ]
  ) {
    const call = smallCall({ number: 2 ** 51, ...fields });
    const writer = new PacketWriter();
    writer.addCall(call);
    deepStrictEqual(decodeChecked(Packet, writer.finish()).calls, [call]);
    deepStrictEqual(readPacket({ calls: [call] }), [call]);
  }
});

Deno.test("PacketReader reads or refuses any bytes with a valid checksum", async () => {
  const valid = encode(append([3, 200])).subarray(0, -5);
  const changes = fc.array(fc.tuple(fc.nat(70), fc.nat(255)), { maxLength: 4 });
  let refusedCount = 0;
  await assertProperty(
    fc.property(changes, fc.nat(valid.length), (all, size) => {
      const bytes = Buffer.concat([
        valid.subarray(0, all.length > 0 ? undefined : size),
        Buffer.of(125, 0, 0, 0, 0),
      ]);
      for (const [at, byte] of all) bytes[at] = byte;
      bytes.writeUInt32LE(crc32c(bytes.subarray(0, -5)), bytes.length - 4);
      try {
        readPacket(bytes);
      } catch (error) {
        if (!(error instanceof WireError)) throw error;
        refusedCount++;
      }
    }),
    { numRuns: 5000 },
  );
  ok(refusedCount > 1000 && refusedCount < 5000, `${refusedCount}`);
});

function append(sizes: readonly number[]): Message {
  return {
    kind: "append",
    from: nodeId(1),
    to: nodeId(2),
    term: term(3),
    prevIndex: logIndex(10),
    prevTerm: term(3),
    commit: logIndex(9),
    entries: sizes.map((size, place) => ({
      index: logIndex(11 + place),
      term: term(3),
      kind: "normal",
      size,
      payload: new Uint8Array(size).fill(place),
    })),
  };
}

Deno.test("PacketWriter includes payloads up to DETACH_BYTES, and detaches larger ones", () => {
  const small = append([DETACH_BYTES - 5, 5]);
  const large = append([DETACH_BYTES - 5, 6]);
  strictEqual(payloadBytes(small), DETACH_BYTES);
  ok(!isDetached(small));
  ok(isDetached(large));
  ok(encode(small).length > DETACH_BYTES && encode(large).length < 100);
});

Deno.test("an entry of size 0 for the Raft core's limits still arrives with its payload (A4)", () => {
  const payload = new Uint8Array(60);
  const verdict = { index: logIndex(8), term: term(2), kind: "normal", size: 0, payload } as const;
  const ends = { from: nodeId(1), to: nodeId(2), term: term(2) };
  const place = { prevIndex: logIndex(7), prevTerm: term(2), commit: logIndex(7) };
  const message: Message = { kind: "append", ...ends, ...place, entries: [verdict] };
  const [arrived] = readPacket(encode(message)) as [AppendMessage];
  deepStrictEqual(arrived.entries, [{ ...verdict, size: 60 }]);
});

Deno.test("invalid messages are rejected", () => {
  const wire = wireOf(append([3, 4]));
  ok(wire.kind?.$case === "append");
  const { value } = wire.kind;
  const [first, second] = value.entries;
  ok(first !== undefined && second !== undefined);
  const withEntries = (entries: typeof value.entries): WireMessage => ({
    ...wire,
    kind: { $case: "append", value: { ...value, entries } },
  });
  throws(() => readPacket({ messages: [withEntries([first, first])] }), WireError);
  throws(() => readPacket({ messages: [withEntries([{ ...first, size: 4 }])] }), WireError);
  throws(() => readPacket({ messages: [{ ...wire, kind: undefined }] }), WireError);
  const configuration = { ...EMPTY_CONFIGURATION, voters: [2, 1] };
  const snapshot = (index: number): WireMessage => ({
    ...wire,
    kind: { $case: "snapshot", value: { index, term: 1, configuration } },
  });
  throws(() => fromWire(snapshot(1)), WireError);
  throws(() => fromWire(snapshot(0)), WireError);
});

const EMPTY_CONFIGURATION = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};
