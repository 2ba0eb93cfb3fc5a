/**
 * Decodes a `Packet` straight into Raft messages and calls; the counterpart of packet_writer.ts.
 * Input is validated, and unknown fields are skipped. Payloads are views of the received bytes.
 */
import type { LogIndex, NodeId, Term } from "../../base/names/ids.ts";
import type { AppendResponse } from "../../raft/message.ts";
import type { Entry } from "../../raft/types.ts";
import { Head, Report, type SmallCall } from "../generated/dust.ts";
import { DETACHED_BYTES_MAX } from "../limits.ts";
import { decodeWire, verifyChecksum } from "./checked_codec.ts";
import { KIND_FIELD, PACKET_FIELD, type TalkMessage } from "./packet_writer.ts";
import { WireError } from "./wire_error.ts";

/** Takes the content of a packet, in its order. */
export interface PacketContent {
  /** @param detached the payloads that are still to be filled from the next packets, if any. */
  onMessage(message: TalkMessage, detached: readonly Uint8Array[] | undefined): void;
  onPayload(piece: Uint8Array): void;
  onCall(call: SmallCall): void;
  onReport(report: Report): void;
  /** 0 for none. */
  onPingAndPong(ping: number, pong: number): void;
}

const WIRE_TYPE = { varint: 0, fixed64: 1, lengthDelimited: 2, fixed32: 5 } as const;

const NO_BYTES = new Uint8Array(0);
const DECODER = new TextDecoder();

/** The fields of one nested message. There is one instance for each depth, which is reused. */
class Fields {
  /** The varints by field number; 0 if absent. */
  readonly numbers: [number, number, number, number, number, number, number, number, number] = [
    0,
    0,
    0,
    0,
    0,
    0,
    0,
    0,
    0,
  ];
  bytes: Uint8Array = NO_BYTES;
  /** The content of the field that `next` has returned. */
  from = 0;
  to = 0;
  #end = 0;

  open(bytes: Uint8Array, from: number, to: number): this {
    const { numbers } = this;
    for (let field = 0; field < numbers.length; field++) numbers[field] = 0;
    this.bytes = bytes;
    this.to = from;
    this.#end = to;
    return this;
  }

  /** Reads up to the next length-delimited field. @returns its number, or 0 at the end. */
  next(): number {
    while (this.to < this.#end) {
      const tag = this.#varint();
      const field = tag >>> 3;
      const type = tag & 7;
      if (type === WIRE_TYPE.varint) {
        const value = this.#varint();
        if (field < this.numbers.length) this.numbers[field] = value;
      } else if (type === WIRE_TYPE.lengthDelimited && field > 0) {
        this.#skip(this.#varint());
        return field;
      } else if (type === WIRE_TYPE.fixed32) this.#skip(4);
      else if (type === WIRE_TYPE.fixed64) this.#skip(8);
      else throw malformed();
    }
    return 0;
  }

  get content(): Uint8Array {
    return this.bytes.subarray(this.from, this.to);
  }

  /** Opens the field that `outer` has just returned. */
  within(outer: Fields): this {
    return this.open(outer.bytes, outer.from, outer.to);
  }

  #skip(size: number): void {
    this.from = this.to;
    this.to += size;
    if (this.to > this.#end) throw malformed();
  }

  #varint(): number {
    const { bytes } = this;
    let value = 0;
    for (let scale = 1; this.to < this.#end && scale <= 2 ** 63; scale *= 0x80) {
      const byte = bytes[this.to++] as number;
      value += (byte & 0x7f) * scale;
      // `| 0` keeps a small number an integer for the engine, so that objects keep their shapes.
      if (byte < 0x80 && value <= 0x3fff_ffff) return value | 0;
      if (byte < 0x80 && value <= Number.MAX_SAFE_INTEGER) return value;
    }
    throw malformed();
  }
}

/** One per stream. */
export class PacketReader {
  readonly #content: PacketContent;
  readonly #packet = new Fields();
  readonly #item = new Fields();
  readonly #kind = new Fields();
  readonly #part = new Fields();
  #detached: Uint8Array[] | undefined;
  #detachedBytes = 0;

  constructor(content: PacketContent) {
    this.#content = content;
  }

  /** @throws {WireError} */
  read(bytes: Uint8Array): void {
    const packet = this.#packet.open(bytes, 0, verifyChecksum(bytes));
    const content = this.#content;
    for (let field = packet.next(); field !== 0; field = packet.next()) {
      if (field === PACKET_FIELD.messages) content.onMessage(this.#message(), this.#detached);
      else if (field === PACKET_FIELD.calls) content.onCall(this.#call());
      else if (field === PACKET_FIELD.payload) content.onPayload(packet.content);
      else if (field === PACKET_FIELD.report) content.onReport(decodeWire(Report, packet.content));
    }
    content.onPingAndPong(packet.numbers[PACKET_FIELD.ping], packet.numbers[PACKET_FIELD.pong]);
  }

  #call(): SmallCall {
    const fields = this.#item.within(this.#packet);
    let head: Head | undefined;
    let body: Uint8Array = NO_BYTES;
    let credentials: string | undefined;
    for (let field = fields.next(); field !== 0; field = fields.next()) {
      if (field === 3) head = decodeWire(Head, fields.content);
      else if (field === 4) body = fields.content;
      else if (field === 7) credentials = DECODER.decode(fields.content);
    }
    const { numbers } = fields;
    const isAnswer = numbers[2] > 0;
    const isLast = numbers[5] > 0;
    return {
      number: numbers[1],
      isAnswer,
      head,
      body,
      isLast,
      format: numbers[6],
      credentials,
      index: numbers[8],
    };
  }

  #message(): TalkMessage {
    const envelope = this.#item.within(this.#packet);
    const fields = this.#kind;
    let kind = 0;
    for (let field = envelope.next(); field !== 0; field = envelope.next()) {
      if (field > KIND_FIELD.transfer_leader) continue;
      kind = field;
      fields.within(envelope);
    }
    const from = envelope.numbers[1] as NodeId;
    const to = envelope.numbers[2] as NodeId;
    const term = envelope.numbers[3] as Term;
    const entries: Entry[] = [];
    let rejection: AppendResponse["rejection"];
    this.#detached = undefined;
    this.#detachedBytes = 0;
    for (let field = fields.next(); field !== 0; field = fields.next()) {
      if (field === 3 && kind === KIND_FIELD.append || field === 1 && kind === KIND_FIELD.propose) {
        entries.push(this.#entry());
      } else if (field === 2 && kind === KIND_FIELD.append_response) rejection = this.#rejection();
    }
    // Each is a non-negative safe integer, which is all that these types require.
    const numbers = fields.numbers as Record<1 | 2 | 3 | 4 | 5 | 6, number> as Record<
      1 | 2 | 3 | 4 | 5 | 6,
      LogIndex & Term & NodeId
    >;
    switch (kind) {
      case KIND_FIELD.append: {
        const prevIndex = numbers[1];
        for (let place = 0; place < entries.length; place++) {
          if (entries[place]?.index !== prevIndex + 1 + place) {
            throw new WireError("Entry indexes have a gap");
          }
        }
        return {
          kind: "append",
          from,
          to,
          term,
          prevIndex,
          prevTerm: numbers[2],
          entries,
          commit: numbers[4],
        };
      }
      case KIND_FIELD.append_response:
        return { kind: "append_response", from, to, term, index: numbers[1], rejection };
      case KIND_FIELD.heartbeat:
        return {
          kind: "heartbeat",
          from,
          to,
          term,
          commit: numbers[1],
          readRound: numbers[2],
          leaderCommit: numbers[3] || undefined,
          leaseMs: numbers[4] || undefined,
          leaseEndMs: numbers[5] || undefined,
        };
      case KIND_FIELD.heartbeat_response:
        return {
          kind: "heartbeat_response",
          from,
          to,
          term,
          readRound: numbers[1],
          wallMs: numbers[2] || undefined,
          leaseEndMs: numbers[3] || undefined,
        };
      case KIND_FIELD.read_index:
        return { kind: "read_index", from, to, term, requestId: numbers[1] };
      case KIND_FIELD.read_index_response:
        return {
          kind: "read_index_response",
          from,
          to,
          term,
          requestId: numbers[1],
          index: numbers[2],
        };
      case KIND_FIELD.vote_request:
        return {
          ...{ kind: "vote_request", from, to, term, ballot: numbers[1] > 0 ? "pre_vote" : "vote" },
          ...{ lastIndex: numbers[2], lastTerm: numbers[3], isTransfer: numbers[4] > 0 },
          ...{ commit: numbers[5], commitTerm: numbers[6] },
        };
      case KIND_FIELD.vote_response:
        return {
          ...{
            kind: "vote_response",
            from,
            to,
            term,
            ballot: numbers[1] > 0 ? "pre_vote" : "vote",
          },
          ...{ isGranted: numbers[2] > 0, commit: numbers[3], commitTerm: numbers[4] },
          wallMs: numbers[5] || undefined,
        };
      case KIND_FIELD.snapshot_request:
        return { kind: "snapshot_request", from, to, term, indexMin: numbers[1] };
      case KIND_FIELD.propose: {
        const proposed = entries.map(({ kind, size, payload }) => ({ kind, size, payload }));
        return { kind: "propose", from, to, term, entries: proposed };
      }
      case KIND_FIELD.timeout_now:
        return { kind: "timeout_now", from, to, term };
      case KIND_FIELD.transfer_leader:
        return { kind: "transfer_leader", from, to, term, transferee: numbers[1] };
      default:
        throw new WireError(`Message of kind ${kind} is not valid on this stream`);
    }
  }

  #entry(): Entry {
    const fields = this.#part.within(this.#kind);
    let payload: Uint8Array | undefined;
    for (let field = fields.next(); field !== 0; field = fields.next()) {
      if (field === 5) payload = fields.content;
    }
    const { numbers } = fields;
    const index = numbers[1] as LogIndex;
    const size = numbers[4];
    if (numbers[6] > 0) payload = this.#detachedPayload(size);
    if (payload?.length !== size) {
      throw new WireError(`Entry ${index} has ${payload?.length ?? "no"} bytes, not ${size}`);
    }
    return {
      index,
      term: numbers[2] as Term,
      kind: numbers[3] > 0 ? "conf_change" : "normal",
      size,
      payload,
    };
  }

  #detachedPayload(size: number): Uint8Array {
    this.#detachedBytes += size;
    if (this.#detachedBytes > DETACHED_BYTES_MAX) {
      throw new WireError(`Announced payloads are too large: ${this.#detachedBytes} bytes`);
    }
    const payload = new Uint8Array(size);
    (this.#detached ??= []).push(payload);
    return payload;
  }

  #rejection(): AppendResponse["rejection"] {
    const fields = this.#part.within(this.#kind);
    while (fields.next() !== 0);
    return { hintIndex: fields.numbers[1] as LogIndex, hintTerm: fields.numbers[2] as Term };
  }
}

function malformed(): WireError {
  return new WireError("Malformed protobuf message");
}
