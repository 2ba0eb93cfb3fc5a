/**
 * Wires an open node to the components that make it part of a cluster: peers, membership,
 * dead-leader detection, request forwarding, integrity checks and operator warnings.
 */
import { formatDuration } from "../base/duration.ts";
import { notLeader, OperatingError } from "../base/errors.ts";
import { type LogIndex, type NodeId, nodeId } from "../base/ids.ts";
import { CRASH_REASON } from "../command/command.ts";
import { NO_EXTENSIONS } from "../command/extension_list.ts";
import { FEATURE_LEVEL_FIRST } from "../command/feature_level.ts";
import { decodeGenesis } from "../command/genesis.ts";
import { isSameIdentity, type MemberRow } from "../command/member_table.ts";
import type { DatabaseResponse } from "../command/request.ts";
import type { Config } from "../config/config.ts";
import { DUST_VERSION } from "../config/version.ts";
import { ChangeRetention } from "../node/apply/change_retention.ts";
import { ClusterView, type ClusterViewOptions } from "../node/membership/cluster_view.ts";
import type { Database } from "../node/database.ts";
import { TICK_MS } from "../node/event_loop.ts";
import { CommitStall } from "../node/status/commit_stall.ts";
import { FullDisk } from "../node/status/full_disk.ts";
import { LoadProgress } from "../node/load/load_progress.ts";
import type { Loads } from "../node/load/loads.ts";
import { makeLoads } from "./services/loads.ts";
import { type ForwardedWork, Forwarding, type LeaderCalls } from "../node/forwarding/forwarding.ts";
import { LeaderChanges } from "../node/status/leader_changes.ts";
import { LeaderlessAlarm } from "../node/status/leaderless_alarm.ts";
import { LongWrites } from "../node/status/long_writes.ts";
import { MemberAlarm, type MemberReachability } from "../node/status/member_alarm.ts";
import { LeaderWatch } from "../node/membership/leader_watch.ts";
import { LogScrubber } from "../node/integrity/log_scrubber.ts";
import { Membership } from "../node/membership/membership.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../node/limits.ts";
import { Node, type NodeObserver, type NodeOptions } from "../node/node.ts";
import { ExtensionCompaction } from "../node/apply/extension_compaction.ts";
import { Peers } from "../node/peers.ts";
import type { HistoryPort } from "../node/ports.ts";
import { PoisonCompaction } from "../node/runaway/poison_compaction.ts";
import { StateScrubber } from "../node/integrity/state_scrubber.ts";
import { TimeAlarm } from "../node/status/time_alarm.ts";
import { ReplicaHealth } from "../node/integrity/replica_health.ts";
import { CdcActivation } from "../node/apply/cdc_activation.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import { productionConfig } from "../raft/config.ts";
import { removeOldExtensions } from "../state_machine/extensions/extensions.ts";
import type { OpenedData } from "./data_directory/data_directory.ts";
import { joinRequest } from "./bootstrap/join.ts";
import type { PeerPort } from "./peer_port.ts";
import { ReplicaIntegrity } from "./services/replica_integrity.ts";
import type { Logger } from "../telemetry/logger.ts";
import { isFingerprintRefusal } from "../transport/fingerprint.ts";

const IDENTIFY = { kind: "identify" } as const;

/** Timeout of the request with which a member updates its own membership record. */
const ANNOUNCE_TIMEOUT_MS = 5_000;

/** Timeout for asking a member about the status of a log entry. */
const STATUS_TIMEOUT_MS = 2_000;

const NO_LEADER =
  "No leader, so writes are unavailable: a majority of the voters must be up and connected; if they are " +
  "permanently lost, run dust recover";

const BUILD_REFUSED =
  "No leader, because this node and other members refuse each other's builds; no data is lost: start this node with " +
  "the build that the others run, or a later release";

const NOT_CONTACTED =
  "No leader has contacted this node, although it can reach all other members: check that its advertised address is " +
  "reachable and matches its certificate, and see the other members' logs";

export interface ClusterNodeOptions {
  readonly config: Config;
  readonly data: OpenedData;
  readonly port: PeerPort;
  readonly database: Database;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly trailingEntries: number;
  readonly history: HistoryPort | undefined;
  /** See `ClusterViewOptions`. */
  readonly votersMin: number;
  /** Called when this node is removed from the cluster. */
  readonly onRemoved: () => void;
  /** Whether `onRemoved` was called. */
  readonly isRemoved: () => boolean;
  /** Called when the replicated time is `aheadMs` ahead of the voters' clocks. */
  readonly onTimeAhead: (aheadMs: number) => void;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

export class ClusterNode {
  readonly node: Node;
  readonly peers: Peers;
  readonly membership: Membership;
  readonly leaderWatch: LeaderWatch;
  readonly forwarding: Forwarding;
  readonly view: ClusterView;
  readonly replicas: ReplicaIntegrity;
  readonly scrubber: LogScrubber;
  readonly stateScrubber: StateScrubber;
  readonly longWrites: LongWrites;
  readonly commitStall: CommitStall;
  readonly loads: Loads;
  readonly loadProgress = new LoadProgress();
  readonly database: Database;
  readonly port: PeerPort;
  /** The cluster's encoded initial state, which is sent to joining nodes. */
  readonly genesis: Uint8Array;
  /** The cluster's initial members. */
  readonly founders: readonly MemberRow[];

  constructor(options: ClusterNodeOptions) {
    const { data, port, clock, entropy, onFatal } = options;
    this.port = port;
    this.database = options.database;
    this.genesis = data.stateMachine.genesis;
    this.founders = decodeGenesis(this.genesis)?.members.members ?? [];
    const health = new ReplicaHealth(data.health.record);
    this.peers = new Peers({
      health,
      carrier: port,
      stateMachine: data.stateMachine,
      log: data.log,
      clock,
      loop: () => this.node.loop,
      onExportFailed: (reason) =>
        options.logger.warn("Cannot create a snapshot for members that need one", { reason }),
      onFatal,
    });
    this.node = makeNode(options, {
      peers: this.peers,
      health,
      leaderBarrier: () => this.forwarding.barrier(FORWARD_TIMEOUT_MS_DEFAULT),
    });
    this.membership = makeMembership(options, this.node, health);
    this.leaderWatch = new LeaderWatch({ node: this.node, clock, entropy });
    this.forwarding = new Forwarding({
      node: this.node,
      clock,
      calls: leaderCalls(port),
      bootNonce: port.identity.bootNonce,
    });
    this.view = new ClusterView({
      node: this.node,
      membership: this.membership,
      clock,
      version: DUST_VERSION,
      votersMin: options.votersMin,
      ask: async (row, { timeoutMs }) => {
        const response = await port.call<"identify">(port.addressOf(row), IDENTIFY, { timeoutMs });
        const { apiUrl, version, name, incarnation } = response.identity;
        if (!isSameIdentity(incarnation, row.incarnation)) {
          const text = `${port.addressOf(row)} is ${name} with a different data directory`;
          throw new OperatingError("conflict", text);
        }
        const { health } = response;
        return { apiUrl, version, leader: response.leader?.nodeId === row.nodeId, health };
      },
      order: async (leader, order, { credentials, ...options }) => {
        await port.call(port.addressOf(leader), { ...order, credentials }, options);
      },
      cancelWrite: cancelCall(port),
    });
    this.longWrites = makeLongWrites(options, this.node);
    this.node.observe(this.longWrites);
    this.commitStall = makeCommitStall(options, this.node);
    this.node.observe(this.commitStall);
    this.replicas = makeReplicaIntegrity(options, { node: this.node, peers: this.peers, health });
    this.loads = makeLoads(options, { ...this, calls: leaderCalls(port) });
    this.scrubber = makeScrubber(options, this.node);
    this.stateScrubber = makeStateScrubber(options, this);
    const { membership, leaderWatch, peers, scrubber } = this;
    const alarms = makeAlarms(options, this.node);
    const compactions = makeEarlyCompactions(options, this.node);
    for (const observer of [membership, leaderWatch, peers, scrubber, ...compactions, ...alarms]) {
      this.node.observe(observer);
    }
    if (options.config.changeEndpoint !== undefined) {
      this.node.observe(new CdcActivation({ node: this.node, onFatal: options.onFatal }));
    }
    const retentionMs = options.config.subscriptions.changesRetentionMs;
    if (retentionMs > 0) {
      const lastWriteMs = (): number => options.data.stateMachine.applied.timeMs ?? 0;
      this.node.observe(
        new ChangeRetention({ ...options, node: this.node, retentionMs, lastWriteMs }),
      );
    }
    this.node.observe({ onMembersChanged: () => port.setMembers(this.node.loop.members) });
    port.setMembers(this.node.loop.members);
  }

  /** Whether the cluster has other members. If so, the peer port must open at startup. */
  get hasPeers(): boolean {
    return this.node.loop.members.members.some((row) => nodeId(row.nodeId) !== this.node.id);
  }
}

/** Observers that compact the log early, to drop entries that no node should replay. */
function makeEarlyCompactions(
  { config: { dataDirectory }, data, port, clock, onFatal }: ClusterNodeOptions,
  node: Node,
): readonly NodeObserver[] {
  const dropLog = (): Promise<void> => {
    data.log.cut();
    return node.compaction.dropApplied();
  };
  const removeOld = (): void => {
    const lists = [node.extensions, port.identity.extensions].map((list) => list ?? NO_EXTENSIONS);
    removeOldExtensions(dataDirectory, { lists, nowMs: clock.wallMs() });
  };
  const { log, stateMachine: { crashes } } = data;
  const appliedIndex = (): LogIndex => node.appliedIndex;
  return [
    new ExtensionCompaction({ node, dropLog, removeOld, onFatal }),
    new PoisonCompaction({ crashes, log, appliedIndex, dropLog, onFatal }),
  ];
}

/** All other members, each with the reason if it is not connected. */
export function otherMembers(port: PeerPort, node: Node): readonly MemberReachability[] {
  const others = node.loop.members.members.filter((row) => row.nodeId !== port.identity.nodeId);
  return others.map((row) => {
    const { name } = row;
    const address = port.addressOf(row);
    if (port.isConnected(nodeId(row.nodeId))) return { name, address, reason: undefined };
    const peer = port.peers().find((each) => each.nodeId === row.nodeId);
    return { name, address, reason: peer?.lastError || "no response" };
  });
}

/** Observers that log warnings and leader changes for the operator. */
function makeAlarms(options: ClusterNodeOptions, node: Node): readonly NodeObserver[] {
  const { port, logger, isRemoved } = options;
  const others = (): readonly MemberReachability[] => otherMembers(port, node);
  return [
    new MemberAlarm({
      members: others,
      warn: ({ name, address, reason }) => {
        if (reason === undefined) logger.warn("Member is reachable again", { name, address });
        else logger.warn("Member is unreachable", { name, address, reason });
      },
    }),
    new TimeAlarm({ node, warn: options.onTimeAhead }),
    new FullDisk({ node, onChange: (change) => logDiskSpace(change, options) }),
    new LeaderChanges({
      node,
      clock: options.clock,
      onChange: ({ leaderId, leaderlessMs }) => {
        // Undefined on a node that has just joined and does not know the members yet.
        const leader = node.loop.members.members.find((row) => row.nodeId === leaderId)?.name;
        logger.info("Cluster has a leader", { leader, term: node.loop.raft.term, leaderlessMs });
      },
    }),
    new LeaderlessAlarm({
      node,
      isRemoved,
      warn: () => {
        const missing = others().filter(({ reason }) => reason !== undefined)
          .map(({ name, address, reason }) => `${name} at ${address}: ${reason}`).join("; ");
        // With an unrelated build, a wrong -raft-adv-addr or a certificate for another host no member
        // is lost, and suggesting dust recover would do harm.
        if (isFingerprintRefusal(missing)) logger.warn(BUILD_REFUSED, { missing });
        else if (missing !== "") logger.warn(NO_LEADER, { missing });
        else logger.warn(NOT_CONTACTED, { advertised: port.identity.raftAddress });
      },
    }),
  ];
}

function makeCommitStall({ port, logger }: ClusterNodeOptions, node: Node): CommitStall {
  return new CommitStall({
    loop: node.loop,
    onStall: (reason) => logger.warn("The leader cannot commit, so writes wait", { reason }),
    onEnd: () => logger.warn("The leader commits again"),
    isConnected: (member) => port.isConnected(member),
  });
}

function makeLongWrites({ data, clock, logger }: ClusterNodeOptions, node: Node): LongWrites {
  return new LongWrites({
    applyQueue: node.loop.applyQueue,
    log: data.log,
    clock,
    maxWriteMs: node.maxWriteMs,
    onSlow: ({ index, limitMs }) => {
      if (limitMs === undefined) {
        return logger.warn("A long write holds up other writes; it cannot be canceled", { index });
      }
      const advice =
        `see it with GET /running-write, cancel it with DELETE /running-write?index=${index}`;
      logger.warn(`A long write holds up other writes; ${advice}`, {
        index,
        limit: formatDuration(limitMs),
      });
    },
    onAborted: ({ index, reason }) => {
      // The crash-loop breaker (A4b) logs its aborts itself.
      if (reason !== CRASH_REASON) logger.warn("Aborted a long write", { index, reason });
    },
  });
}

function cancelCall(port: PeerPort): ClusterViewOptions["cancelWrite"] {
  return async (leader, index, { credentials, ...options }) => {
    const level = port.peers().find(({ nodeId: id }) => id === leader.nodeId)?.featureLevel;
    if (level === FEATURE_LEVEL_FIRST) {
      const text =
        `Cannot cancel a write: the leader, ${leader.name}, runs Dust 0.1, which cannot ` +
        "cancel writes; it aborts an endless write by itself";
      throw new OperatingError("conflict", text);
    }
    const request = { kind: "cancel_write", index, credentials } as const;
    const response = await port.call<"cancel_write">(port.addressOf(leader), request, options);
    return { index: response.index, outcome: response.outcome };
  };
}

function logDiskSpace(change: "full" | "has_space", { config, logger }: ClusterNodeOptions): void {
  const { mode, ramDirectory } = config.storage;
  const fields = {
    data: config.dataDirectory,
    ...(mode === "ram" && ramDirectory !== undefined ? { memory: ramDirectory } : {}),
  };
  if (change === "full") logger.error("Out of disk space; this node cannot accept writes", fields);
  else logger.warn("Disk space is available again; this node can accept writes", fields);
}

function makeNode(
  options: ClusterNodeOptions,
  parts: Pick<NodeOptions, "peers" | "health" | "leaderBarrier">,
): Node {
  const { config, data, port, clock, entropy, onFatal } = options;
  return new Node({
    config: productionConfig(
      nodeId(data.log.identity.nodeId),
      Math.ceil(config.raft.electionTimeoutMs / TICK_MS),
    ),
    log: data.log,
    hardState: data.log.hardState,
    stateMachine: data.stateMachine,
    clock,
    entropy,
    ...parts,
    history: options.history,
    policy: {
      entriesMin: config.raft.snapshotEntries,
      entriesSuffice: config.raft.areSnapshotEntriesGiven,
      bytesMin: config.raft.snapshotWalBytes,
      intervalMs: config.raft.snapshotIntervalMs,
      trailingEntries: options.trailingEntries,
    },
    applyTimeoutMs: config.raft.applyTimeoutMs,
    maxWriteMs: config.raft.maxWriteMs,
    clusterId: options.data.log.identity.clusterId,
    othersMemoryBytes: () =>
      Math.min(...port.peers().map(({ memoryBytes }) => memoryBytes ?? Infinity)),
    askEntryStatus: async (member, index) => {
      const address = port.addressOfLeader(member);
      if (address === undefined) throw new OperatingError("not_ready", "no such member");
      const request = { kind: "entry_status", index } as const;
      return await port.call<"entry_status">(address, request, { timeoutMs: STATUS_TIMEOUT_MS });
    },
    onFatal,
  });
}

function makeScrubber(
  { config, data, clock, logger, onFatal }: ClusterNodeOptions,
  node: Node,
): LogScrubber {
  return new LogScrubber({
    log: data.log,
    appliedIndex: () => node.appliedIndex,
    repair: () => node.compaction.dropApplied(),
    clock,
    intervalMs: config.storage.scrubIntervalMs,
    onFound: (damage) =>
      logger.error("Raft log corruption detected; compacting the applied prefix", { damage }),
    onRepaired: () => logger.warn("Corrupt part of the Raft log removed"),
    onFatal,
  });
}

function makeStateScrubber(
  { config, data, clock, logger, onFatal }: ClusterNodeOptions,
  cluster: Pick<ClusterNode, "node" | "hasPeers" | "replicas">,
): StateScrubber {
  const { stateMachine } = data;
  const { node } = cluster;
  return new StateScrubber({
    scan: () => stateMachine.scan(),
    replaceCopy: async () => {
      if (await node.snapshot(undefined)) return;
      // A snapshot needs an entry newer than the last snapshot. On an idle cluster, add one.
      await node.barrier();
      await node.snapshot(undefined);
    },
    discardState: (damage) => stateMachine.discardState(damage),
    mayDiscardState: async () =>
      cluster.hasPeers && await cluster.replicas.quarantine.mayDiscardState(),
    clock,
    intervalMs: config.storage.scrubIntervalMs,
    onFound: (damage) => logger.error("Database file corruption detected", { damage }),
    onRepaired: () => logger.warn("Database file is intact again"),
    onFatal,
  });
}

function makeMembership(
  options: ClusterNodeOptions,
  node: Node,
  health: ReplicaHealth,
): Membership {
  const { config, port, clock, logger, onFatal } = options;
  return new Membership({
    node,
    self: desiredMemberRow(port, config),
    clock,
    isAlive: (member) => port.isConnected(member),
    hasDiverged: (member) => health.diverged.has(member),
    labelsOf: (member) => port.labelsOf(member),
    levelOf: (member) => port.peers().find(({ nodeId: id }) => id === member)?.featureLevel,
    extensions: port.identity.extensions ?? NO_EXTENSIONS,
    extensionsOf: (member) => port.peers().find(({ nodeId: id }) => id === member)?.extensions,
    onExtensionsRefused: (reason) =>
      logger.error("Cannot change the SQLite extensions; the database keeps its current ones", {
        reason,
      }),
    reapAfterMs: config.cluster.reapAfterMs,
    announce: async (member) => {
      const timeoutMs = ANNOUNCE_TIMEOUT_MS;
      await port.call<"join">(port.addressOf(member), joinRequest(port, config), { timeoutMs });
    },
    onOwnRefused: (reason) =>
      logger.warn("Cannot update this node's membership record", { reason }),
    onRemoved: options.onRemoved,
    onFatal,
  });
}

function makeReplicaIntegrity(
  options: ClusterNodeOptions,
  parts: { readonly node: Node; readonly peers: Peers; readonly health: ReplicaHealth },
): ReplicaIntegrity {
  const { config, data, port, clock, logger, onFatal } = options;
  return new ReplicaIntegrity({
    ...parts,
    port,
    log: data.log,
    stateMachine: data.stateMachine,
    store: data.health,
    clock,
    logger: logger.forComponent("replicas"),
    onDivergence: config.cluster.onDivergence,
    onFatal,
  });
}

function desiredMemberRow(port: PeerPort, config: Config): Omit<MemberRow, "nodeId"> {
  const { name, incarnation, raftAddress, apiUrl } = port.identity;
  return { name, incarnation, raftAddress, apiUrl, isReadOnly: config.cluster.isReadOnly };
}

/** A request that never reached the leader fails with `not_leader`, so it can be retried safely. */
function leaderCalls(port: PeerPort): LeaderCalls {
  return {
    silentMs: (member) => port.silentMs(member),
    write: (leader, write, timeoutMs) => port.write(leader, write, timeoutMs),
    forward: async (
      leader: NodeId,
      forwarded: {
        readonly work: ForwardedWork;
        readonly body: Uint8Array;
        readonly credentials: string | undefined;
      },
      { timeoutMs, signal },
    ): Promise<DatabaseResponse> => {
      const request = { kind: "forward", ...forwarded, hops: 0 } as const;
      const options = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
      const address = port.addressOfLeader(leader);
      if (address === undefined) throw notLeader();
      try {
        const { answer } = await port.call<"forward">(address, request, options);
        return answer;
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code !== "not_ready") throw error;
        throw notLeader({ cause: error });
      }
    },
  };
}
