/**
 * The state of this node's link to one peer: the two outbound streams, the inbound streams, which
 * process of the peer was last seen alive, and any evidence that it has exited (dead-leader
 * detection, E2).
 *
 * Invariant: messages are accepted from at most one process of the peer at a time, so two processes
 * with the same identity are never counted twice.
 */
import { runInBackground } from "../base/async/background.ts";
import type { NodeId } from "../base/names/ids.ts";
import { isSameIdentity } from "../command/member_table.ts";
import type { ProgressReport } from "../node/ports/peers.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Entropy } from "../base/os/entropy.ts";
import type { Message } from "../raft/message.ts";
import type { DialedStream, StreamEnd, StreamEvents } from "./grpc/byte_stream.ts";
import type { Hello, SmallCall } from "./generated/dust.ts";
import { identityOf, makeHello, refusalOf, type StreamName } from "./handshake.ts";
import type { InboundStream } from "./raft_stream/inbound_stream.ts";
import type { PacketStream, StreamReceiver, Traffic } from "./raft_stream/packet_stream.ts";
import type { TalkMessage } from "./raft_stream/packet_writer.ts";
import { StreamCalls } from "./rpc/stream_calls.ts";
import {
  BULK_PING_COUNT,
  BULK_QUEUE_BYTES_MAX,
  CHALLENGE_TIMEOUT_MS,
  CONTROL_QUEUE_BYTES_MAX,
  DUPLICATE_ALARM_INTERVAL_MS,
  type LinkTimeouts,
  LOOPBACK_PROBE_MS,
  PING_INTERVAL_MS,
} from "./limits.ts";
import { OutboundStream } from "./raft_stream/outbound_stream.ts";
import type { Outgoing } from "./raft_stream/outbound_queue.ts";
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
  readonly onClusterLevel?: (level: number) => void;
  readonly dial: (address: string, events: StreamEvents) => DialedStream;
  readonly probe: Probe;
  readonly isLoopback?: ((address: string) => boolean) | undefined;
  readonly timeouts: LinkTimeouts;
}

/** The link to one peer. */
export class PeerLink implements StreamReceiver {
  readonly traffic: Traffic = {
    sentBytes: 0,
    receivedPackets: 0,
    receivedBytes: 0,
    inboundBulkBytes: 0,
  };
  readonly calls: StreamCalls;
  readonly nodeId: NodeId;
  readonly incarnation: Uint8Array;
  readonly #options: PeerLinkOptions;
  readonly #outbound: Readonly<Record<StreamName, OutboundStream>>;
  readonly #inbound = new Set<InboundStream>();
  /** The newest inbound streams, on which responses return if the peer takes them there. */
  readonly #returning: Partial<Record<StreamName, PacketStream | undefined>> = {};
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
  #isAwaitingListener = false;
  /** Set until the outbound streams are dialed again. They take no more calls meanwhile. */
  #isRenewing = false;
  /** When they were dialed again, unless the control stream has failed since. */
  #renewedMs = -Infinity;
  #roundTripMs: number | undefined;
  #sinceBulkPing = { reports: 0, intervals: 0 };
  #name: string | undefined;
  #version: string | undefined;
  #fingerprint: string | undefined;
  #featureLevel: number | undefined;
  #memoryBytes: number | undefined;
  #extensions: string | undefined;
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
    const { clock, entropy, probe, services, timeouts } = options;
    this.#evidence = new PeerDeathDetector({ clock, probe, onBug: services.onBug });
    this.calls = new StreamCalls({
      clock,
      entropy,
      services,
      stream: () => this.#callStream,
      onSent: () => this.#count(this.#sent, "call"),
    });
    this.#outbound = {
      control: this.#makeStream("control", CONTROL_QUEUE_BYTES_MAX, timeouts.controlSilenceMs),
      bulk: this.#makeStream("bulk", BULK_QUEUE_BYTES_MAX, timeouts.bulkSilenceMs),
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

  /** The time since the peer last answered on the control stream; Infinity while that is down, unless for a renewal. */
  get silentMs(): number {
    return this.#outbound.control.packets?.silentMs ??
      this.#options.clock.monotonicMs() - this.#renewedMs;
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
      ...this.traffic,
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
  send(message: TalkMessage): void {
    if (this.#streamFor(message)?.send(message) === true) this.#count(this.#sent, message.kind);
    else this.#onDropped(1);
  }

  /**
   * Messages with payloads stay in order on the bulk stream. All others must never wait behind them
   * (N1), and do not on its way back.
   */
  #streamFor({ kind }: TalkMessage): PacketStream | undefined {
    const { control, bulk } = this.#outbound;
    switch (kind) {
      case "append":
      case "propose":
        return bulk.packets;
      case "append_response":
        return this.#returning.bulk ?? control.packets;
      case "heartbeat_response":
      case "read_index_response":
        return this.#returning.control ?? control.packets;
      default:
        return control.packets;
    }
  }

  get #callStream(): PacketStream | undefined {
    return this.#isRenewing ? undefined : this.#outbound.bulk.packets;
  }

  #count(
    counts: Partial<Record<Outgoing["kind"] | "snapshot", number>>,
    kind: Outgoing["kind"] | "snapshot",
  ): void {
    counts[kind] = (counts[kind] ?? 0) + 1;
  }

  /** Sends pings and closes silent streams. Called once a second. */
  keepAlive(): void {
    this.calls.expire();
    if (this.#isRenewing && this.calls.isIdle) this.#dialAgain();
    const { control, bulk } = this.#outbound;
    control.keepAlive();
    const count = Math.max(this.#sinceBulkPing.reports, ++this.#sinceBulkPing.intervals);
    if (count >= BULK_PING_COUNT || bulk.isSuspect) {
      this.#sinceBulkPing = { reports: 0, intervals: 0 };
      bulk.keepAlive();
    }
    for (const stream of [...this.#inbound]) {
      if (stream.silentMs > this.#options.timeouts.bulkSilenceMs) {
        stream.close("closed", "Stream timed out: no data received");
      }
    }
  }

  /** Dials again with the current certificates, as soon as that fails no call. */
  renew(): void {
    this.#isRenewing = true;
  }

  #dialAgain(): void {
    const { control, bulk } = this.#outbound;
    const wasUp = control.isUp;
    this.#isRenewing = false;
    for (const lane of [bulk, control]) {
      lane.redial("The certificates have changed");
      lane.dialNow();
    }
    if (wasUp) this.#renewedMs = this.#options.clock.monotonicMs();
  }

  /** Resets the idle timers after this node itself was paused. */
  resetIdleTimer(): void {
    for (const { packets } of [...Object.values(this.#outbound), ...this.#inbound]) {
      packets?.resetIdleTimer();
    }
  }

  /**
   * Accepts an inbound stream whose hello has been validated. Returns "busy" if another process
   * with the peer's identity is connected, and challenges that process to prove it is alive.
   */
  admit(hello: Hello, stream: InboundStream): "admitted" | "busy" {
    const from = identityOf(hello);
    if (this.#hasDuplicateProcess(from)) return "busy";
    this.#inbound.add(stream);
    // Deferred, because the stream completes its handshake when this call returns.
    queueMicrotask(() => this.#chooseReturning());
    this.#onAlive(from);
    for (const lane of Object.values(this.#outbound)) lane.dialNow();
    return "admitted";
  }

  /** Handles a Raft message from the peer. */
  onMessage(message: Message): void {
    this.#count(this.#received, message.kind);
    this.#options.services.receive(message);
  }

  sendReport(report: ProgressReport): void {
    this.#sinceBulkPing.reports += 1;
    this.#outbound.control.sendReport(report);
  }

  onReport(report: ProgressReport): void {
    if (report.isLinkStalled) this.#outbound.bulk.isSuspect = true;
    this.#options.services.onReport(this.nodeId, report, this.traffic.inboundBulkBytes);
  }

  /** Handles a request or a response from the peer. */
  onCall(call: SmallCall, stream: PacketStream): void {
    this.#count(this.#received, "call");
    this.calls.take(call, stream);
  }

  #failCalls(text: string): void {
    this.calls.fail(text, [this.#outbound.bulk, ...this.#inbound].map(({ packets }) => packets));
  }

  #chooseReturning(): void {
    const streams = [...this.#inbound].filter(({ packets }) => packets !== undefined);
    this.#returning.bulk = streams.findLast(({ isBulk }) => isBulk)?.packets;
    this.#returning.control = streams.findLast(({ isBulk }) => !isBulk)?.packets;
  }

  /** Handles the end of an inbound stream. */
  onInboundEnd(stream: InboundStream, end: StreamEnd): void {
    this.#challenged.delete(stream);
    if (!this.#inbound.delete(stream)) return;
    this.#chooseReturning();
    this.#failCalls(end.text);
    if (end.kind !== "closed") this.#maybeProbe();
  }

  /** Closes the link, because the peer is no longer a member or this node is shutting down. */
  close(reason: { readonly kind: "refused" | "closed"; readonly text: string }): void {
    this.#isClosed = true;
    this.#evidence.cancel();
    this.calls.fail(reason.text);
    for (const lane of Object.values(this.#outbound)) lane.close();
    for (const stream of [...this.#inbound]) stream.close(reason.kind, reason.text);
  }

  #makeStream(lane: StreamName, queueBytesMax: number, silenceMsMax: number): OutboundStream {
    const { clock, entropy, identity, dial, services, timeouts } = this.#options;
    return new OutboundStream({
      clock,
      entropy,
      queueBytesMax,
      handshakeMsMax: timeouts.handshakeMs,
      silenceMsMax,
      dial: (events) => dial(this.#address, events),
      hello: () => makeHello(identity(), { to: this, lane }),
      checkHello: (hello) => this.#checkHello(hello),
      receiver: this,
      onUp: () => {
        this.#lastError = undefined;
      },
      onDown: (end, was) => {
        if (lane === "control") this.#renewedMs = -Infinity;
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
    if (!this.#isAwaitingListener && this.#options.isLoopback?.(this.#address) === true) {
      runInBackground(this.#awaitListener(), this.#options.services.onBug);
    }
    if (!up) return;
    this.#failCalls(end.text);
    this.#scheduleUnreachable();
    if (end.kind !== "closed") this.#maybeProbe();
  }

  /**
   * Called when this node has given up on its control stream. The other connections have suffered
   * the same outage, and TCP would retry them ever more rarely: after the network heals, they would
   * hold up new messages for seconds, and then deliver requests that their senders have abandoned.
   */
  #dropOtherStreams(text: string): void {
    const { controlSilenceMs } = this.#options.timeouts;
    if (this.#outbound.bulk.isUp) this.#outbound.bulk.redial(text);
    for (const stream of [...this.#inbound]) {
      if (stream.silentMs > controlSilenceMs - PING_INTERVAL_MS) stream.close("closed", text);
    }
  }

  /** Records that a process of the peer has completed a handshake. */
  #onAlive(from: RemoteIdentity): void {
    const nonce = from.bootNonce.toHex();
    const { services } = this.#options;
    this.#evidence.cancel();
    this.#name = from.name;
    this.#version = from.version;
    this.#fingerprint = from.build.fingerprint;
    this.#featureLevel = from.featureLevel;
    this.#options.onClusterLevel?.(from.announcedLevel ?? 0);
    this.#memoryBytes = from.memoryBytes;
    this.#extensions = from.extensions;
    const before = this.#bootNonce;
    this.#bootNonce = nonce;
    for (const lane of Object.values(this.#outbound)) {
      const remote = lane.packets?.remote.bootNonce ?? from.bootNonce;
      if (!isSameIdentity(remote, from.bootNonce)) lane.redial("The peer has restarted");
    }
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
    const duplicates = [...this.#inbound].filter(({ packets }) =>
      packets !== undefined && !isSameIdentity(packets.remote.bootNonce, from.bootNonce)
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
      duplicate.packets?.ping(() => {
        timer.cancel();
        this.#challenged.delete(duplicate);
        this.#onDuplicate();
      }, { replaces: true });
    }
    return duplicates.length > 0;
  }

  #onDuplicate(): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs < this.#duplicateReportedMs + DUPLICATE_ALARM_INTERVAL_MS) return;
    this.#duplicateReportedMs = nowMs;
    this.#options.services.onDuplicate(this.nodeId);
  }

  /**
   * Dials as soon as a process listens at the peer's address again. An empty node there then hears of
   * this cluster before it serves one of its own (M7). A refused connection on loopback costs little.
   */
  async #awaitListener(): Promise<void> {
    const { clock, probe } = this.#options;
    const address = this.#address;
    const isWanted = (): boolean => !this.#isClosed && address === this.#address;
    this.#isAwaitingListener = true;
    let refusedCount = 0;
    for (; isWanted() && await probe(address) === "refused"; refusedCount++) {
      await clock.sleep(LOOPBACK_PROBE_MS);
    }
    this.#isAwaitingListener = false;
    if (refusedCount > 0 && isWanted()) this.#outbound.control.dialNow();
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
