/**
 * Builds a node on an open data directory, with the components that make it part of a cluster. Each
 * is built from those before it. Events flow the other way, to `observers`, once the node starts.
 */
import { notLeader, OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, type NodeId, nodeId } from "../../base/names/ids.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { isSameIdentity } from "../../command/member_table.ts";
import type { DatabaseResponse } from "../../command/request.ts";
import type { Config } from "../../config/config.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { OpenedData } from "../../data_directory/data_directory.ts";
import type { HistoryService } from "../../services/history/history_service.ts";
import { CdcActivation } from "../../node/upkeep/changes/cdc_activation.ts";
import { ChangeRetention } from "../../node/upkeep/changes/change_retention.ts";
import { ExtensionCompaction } from "../../node/upkeep/log/extension_compaction.ts";
import type { OpenedNode } from "../../node/requests/opened_node.ts";
import {
  type ForwardedWork,
  Forwarding,
  type LeaderCalls,
} from "../../node/requests/forwarding/forwarding.ts";
import type { Healer } from "../../node/upkeep/healing/healer.ts";
import { allFaults, faultsText } from "../../node/upkeep/healing/healing_status.ts";
import { DamageWatch } from "../../node/upkeep/integrity/damage_watch.ts";
import { LogScrubber } from "../../node/upkeep/integrity/log_scrubber.ts";
import type { Quarantine } from "../../node/upkeep/integrity/quarantine.ts";
import { ReplicaHealth } from "../../node/member/health/replica_health.ts";
import { StateScrubber } from "../../node/upkeep/integrity/state_scrubber.ts";
import { TICK_MS } from "../../node/limits.ts";
import { LoadProgress } from "../../node/requests/load/load_progress.ts";
import { Compaction, type CompactionPolicy } from "../../node/upkeep/log/compaction.ts";
import { ClusterView, type ClusterViewOptions } from "../../node/upkeep/status/cluster_view.ts";
import { LeaderWatch } from "../../node/upkeep/membership/leader_watch.ts";
import { Membership } from "../../node/upkeep/membership/membership.ts";
import { Node, type NodeObserver } from "../../node/member/node.ts";
import { Peers } from "../../node/member/peers.ts";
import { openAgeFile } from "../../node/member/read/age_file.ts";
import type { LocalReadSettings } from "../../node/member/read/local_reads.ts";
import { Decisions } from "../../node/upkeep/runaway/decisions.ts";
import { PoisonCompaction } from "../../node/upkeep/log/poison_compaction.ts";
import { CatchUpProgress } from "../../node/upkeep/status/catch_up_progress.ts";
import type { CommitStall } from "../../node/upkeep/status/commit_stall.ts";
import type { LongWrites } from "../../node/upkeep/status/long_writes.ts";
import type { MemberHealth, Traffic } from "../../node/upkeep/status/member_health.ts";
import { NodeReport } from "../../node/upkeep/status/node_report.ts";
import { StreamStatus } from "../../node/upkeep/status/stream_status.ts";
import { scaledLimit } from "../../base/os/deno_memory_budget.ts";
import { productionConfig, type RaftConfig } from "../../raft/config.ts";
import { removeOldExtensions } from "../../state_machine/main/writes/extensions.ts";
import { LocalDatabase } from "../../api/subscriptions/local_database.ts";
import type { SubscribedNode } from "../../api/subscriptions/subscriptions.ts";
import { databaseActivity } from "../../base/telemetry/statement_counters.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import { joinRequest } from "../bootstrap/join.ts";
import { memberHealth } from "./member_health.ts";
import { NamedTotals } from "./named_totals.ts";
import { makeAlarms, makeCommitStall, makeLongWrites, makeTimeReset } from "./operator_log.ts";
import type { PeerPort } from "../network/peer_port.ts";
import type { ProcessParts } from "./process_parts.ts";
import { makeLoads } from "./loads.ts";
import { ReplicaIntegrity } from "./replica_integrity.ts";
import { ActivityService } from "./activity_service.ts";

const IDENTIFY = { kind: "identify" } as const;

/** Timeout of the request with which a member updates its own membership record. */
const ANNOUNCE_TIMEOUT_MS = 5_000;

/** Timeout for asking a member about the status of a log entry. */
const STATUS_TIMEOUT_MS = 2_000;

/** Log entries kept after a snapshot, as a multiple of `--raft-snap` (1.25, as in rqlite). */
const TRAILING_FACTOR = 1.25;

export interface ClusterNodeOptions extends
  Pick<
    ProcessParts,
    "config" | "identity" | "database" | "extensions" | "openHistory" | "access"
  >,
  Pick<ProcessParts, "fileSystem" | "clock" | "entropy" | "logger" | "stop"> {
  readonly data: OpenedData;
  readonly port: PeerPort;
  readonly traffic: () => Traffic;
  /** The status of automatic backups, once they run. */
  readonly backupStatus: () => StatusTree | undefined;
  /** See `ClusterViewOptions`. */
  readonly votersMin: number;
  /** Called when this node is removed from the cluster. */
  readonly onRemoved: () => void;
  /** Whether `onRemoved` was called. */
  readonly isRemoved: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

/** What the components choose from. The options of each name the parts that it uses. */
interface Parts
  extends
    ClusterNodeOptions,
    Omit<Node, "start" | "stop">,
    Pick<OpenedData, "log" | "stateMachine"> {
  readonly health: ReplicaHealth;
  readonly isTrusted: () => boolean;
  readonly peers: Peers;
  readonly history: HistoryService | undefined;
}

/** @returns a node that has not started. */
export async function openClusterNode(options: ClusterNodeOptions): Promise<ClusterNode> {
  const { config: { raft }, data, port, clock, entropy, logger, onFatal } = options;
  const { log, stateMachine } = data;
  const health = new ReplicaHealth(data.health.record);
  const peers = new Peers({
    log,
    stateMachine,
    health,
    clock,
    onFatal,
    carrier: port,
    onExportFailed: (reason) =>
      logger.warn("Cannot create a snapshot for members that need one", { reason }),
  });
  const electionTicks = Math.ceil(raft.electionTimeoutMs / TICK_MS);
  const node = new Node({
    log,
    stateMachine,
    health,
    clock,
    entropy,
    onFatal,
    peers,
    config: withinMemory(productionConfig(nodeId(log.identity.nodeId), electionTicks)),
    clusterId: log.identity.clusterId,
    applyTimeoutMs: raft.applyTimeoutMs,
    maxWriteMs: raft.maxWriteMs,
    leaderPriority: options.config.cluster.leaderPriority,
    announcedLevel: () => port.clusterLevel,
    localReads: await openLocalReads(options),
  });
  const { status, writes, reads, gauges } = node;
  const history = await options.openHistory?.({
    status,
    writes,
    reads,
    gauges,
    health,
    data,
    port,
  });
  const isTrusted = (): boolean => health.mayRead;
  const parts = { ...options, ...node, log, stateMachine, health, isTrusted, peers, history };
  const cluster = new ClusterNode(node, parts);
  // Reports fall back on these stats while the writer is busy, which it is not yet.
  await cluster.report.stats();
  return cluster;
}

async function openLocalReads(
  { config, fileSystem, data }: ClusterNodeOptions,
): Promise<LocalReadSettings | undefined> {
  const ageMsMax = config.cluster.localReadsAgeMs;
  if (ageMsMax === 0) return undefined;
  const [directory, { clusterId }] = [joinPath(config.dataDirectory, "state"), data.log.identity];
  return { ageMsMax, store: await openAgeFile({ fileSystem, directory, clusterId }) };
}

export class ClusterNode {
  readonly node: Node;
  readonly parts: Pick<
    Parts,
    "port" | "peers" | "log" | "stateMachine" | "database" | "history" | "isTrusted"
  >;
  readonly compaction: Compaction;
  readonly namedTotals: NamedTotals;
  readonly longWrites: LongWrites;
  readonly decisions: Decisions;
  readonly membership: Membership;
  readonly leaderWatch: LeaderWatch;
  readonly view: ClusterView;
  readonly activity: ActivityService;
  readonly replicas: ReplicaIntegrity;
  readonly loadProgress = new LoadProgress();
  readonly healer: Healer;
  readonly scrubber: LogScrubber;
  readonly stateScrubber: StateScrubber;
  readonly commitStall: CommitStall;
  readonly catchUp: CatchUpProgress;
  readonly streams: StreamStatus;
  readonly report: NodeReport;
  /** What requests and subscribers use. */
  readonly opened: OpenedNode;
  readonly subscribed: SubscribedNode;
  readonly observers: readonly NodeObserver[];
  readonly #parts: Parts;

  constructor(node: Node, parts: Parts) {
    const { config, port, stateMachine, history, clock, entropy, isTrusted } = parts;
    const { status, writes, reads, members, leadership } = node;
    this.node = node;
    this.parts = this.#parts = parts;
    const policy = compactionPolicy(config);
    this.compaction = makeCompaction(parts, policy);
    const dropLog = (): Promise<void> => this.dropLog();
    this.namedTotals = new NamedTotals(stateMachine.named, clock);

    const calls = leaderCalls(port);
    const { bootNonce } = port.identity;
    const forwarding = new Forwarding({ status, writes, reads, clock, calls, bootNonce });
    this.longWrites = makeLongWrites(parts);
    this.decisions = makeDecisions(parts, this.longWrites);
    this.membership = makeMembership(parts);
    this.leaderWatch = new LeaderWatch({ status, members, leadership, clock, entropy });
    this.view = makeView(parts, this.membership, this.decisions);
    this.activity = new ActivityService({
      ...{ status, writes, port, database: parts.database, named: stateMachine.named },
      ...{ view: this.view, longWrites: this.longWrites, users: parts.access.users },
    });

    this.replicas = makeReplicaIntegrity(parts);
    const { watch, quarantine } = this.replicas;
    const progress = this.loadProgress;
    const { loads, loadSwitch, healer } = makeLoads(parts, {
      quarantine,
      calls,
      progress,
      dropLog,
    });
    this.healer = healer;
    this.scrubber = makeScrubber(parts, this.compaction);
    this.stateScrubber = makeStateScrubber(parts, this.compaction);

    this.commitStall = makeCommitStall(parts);
    this.catchUp = makeCatchUpProgress(parts);
    this.streams = new StreamStatus({ lock: node.writes.lock, genesis: stateMachine.genesis });
    this.report = makeReport(parts, policy, this.view);
    this.opened = { status, writes, reads, members, stateMachine, forwarding, loads };
    const catchUp = (waitMs: number): Promise<void> => parts.database.catchUp(waitMs);
    this.subscribed = {
      status,
      reads,
      isTrusted,
      olderCopy: parts.data.olderCopy,
      database: new LocalDatabase(stateMachine),
      catchUp,
    };

    port.setMembers(members.table);
    this.observers = [
      this.compaction,
      this.decisions,
      this.longWrites,
      databaseActivity(),
      this.commitStall,
      this.catchUp,
      watch,
      makeDamageWatch(parts, quarantine),
      quarantine,
      loads,
      healer,
      loadSwitch,
      this.membership,
      this.leaderWatch,
      this.scrubber,
      ...makeEarlyCompactions(parts, dropLog),
      ...makeAlarms(parts),
      makeTimeReset(parts),
      ...makeChangeCapture(parts),
      { onMembersChanged: () => port.setMembers(members.table) },
      { onTick: () => port.setServing({ isServing: this.report.isReady }) },
      ...(history === undefined ? [] : [history]),
    ];
  }

  get isRemoved(): boolean {
    return this.#parts.isRemoved();
  }

  get hasPeers(): boolean {
    return this.node.members.others.length > 0;
  }

  /** @see Compaction.dropApplied */
  dropLog(): Promise<void> {
    this.#parts.log.cut();
    return this.compaction.dropApplied();
  }

  memberHealth(): MemberHealth {
    const { status, gauges, health, history, database, backupStatus } = this.#parts;
    const traffic = this.#parts.traffic();
    return memberHealth({
      status,
      hasFreeSpace: gauges.hasFreeSpace,
      quarantineCause: health.quarantineCause,
      traffic: { ...traffic, reads: traffic.reads + database.readCount },
      replicas: this.replicas.status(),
      logScrub: this.scrubber.status(),
      stateScan: this.stateScrubber.status(),
      catchUp: this.catchUp.text,
      isReady: this.report.isReady,
      damagedNames: allFaults(this.#parts.stateMachine.named).map(({ name }) => name),
      leaderPriority: this.#parts.config.cluster.leaderPriority,
      forkAgeMs: database.named.forkAgeMs,
      backups: backupStatus(),
      history: history?.health(),
    });
  }
}

function compactionPolicy({ raft }: Config): CompactionPolicy {
  return {
    entriesMin: raft.snapshotEntries,
    entriesSuffice: raft.areSnapshotEntriesGiven,
    bytesMin: raft.snapshotWalBytes,
    intervalMs: raft.snapshotIntervalMs,
    trailingEntries: Math.floor(raft.snapshotEntries * TRAILING_FACTOR),
  };
}

function makeCompaction(parts: Parts, policy: CompactionPolicy): Compaction {
  const { log, stateMachine, peers, history, clock, isTrusted, runExclusive, onFatal } = parts;
  return new Compaction({
    log,
    stateMachine,
    peers,
    history,
    clock,
    isTrusted,
    runExclusive,
    onFatal,
    policy,
  });
}

function makeReplicaIntegrity(parts: Parts): ReplicaIntegrity {
  const { status, members, writes, leadership, apply, runExclusive, onHealthChanged } = parts;
  const { health, log, stateMachine, peers, port, clock, onFatal } = parts;
  return new ReplicaIntegrity({
    status,
    members,
    writes,
    leadership,
    apply,
    runExclusive,
    onHealthChanged,
    health,
    log,
    stateMachine,
    peers,
    port,
    clock,
    onFatal,
    store: parts.data.health,
    logger: parts.logger.forComponent("replicas"),
    onDivergence: parts.config.cluster.onDivergence,
  });
}

function makeReport(parts: Parts, policy: CompactionPolicy, view: ClusterView): NodeReport {
  const { status, members, writes, reads, leadership, health, log, stateMachine } = parts;
  const { database, identity, clock, stop, config: { dataDirectory } } = parts;
  return new NodeReport({
    status,
    members,
    writes,
    reads,
    leadership,
    health,
    log,
    stateMachine,
    database,
    identity,
    clock,
    stop,
    dataDirectory,
    policy,
    view,
  });
}

function makeDecisions(parts: Parts, longWrites: LongWrites): Decisions {
  const { status, members, writes, leadership, apply, log, stateMachine, port } = parts;
  return new Decisions({
    status,
    members,
    writes,
    leadership,
    apply,
    log,
    stateMachine,
    clock: parts.clock,
    onFatal: parts.onFatal,
    earlierAppliedMax: parts.data.replay.earlierAppliedMax,
    onDecision: (decision) => longWrites.onDecision(decision),
    othersMemoryBytes: () =>
      Math.min(...port.peers().map(({ memoryBytes }) => memoryBytes ?? Infinity)),
    askEntryStatus: async (member, index, abortReason) => {
      const address = port.addressOfLeader(member);
      if (address === undefined) throw new OperatingError("not_ready", "no such member");
      const request = { kind: "entry_status", index, abortReason } as const;
      return await port.call<"entry_status">(address, request, { timeoutMs: STATUS_TIMEOUT_MS });
    },
  });
}

function makeView(parts: Parts, membership: Membership, decisions: Decisions): ClusterView {
  const { status, members, writes, port, clock, votersMin } = parts;
  return new ClusterView({
    status,
    members,
    writes,
    clock,
    votersMin,
    membership,
    decisions,
    version: DUST_VERSION,
    ask: async (row, { timeoutMs }) => {
      const response = await port.call<"identify">(port.addressOf(row), IDENTIFY, { timeoutMs });
      const { apiUrl, version, name, incarnation } = response.identity;
      if (!isSameIdentity(incarnation, row.incarnation)) {
        const text = `${port.addressOf(row)} is ${name} with a different data directory`;
        throw new OperatingError("conflict", text);
      }
      const { health } = response;
      const roundTripMs = port.peer(nodeId(row.nodeId))?.roundTripMs;
      return {
        apiUrl,
        version,
        leader: response.leader?.nodeId === row.nodeId,
        health,
        roundTripMs,
      };
    },
    order: async (leader, order, { credentials, ...options }) => {
      await port.call(port.addressOf(leader), { ...order, credentials }, options);
    },
    cancelWrite: cancelCall(port),
  });
}

/** Observers that have the cluster record change events, if the flags ask for them. */
function makeChangeCapture(parts: Parts): readonly NodeObserver[] {
  const { changeEndpoint, subscriptions: { changesRetentionMs: retentionMs } } = parts.config;
  const { status, writes, onFatal } = parts;
  const lastWriteMs = (): number => parts.stateMachine.applied.timeMs ?? 0;
  return [
    ...(changeEndpoint === undefined ? [] : [new CdcActivation({ status, writes, onFatal })]),
    ...(retentionMs > 0
      ? [new ChangeRetention({ status, writes, onFatal, retentionMs, lastWriteMs })]
      : []),
  ];
}

/** Observers that compact the log early, to drop entries that no node should replay. */
function makeEarlyCompactions(parts: Parts, dropLog: () => Promise<void>): readonly NodeObserver[] {
  const { config, status, log, stateMachine: { crashes }, clock, onFatal } = parts;
  const removeOld = (): void => {
    const lists = [status.extensions.list, parts.extensions];
    removeOldExtensions(config.dataDirectory, { lists, nowMs: clock.wallMs() });
  };
  const appliedIndex = (): LogIndex => status.appliedIndex;
  return [
    new ExtensionCompaction({ status, dropLog, removeOld, onFatal }),
    new PoisonCompaction({ crashes, log, appliedIndex, dropLog, onFatal }),
  ];
}

function cancelCall(port: PeerPort): ClusterViewOptions["cancelWrite"] {
  return async (leader, index, { credentials, ...options }) => {
    const request = { kind: "cancel_write", index, credentials } as const;
    const response = await port.call<"cancel_write">(port.addressOf(leader), request, options);
    return { index: response.index, outcome: response.outcome };
  };
}

function makeCatchUpProgress({ status, logger }: Parts): CatchUpProgress {
  const onProgress = (progress: string): void => logger.warn("Catching up", { progress });
  return new CatchUpProgress({ status, onProgress });
}

function makeScrubber(parts: Parts, compaction: Compaction): LogScrubber {
  const { config, status, log, clock, logger, onFatal } = parts;
  return new LogScrubber({
    log,
    clock,
    onFatal,
    appliedIndex: () => status.appliedIndex,
    repair: () => compaction.dropApplied(),
    intervalMs: config.storage.scrubIntervalMs,
    onFound: (damage) =>
      logger.error("Raft log corruption detected; compacting the applied prefix", { damage }),
    onRepaired: () => logger.warn("Corrupt part of the Raft log removed"),
  });
}

const CORRUPTION_FOUND = "Database file corruption detected";
const CORRUPTION_GONE = "Database file is intact again";

function makeDamageWatch(parts: Parts, quarantine: Quarantine): DamageWatch {
  const { stateMachine, status, members, health, logger, onFatal } = parts;
  return new DamageWatch({
    status,
    members,
    health,
    quarantine,
    onFatal,
    damage: stateMachine.named.defaultDamage,
    onChanged: (damage) =>
      damage === undefined
        ? logger.warn(CORRUPTION_GONE)
        : logger.error(CORRUPTION_FOUND, { damage }),
  });
}

function makeStateScrubber(parts: Parts, compaction: Compaction): StateScrubber {
  const { config, stateMachine, writes, clock, logger, onFatal } = parts;
  const { named } = stateMachine;
  return new StateScrubber({
    clock,
    onFatal,
    verifiedAgeMs: () => stateMachine.verifiedAgeMs,
    liveDamage: () => named.defaultDamage.cause ?? faultsText(named.faults()),
    scan: () => stateMachine.scan(),
    replaceCopy: async () => {
      if (await compaction.snapshotOnRequest()) return;
      // A snapshot needs an entry newer than the last snapshot. On an idle cluster, add one.
      await writes.barrier();
      await compaction.snapshotOnRequest();
    },
    onLiveScanned: (cause) =>
      cause === undefined
        ? named.defaultDamage.clear()
        : named.onDamage({ ...named.fileOf(), cause }),
    intervalMs: config.storage.scrubIntervalMs,
    onFound: (damage) => logger.error(CORRUPTION_FOUND, { damage }),
    onRepaired: () => logger.warn(CORRUPTION_GONE),
  });
}

function makeMembership(parts: Parts): Membership {
  const { status, members, reads, writes, leadership, links, setChosenLeader } = parts;
  const { config, identity, port, health, extensions, clock, logger, onRemoved, onFatal } = parts;
  const { incarnation } = port.identity;
  return new Membership({
    status,
    members,
    reads,
    writes,
    leadership,
    links,
    setChosenLeader,
    extensions,
    clock,
    onRemoved,
    onFatal,
    self: { ...identity, incarnation, isReadOnly: config.cluster.isReadOnly },
    isAlive: (member) => port.isConnected(member),
    hasDiverged: (member) => health.diverged.has(member),
    labelsOf: (member) => port.labelsOf(member),
    levelOf: (member) => port.peer(member)?.featureLevel,
    extensionsOf: (member) => port.peer(member)?.extensions,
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
  });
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

/** A follower holds the entries that are in flight to it, and those that it has yet to apply. */
function withinMemory(config: RaftConfig): RaftConfig {
  return {
    ...config,
    inflightBytesMax: scaledLimit(config.inflightBytesMax),
    applySizeBytesMax: scaledLimit(config.applySizeBytesMax),
  };
}
