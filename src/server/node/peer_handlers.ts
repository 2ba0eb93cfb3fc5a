/**
 * Handles RPCs from other nodes and dispatches transport events to this node's components. Until
 * the node is open, only requests that do not need the database are served.
 */
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { refusalReason } from "../../base/errors/error_reasons.ts";
import { COPIES, countLarge, release, reserve } from "../../base/os/deno_memory_budget.ts";
import { isCode, notLeader, OperatingError, unlessFailed } from "../../base/errors/errors.ts";
import { logIndex, type NodeId, nodeId } from "../../base/names/ids.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import { isSameIdentity } from "../../command/member_table.ts";
import { AccessGuard } from "../../api/http/access/access_guard.ts";
import type { ForwardedWrite } from "../../node/requests/forwarding/forwarded_writes.ts";
import type { ProgressReport } from "../../node/ports/peers.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { WriteOutcome } from "../../node/loop/write/proposals.ts";
import { makeIncomingFolder } from "../../state_machine/shared/files/state_folders.ts";
import type { Message } from "../../raft/message.ts";
import { NO_NODE } from "../../raft/types.ts";
import { buildRefusal } from "../../transport/fingerprint.ts";
import type {
  BootstrapPromiseRequest,
  BootstrapPromiseResponse,
  ForwardRequest,
  ForwardResponse,
  IdentifyResponse,
  JoinRequest,
  JoinResponse,
  PeerRequest,
  PeerResponses,
  RemoveRequest,
} from "../../transport/rpc/peer_calls.ts";
import type { RemoteIdentity } from "../../transport/peer_identity.ts";
import type {
  CallContext,
  PeerServices,
  SnapshotOffer,
  SnapshotSink,
  SnapshotTransferOutcome,
} from "../../transport/peer_services.ts";
import { hasAccessControl, hasControlledMember, joinRefusal } from "../access/access_control.ts";
import type { ClusterNode } from "./cluster_node.ts";
import type { ClusterBootstrap } from "../bootstrap/cluster_bootstrap.ts";
import { crash } from "../process/crash.ts";
import type { PeerPort } from "../network/peer_port.ts";
import type { ProcessParts } from "./process_parts.ts";
import type { RecoveryRound } from "../../data_directory/recovery/quorum_recovery.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/** Timeout of a join request that is forwarded to the leader. */
const FORWARD_JOIN_TIMEOUT_MS = 10_000;

/** Timeout for notifying other members of a member's new address. */
const ADDRESS_NOTICE_TIMEOUT_MS = 1_000;

const NOT_RECOVERING = "This node is not in quorum recovery: it has no raft/peers.json";

/** The same refusal for the same node is logged at most once per interval. */
const REFUSAL_LOG_MS = 60_000;

export interface PeerHandlersOptions
  extends Pick<ProcessParts, "config" | "access" | "fileSystem" | "clock" | "logger"> {
  readonly port: PeerPort;
  /** Set on the port through which this node compares log positions in quorum recovery (M3). */
  readonly recovery: RecoveryRound | undefined;
  /** Undefined unless this node has begun to bootstrap a cluster with others. */
  readonly bootstrap: () => ClusterBootstrap | undefined;
  /** Undefined until the node is open. */
  readonly cluster: () => ClusterNode | undefined;
  /** Called when a peer reports that this node was removed. */
  readonly onRemoved: () => void;
  readonly onForeignCall: PeerServices["onForeignCall"];
}

/** One per port. */
export class PeerHandlers implements PeerServices {
  readonly onBug = crash;
  readonly #options: PeerHandlersOptions;
  readonly #loggedMs = new Map<string, number>();

  constructor(options: PeerHandlersOptions) {
    this.#options = options;
  }

  get #cluster(): ClusterNode | undefined {
    return this.#options.cluster();
  }

  get #guard(): AccessGuard {
    return new AccessGuard({
      users: this.#options.access.users,
      databases: this.#require().parts.database.named,
    });
  }

  receive(message: Message): void {
    this.#cluster?.node.inbox.receive(message);
  }

  onReport(from: NodeId, report: ProgressReport, bulkBytes: number): void {
    this.#cluster?.node.onReport(from, report, bulkBytes);
  }

  onUnreachable(member: NodeId): void {
    this.#cluster?.node.inbox.reportUnreachable(member);
  }

  onSnapshotReport(
    peer: NodeId,
    outcome: SnapshotTransferOutcome,
    options: { readonly wasAccepted: boolean },
  ): void {
    const report = outcome === "finished" ? "installed" : "failed";
    this.#cluster?.node.inbox.reportSnapshot(peer, report, options);
  }

  onLeaderGone(member: NodeId, bootNonce: string): void {
    this.#cluster?.leaderWatch.onGone(member, bootNonce);
    this.#cluster?.node.writes.relayLeases.onGone(member);
  }

  onLeaderBack(member: NodeId, bootNonce: string): void {
    this.#cluster?.leaderWatch.onBack(member, bootNonce);
  }

  onDuplicate(member: NodeId): void {
    this.#options.logger.error(
      "Two processes have the same node identity: a data directory was copied; stop one of them",
      {
        member,
      },
    );
  }

  onRefused(member: NodeId, reason: string): void {
    // Node ids are never reused, so a peer that reports this has applied the removal.
    const own = this.#options.port.identity.nodeId;
    const kind = refusalReason(reason, own);
    if (kind === "removed") this.#options.onRemoved();
    else if (kind === "cluster") this.#cluster?.node.reads.onOtherCluster();
    this.#warnOnce("Peer connection refused", { member, reason });
  }

  onForeignCall(caller: CallContext["caller"]): void {
    this.#options.onForeignCall(caller);
  }

  onSnapshotRefused(member: NodeId, reason: string): void {
    this.#warnOnce("Cannot receive the snapshot that this node needs", { member, reason });
  }

  #warnOnce(
    text: string,
    { member, reason }: { readonly member: NodeId; readonly reason: string },
  ): void {
    const key = `${member} ${reason}`;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - (this.#loggedMs.get(key) ?? -Infinity) < REFUSAL_LOG_MS) return;
    if (this.#loggedMs.size > 100) this.#loggedMs.clear();
    this.#loggedMs.set(key, nowMs);
    this.#options.logger.warn(text, { member, reason });
  }

  async receiveSnapshot(offer: SnapshotOffer): Promise<SnapshotSink | undefined> {
    const cluster = this.#cluster;
    if (cluster?.node.inbox.offerSnapshot(offer.message) !== true) return undefined;
    const { index } = offer.message.snapshot;
    const { openSnapshotFile } = await import("../../transport/snapshot/snapshot_file.ts");
    return await openSnapshotFile({
      fileSystem: this.#options.fileSystem,
      directory: makeIncomingFolder(this.#options.config.dataDirectory),
      offer,
      trustedIndex: cluster.parts.peers.trustedIndex,
      onProgress: (receivedBytes) =>
        cluster.catchUp.onSnapshotBytes({ index, receivedBytes, sizeBytes: offer.sizeBytes }),
      onComplete: (path) => cluster.parts.peers.onReceived(index, path),
      onInterrupted: (path) => cluster.parts.peers.onInterrupted(index, path),
    });
  }

  async answer<Kind extends PeerRequest["kind"]>(
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    context: CallContext,
  ): Promise<PeerResponses[Kind]>;
  async answer(
    request: PeerRequest,
    context: CallContext,
  ): Promise<PeerResponses[PeerRequest["kind"]]> {
    const { access, recovery, bootstrap } = this.#options;
    const { caller } = context;
    switch (request.kind) {
      case "identify":
        EXPVAR.cluster.num_get_node_api_req += 1;
        return this.#identify(context);
      case "join":
        EXPVAR.cluster.num_join_req += 1;
        return await this.#join(request, context);
      case "remove":
        EXPVAR.cluster.num_remove_node_req += 1;
        if (!this.#isLeaving(caller, request)) await access.authorizeAdmin(request);
        await this.#require().membership.remove(request.name);
        return { kind: "done" };
      case "promote":
      case "demote":
        await access.authorizeAdmin(request);
        await this.#require().membership.setRole(request.name, {
          isReadOnly: request.kind === "demote",
        });
        return { kind: "done" };
      case "transfer_leader":
        EXPVAR.cluster.num_stepdown_req += 1;
        await access.authorizeAdmin(request);
        await this.#require().membership.transfer(request.to, { isChosen: true });
        return { kind: "done" };
      case "set_time":
        await access.authorizeAdmin(request);
        await this.#require().node.writes.writeCommand({ kind: "set_time", nowMs: 0 });
        return { kind: "done" };
      case "cancel_write":
        await access.authorizeAdmin(request);
        return { kind: request.kind, ...await this.#require().decisions.cancel(request.index) };
      case "activity":
        await access.authorizeAdmin(request);
        return { kind: request.kind, ...await this.#require().activity.own(request.credentials) };
      case "cancel_activity": {
        await access.authorizeAdmin(request);
        const outcome = await this.#require().activity.cancelOwn(request.id, request.credentials);
        return { kind: request.kind, outcome };
      }
      case "withdraw":
        await access.authorizeAdmin(request);
        this.#require().activity.withdrawForwarded(request);
        return { kind: "done" };
      case "snapshot_now":
        await access.authorizeAdmin(request);
        await this.#require().compaction.snapshotOnRequest();
        return { kind: "done" };
      case "report_digest":
        this.#require().replicas.onReport(caller.nodeId, request);
        return { kind: "done" };
      case "send_state":
        await this.#require().replicas.sendState(caller.nodeId, request.indexMin);
        return { kind: "done" };
      case "entry_status":
        return {
          kind: request.kind,
          ...this.#require().decisions.onStatusAsked(logIndex(request.index), request.abortReason),
        };
      case "forward":
        return await this.#forward(request, context).catch((error) => {
          throw requestFailure(error);
        });
      case "pledge":
        EXPVAR.cluster.num_notify_req += 1;
        return { kind: "pledge", outcome: await this.#givePromise(request) };
      case "form":
        if (recovery === undefined) throw new OperatingError("not_ready", NOT_RECOVERING);
        recovery.onReport(request.genesis);
        return { kind: "done" };
      case "abort_pledge":
        await bootstrap()?.abort(request.clusterId);
        return { kind: "done" };
    }
  }

  async #givePromise(
    request: BootstrapPromiseRequest,
  ): Promise<BootstrapPromiseResponse["outcome"]> {
    const { clusterId } = this.#options.port.identity;
    if (clusterId !== undefined) return { kind: "member", clusterId };
    const bootstrap = this.#options.bootstrap();
    if (bootstrap === undefined) {
      throw new OperatingError(
        "not_ready",
        "Cannot give a bootstrap promise: this node is not bootstrapping",
      );
    }
    await this.#options.access.authorizePromise(request.credentials);
    return await bootstrap.promise(request);
  }

  #identify({ caller }: CallContext): IdentifyResponse {
    const { port } = this.#options;
    const row = this.#cluster?.membership.leader;
    const leader = row === undefined
      ? undefined
      : { nodeId: nodeId(row.nodeId), raftAddress: row.raftAddress, apiUrl: row.apiUrl };
    EXPVAR.cluster.num_get_node_api_resp += 1;
    return {
      kind: "identify",
      identity: port.identity,
      leader,
      // A node of any release proposes no cluster while it finds one with data.
      hasData: port.identity.clusterId !== undefined ||
        this.#options.bootstrap()?.isRemovedMember === true,
      isQuarantined: this.#cluster?.parts.isTrusted() === false,
      hasAccessControl: hasAccessControl(this.#options.config),
      health: caller.nodeId === NO_NODE ? undefined : this.#cluster?.memberHealth(),
    };
  }

  /** The leader admits the node. A follower forwards the request to the leader, once. */
  async #join(request: JoinRequest, { caller }: CallContext): Promise<JoinResponse> {
    // A member that only changed its name or address calls with its node id, and still has data.
    if (caller.nodeId === NO_NODE) this.#options.recovery?.recordJoiner(request.name);
    const { node: { status }, membership, parts: { stateMachine: { genesis } } } = this.#require();
    const { clusterId } = status;
    const founders = decodeGenesis(genesis)?.members.members ?? [];
    const { port } = this.#options;
    if (caller.nodeId === NO_NODE) await this.#assertNotOpen(request);
    const founder = founders.find((row) => isSameIdentity(row.incarnation, request.incarnation));
    if (founder !== undefined && caller.nodeId === NO_NODE) {
      // An initial member that gave its bootstrap promise but does not know yet that the cluster
      // exists. Respond without a leader: none can be elected until a quorum knows.
      return { kind: "join", clusterId, nodeId: nodeId(founder.nodeId), genesis };
    }
    const known = membership.table.members.find((row) =>
      isSameIdentity(row.incarnation, request.incarnation)
    );
    // Record the address whatever the outcome: it may be new, and peers must reach the member.
    if (known !== undefined) port.learnPeerAddress({ ...known, raftAddress: request.raftAddress });
    if (!status.isLeader) {
      const { leader } = membership;
      if (leader === undefined || status.leaderId === NO_NODE) {
        const isOwn = isSameIdentity(caller.incarnation, request.incarnation);
        if (known !== undefined && isOwn) await this.#announceAddress(request);
        throw notLeader();
      }
      const timeoutMs = FORWARD_JOIN_TIMEOUT_MS;
      return await port.call<"join">(port.addressOf(leader), request, { timeoutMs });
    }
    const refusal = buildRefusal(request, port.identity);
    if (refusal !== undefined) throw new OperatingError("conflict", `Cannot join: ${refusal}`);
    await this.#options.access.authorizeJoin(request, known);
    const { name, incarnation, raftAddress, apiUrl, isReadOnly } = request;
    const joiner = { name, incarnation, raftAddress, apiUrl, isReadOnly };
    // The caller's node id is that of the joining node only if the request was not forwarded.
    if (isSameIdentity(caller.incarnation, incarnation)) {
      membership.assertNotRemoved(caller.nodeId, incarnation);
    }
    const assertFit = (): void => assertExtensions(request, status);
    const id = await membership.join(joiner, request.featureLevel, assertFit);
    return { kind: "join", clusterId, nodeId: id, genesis };
  }

  /** Refuses a new node without access control if any member has it. The leader need not be one. */
  async #assertNotOpen({ name, isOpenByDefault }: JoinRequest): Promise<void> {
    const { config, port } = this.#options;
    if (!isOpenByDefault) return;
    if (hasAccessControl(config) || await hasControlledMember(port)) {
      throw new OperatingError("unauthorized", joinRefusal(name));
    }
  }

  /**
   * Notifies the other members of the address in `request`, ignoring their responses. When all
   * nodes have new addresses, each may know only this node's, and none could reach a majority
   * otherwise.
   */
  async #announceAddress(request: JoinRequest): Promise<void> {
    const { port } = this.#options;
    const { members } = this.#require().membership.table;
    const others = members.filter((row) =>
      port.isConnected(nodeId(row.nodeId)) && !isSameIdentity(row.incarnation, request.incarnation)
    );
    const options = { timeoutMs: ADDRESS_NOTICE_TIMEOUT_MS };
    const calls = others.map((row) => port.call<"join">(port.addressOf(row), request, options));
    await Promise.all(calls.map(unlessFailed));
  }

  /** A leader that is stopping sends the write on to its successor. */
  async write(write: ForwardedWrite): Promise<WriteOutcome> {
    try {
      return await this.#require().parts.database.acceptForwardedWrite(
        write,
        this.#options.access.authorizeWrite,
        this.#guard,
      );
    } catch (error) {
      throw isCode(error, "not_ready") ? notLeader({ cause: error }) : requestFailure(error);
    }
  }

  async #forward(
    request: ForwardRequest,
    { caller, signal }: CallContext,
  ): Promise<ForwardResponse> {
    const { database } = this.#require().parts;
    const { work, body } = request;
    await this.#options.access.authorizeRead(request, database.named);
    const authorize = this.#options.access.authorizeWrite;
    using held = new DisposableStack();
    if (body.length > LARGE_BODY_CHARACTERS) {
      const bytes = body.length * COPIES[work.kind === "executes" ? "entry" : "body"];
      await reserve(bytes, this.#options.clock);
      held.defer(() => (release(bytes), countLarge(body.length)));
    }
    const answer = await database.executeForwarded(work, body as Uint8Array<ArrayBuffer>, {
      from: caller.nodeId,
      signal,
      authorize,
      guard: this.#guard,
      credentials: request.credentials,
    });
    return { kind: "forward", answer };
  }

  /** Whether a member is removing itself, not acting for a client. That needs no permission. */
  #isLeaving({ incarnation }: RemoteIdentity, { name, credentials }: RemoveRequest): boolean {
    return credentials === undefined &&
      this.#require().membership.table.members.some((row) =>
        row.name === name && isSameIdentity(row.incarnation, incarnation)
      );
  }

  #require(): ClusterNode {
    if (this.#cluster === undefined) throw new OperatingError("not_ready", "store not open");
    return this.#cluster;
  }
}

/**
 * Checks that a joining node has every SQLite extension that the database uses.
 * @throws {OperatingError} `conflict` if not; `not_ready` while the log still needs older ones.
 */
function assertExtensions({ name, extensions }: JoinRequest, status: NodeStatus): void {
  if (status.needsOldExtensions) {
    throw new OperatingError("not_ready", "the cluster is still replacing its SQLite extensions");
  }
  const known = new Set(extensions.split("\n"));
  const missing = status.extensions.list.split("\n").filter((line) => !known.has(line));
  if (missing.length === 0) return;
  throw new OperatingError(
    "conflict",
    `Cannot join: ${name} lacks SQLite extensions that this cluster uses; start it with the same -extensions-path ` +
      `as the other nodes: ${missing.join(", ")}`,
  );
}
