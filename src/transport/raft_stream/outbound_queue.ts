/**
 * The send queue of one stream. It keeps messages in order, is bounded by count and bytes, and
 * batches as many messages as fit into each packet. The payloads of a large append follow it, one
 * piece per packet.
 *
 * Invariant: `bytes` and `messages` count only what `next` has not started to emit. A message that
 * was started is finished before the next one.
 *
 * Calls have priority and a separate quota: a caller must neither wait behind the backlog of a slow
 * peer nor lose its response because that backlog fills the queue. Responses are always accepted,
 * because a partial response is useless and their number is bounded by the peer's requests.
 *
 * Queued appends are in ascending order. When the Raft core rewinds and sends from an earlier
 * entry, it resends everything after it, so the superseded appends are dropped. Otherwise a slow
 * peer would receive everything many times and never catch up.
 */
import type { LogIndex } from "../../base/names/ids.ts";
import type { Message } from "../../raft/message.ts";
import type { SmallCall } from "../generated/dust.ts";
import {
  DETACH_BYTES,
  MESSAGE_OVERHEAD_BYTES,
  PACKET_BYTES,
  QUEUE_MESSAGES_MAX,
} from "../limits.ts";
import { isDetached, type PacketWriter, payloadBytes, type TalkMessage } from "./packet_writer.ts";
import { splitPayloads } from "./payload_pieces.ts";

/** An RPC call that is multiplexed with Raft messages (rpc/stream_calls.ts). */
export interface CallMessage {
  readonly kind: "call";
  readonly call: SmallCall;
}

/** Anything that can be queued. */
export type Outgoing = TalkMessage | CallMessage;

export class OutboundQueue {
  readonly #bytesMax: number;
  #waiting: TalkMessage[] = [];
  #bytes = 0;
  #calls: CallMessage[] = [];
  #callBytes = 0;
  /** `prevIndex` of the last accepted append, whether or not it is still queued; -1 for none. */
  #lastPrevIndex = -1;
  #pieces: Iterator<Uint8Array> | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The number of queued messages and calls. */
  get messages(): number {
    return this.#waiting.length + this.#calls.length;
  }

  /** Their total size, including payloads. */
  get bytes(): number {
    return this.#bytes + this.#callBytes;
  }

  /**
   * Queues a message, or returns false if the queue is full. As in the Raft core's in-flight
   * window, the last message may exceed the byte limit.
   */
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
    if (this.hasTooManyCalls && !call.call.isAnswer) return false;
    this.#calls.push(call);
    this.#callBytes += sizeOf(call);
    return true;
  }

  /** Drops the queued appends that start at or after `prevIndex`. */
  #replaceFrom(prevIndex: LogIndex): void {
    if (prevIndex > this.#lastPrevIndex) return;
    this.#lastPrevIndex = -1;
    const kept: TalkMessage[] = [];
    for (const message of this.#waiting) {
      if (message.kind !== "append") kept.push(message);
      else if (message.prevIndex < prevIndex) {
        kept.push(message);
        this.#lastPrevIndex = message.prevIndex;
      } else this.#bytes -= sizeOf(message);
    }
    this.#waiting = kept;
  }

  /** Adds the content of the next packet to `packet`; nothing if the queue is empty. */
  fill(packet: PacketWriter): void {
    if (this.#calls.length > 0) this.#takeCalls(packet);
    const piece = this.#pieces?.next();
    if (piece !== undefined && !piece.done) return packet.addBytes("payload", piece.value);
    this.#pieces = undefined;
    this.#takeMessages(packet);
  }

  #takeCalls(packet: PacketWriter): void {
    let count = 0;
    let bytes = 0;
    for (const message of this.#calls) {
      const size = sizeOf(message);
      if (count > 0 && bytes + size > PACKET_BYTES) break;
      packet.addCall(message.call);
      count++;
      bytes += size;
    }
    this.#callBytes -= bytes;
    this.#calls = this.#calls.slice(count);
  }

  #takeMessages(packet: PacketWriter): void {
    let bytes = 0;
    for (let message = this.#waiting[0]; message !== undefined; message = this.#waiting[0]) {
      const size = sizeOf(message);
      const isLarge = size > DETACH_BYTES && isDetached(message);
      if (bytes > 0 && !isLarge && bytes + size > PACKET_BYTES) return;
      this.#waiting.shift();
      this.#bytes -= size;
      bytes += size;
      packet.addMessage(message);
      if (!isLarge) continue;
      this.#pieces = splitPayloads(payloadsOf(message));
      return;
    }
  }

  /** Whether further requests would be refused. */
  get hasTooManyCalls(): boolean {
    return this.#calls.length >= QUEUE_MESSAGES_MAX || this.#callBytes >= this.#bytesMax;
  }

  /** Empties the queue. @returns the number of messages dropped, including a partly sent one. */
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
