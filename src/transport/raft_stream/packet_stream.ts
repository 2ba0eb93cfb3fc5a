/**
 * One end of a Raft stream after its handshake: sends and receives packets. The side that has dialed
 * sends requests, and the other side responds on the same stream, so that TCP's acknowledgements
 * travel with the responses.
 *
 * Invariant: no message is delivered whose sender or recipient differs from the handshake's.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Clock } from "../../base/os/clock.ts";
import { type Hello, Packet, Report, type SmallCall } from "../generated/dust.ts";
import type { ByteStream } from "../grpc/byte_stream.ts";
import { identityOf } from "../handshake.ts";
import { WINDOW_BYTES } from "../limits.ts";
import type { RemoteIdentity } from "../peer_identity.ts";
import { decodeChecked, encodeChecked } from "./checked_codec.ts";
import { OutboundQueue, type Outgoing } from "./outbound_queue.ts";
import { type PacketContent, PacketReader } from "./packet_reader.ts";
import { PacketWriter, type TalkMessage } from "./packet_writer.ts";
import { DetachedPayloads } from "./payload_pieces.ts";
import { WireError } from "./wire_error.ts";

/** Takes what arrives on the streams with one peer. None of its methods may throw. */
export interface StreamReceiver {
  onMessage(message: TalkMessage): void;
  /** @throws {WireError} as the one exception. */
  onCall(call: SmallCall, stream: PacketStream): void;
  onReport(report: Report): void;
  readonly traffic: Traffic;
}

/** The packets and bytes of all streams with one peer. */
export interface Traffic {
  sentBytes: number;
  receivedPackets: number;
  receivedBytes: number;
  /** What has arrived on the bulk streams that the peer has dialed, including parts of packets. */
  inboundBulkBytes: number;
}

export interface PacketStreamOptions {
  readonly stream: ByteStream;
  /** The peer's. */
  readonly hello: Hello;
  readonly self: number;
  readonly queueBytesMax: number;
  readonly clock: Clock;
  readonly receiver: StreamReceiver;
  readonly onBug: (error: unknown) => void;
}

/** Packets are built one at a time, so all streams share the writer and its buffer. */
const WRITER = new PacketWriter();

/** More than an Ethernet frame holds, even a jumbo frame. */
const PADDING = new Uint8Array(9_000);

const RESOLVED = Promise.resolve();

export class PacketStream implements PacketContent {
  readonly remote: RemoteIdentity;
  readonly queue: OutboundQueue;
  sentPackets = 0;
  sentBytes = 0;
  readonly #options: PacketStreamOptions;
  readonly #reader = new PacketReader(this);
  #detached: DetachedPayloads | undefined;
  /** Bytes that the connection has not accepted yet. */
  #inFlightBytes = 0;
  #flushState: "idle" | "soon" | "later" | "running" = "idle";
  #ping: { readonly number: number; readonly onPong: () => void } | undefined;
  #pingNumber = 0;
  /** When the peer last sent data or accepted a large packet. */
  #aliveMs: number;
  #isOpen = true;

  constructor(options: PacketStreamOptions) {
    this.#options = options;
    this.remote = identityOf(options.hello);
    this.queue = new OutboundQueue(options.queueBytesMax);
    this.#aliveMs = options.clock.monotonicMs();
  }

  /** The time since the peer last showed that it is alive. */
  get silentMs(): number {
    return this.#options.clock.monotonicMs() - this.#aliveMs;
  }

  /** After a pause of this node itself, silence says nothing about the peer. */
  resetIdleTimer(): void {
    this.#aliveMs = this.#options.clock.monotonicMs();
  }

  /**
   * Queues a message. Those of one task share a packet; with `mayWait`, those of the whole turn of
   * the event loop.
   * @returns false if it was dropped, because the stream has ended or the queue is full.
   */
  send(message: Outgoing, mayWait = false): boolean {
    if (!this.#isOpen || !this.queue.push(message)) return false;
    if (mayWait && this.#flushState === "idle") {
      this.#flushState = "later";
      this.#options.clock.atEndOfTurn(this.#flush);
    } else if (!mayWait && this.#flushState !== "soon" && this.#flushState !== "running") {
      this.#flushState = "soon";
      RESOLVED.then(this.#flush, this.#options.onBug);
    }
    return true;
  }

  /** Does nothing while an earlier ping is unanswered, unless `replaces`. */
  ping(
    onPong: () => void,
    { replaces, isPadded }: { readonly replaces: boolean; readonly isPadded?: boolean },
  ): void {
    if (this.#ping !== undefined && !replaces) return;
    this.#addPing(onPong);
    if (isPadded === true) WRITER.addBytes("padding", PADDING);
    this.#write();
  }

  #addPing(onPong: () => void): void {
    this.#ping = { number: ++this.#pingNumber, onPong };
    WRITER.addNumber("ping", this.#pingNumber);
  }

  /**
   * Bypasses the queue, because the receiver measures the report's time in transit. With `onPong`, the
   * packet is also a `ping`.
   */
  sendReport(report: Report, onPong?: () => void): void {
    if (this.#inFlightBytes >= WINDOW_BYTES) return;
    WRITER.addBytes("report", Report.encode(report).finish());
    if (onPong !== undefined && this.#ping === undefined) this.#addPing(onPong);
    this.#write();
  }

  /** Handles a packet. @throws {WireError} */
  receive(bytes: Uint8Array): void {
    const { traffic } = this.#options.receiver;
    traffic.receivedPackets += 1;
    traffic.receivedBytes += bytes.length;
    this.resetIdleTimer();
    this.#reader.read(bytes);
  }

  /** Call when the stream has ended. @returns the number of queued messages that are lost. */
  end(): number {
    this.#isOpen = false;
    return this.queue.clear();
  }

  onMessage(message: TalkMessage, detached: readonly Uint8Array[] | undefined): void {
    if (this.#detached !== undefined) throw new WireError("Message interrupts a detached payload");
    if (message.from !== this.remote.nodeId || message.to !== this.#options.self) {
      throw new WireError(`Message from ${message.from} to ${message.to} is on the wrong stream`);
    }
    if (detached === undefined) this.#options.receiver.onMessage(message);
    else this.#detached = new DetachedPayloads(message, detached);
  }

  onPayload(piece: Uint8Array): void {
    const detached = this.#detached;
    if (detached === undefined) throw new WireError("Received an unannounced payload");
    detached.add(piece);
    if (!detached.isComplete) return;
    this.#detached = undefined;
    this.#options.receiver.onMessage(detached.message);
  }

  onCall(call: SmallCall): void {
    this.#options.receiver.onCall(call, this);
  }

  onReport(report: Report): void {
    this.#options.receiver.onReport(report);
  }

  onPingAndPong(ping: number, pong: number): void {
    if (ping !== 0) {
      WRITER.addNumber("pong", ping);
      this.#write();
    }
    if (pong === 0 || pong !== this.#ping?.number) return;
    const { onPong } = this.#ping;
    this.#ping = undefined;
    onPong();
  }

  readonly #flush = (): void => {
    if (this.#flushState === "running") return;
    this.#flushState = "running";
    while (this.#inFlightBytes < WINDOW_BYTES) {
      this.queue.fill(WRITER);
      if (WRITER.isEmpty) break;
      this.#write();
    }
    this.#flushState = "idle";
  };

  #write(): void {
    const bytes = WRITER.finish();
    const size = bytes.length;
    this.#inFlightBytes += size;
    this.sentPackets += 1;
    this.sentBytes += size;
    this.#options.receiver.traffic.sentBytes += size;
    this.#options.stream.write(bytes, () => {
      this.#inFlightBytes -= size;
      // Progress on bulk data shows that the peer is alive, even while pings queue behind it.
      if (size >= WINDOW_BYTES / 8) this.resetIdleTimer();
      if (this.#flushState === "idle") this.#flush();
    });
  }
}

/** The first packet in each direction. */
export function encodeHello(hello: Hello): Uint8Array {
  const rest = { messages: [], payload: new Uint8Array(0), calls: [], ping: 0, pong: 0 };
  return encodeChecked(Packet, { hello, ...rest, report: undefined, checksum: 0 });
}

/** @throws {WireError} */
export function decodeHello(bytes: Uint8Array): Hello {
  const { hello } = decodeChecked(Packet, bytes);
  if (hello === undefined) throw new WireError("Stream does not start with a hello");
  return hello;
}

/** Whether an error is caused by the peer's input, and so only closes the stream. */
export function isPeersFault(error: unknown): error is Error {
  return error instanceof WireError || error instanceof OperatingError;
}
