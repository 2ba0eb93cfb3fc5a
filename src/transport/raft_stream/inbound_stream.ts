/**
 * A Raft stream that another node opened: validates the hello, then delivers each message.
 *
 * Invariant: no message is delivered before the handshake completes, and none whose sender or
 * recipient differs from the handshake's.
 */
import { OperatingError } from "../../base/errors.ts";
import type { Clock } from "../../os/clock.ts";
import type { Message } from "../../raft/message.ts";
import type { ByteStream, StreamEnd, StreamEvents } from "../grpc/byte_stream.ts";
import { decodeChecked, encodeChecked } from "./checked_codec.ts";
import {
  type Hello,
  type Message as WireMessage,
  Packet,
  type SmallCall,
} from "../generated/dust.ts";
import { identityOf } from "../handshake.ts";
import { fromWire, WireError } from "./message_codec.ts";
import { emptyPacket } from "./outbound_queue.ts";
import { DetachedPayloads, hasDetached } from "./payload_pieces.ts";
import type { RemoteIdentity } from "../peer_identity.ts";

/** The dependencies and callbacks of an inbound stream. None of them may throw. */
export interface InboundOptions {
  readonly clock: Clock;
  /** Admits the stream and returns the hello to respond with, or returns why it is refused. */
  readonly admit: (hello: Hello, stream: InboundStream) => Admission;
  readonly onMessage: (message: Message, stream: InboundStream) => void;
  readonly onCall: (call: SmallCall, from: RemoteIdentity) => void;
  readonly onReceived: (bytes: number, stream: InboundStream) => void;
  /** Called when the stream has ended, after all its messages were delivered. */
  readonly onEnd: (end: StreamEnd, stream: InboundStream) => void;
  readonly onBug: (error: unknown) => void;
}

/** `refused` is permanent; `busy` is temporary. */
export type Admission =
  | { readonly kind: "admitted"; readonly answer: Hello }
  | { readonly kind: "refused" | "busy"; readonly text: string };

/** One stream from a peer. */
export class InboundStream {
  readonly #options: InboundOptions;
  readonly #stream: ByteStream;
  #from: RemoteIdentity | undefined;
  #self = 0;
  #detached: DetachedPayloads | undefined;
  #lastReceivedMs: number;
  #isOver = false;
  #challenge: { readonly number: number; readonly onAnswer: () => void } | undefined;
  #challenges = 0;

  constructor(stream: ByteStream, options: InboundOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#lastReceivedMs = options.clock.monotonicMs();
  }

  /** The sender; undefined until its hello has been accepted. */
  get from(): RemoteIdentity | undefined {
    return this.#from;
  }

  /** Milliseconds since the last packet. */
  get silentMs(): number {
    return this.#options.clock.monotonicMs() - this.#lastReceivedMs;
  }

  /** Resets `silentMs`: after a pause of this node itself, silence says nothing about the peer. */
  resetIdleTimer(): void {
    this.#lastReceivedMs = this.#options.clock.monotonicMs();
  }

  /** The handlers to attach to the byte stream. */
  get events(): StreamEvents {
    return {
      onBytes: (bytes) => this.#guard(() => this.#receive(bytes)),
      onHalfClose: () => this.#stream.finish(),
      onEnd: (end) => this.#end(end),
    };
  }

  /** Pings the peer's process to check that it is alive. Calls `onAnswer` on the pong. */
  challenge(onAnswer: () => void): void {
    this.#challenges += 1;
    this.#challenge = { number: this.#challenges, onAnswer };
    this.#write({ ...emptyPacket(), ping: this.#challenges });
  }

  /** Closes the stream and sends the reason to the peer. */
  close(kind: "refused" | "busy" | "closed", text: string): void {
    this.#stream.close({ kind, text });
    this.#end({ kind: "closed", text });
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isOver) return;
    const packet = decodeChecked(Packet, bytes);
    this.resetIdleTimer();
    if (this.#from === undefined) {
      this.#handleHello(packet.hello);
      return;
    }
    this.#options.onReceived(bytes.length, this);
    if (packet.ping !== 0) this.#write({ ...emptyPacket(), pong: packet.ping });
    if (this.#challenge !== undefined && packet.pong === this.#challenge.number) {
      const { onAnswer } = this.#challenge;
      this.#challenge = undefined;
      onAnswer();
    }
    if (packet.payload.length > 0) this.#addPayload(packet.payload);
    for (const message of packet.messages) this.#take(message);
    for (const call of packet.calls) this.#options.onCall(call, this.#from);
  }

  #handleHello(hello: Hello | undefined): void {
    if (hello === undefined) throw new WireError("Stream does not start with a hello");
    const admission = this.#options.admit(hello, this);
    if (admission.kind !== "admitted") {
      this.close(admission.kind, admission.text);
      return;
    }
    this.#from = identityOf(hello);
    this.#self = admission.answer.nodeId;
    this.#write({ ...emptyPacket(), hello: admission.answer });
  }

  #take(wire: WireMessage): void {
    if (this.#detached !== undefined) throw new WireError("Message interrupts a detached payload");
    if (hasDetached(wire)) {
      this.#detached = new DetachedPayloads(wire);
      return;
    }
    this.#deliver(fromWire(wire));
  }

  #addPayload(piece: Uint8Array): void {
    const detached = this.#detached;
    if (detached === undefined) throw new WireError("Received an unannounced payload");
    detached.add(piece);
    if (!detached.isComplete) return;
    this.#detached = undefined;
    this.#deliver(fromWire(detached.message, detached.payloads));
  }

  #deliver(message: Message): void {
    if (message.from !== this.#from?.nodeId || message.to !== this.#self) {
      throw new WireError(`Message from ${message.from} to ${message.to} is on the wrong stream`);
    }
    if (!isWhole(message)) throw new WireError(`Message is missing its content: ${message.kind}`);
    this.#options.onMessage(message, this);
  }

  #write(packet: Packet): void {
    this.#stream.write(encodeChecked(Packet, packet), () => undefined);
  }

  #end(end: StreamEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.onEnd(end, this);
  }

  /** Invalid input from the peer only closes the stream. Any other error is a bug. */
  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      if (error instanceof WireError || error instanceof OperatingError) {
        this.close("closed", error.message);
      } else {
        this.#options.onBug(error);
      }
    }
  }
}

/**
 * Entries must carry their payloads. Snapshots are not valid on this stream: they arrive with their
 * file (snapshot/snapshot_receiver.ts).
 */
function isWhole(message: Message): boolean {
  if (message.kind === "snapshot") return false;
  if (message.kind !== "append" && message.kind !== "propose") return true;
  return message.entries.every(({ payload }) => payload !== undefined);
}
