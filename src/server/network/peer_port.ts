/**
 * The process's port for traffic between nodes.
 *
 * A single node does not load gRPC, which costs 20 MB. It listens on a plain socket instead; the
 * first incoming connection is closed and triggers opening the real port. A node with peers opens
 * the real port at startup. Messages sent before that are dropped, as on a broken connection.
 */
import { type NodeId, nodeId } from "../../base/names/ids.ts";
import { keepRoomForReplication } from "../../base/os/deno_memory_budget.ts";
import { runInBackground } from "../../base/async/background.ts";
import { asError, FatalError, OperatingError } from "../../base/errors/errors.ts";
import type { MemberRow, MemberTable } from "../../command/member_table.ts";
import type { Config, PeerTlsConfig } from "../../config/config.ts";
import { isLoopback, parseAddress } from "../../config/address.ts";
import type { ForwardedWrite } from "../../node/requests/forwarding/forwarded_writes.ts";
import type { PeerTransport } from "../../node/member/peers.ts";
import type { ProgressReport } from "../../node/ports/peers.ts";
import type { StateExport } from "../../node/ports/snapshots.ts";
import type { WriteOutcome } from "../../node/loop/write/proposals.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { Message, SnapshotMessage } from "../../raft/message.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { PeerRequest, PeerResponses } from "../../transport/rpc/peer_calls.ts";
import type { LocalIdentity, RemoteIdentity } from "../../transport/peer_identity.ts";
import type { PeerNetwork } from "../../transport/peer_network.ts";
import type { PeerServices } from "../../transport/peer_services.ts";
import type { PeerStatus } from "../../transport/peer_status.ts";
import type { PeerTls } from "../../transport/tls/peer_tls.ts";

const CANNOT_OPEN = "Cannot open the peer port; other nodes cannot join for now";

export interface PeerPortOptions {
  readonly config: Config;
  readonly identity: LocalIdentity;
  /** Creates the handlers of incoming traffic, which call other nodes through this port. */
  readonly makeServices: (port: PeerPort) => PeerServices;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  /** The `Authorization` value with which this node joins a cluster (`--join-as`), if any. */
  readonly credentials: string | undefined;
}

/** One per process. */
export class PeerPort implements PeerTransport {
  readonly #options: PeerPortOptions;
  readonly #services: PeerServices;
  #identity: LocalIdentity;
  #network: PeerNetwork | undefined;
  /** That of `#network`. */
  #tls: PeerTls | undefined;
  #opening: Promise<PeerNetwork> | undefined;
  #placeholder: Deno.Listener | undefined;
  #table: MemberTable | undefined;
  #isClosed = false;
  #hasValidatedTlsFiles = false;

  constructor(options: PeerPortOptions) {
    this.#options = options;
    this.#identity = options.identity;
    this.#services = options.makeServices(this);
  }

  /** The highest feature level of the cluster that a member has announced; 0 for none. */
  get clusterLevel(): number {
    return this.#network?.clusterLevel ?? 0;
  }

  /** The identity that this node presents to peers. */
  get identity(): LocalIdentity {
    return this.#identity;
  }

  /** See `PeerPortOptions.credentials`. */
  get credentials(): string | undefined {
    return this.#options.credentials;
  }

  /** Whether `close` was called. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Opens the real port. Idempotent. @throws {OperatingError} `conflict` if it cannot listen. */
  open(): Promise<PeerNetwork> {
    this.#opening ??= this.#open();
    return this.#opening;
  }

  /**
   * Opens the port on the first connection. If the address is in use, only logs a warning.
   * @returns whether other nodes can connect.
   */
  openOnFirstConnection(): boolean {
    const { config, logger } = this.#options;
    const { listen } = config.raft;
    const refusal = insecureReason(config);
    if (refusal !== undefined) {
      logger.warn("Other nodes cannot join this node", { reason: refusal });
      return false;
    }
    try {
      this.#placeholder = Deno.listen({ hostname: listen.host, port: listen.port });
    } catch (error) {
      logger.warn("Other nodes cannot join this node: cannot listen on the peer port", {
        address: listen.text,
        error: asError(error),
      });
      return false;
    }
    const { onBug } = this.#services;
    runInBackground(this.#waitForFirstConnection(this.#placeholder), onBug);
    if (!this.#hasValidatedTlsFiles) runInBackground(this.#validateTlsFiles(), onBug);
    return true;
  }

  /** @returns whether the real port is open, after waiting for an attempt that has begun. */
  async untilOpened(): Promise<boolean> {
    // The caller of `open` reports a failure.
    await Promise.allSettled([this.#opening]);
    return this.#network !== undefined;
  }

  /** Called once, when this node becomes a member. */
  setMember(member: { readonly clusterId: Uint8Array; readonly nodeId: NodeId }): void {
    this.#identity = { ...this.#identity, ...member };
    this.#network?.setMember(member);
  }

  /** Updates the set of peers from the member table. */
  setMembers(table: MemberTable): void {
    this.#table = table;
    if (table.members.some(({ nodeId }) => nodeId !== this.#identity.nodeId)) {
      keepRoomForReplication();
    }
    const { nodeId: self } = this.#identity;
    this.#network?.setPeers({
      nextNodeId: table.nextNodeId,
      peers: table.members.filter(({ nodeId }) => nodeId !== self).map((row) => ({
        nodeId: row.nodeId as NodeId,
        incarnation: row.incarnation,
        address: row.raftAddress,
      })),
    });
  }

  send(message: Message): void {
    this.#network?.send(message);
  }

  sendReport(to: NodeId, report: ProgressReport): void {
    this.#network?.sendReport(to, report);
  }

  sendSnapshot(message: SnapshotMessage, file: StateExport): void {
    if (this.#network === undefined) {
      this.#services.onSnapshotReport(message.to, "failed", { wasAccepted: false });
    } else this.#network.sendSnapshot(message, file);
  }

  cancelSnapshot(to: NodeId): void {
    this.#network?.cancelSnapshot(to, "Snapshot canceled: the sender's database may have diverged");
  }

  /** Sends an RPC to another node. @throws {OperatingError} as `PeerNetwork.call` does. */
  async call<Kind extends PeerRequest["kind"]>(
    address: string,
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<PeerResponses[Kind]> {
    const network = await this.open();
    // The wire format takes an integer.
    const timeoutMs = Math.max(1, Math.ceil(options.timeoutMs));
    return await network.call<Kind>(address, request, { ...options, timeoutMs });
  }

  /** @see LeaderCalls.write */
  write(
    leader: NodeId,
    write: ForwardedWrite,
    timeoutMs: number,
  ): Promise<WriteOutcome> | undefined {
    return this.#network?.write(leader, write, timeoutMs);
  }

  /** The name and address that the member itself last reported, which may be newer than `row`. */
  labelsOf(row: MemberRow): Pick<MemberRow, "name" | "raftAddress"> {
    const { name = row.name, address = row.raftAddress } =
      this.#network?.labelsOf(nodeId(row.nodeId)) ?? {};
    return { name, raftAddress: address };
  }

  addressOf(row: MemberRow): string {
    return this.labelsOf(row).raftAddress;
  }

  /** Also works for a leader not yet in the local member table. Undefined if it was removed. */
  addressOfLeader(leader: NodeId): string | undefined {
    return this.#network?.labelsOf(leader)?.address;
  }

  /** Sets the status of the gRPC health service. Has no effect before the port is open. */
  setServing(state: { readonly isServing: boolean }): void {
    this.#network?.setServing(state);
  }

  /** Records the address that a member has reported. */
  learnPeerAddress(member: Pick<MemberRow, "nodeId" | "incarnation" | "raftAddress">): void {
    const { clusterId } = this.#identity;
    this.#network?.learnPeerAddress({ ...member, clusterId, nodeId: nodeId(member.nodeId) });
  }

  /**
   * Identifies the node at `address`. If it is a member that moved, it is dialed there from now on.
   */
  async identify(
    address: string,
    options: { readonly timeoutMs: number },
  ): Promise<RemoteIdentity> {
    const { identity } = await this.call<"identify">(address, { kind: "identify" }, options);
    this.#network?.learnPeerAddress(identity);
    return identity;
  }

  /** Whether the control connection to a member is up. */
  isConnected(member: NodeId): boolean {
    return this.silentMs(member) < Infinity;
  }

  /** The time since a member last answered on the control connection; Infinity if that is down. */
  silentMs(member: NodeId): number {
    return this.#network?.silentMs(member) ?? Infinity;
  }

  /** Connection status and counters of each peer. */
  peers(): readonly PeerStatus[] {
    return this.#network?.peers() ?? [];
  }

  peer(member: number): PeerStatus | undefined {
    return this.peers().find(({ nodeId }) => nodeId === member);
  }

  /**
   * The TLS files in use or, before the port is open, those that it would use. Undefined without
   * TLS, or if they are invalid.
   */
  async tlsFiles(): Promise<PeerTls | undefined> {
    try {
      return this.#tls ?? await loadTls(this.#options.config.cluster.tls);
    } catch (error) {
      // `#validateTlsFiles` logs it.
      if (!(error instanceof FatalError)) throw error;
      return undefined;
    }
  }

  /** A leader should transfer leadership before calling this. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#placeholder?.close();
    await this.#network?.close();
  }

  async #open(): Promise<PeerNetwork> {
    this.#placeholder?.close();
    this.#placeholder = undefined;
    const { config, clock, entropy, logger } = this.#options;
    const refusal = insecureReason(config);
    if (refusal !== undefined) throw new OperatingError("conflict", refusal);
    const { PeerNetwork: Network } = await import("../../transport/peer_network.ts");
    const tls = await loadTls(config.cluster.tls);
    const network = new Network({
      identity: this.#identity,
      compressesSnapshots: config.cluster.compressesSnapshots,
      electionTimeoutMs: config.raft.electionTimeoutMs,
      listen: config.raft.listen,
      isLoopback: (text) => {
        const parsed = parseAddress(text);
        return parsed.kind === "address" && isLoopback(parsed.address);
      },
      tls,
      clock,
      entropy,
      logger: logger.forComponent("peers"),
      services: this.#services,
    });
    await network.listen();
    if (this.#identity.clusterId !== network.identity.clusterId) {
      const { clusterId, nodeId } = this.#identity;
      if (clusterId !== undefined) network.setMember({ clusterId, nodeId });
    }
    this.#network = network;
    this.#tls = tls;
    if (this.#table !== undefined) this.setMembers(this.#table);
    return network;
  }

  /**
   * Validates the TLS files at startup, while the operator is watching the log. A node that
   * connects later would see only a closed connection.
   */
  async #validateTlsFiles(): Promise<void> {
    this.#hasValidatedTlsFiles = true;
    try {
      await loadTls(this.#options.config.cluster.tls);
    } catch (error) {
      if (!(error instanceof FatalError)) throw error;
      this.#options.logger.warn(CANNOT_OPEN, { error });
    }
  }

  async #waitForFirstConnection(listener: Deno.Listener): Promise<void> {
    try {
      (await listener.accept()).close();
    } catch {
      // Done if the listener was closed on purpose. Otherwise a peer connected and left at once.
      if (this.#isClosed || this.#placeholder !== listener) return;
    }
    try {
      await this.open();
    } catch (error) {
      const isExpected = error instanceof OperatingError || error instanceof FatalError;
      if (!isExpected) throw error;
      // Certificates may be half written. A connection must not crash a node that serves clients.
      this.#options.logger.warn(CANNOT_OPEN, { error });
      this.#opening = undefined;
      if (!this.#isClosed) this.openOnFirstConnection();
    }
  }
}

async function loadTls(settings: PeerTlsConfig | undefined): Promise<PeerTls | undefined> {
  if (settings === undefined) return undefined;
  const { PeerTls } = await import("../../transport/tls/peer_tls.ts");
  return await PeerTls.load(settings);
}

/** For a node that cannot run without its peer port. @throws {FatalError} (2) */
export function assertPeerPortAllowed(config: Config): void {
  const refusal = insecureReason(config);
  if (refusal !== undefined) throw new FatalError(2, refusal);
}

/** The reason not to open the port, if any: unauthenticated peers could read and write all data. */
function insecureReason(config: Config): string | undefined {
  const { listen } = config.raft;
  const { tls, allowsInsecurePeers } = config.cluster;
  if (allowsInsecurePeers || isLoopback(listen) || tls?.verifiesClients === true) return undefined;
  return `Cannot open the peer port on ${listen.text}: it is reachable from other machines and peers are not ` +
    "authenticated; set -node-cert, -node-key and -node-verify-client, or, on a private network, " +
    "add --insecure-peers or the environment variable DUST_INSECURE_PEERS=true";
}
