/**
 * What waits to be sent on one stream: messages in order, bounded by count and bytes, handed out as packets
 * that hold as many as are there. The payloads of a large append follow it piece by piece, each a packet.
 * Invariant: `bytes` and `messages` count what `next` has not begun to hand out; a message that was begun
 * is finished before the next one.
 *
 * Calls go first, and have room of their own: whoever waits for an answer must not wait for all that a slow peer is
 * behind, nor lose it because that fills the queue. Answers are taken in any case: a part of one is worth nothing, and
 * there are no more than the peer has asked for.
 *
 * Appends that wait ascend: where the engine goes back and sends from an earlier entry, it sends all behind it
 * anew, and what waited of that goes. A slow peer would get everything many times, and fall behind for ever.
 */
import type { LogIndex } from "../../base/ids.ts";
import type { Message } from "../../raft/message.ts";
import type { Message as WireMessage, Packet, SmallCall } from "../generated/dust.ts";
import { MESSAGE_OVERHEAD_BYTES, PACKET_BYTES, QUEUE_MESSAGES_MAX } from "../limits.ts";
import { isDetached, payloadBytes, toWire } from "./message_codec.ts";
import { cutPayloads } from "./payload_pieces.ts";

const NO_BYTES = new Uint8Array(0);

/** A packet that says nothing yet. */
export function emptyPacket(): Packet {
  const nothing = { hello: undefined, messages: [], payload: NO_BYTES, calls: [] };
  return { ...nothing, ping: 0, pong: 0, checksum: 0 };
}

/** A call between the engine's messages (rpc/stream_calls.ts). */
export interface CallMessage {
  readonly kind: "call";
  readonly call: SmallCall;
}

/** All that waits in a queue. */
export type Outgoing = Message | CallMessage;

/** One stream's queue. */
export class OutboundQueue {
  readonly #bytesMax: number;
  #waiting: Message[] = [];
  #bytes = 0;
  #calls: CallMessage[] = [];
  #callBytes = 0;
  /** Of the last append that was taken, whether or not it still waits; -1 for none. */
  #lastPrevIndex = -1;
  #pieces: Iterator<Uint8Array> | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Messages that wait, and calls. */
  get messages(): number {
    return this.#waiting.length + this.#calls.length;
  }

  /** What they take, payloads included. */
  get bytes(): number {
    return this.#bytes + this.#callBytes;
  }

  /** Takes a message, or refuses it when there is no room; the last may pass the bound, as in the engine's window. */
  push(message: Outgoing): boolean {
    if (message.kind === "call") return this.#pushCall(message);
    if (message.kind === "append") this.#replaceFrom(message.prevIndex);
    if (this.#waiting.length >= QUEUE_MESSAGES_MAX || this.#bytes >= this.#bytesMax) return false;
    this.#waiting.push(message);
    this.#bytes += sizeOf(message);
    if (message.kind === "append") this.#lastPrevIndex = message.prevIndex;
    return true;
  }

  #pushCall(call: CallMessage): boolean {
    const isFull = this.#calls.length >= QUEUE_MESSAGES_MAX || this.#callBytes >= this.#bytesMax;
    if (isFull && !call.call.isAnswer) return false;
    this.#calls.push(call);
    this.#callBytes += sizeOf(call);
    return true;
  }

  /** Forgets appends that begin where the next one does, or later. */
  #replaceFrom(prevIndex: LogIndex): void {
    if (prevIndex > this.#lastPrevIndex) return;
    this.#lastPrevIndex = -1;
    const kept: Message[] = [];
    for (const message of this.#waiting) {
      if (message.kind !== "append") kept.push(message);
      else if (message.prevIndex < prevIndex) {
        kept.push(message);
        this.#lastPrevIndex = message.prevIndex;
      } else this.#bytes -= sizeOf(message);
    }
    this.#waiting = kept;
  }

  /** What to send next, or undefined when nothing waits. */
  next(): Packet | undefined {
    const calls = this.#takeCalls();
    const piece = this.#pieces?.next();
    if (piece !== undefined && !piece.done) {
      return { ...emptyPacket(), payload: piece.value, calls };
    }
    this.#pieces = undefined;
    const messages = this.#takeMessages();
    if (messages.length + calls.length === 0) return undefined;
    return { ...emptyPacket(), messages, calls };
  }

  #takeCalls(): SmallCall[] {
    const calls: SmallCall[] = [];
    let bytes = 0;
    for (const message of this.#calls) {
      bytes += sizeOf(message);
      if (calls.length > 0 && bytes > PACKET_BYTES) break;
      calls.push(message.call);
      this.#callBytes -= sizeOf(message);
    }
    this.#calls.splice(0, calls.length);
    return calls;
  }

  #takeMessages(): WireMessage[] {
    const messages: WireMessage[] = [];
    let bytes = 0;
    for (;;) {
      const message = this.#waiting[0];
      if (message === undefined) break;
      const size = sizeOf(message);
      const isLarge = isDetached(message);
      if (bytes > 0 && !isLarge && bytes + size > PACKET_BYTES) break;
      this.#waiting.shift();
      this.#bytes -= size;
      bytes += size;
      messages.push(toWire(message));
      if (isLarge) {
        this.#pieces = cutPayloads(payloadsOf(message));
        break;
      }
    }
    return messages;
  }

  /** Forgets everything. @returns how many messages that were, one that was begun included. */
  clear(): number {
    const count = this.messages + (this.#pieces === undefined ? 0 : 1);
    this.#waiting = [];
    this.#bytes = 0;
    this.#calls = [];
    this.#callBytes = 0;
    this.#lastPrevIndex = -1;
    this.#pieces = undefined;
    return count;
  }
}

function sizeOf(message: Outgoing): number {
  if (message.kind === "call") {
    const { body, head } = message.call;
    return MESSAGE_OVERHEAD_BYTES + body.length + (head?.document.length ?? 0);
  }
  const entries = message.kind === "append" || message.kind === "propose"
    ? message.entries.length
    : 0;
  return payloadBytes(message) + (1 + entries) * MESSAGE_OVERHEAD_BYTES;
}

function payloadsOf(message: Message): Uint8Array[] {
  if (message.kind !== "append" && message.kind !== "propose") return [];
  return message.entries.map(({ payload }) => payload).filter((payload) => payload !== undefined);
}
