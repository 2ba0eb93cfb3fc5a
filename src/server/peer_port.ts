/**
 * The peer port of one process. A single node does not load gRPC, which costs 20 MB: it only listens, and the first
 * connection ("knock") is closed and makes it open the real port a moment later. A node with peers opens it at the
 * start. Messages sent before that are dropped, as by a broken connection.
 */
import { type NodeId, nodeId } from "../base/ids.ts";
import { runInBackground } from "../base/background.ts";
import { asError, FatalError, OperatingError } from "../base/errors.ts";
import type { MemberRow, MemberTable } from "../command/member_table.ts";
import type { Config, PeerTlsConfig } from "../config/config.ts";
import { isLoopback } from "../config/address.ts";
import type { PeerCarrier } from "../node/peers.ts";
import type { StateExport } from "../node/ports.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import type { Message, SnapshotMessage } from "../raft/message.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { PeerAnswers, PeerRequest } from "../transport/rpc/peer_calls.ts";
import type { LocalIdentity, RemoteIdentity } from "../transport/peer_identity.ts";
import type { PeerNetwork } from "../transport/peer_network.ts";
import type { PeerServices } from "../transport/peer_services.ts";
import type { PeerStatus } from "../transport/peer_status.ts";

const NOBODY_NOW = "Nobody can join this node now";

/** What the port is made of. */
export interface PeerPortOptions {
  readonly config: Config;
  readonly identity: LocalIdentity;
  readonly services: PeerServices;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  /** The `Authorization` by which this node joins others (`--join-as`); undefined for none. */
  readonly credentials: string | undefined;
}

/** See the file's header. One per process. */
export class PeerPort implements PeerCarrier {
  readonly #options: PeerPortOptions;
  #identity: LocalIdentity;
  #network: PeerNetwork | undefined;
  #opening: Promise<PeerNetwork> | undefined;
  #knock: Deno.Listener | undefined;
  #table: MemberTable | undefined;
  #isClosed = false;
  #hasLookedAtFiles = false;

  constructor(options: PeerPortOptions) {
    this.#options = options;
    this.#identity = options.identity;
  }

  /** What this node says of itself. */
  get identity(): LocalIdentity {
    return this.#identity;
  }

  /** As in PeerPortOptions. */
  get credentials(): string | undefined {
    return this.#options.credentials;
  }

  /** Whether `close` was called. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Opens the port for good, once. @throws {OperatingError} `conflict` when the address cannot be had. */
  open(): Promise<PeerNetwork> {
    this.#opening ??= this.#open();
    return this.#opening;
  }

  /** Opens it when somebody connects. When the address is taken, the node only warns, and serves clients. */
  openOnKnock(): void {
    const { config, logger } = this.#options;
    const { listen } = config.raft;
    const refusal = exposureOf(config);
    if (refusal !== undefined) {
      logger.warn("Nobody can join this node", { reason: refusal });
      return;
    }
    try {
      this.#knock = Deno.listen({ hostname: listen.host, port: listen.port });
    } catch (error) {
      logger.warn("Nobody can join this node: cannot listen for others", {
        address: listen.text,
        error: asError(error),
      });
      return;
    }
    const { onBug } = this.#options.services;
    runInBackground(this.#waitForKnock(this.#knock), onBug);
    if (!this.#hasLookedAtFiles) runInBackground(this.#lookAtFiles(), onBug);
  }

  /** This node has become a member. Once. */
  setMember(member: { readonly clusterId: Uint8Array; readonly nodeId: NodeId }): void {
    this.#identity = { ...this.#identity, ...member };
    this.#network?.setMember(member);
  }

  /** The members are these now. */
  setMembers(table: MemberTable): void {
    this.#table = table;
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

  sendSnapshot(message: SnapshotMessage, file: StateExport): void {
    const { services } = this.#options;
    if (this.#network === undefined) {
      services.onSnapshotReport(message.to, "failed", { wasTaken: false });
    } else this.#network.sendSnapshot(message, file);
  }

  cancelSnapshot(to: NodeId): void {
    this.#network?.cancelSnapshot(to, "The state that is sent may be wrong");
  }

  /** Asks another node. @throws {OperatingError} as `PeerNetwork.call`. */
  async call<Kind extends PeerRequest["kind"]>(
    address: string,
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<PeerAnswers[Kind]> {
    const network = await this.open();
    // On the wire it is a whole number.
    const timeoutMs = Math.max(1, Math.ceil(options.timeoutMs));
    return await network.call<Kind>(address, request, { ...options, timeoutMs });
  }

  /** A member's name and address as it said them itself, which may be newer than its row. */
  labelsOf(row: MemberRow): Pick<MemberRow, "name" | "raftAddress"> {
    const { name = row.name, address = row.raftAddress } =
      this.#network?.labelsOf(nodeId(row.nodeId)) ?? {};
    return { name, raftAddress: address };
  }

  /** Where a member is reached. */
  addressOf(row: MemberRow): string {
    return this.labelsOf(row).raftAddress;
  }

  /** Where a leader is reached, which may have joined after what is known here; undefined when it was removed. */
  addressOfLeader(leader: NodeId): string | undefined {
    return this.#network?.labelsOf(leader)?.address;
  }

  /** What the port's health service says from now on; nothing before the port is open. */
  setServing(state: { readonly isServing: boolean }): void {
    this.#network?.setServing(state);
  }

  /** A member has said where it is. */
  heardOf(member: Pick<MemberRow, "nodeId" | "incarnation" | "raftAddress">): void {
    const { clusterId } = this.#identity;
    this.#network?.heardOf({ ...member, clusterId, nodeId: nodeId(member.nodeId) });
  }

  /** Asks whoever is at `address` who it is: a member that is looked for elsewhere is dialled there from now on. */
  async lookAt(
    address: string,
    options: { readonly timeoutMs: number },
  ): Promise<RemoteIdentity> {
    const { identity } = await this.call<"identify">(address, { kind: "identify" }, options);
    this.#network?.heardOf(identity);
    return identity;
  }

  /** Whether there is a connection to a member's process. */
  isConnected(member: NodeId): boolean {
    return this.peers().some(({ nodeId, control }) => nodeId === member && control.isConnected);
  }

  /** Figures of each peer. */
  peers(): readonly PeerStatus[] {
    return this.#network?.peers() ?? [];
  }

  /** Ends it; a leader has handed over before. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#knock?.close();
    await this.#network?.close();
  }

  async #open(): Promise<PeerNetwork> {
    this.#knock?.close();
    this.#knock = undefined;
    const { config, services, clock, entropy, logger } = this.#options;
    const refusal = exposureOf(config);
    if (refusal !== undefined) throw new OperatingError("conflict", refusal);
    const { PeerNetwork: Network } = await import("../transport/peer_network.ts");
    const network = new Network({
      identity: this.#identity,
      listen: config.raft.listen,
      tls: await loadTls(config.cluster.tls),
      clock,
      entropy,
      logger: logger.forComponent("peers"),
      services,
    });
    await network.listen();
    if (this.#identity.clusterId !== network.identity.clusterId) {
      const { clusterId, nodeId } = this.#identity;
      if (clusterId !== undefined) network.setMember({ clusterId, nodeId });
    }
    this.#network = network;
    if (this.#table !== undefined) this.setMembers(this.#table);
    return network;
  }

  /** At the start, while somebody reads the log: who comes later is told nothing but that the connection has ended. */
  async #lookAtFiles(): Promise<void> {
    this.#hasLookedAtFiles = true;
    try {
      await loadTls(this.#options.config.cluster.tls);
    } catch (error) {
      if (!(error instanceof FatalError)) throw error;
      this.#options.logger.warn(NOBODY_NOW, { error });
    }
  }

  async #waitForKnock(listener: Deno.Listener): Promise<void> {
    try {
      (await listener.accept()).close();
    } catch {
      // Closed, or opened for good, before anybody came. Else somebody has come, and may have gone at once.
      if (this.#isClosed || this.#knock !== listener) return;
    }
    try {
      await this.open();
    } catch (error) {
      const isExpected = error instanceof OperatingError || error instanceof FatalError;
      if (!isExpected) throw error;
      // Certificates may be half written. Whoever connects must not end a node that serves clients.
      this.#options.logger.warn(NOBODY_NOW, { error });
      this.#opening = undefined;
      if (!this.#isClosed) this.openOnKnock();
    }
  }
}

async function loadTls(
  settings: PeerTlsConfig | undefined,
): Promise<ConstructorParameters<typeof PeerNetwork>[0]["tls"]> {
  if (settings === undefined) return undefined;
  const { PeerTls } = await import("../transport/tls/peer_tls.ts");
  return await PeerTls.load(settings);
}

/** Why the port must not be opened: anybody who reaches it could read and write all data. */
function exposureOf(config: Config): string | undefined {
  const { listen } = config.raft;
  const { tls, allowsInsecurePeers } = config.cluster;
  if (allowsInsecurePeers || isLoopback(listen) || tls?.verifiesClients === true) return undefined;
  return `Cannot open the peer port on ${listen.text}: others than this machine reach it, and nothing ` +
    "shows who they are; give -node-cert, -node-key and -node-verify-client, or --insecure-peers " +
    "where the network is private";
}
