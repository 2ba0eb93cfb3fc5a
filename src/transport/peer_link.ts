/**
 * The state of this node's link to one peer: the two outbound streams, the inbound streams, which
 * process of the peer was last seen alive, and any evidence that it has exited (dead-leader
 * detection, E2).
 *
 * Invariant: messages are accepted from at most one process of the peer at a time, so two processes
 * with the same identity are never counted twice.
 */
import type { NodeId } from "../base/ids.ts";
import { isSameIdentity } from "../command/member_table.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import type { Message } from "../raft/message.ts";
import type { StreamEnd, StreamEvents } from "./grpc/byte_stream.ts";
import { fingerprintOf } from "./fingerprint.ts";
import type { Hello, SmallCall } from "./generated/dust.ts";
import { identityOf, makeHello, refusalOf, type StreamName } from "./handshake.ts";
import type { InboundStream } from "./raft_stream/inbound_stream.ts";
import { StreamCalls } from "./rpc/stream_calls.ts";
import {
  BULK_QUEUE_BYTES_MAX,
  BULK_SILENCE_MS_MAX,
  CHALLENGE_TIMEOUT_MS,
  CONTROL_QUEUE_BYTES_MAX,
  CONTROL_SILENCE_MS_MAX,
  DUPLICATE_ALARM_INTERVAL_MS,
  PING_INTERVAL_MS,
} from "./limits.ts";
import { type DialedStream, OutboundStream } from "./raft_stream/outbound_stream.ts";
import type { Outgoing } from "./raft_stream/outbound_queue.ts";
import type { ForwardRequest, ForwardResponse } from "./rpc/peer_calls.ts";
import type { LocalIdentity, Peer, RemoteIdentity } from "./peer_identity.ts";
import type { PeerServices } from "./peer_services.ts";
import type { PeerStatus } from "./peer_status.ts";
import { PeerDeathDetector, type Probe } from "./peer_death_detector.ts";

/** The dependencies of a link. */
export interface PeerLinkOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly services: PeerServices;
  readonly identity: () => LocalIdentity;
  readonly dial: (address: string, events: StreamEvents) => DialedStream;
  readonly probe: Probe;
}

/** The link to one peer. */
export class PeerLink {
  readonly nodeId: NodeId;
  readonly incarnation: Uint8Array;
  readonly #options: PeerLinkOptions;
  readonly #outbound: Readonly<Record<StreamName, OutboundStream>>;
  readonly #inbound = new Set<InboundStream>();
  /** Inbound streams with an unanswered liveness challenge. */
  readonly #challenged = new WeakSet<InboundStream>();
  #duplicateReportedMs = -Infinity;
  readonly #evidence: PeerDeathDetector;
  /** The address in the membership. `#address` is the one that the peer last advertised. */
  #memberAddress: string;
  #address: string;
  /** Boot nonce of the process last seen alive, in hex. */
  #bootNonce: string | undefined;
  /** Boot nonce of the process that was reported dead. */
  #goneNonce: string | undefined;
  #isUnreachableScheduled = false;
  #isClosed = false;
  #roundTripMs: number | undefined;
  #name: string | undefined;
  #version: string | undefined;
  #fingerprint: string | undefined;
  #featureLevel: number | undefined;
  #memoryBytes: number | undefined;
  #extensions: string | undefined;
  readonly #calls: StreamCalls;
  #receivedPackets = 0;
  #receivedBytes = 0;
  #dropped = 0;
  #lastError: string | undefined;
  readonly #sent: Partial<Record<Outgoing["kind"], number>> = {};
  readonly #received: Partial<Record<Outgoing["kind"], number>> = {};

  constructor(peer: Peer, options: PeerLinkOptions) {
    this.nodeId = peer.nodeId;
    this.incarnation = peer.incarnation;
    this.#memberAddress = peer.address;
    this.#address = peer.address;
    this.#options = options;
    const { clock, entropy, probe, services } = options;
    this.#evidence = new PeerDeathDetector({ clock, probe, onBug: services.onBug });
    this.#calls = new StreamCalls({
      clock,
      entropy,
      services,
      send: (call) => this.#send({ kind: "call", call }),
    });
    this.#outbound = {
      control: this.#makeStream("control", CONTROL_QUEUE_BYTES_MAX, CONTROL_SILENCE_MS_MAX),
      bulk: this.#makeStream("bulk", BULK_QUEUE_BYTES_MAX, BULK_SILENCE_MS_MAX),
    };
  }

  /** The address that is dialed. */
  get address(): string {
    return this.#address;
  }

  /** The name that the peer last reported; undefined before the first handshake. */
  get name(): string | undefined {
    return this.#name;
  }

  /** The time since the peer last answered on the control stream; Infinity while that is down. */
  get silentMs(): number {
    return this.#outbound.control.silentMs;
  }

  get status(): PeerStatus {
    return {
      nodeId: this.nodeId,
      address: this.#address,
      control: this.#outbound.control.status,
      bulk: this.#outbound.bulk.status,
      roundTripMs: this.#roundTripMs,
      version: this.#version,
      fingerprint: this.#fingerprint,
      featureLevel: this.#featureLevel,
      memoryBytes: this.#memoryBytes,
      extensions: this.#extensions,
      sentMessages: { ...this.#sent },
      receivedMessages: { ...this.#received },
      sentBytes: this.#outbound.control.status.sentBytes + this.#outbound.bulk.status.sentBytes,
      receivedPackets: this.#receivedPackets,
      receivedBytes: this.#receivedBytes,
      droppedMessages: this.#dropped,
      lastError: this.#lastError,
    };
  }

  /** Starts dialing. Call once. */
  start(): void {
    this.#outbound.control.start();
    this.#outbound.bulk.start();
  }

  /**
   * Sets the address from the membership. An address that the peer has advertised since takes
   * precedence until the membership's address changes.
   */
  setMemberAddress(address: string): void {
    if (address === this.#memberAddress) return;
    this.#memberAddress = address;
    this.#moveTo(address);
  }

  /**
   * Learns the peer's address from outside this link's streams. This is needed when all nodes have
   * changed addresses at once.
   */
  learnAddress({ incarnation, raftAddress }: Pick<Hello, "incarnation" | "raftAddress">): void {
    const isDown = this.#inbound.size === 0 && !this.#outbound.control.isUp &&
      !this.#outbound.bulk.isUp;
    const isNewAddress = raftAddress !== "" && raftAddress !== this.#address;
    if (isDown && isNewAddress && isSameIdentity(incarnation, this.incarnation)) {
      this.#moveTo(raftAddress);
    }
  }

  /** Sends a message, or drops it and reports the peer unreachable. */
  send(message: Message): void {
    if (!this.#send(message)) this.#onDropped(1);
  }

  /** Sends a request over the Raft streams. Returns undefined if they are down or full. */
  ask(
    request: ForwardRequest,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<ForwardResponse> | undefined {
    const canReceiveResponse = this.#inbound.size >= Object.keys(this.#outbound).length;
    return canReceiveResponse ? this.#calls.ask(request, options) : undefined;
  }

  #send(message: Outgoing): boolean {
    const lane = isBulk(message) ? this.#outbound.bulk : this.#outbound.control;
    const isQueued = lane.send(message);
    if (isQueued) this.#sent[message.kind] = (this.#sent[message.kind] ?? 0) + 1;
    return isQueued;
  }

  /** Sends pings and closes silent streams. Called once a second. */
  keepAlive(): void {
    for (const lane of Object.values(this.#outbound)) lane.keepAlive();
    for (const stream of [...this.#inbound]) {
      if (stream.silentMs > BULK_SILENCE_MS_MAX) {
        stream.close("closed", "Stream timed out: no data received");
      }
    }
  }

  /** Resets the idle timers after this node itself was paused. */
  resetIdleTimer(): void {
    for (const lane of Object.values(this.#outbound)) lane.resetIdleTimer();
    for (const stream of this.#inbound) stream.resetIdleTimer();
  }

  /**
   * Accepts an inbound stream whose hello has been validated. Returns "busy" if another process
   * with the peer's identity is connected, and challenges that process to prove it is alive.
   */
  admit(hello: Hello, stream: InboundStream): "admitted" | "busy" {
    const from = identityOf(hello);
    if (this.#hasDuplicateProcess(from)) return "busy";
    this.#inbound.add(stream);
    this.#onAlive(from);
    for (const lane of Object.values(this.#outbound)) lane.dialNow();
    return "admitted";
  }

  /** Handles a Raft message from the peer. */
  onMessage(message: Message): void {
    this.#received[message.kind] = (this.#received[message.kind] ?? 0) + 1;
    this.#options.services.receive(message);
  }

  /** Handles a request or a response from the peer. */
  onCall(call: SmallCall, from: RemoteIdentity): void {
    this.#received.call = (this.#received.call ?? 0) + 1;
    this.#calls.take(call, from);
  }

  onReceived(bytes: number): void {
    this.#receivedPackets += 1;
    this.#receivedBytes += bytes;
  }

  /** Handles the end of an inbound stream. */
  onInboundEnd(stream: InboundStream, end: StreamEnd): void {
    this.#challenged.delete(stream);
    if (!this.#inbound.delete(stream)) return;
    this.#calls.fail(end.text);
    if (end.kind !== "closed") this.#maybeProbe();
  }

  /** Closes the link, because the peer is no longer a member or this node is shutting down. */
  close(reason: { readonly kind: "refused" | "closed"; readonly text: string }): void {
    this.#isClosed = true;
    this.#evidence.cancel();
    this.#calls.fail(reason.text);
    for (const lane of Object.values(this.#outbound)) lane.close();
    for (const stream of [...this.#inbound]) stream.close(reason.kind, reason.text);
  }

  #makeStream(lane: StreamName, queueBytesMax: number, silenceMsMax: number): OutboundStream {
    const { clock, entropy, identity, dial, services } = this.#options;
    return new OutboundStream({
      clock,
      entropy,
      queueBytesMax,
      silenceMsMax,
      dial: (events) => dial(this.#address, events),
      hello: () => makeHello(identity(), { to: this, lane }),
      checkHello: (hello) => this.#checkHello(hello),
      onUp: () => {
        this.#lastError = undefined;
        if (lane === "bulk") this.#calls.resume();
      },
      onDown: (end, was) => {
        this.#onDown(end, was);
        if (lane === "control" && was.up && end.kind === "closed") this.#dropOtherStreams(end.text);
      },
      onRoundTrip: (elapsedMs) => {
        if (lane === "control") this.#roundTripMs = elapsedMs;
      },
      onDropped: (count) => this.#onDropped(count),
      onBug: services.onBug,
    });
  }

  #checkHello(hello: Hello): string | undefined {
    const refusal = refusalOf(hello, { local: this.#options.identity(), expected: this });
    if (refusal !== undefined) return refusal;
    const from = identityOf(hello);
    if (this.#hasDuplicateProcess(from)) {
      return "Another process with the peer's identity is connected to this node";
    }
    this.#onAlive(from);
    return undefined;
  }

  #onDown(end: StreamEnd, { up }: { readonly up: boolean }): void {
    if (this.#isClosed) return;
    this.#lastError = end.text;
    if (end.kind === "refused") this.#options.services.onRefused(this.nodeId, end.text);
    if (!up) return;
    this.#calls.fail(end.text);
    this.#scheduleUnreachable();
    if (end.kind !== "closed") this.#maybeProbe();
  }

  /**
   * Called when this node has given up on its control stream. The other connections have suffered
   * the same outage, and TCP would retry them ever more rarely: after the network heals, they would
   * hold up new messages for seconds, and then deliver requests that their senders have abandoned.
   */
  #dropOtherStreams(text: string): void {
    if (this.#outbound.bulk.isUp) this.#outbound.bulk.redial(text);
    for (const stream of [...this.#inbound]) {
      if (stream.silentMs > CONTROL_SILENCE_MS_MAX - PING_INTERVAL_MS) stream.close("closed", text);
    }
  }

  /** Records that a process of the peer has completed a handshake. */
  #onAlive(from: RemoteIdentity): void {
    const nonce = from.bootNonce.toHex();
    const { services } = this.#options;
    this.#evidence.cancel();
    this.#name = from.name;
    this.#version = from.version;
    this.#fingerprint = fingerprintOf(from);
    this.#featureLevel = from.featureLevel;
    this.#memoryBytes = from.memoryBytes;
    this.#extensions = from.extensions;
    const before = this.#bootNonce;
    this.#bootNonce = nonce;
    if (before !== undefined && before !== nonce && this.#goneNonce !== before) {
      services.onLeaderGone(this.nodeId, before);
    }
    if (this.#goneNonce !== undefined) services.onLeaderBack(this.nodeId, nonce);
    this.#goneNonce = undefined;
    if (from.raftAddress !== "" && from.raftAddress !== this.#address) {
      this.#moveTo(from.raftAddress);
    }
  }

  #moveTo(address: string): void {
    this.#address = address;
    for (const lane of Object.values(this.#outbound)) {
      // Deferred, because this may run inside one of the stream's own event handlers.
      queueMicrotask(() => lane.redial(`The peer moved to ${address}`));
    }
  }

  /**
   * Returns whether another process with the peer's identity has open streams, and challenges that
   * process to prove it is alive.
   */
  #hasDuplicateProcess(from: RemoteIdentity): boolean {
    const duplicates = [...this.#inbound].filter((stream) =>
      stream.from !== undefined && !isSameIdentity(stream.from.bootNonce, from.bootNonce)
    );
    for (const duplicate of duplicates) {
      // Already challenged during an earlier attempt by the new process.
      if (this.#challenged.has(duplicate)) continue;
      this.#challenged.add(duplicate);
      const timer = this.#options.clock.startTimer(
        CHALLENGE_TIMEOUT_MS,
        () =>
          duplicate.close(
            "closed",
            "Another process has this identity, and this one did not answer a ping",
          ),
      );
      duplicate.challenge(() => {
        timer.cancel();
        this.#challenged.delete(duplicate);
        this.#onDuplicate();
      });
    }
    return duplicates.length > 0;
  }

  #onDuplicate(): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs < this.#duplicateReportedMs + DUPLICATE_ALARM_INTERVAL_MS) return;
    this.#duplicateReportedMs = nowMs;
    this.#options.services.onDuplicate(this.nodeId);
  }

  /** Starts probing the peer if all its streams have ended, to find out whether it has exited. */
  #maybeProbe(): void {
    const nonce = this.#bootNonce;
    const isDown = this.#inbound.size === 0 && !this.#outbound.control.isUp &&
      !this.#outbound.bulk.isUp;
    if (this.#isClosed || nonce === undefined || this.#goneNonce === nonce || !isDown) return;
    this.#evidence.begin(this.#address, () => {
      const isStillDown = this.#inbound.size === 0 && this.#bootNonce === nonce;
      if (!isStillDown || this.#isClosed) return;
      this.#goneNonce = nonce;
      this.#options.services.onLeaderGone(this.nodeId, nonce);
    });
  }

  #onDropped(count: number): void {
    this.#dropped += count;
    this.#scheduleUnreachable();
  }

  /**
   * Reports the peer unreachable: once for all messages lost in a turn, and never from within a
   * call by the Raft core.
   */
  #scheduleUnreachable(): void {
    if (this.#isUnreachableScheduled) return;
    this.#isUnreachableScheduled = true;
    queueMicrotask(() => {
      this.#isUnreachableScheduled = false;
      if (!this.#isClosed) this.#options.services.onUnreachable(this.nodeId);
    });
  }
}

/**
 * Messages with payloads stay in order on the bulk stream. All others must never wait behind them
 * (separate control and bulk connections, N1).
 */
function isBulk({ kind }: Outgoing): boolean {
  return kind === "append" || kind === "propose" || kind === "call";
}
