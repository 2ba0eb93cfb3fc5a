/**
 * Encodes a `Packet` of proto/dust.proto straight from Raft messages and calls. The generated code
 * would need a tree of objects for each, which costs more than the system call that sends it. Field
 * numbers are those of that file; the tests compare with the generated code.
 */
import { Buffer } from "node:buffer";
import { unreachable } from "../../base/errors/assert.ts";
import { crc32c } from "../../base/checksums/crc32c.ts";
import type { Message, SnapshotMessage } from "../../raft/message.ts";
import { Head, type SmallCall } from "../generated/dust.ts";
import { DETACH_BYTES } from "../limits.ts";
import { CHECKSUM_TAG } from "./checked_codec.ts";

/** A snapshot travels with its file, on a stream of its own. */
export type TalkMessage = Exclude<Message, SnapshotMessage>;

type EntryMessage = Extract<Message, { readonly kind: "append" | "propose" }>;

/** The number of each kind's field in `Message`. */
export const KIND_FIELD = {
  append: 4,
  append_response: 5,
  vote_request: 6,
  vote_response: 7,
  heartbeat: 8,
  heartbeat_response: 9,
  snapshot_request: 11,
  propose: 12,
  read_index: 13,
  read_index_response: 14,
  timeout_now: 15,
  transfer_leader: 16,
} as const satisfies Record<TalkMessage["kind"], number>;

export const PACKET_FIELD = {
  messages: 2,
  payload: 3,
  ping: 4,
  pong: 5,
  calls: 6,
  report: 7,
  padding: 8,
} as const;

const LENGTH_DELIMITED = 2;

/** Packets share buffers of this size, because allocating one costs more than filling a small packet. */
const SLAB_BYTES = 64 * 1024;

/** More than the numbers and lengths of one message, entry or call, and the checksum. */
const FIELDS_BYTES_MAX = 128;

/** Returns the total payload bytes of a message; 0 if it has no entries. */
export function payloadBytes(message: Message): number {
  if (message.kind !== "append" && message.kind !== "propose") return 0;
  let bytes = 0;
  for (const { payload } of message.entries) bytes += payload?.length ?? 0;
  return bytes;
}

/** Whether the payloads of a message follow it in packets of their own (payload_pieces.ts). */
export function isDetached(message: Message): boolean {
  return payloadBytes(message) > DETACH_BYTES;
}

/** Builds one packet after the other. */
export class PacketWriter {
  #bytes = new Uint8Array(0);
  /** Where the current packet begins. */
  #start = 0;
  #at = 0;

  get isEmpty(): boolean {
    return this.#at === this.#start;
  }

  addNumber(field: "ping" | "pong", value: number): void {
    this.#reserve(0);
    this.#number(PACKET_FIELD[field], value);
  }

  addBytes(field: "payload" | "report" | "padding", content: Uint8Array): void {
    this.#bytesField(PACKET_FIELD[field], content);
  }

  addMessage(message: TalkMessage): void {
    this.#reserve(0);
    const whole = this.#open(PACKET_FIELD.messages);
    this.#number(1, message.from);
    this.#number(2, message.to);
    this.#number(3, message.term);
    const kind = this.#open(KIND_FIELD[message.kind]);
    this.#fieldsOf(message);
    this.#close(kind);
    this.#close(whole);
  }

  addCall(call: SmallCall): void {
    this.#reserve(0);
    const whole = this.#open(PACKET_FIELD.calls);
    this.#number(1, call.number);
    this.#number(2, Number(call.isAnswer));
    if (call.head !== undefined) this.#bytesField(3, Head.encode(call.head).finish());
    if (call.body.length > 0) this.#bytesField(4, call.body);
    this.#number(5, Number(call.isLast));
    this.#number(6, call.format);
    if (call.credentials !== undefined) this.#bytesField(7, Buffer.from(call.credentials));
    this.#number(8, call.index);
    this.#close(whole);
  }

  /** Ends the packet with its checksum. The caller may keep the bytes. */
  finish(): Uint8Array {
    this.#reserve(0);
    const bytes = this.#bytes;
    const checksum = crc32c(bytes, 0, this.#start, this.#at);
    bytes[this.#at++] = CHECKSUM_TAG;
    for (let shift = 0; shift < 32; shift += 8) bytes[this.#at++] = checksum >>> shift;
    const packet = bytes.subarray(this.#start, this.#at);
    this.#start = this.#at;
    return packet;
  }

  #fieldsOf(message: TalkMessage): void {
    switch (message.kind) {
      case "append":
        this.#number(1, message.prevIndex);
        this.#number(2, message.prevTerm);
        this.#entries(3, message);
        return this.#number(4, message.commit);
      case "append_response": {
        this.#number(1, message.index);
        if (message.rejection === undefined) return;
        const rejection = this.#open(2);
        this.#number(1, message.rejection.hintIndex);
        this.#number(2, message.rejection.hintTerm);
        return this.#close(rejection);
      }
      case "vote_request":
        this.#number(1, Number(message.ballot === "pre_vote"));
        this.#number(2, message.lastIndex);
        this.#number(3, message.lastTerm);
        this.#number(4, Number(message.isTransfer));
        this.#number(5, message.commit);
        return this.#number(6, message.commitTerm);
      case "vote_response":
        this.#number(1, Number(message.ballot === "pre_vote"));
        this.#number(2, Number(message.isGranted));
        this.#number(3, message.commit);
        this.#number(4, message.commitTerm);
        return this.#number(5, message.wallMs ?? 0);
      case "heartbeat":
        this.#number(1, message.commit);
        this.#number(2, message.readRound);
        this.#number(3, message.leaderCommit ?? 0);
        this.#number(4, message.leaseMs ?? 0);
        return this.#number(5, message.leaseEndMs ?? 0);
      case "heartbeat_response":
        this.#number(1, message.readRound);
        this.#number(2, message.wallMs ?? 0);
        return this.#number(3, message.leaseEndMs ?? 0);
      case "snapshot_request":
        return this.#number(1, message.indexMin);
      case "propose":
        return this.#entries(1, message);
      case "read_index":
        return this.#number(1, message.requestId);
      case "read_index_response":
        this.#number(1, message.requestId);
        return this.#number(2, message.index);
      case "timeout_now":
        return;
      case "transfer_leader":
        return this.#number(1, message.transferee);
      default:
        unreachable(message);
    }
  }

  #entries(field: number, message: EntryMessage): void {
    const areDetached = isDetached(message);
    for (const entry of message.entries) {
      const { payload } = entry;
      this.#reserve(0);
      const whole = this.#open(field);
      if ("index" in entry) {
        this.#number(1, entry.index);
        this.#number(2, entry.term);
      }
      this.#number(3, Number(entry.kind === "conf_change"));
      // A decision on a long write has size 0 for the limits of the Raft core, but has a payload.
      this.#number(4, payload?.length ?? entry.size);
      if (payload !== undefined && areDetached) this.#number(6, 1);
      else if (payload !== undefined) this.#bytesField(5, payload);
      this.#close(whole);
    }
  }

  /** 0 is the default, and is left out. So is a clock before 1970. */
  #number(field: number, value: number): void {
    if (value <= 0) return;
    this.#bytes[this.#at++] = field << 3;
    this.#varint(value);
  }

  #bytesField(field: number, content: Uint8Array): void {
    this.#reserve(content.length);
    this.#varint(field << 3 | LENGTH_DELIMITED);
    this.#varint(content.length);
    this.#bytes.set(content, this.#at);
    this.#at += content.length;
  }

  /** Begins a nested message. @returns where its content begins in the packet. */
  #open(field: number): number {
    this.#varint(field << 3 | LENGTH_DELIMITED);
    this.#at += 4;
    return this.#at - this.#start;
  }

  /** Fills in the length, as a varint that is padded to the four bytes that were left for it. */
  #close(offset: number): void {
    const bytes = this.#bytes;
    const from = this.#start + offset;
    const size = this.#at - from;
    bytes[from - 4] = size | 0x80;
    bytes[from - 3] = size >>> 7 | 0x80;
    bytes[from - 2] = size >>> 14 | 0x80;
    bytes[from - 1] = size >>> 21;
  }

  #varint(value: number): void {
    const bytes = this.#bytes;
    let rest = value;
    for (; rest > 0x7fff_ffff; rest = Math.floor(rest / 0x80)) {
      bytes[this.#at++] = rest % 0x80 | 0x80;
    }
    for (; rest > 0x7f; rest >>= 7) bytes[this.#at++] = rest | 0x80;
    bytes[this.#at++] = rest;
  }

  #reserve(contentBytes: number): void {
    const neededBytes = contentBytes + FIELDS_BYTES_MAX;
    if (this.#at + neededBytes <= this.#bytes.length) return;
    const begun = this.#bytes.subarray(this.#start, this.#at);
    this.#bytes = new Uint8Array(Math.max(SLAB_BYTES, 2 * begun.length + neededBytes));
    this.#bytes.set(begun);
    this.#start = 0;
    this.#at = begun.length;
  }
}
