/**
 * Node startup: opens the data directory or initializes it (as a single node, by joining a cluster,
 * or by bootstrapping one), then starts the node with its peers and attaches it to the HTTP API.
 * shutdown.ts stops it.
 */
import { runInBackground } from "../base/background.ts";
import { FatalError, OperatingError } from "../base/errors.ts";
import { type NodeId, nodeId } from "../base/ids.ts";
import { FEATURE_LEVEL } from "../command/feature_level.ts";
import { INCARNATION_BYTES, isSameIdentity } from "../command/member_table.ts";
import type { Config } from "../config/config.ts";
import { DUST_VERSION } from "../config/version.ts";
import type { HistoryService } from "../history/history_service.ts";
import type { NodeIdentity } from "../node/status/node_report.ts";
import { StreamStatus } from "../node/status/stream_status.ts";
import type { SnapshotPoint } from "../node/ports.ts";
import type { DenoClock } from "../os/deno_clock.ts";
import { DenoEntropy } from "../os/deno_entropy.ts";
import { DenoFileSystem } from "../os/files/deno_file_system.ts";
import { memoryBytesMax } from "../os/deno_memory.ts";
import { joinPath } from "../os/files/file_system.ts";
import { NO_NODE } from "../raft/types.ts";
import type { Subscriptions } from "../subscriptions/subscriptions.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { StatusTree } from "../telemetry/status_tree.ts";
import type { LocalIdentity } from "../transport/peer_identity.ts";
import type { PeerStatus } from "../transport/peer_status.ts";
import type { Access } from "./access.ts";
import { ClusterNode, otherMembers } from "./cluster_node.ts";
import { crash, readingSettings } from "./crash.ts";
import {
  archiveData,
  hasMemberData,
  type Initialization,
  markRemoved,
  openDataDirectory,
  type OpenedData,
  singleNodeInitialization,
} from "./data_directory/data_directory.ts";
import { pruneArchives } from "./data_directory/archives.ts";
import type { DatabaseService } from "./database_service.ts";
import type { HttpThreads } from "./http_threads/http_threads.ts";
import { type Discovery, fixedAddresses } from "../discovery/discovery.ts";
import { ClusterBootstrap, deletePromise, hasProposed } from "./bootstrap/cluster_bootstrap.ts";
import { joinCluster } from "./bootstrap/join.ts";
import { PeerHandlers } from "./peer_handlers.ts";
import { assertPeerPortAllowed, PeerPort } from "./peer_port.ts";
import { ForeignKeyActivation } from "./services/foreign_key_activation.ts";
import type { OpenHistory } from "./services/history.ts";
import type { OwnBuild } from "./sqlite_fingerprint.ts";
import type { Registration } from "./bootstrap/registration.ts";
import {
  createRecoveredCluster,
  deleteWinner,
  finishRecovery,
  type ListedPeer,
  readPeersFile,
  readWinner,
  RecoveryRound,
  retirePeersFile,
  saveWinner,
  type Winner,
} from "./recovery/quorum_recovery.ts";
import { EXPVAR } from "../telemetry/expvar.ts";

/** Log entries kept after a snapshot, as a multiple of `--raft-snap` (1.25, as in rqlite). */
const TRAILING_FACTOR = 1.25;

const BOOT_NONCE_BYTES = 8;

/** The pause before each round of probing the discovered addresses, and the timeout of a probe. */
const PROBE_MS = 1_000;

/**
 * Probe rounds that run even if there is a leader: peers may start later, and a single node opens
 * its port only on the first connection.
 */
const PROBE_ROUNDS_MIN = 5;

const BOOTSTRAP_NEEDS_PEERS =
  "Cannot start: -bootstrap-expect requires -join with the Raft addresses of all nodes, or -disco-mode";
const NON_VOTER_NEEDS_JOIN = "Cannot start: -raft-non-voter requires -join";
const CANNOT_RECOVER_QUARANTINED =
  "Cannot recover: this node is quarantined because its database is wrong or has missed a load; list only the other nodes in raft/peers.json, " +
  "or delete state/replica to recover from this database as it is";

const WAITING_FOR_DATA =
  "Quorum recovery: this node has no data, and waits to join a node in raft/peers.json that has";
const REPLICA_BECOMES_VOTER =
  "Quorum recovery: this read replica has the newest log, so it becomes a voter of the new cluster";

const WAITING_FOR_VOTERS =
  "Backup restored; waiting until -bootstrap-expect nodes have replicated it and become voters";

const OTHER_CLUSTER =
  "A discovered node belongs to a different cluster, and the two clusters accept writes independently" +
  ": stop all nodes of the wrong cluster, back up their data, and restart them with -join and empty data directories";

/** The components that exist before the node does. */
export interface NodeParts {
  readonly config: Config;
  readonly access: Access;
  readonly discovery: Discovery;
  /** The same object as `discovery` if nodes register in etcd or Consul; otherwise undefined. */
  readonly registration: Registration | undefined;
  readonly service: DatabaseService;
  readonly subscriptions: Subscriptions;
  readonly clock: DenoClock;
  readonly logger: Logger;
  /** Aborted when the process receives a stop signal. */
  readonly stop: AbortSignal;
  /** Path of the SQLite library that this process uses. */
  readonly sqliteLibrary: string;
  readonly ownBuild: OwnBuild;
  /** The configured SQLite extensions, in the format of command/extension_list.ts. */
  readonly extensions: string;
  /** Undefined without `-history`. */
  readonly openHistory: OpenHistory | undefined;
  /** Absent if the main thread serves HTTP. */
  readonly httpThreads?: HttpThreads | undefined;
}

export interface RunningNode {
  /** Whether the node learned, before it became ready, that it had been removed. */
  readonly isRemoved: boolean;
  readonly cluster: ClusterNode;
  readonly data: OpenedData;
  readonly history: HistoryService | undefined;
}

/** One attempt to start the node. */
export class NodeStart {
  #parts: NodeParts;
  readonly #entropy = new DenoEntropy();
  readonly #fileSystem = new DenoFileSystem();
  readonly #services: PeerHandlers;
  readonly #removal = Promise.withResolvers<void>();
  #port: PeerPort | undefined;
  #cluster: ClusterNode | undefined;
  #wasRemoved = false;
  #hasTriedRestore = false;
  /** The cluster with whose data this start has created a new one. */
  #predecessor: string | undefined;
  /** In quorum recovery: the node to join, which creates the new cluster. */
  #winner: Winner | undefined;
  /** Voters required for readiness. Above 1 while others must still replicate a restored backup. */
  #votersMin = 1;

  constructor(parts: NodeParts) {
    this.#parts = parts;
    const { config, access, logger, clock } = parts;
    this.#services = new PeerHandlers({
      config,
      access,
      logger,
      fileSystem: this.#fileSystem,
      monotonicMs: () => clock.monotonicMs(),
      health: () => parts.service.health(),
      onRemoved: () => this.#removal.resolve(),
      crash,
    });
  }

  /** @returns the node, which is ready unless stopped; undefined if stopped before it was open. */
  async run(): Promise<RunningNode | undefined> {
    const { config, stop } = this.#parts;
    const opening = this.#maybeRecover().then(() => stop.aborted ? undefined : this.#open());
    const data = await Promise.race([opening, untilStopped(stop)]);
    if (data === undefined) return undefined;
    if (config.autoRestorePath !== undefined && !this.#hasTriedRestore) {
      EXPVAR.store.num_auto_restores_skipped += 1;
    }
    await deleteWinner(this.#fileSystem, config.dataDirectory);
    await this.#settlePromise(data.log.identity);
    return await this.#startNode(data);
  }

  /**
   * Deletes the bootstrap promise, unless this node created the cluster alone from a backup. Then
   * it is not ready until the other nodes have been promoted to voters (M5).
   */
  async #settlePromise({ clusterId }: Pick<Initialization, "clusterId">): Promise<void> {
    const { config: { dataDirectory: path, cluster, autoRestorePath }, logger } = this.#parts;
    const isAwaited = autoRestorePath !== undefined &&
      await hasProposed(this.#fileSystem, { path, clusterId });
    if (!isAwaited) return await deletePromise(this.#fileSystem, path);
    this.#votersMin = cluster.bootstrapExpect;
    logger.warn(WAITING_FOR_VOTERS, { voters: this.#votersMin });
  }

  #open(): Promise<OpenedData> {
    const { config, discovery, clock, logger, sqliteLibrary } = this.#parts;
    return openDataDirectory({
      ...config.storage,
      abortIndex: config.cluster.abortIndex,
      sqliteLibrary,
      path: config.dataDirectory,
      fileSystem: this.#fileSystem,
      clock,
      entropy: this.#entropy,
      logger,
      initialization: (incarnation) => this.#initialize(incarnation),
      restore: (snapshotPoint) => this.#restore(snapshotPoint),
      mayRejoin: discovery.isConfigured || this.#winner !== undefined,
      mayQuarantine: async () => await this.#cluster?.replicas.quarantine.mayBegin() ?? true,
      onFatal: crash,
    });
  }

  /** Fills a new cluster's initial database from a backup. @returns undefined to start it empty. */
  async #restore(snapshotPoint: SnapshotPoint): Promise<SnapshotPoint | undefined> {
    const {
      config: { autoRestorePath, dataDirectory, nodeId, storage: { extensionPaths } },
      clock,
      logger,
      sqliteLibrary,
      extensions,
    } = this.#parts;
    if (autoRestorePath === undefined) return snapshotPoint;
    this.#hasTriedRestore = true;
    // Imported lazily: only -auto-restore needs it.
    const { restoreBackup } = await import("./services/auto_restore.ts");
    const target = { dataDirectory, sqliteLibrary, snapshotPoint, extensions, extensionPaths };
    const restored = await restoreBackup(autoRestorePath, { ...target, nodeId, clock, logger });
    this.#predecessor = restored?.predecessor;
    return restored?.snapshotPoint;
  }

  /**
   * Runs quorum recovery (M3) if raft/peers.json exists. This node either creates the new cluster
   * or sets `#winner` to the node that does.
   */
  async #maybeRecover(): Promise<void> {
    const { config, clock, logger } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    if (await fileSystem.exists(joinPath(path, "recovery"))) {
      await this.#withDirectoryLock(() => finishRecovery({ path, fileSystem, clock }));
    }
    this.#winner = await readWinner(fileSystem, path);
    const peers = await readingSettings(() =>
      readPeersFile(fileSystem, path, (text) => logger.warn(text))
    );
    if (peers !== undefined) await this.#recover(peers);
    if (this.#winner?.isReadOnly === true) {
      const cluster = { ...config.cluster, isReadOnly: true };
      this.#parts = { ...this.#parts, config: { ...config, cluster } };
    }
  }

  async #recover(peers: readonly ListedPeer[]): Promise<void> {
    const { config, clock, logger, stop, sqliteLibrary } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    const own = peers.find(({ id }) => id === name);
    if (own === undefined) {
      const names = peers.map(({ id }) => id).join();
      throw new FatalError(
        2,
        `Cannot recover: raft/peers.json lists ${names}, and this is ${name}`,
      );
    }
    const isReadOnly = own.isReadOnly === true || config.cluster.isReadOnly;
    if (!(await hasMemberData(fileSystem, path))) {
      const addresses = peers.filter((peer) => peer !== own).map(({ address }) => address);
      return await this.#joinListed({ addresses, isReadOnly });
    }
    if (this.#winner !== undefined) return await this.#deferToWinner();
    const data = await this.#open();
    // The other nodes could archive their data and copy this wrong database.
    if (data.health.record.quarantine !== undefined) {
      throw new FatalError(1, CANNOT_RECOVER_QUARANTINED);
    }
    const winner = await this.#findWinner(data, { peers, isReadOnly });
    EXPVAR.store.num_recoveries += 1;
    if (winner.isSelf) {
      if (isReadOnly) logger.warn(REPLICA_BECOMES_VOTER);
      this.#predecessor = data.log.identity.clusterId.toHex();
      const tools = { fileSystem, clock, entropy: this.#entropy, logger, stop };
      await createRecoveredCluster(
        {
          ...tools,
          path,
          name,
          raftAddress,
          apiUrl,
          sqliteLibrary,
          maxWriteMs: config.raft.maxWriteMs,
        },
        data,
      );
      return;
    }
    await data.stateMachine.close();
    await data.log.close();
    data.lock.release();
    this.#winner = { addresses: [winner.address], isReadOnly };
    await saveWinner(fileSystem, { path, ...this.#winner });
    await this.#deferToWinner();
  }

  /** Makes a node without data join whichever listed node creates the new cluster. */
  async #joinListed(listed: Winner): Promise<void> {
    const { config: { dataDirectory: path }, logger } = this.#parts;
    if (listed.addresses.length === 0) {
      throw new FatalError(
        2,
        `Cannot recover ${path}: it holds no data of a member, and raft/peers.json lists no other node; ` +
          "list the nodes that have data, or remove the file",
      );
    }
    await this.#withDirectoryLock(async () => {
      await saveWinner(this.#fileSystem, { path, ...listed });
      await retirePeersFile(this.#fileSystem, path);
    });
    this.#winner = listed;
    logger.warn(WAITING_FOR_DATA, { others: listed.addresses.join() });
  }

  /** Compares this node's log with those of all listed peers. @returns the most up-to-date node. */
  async #findWinner(
    { log }: OpenedData,
    { peers, isReadOnly }: { readonly peers: readonly ListedPeer[]; readonly isReadOnly: boolean },
  ): ReturnType<RecoveryRound["settle"]> {
    const { config, clock, logger, stop } = this.#parts;
    const name = config.nodeId;
    const own = { name, term: log.term(log.lastIndex) ?? 0, index: log.lastIndex, isReadOnly };
    const round = new RecoveryRound({ own, peers });
    assertPeerPortAllowed(config);
    this.#services.setRecovery(round);
    const { clusterId, incarnation, nodeId: id } = log.identity;
    const port = this.#makePort({ clusterId, nodeId: nodeId(id), incarnation });
    await port.open();
    const others = peers.filter(({ id }) => id !== name).map(({ id, address }) =>
      `${id} at ${address}`
    );
    if (others.length > 0) {
      logger.warn("Quorum recovery is waiting for all nodes in raft/peers.json to start", {
        others: others.join(),
      });
    }
    const winner = await round.settle(port, { clock, stop });
    await port.close();
    this.#port = undefined;
    this.#services.setRecovery(undefined);
    return winner;
  }

  /**
   * Archives this node's data so that it joins the new cluster. Resumed at startup after a crash.
   */
  async #deferToWinner(): Promise<void> {
    const { config, clock, logger } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    await this.#withDirectoryLock(async () => {
      await markRemoved(fileSystem, path);
      await retirePeersFile(fileSystem, path);
      await archiveData({ fileSystem, path, clock, logger });
    });
  }

  /** Runs `work` under the directory lock: another process may be moving or using the same data. */
  async #withDirectoryLock(work: () => Promise<void>): Promise<void> {
    const { dataDirectory } = this.#parts.config;
    const lock = await this.#fileSystem.lockDirectory(dataDirectory);
    try {
      await work();
    } finally {
      lock.release();
    }
  }

  /** Creates, bootstraps or joins a cluster for an empty directory. @throws {FatalError} */
  async #initialize(incarnation: Uint8Array): Promise<Initialization> {
    const { config, registration, clock, logger, stop } = this.#parts;
    const { bootstrapExpect, isReadOnly } = config.cluster;
    const winner = this.#winner;
    const others = winner === undefined ? this.#parts.discovery : fixedAddresses(winner.addresses);
    if (!others.isConfigured) {
      if (bootstrapExpect > 1) throw new FatalError(2, BOOTSTRAP_NEEDS_PEERS);
      if (isReadOnly) throw new FatalError(2, NON_VOTER_NEEDS_JOIN);
      return this.#createCluster({
        clusterId: this.#entropy.bytes(INCARNATION_BYTES),
        incarnation,
      });
    }
    assertPeerPortAllowed(config);
    const port = this.#makePort({ clusterId: undefined, nodeId: NO_NODE, incarnation });
    // Retry forever: the node that creates the cluster may take long to prepare its database.
    const retriesForever = winner !== undefined || config.autoRestorePath !== undefined;
    const attemptsMax = retriesForever ? Infinity : config.cluster.joinAttempts;
    const tools = { config, port, clock, logger, stop, others, attemptsMax };
    // With DNS discovery even -bootstrap-expect 1 must look for others: the name may list members.
    const isBootstrapping = winner === undefined &&
      bootstrapExpect > (config.cluster.discovery === undefined ? 1 : 0);
    const initialization = registration !== undefined && winner === undefined
      ? await this.#register(tools, registration)
      : isBootstrapping
      ? await this.#form(tools)
      : await joinCluster(tools);
    port.setMember(initialization);
    return initialization;
  }

  /** Creates a cluster with this node as its only member. */
  #createCluster(
    identity: { readonly clusterId: Uint8Array; readonly incarnation: Uint8Array },
  ): Initialization {
    const { config } = this.#parts;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    const { foreignKeys } = config.storage;
    return singleNodeInitialization({
      ...identity,
      foreignKeys,
      member: { name, raftAddress, apiUrl },
    });
  }

  /**
   * Key-based discovery (M6): the node that registers first creates the cluster; the others join.
   */
  async #register(
    tools: Parameters<typeof joinCluster>[0],
    registration: Registration,
  ): Promise<Initialization> {
    const { port, config } = tools;
    // Make sure that the port can be opened before other nodes depend on this one.
    await port.open();
    const { incarnation } = port.identity;
    if (!config.cluster.isReadOnly && await registration.shouldCreateCluster(incarnation)) {
      return this.#createCluster({ clusterId: incarnation, incarnation });
    }
    const others = { find: () => registration.findMember(port) };
    const attemptsMin = registration.joinAttemptsMin(config.cluster.joinIntervalMs);
    const attemptsMax = Math.max(tools.attemptsMax, attemptsMin);
    return await joinCluster({ ...tools, others, attemptsMax });
  }

  async #form(tools: Parameters<typeof joinCluster>[0]): Promise<Initialization> {
    const machine = { entropy: this.#entropy, fileSystem: this.#fileSystem };
    const bootstrap = new ClusterBootstrap({ ...tools, ...machine });
    this.#services.setBootstrap(bootstrap);
    const initialization = await bootstrap.form();
    return initialization;
  }

  async #startNode(data: OpenedData): Promise<RunningNode> {
    const { config, discovery, registration, service, clock, logger, stop } = this.#parts;
    const { clusterId, incarnation, nodeId: id } = data.log.identity;
    const port = this.#port ?? this.#makePort({ clusterId, nodeId: nodeId(id), incarnation });
    const history = await this.#parts.openHistory?.({
      data,
      predecessor: this.#predecessor,
      cluster: () => cluster,
    });
    const cluster: ClusterNode = new ClusterNode({
      config,
      data,
      history,
      port,
      database: service.database,
      clock,
      entropy: this.#entropy,
      trailingEntries: trailingEntries(config),
      votersMin: this.#votersMin,
      onRemoved: () => this.#removal.resolve(),
      isRemoved: () => this.#wasRemoved,
      onTimeAhead: (aheadMs) =>
        logger.warn(
          "The time that writes see is ahead of the voters' clocks; if the clocks are right, POST /time resets it",
          {
            aheadMs: `${aheadMs}`,
          },
        ),
      logger,
      onFatal: crash,
    });
    const removed = this.#removal.promise.then(() => this.#onRemoved());
    runInBackground(removed, crash);
    this.#cluster = cluster;
    this.#services.attach(cluster);
    const { node, forwarding, view, loads } = cluster;
    await service.attach({
      node,
      stateMachine: data.stateMachine,
      forwarding,
      cluster: view,
      loads,
    });
    const catchUp = (waitMs: number): Promise<void> => service.database.catchUp(waitMs);
    this.#parts.subscriptions.attach({ node, stateMachine: data.stateMachine, catchUp });
    const { httpThreads } = this.#parts;
    if (httpThreads !== undefined) {
      // The first read goes to the main thread, because /readyz depends on whether there was one.
      httpThreads.permitReads(service.database, () => service.database.hasQueried);
      data.stateMachine.shareReads(httpThreads);
    }
    const { replicas, loadProgress, longWrites, commitStall, scrubber, stateScrubber } = cluster;
    service.add({
      ...{ replicas, loadProgress, longWrites, commitStall, scrubber, stateScrubber, history },
      peers: () => port.peers().map(peerStatusTree),
      otherMembers: () => otherMembers(port, node),
      peerTls: () => port.tlsFiles(),
      streams: new StreamStatus({ node, genesis: cluster.genesis }),
    });
    node.observe({ onTick: () => port.setServing({ isServing: service.isReady }) });
    if (history !== undefined) node.observe(history);
    if (config.storage.foreignKeys) {
      const { stateMachine } = data;
      const activation = new ForeignKeyActivation({ node, stateMachine, logger, onFatal: crash });
      await activation.check();
      node.observe(activation);
    }
    if (cluster.hasPeers || discovery.isConfigured) {
      assertPeerPortAllowed(config);
      await port.open();
    } else port.openOnFirstConnection();
    node.start();
    runInBackground(this.#findMembers(cluster), crash);
    if (registration !== undefined) runInBackground(registration.keep(cluster), crash);
    cluster.scrubber.start();
    cluster.stateScrubber.start();
    await Promise.race([node.untilReady(), untilStopped(stop), removed]);
    if (config.raft.leavesOnShutdown && node.isReady) {
      const place = { fileSystem: this.#fileSystem, path: config.dataDirectory, logger };
      await pruneArchives({ ...place, clusterId, appliedIndex: data.stateMachine.applied.index });
    }
    return { isRemoved: this.#wasRemoved && !node.isReady, cluster, data, history };
  }

  /**
   * Probes the discovered addresses a few times, and for as long as there is no leader. If all
   * nodes have new addresses since their last run, the addresses in the member table are stale.
   */
  async #findMembers({ node, port }: ClusterNode): Promise<void> {
    const { discovery, clock, logger, stop } = this.#parts;
    const reported = new Set<string>();
    for (let round = 1; round <= PROBE_ROUNDS_MIN || node.leaderId === NO_NODE; round++) {
      await clock.sleep(PROBE_MS);
      for (const address of await findNow(discovery)) {
        if (stop.aborted || port.isClosed) return;
        try {
          const { name, clusterId } = await port.identify(address, { timeoutMs: PROBE_MS });
          if (reported.has(address) || !isOtherCluster(clusterId, port.identity)) continue;
          reported.add(address);
          this.#parts.service.addForeignNode(address, name);
          logger.error(OTHER_CLUSTER, { address, name });
        } catch (error) {
          // No node is listening there, or not yet.
          if (!(error instanceof OperatingError)) throw error;
        }
      }
    }
  }

  /** A removed member stops participating. Its data is kept for the operator. */
  async #onRemoved(): Promise<void> {
    const { config, logger, stop } = this.#parts;
    this.#wasRemoved = true;
    await markRemoved(this.#fileSystem, config.dataDirectory);
    const text = "This node was removed from the cluster: " +
      "restart it with -join to rejoin as a new member";
    logger.warn(text, { node: config.nodeId });
    // A second signal would cut short a shutdown in progress, which may itself be the cause.
    if (config.raft.stopsWhenRemoved && !stop.aborted) Deno.kill(Deno.pid, "SIGTERM");
  }

  #makePort(member: {
    readonly clusterId: Uint8Array | undefined;
    readonly nodeId: NodeId;
    readonly incarnation: Uint8Array;
  }): PeerPort {
    const { config, access, clock, logger, ownBuild, extensions } = this.#parts;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    const identity: LocalIdentity = {
      bootNonce: this.#entropy.bytes(BOOT_NONCE_BYTES),
      name,
      raftAddress,
      apiUrl,
      ...ownBuild,
      allowsOtherSqlite: config.cluster.allowsUnpinnedSqlite,
      featureLevel: FEATURE_LEVEL,
      version: DUST_VERSION,
      memoryBytes: memoryBytesMax(),
      extensions,
      ...member,
    };
    const services = this.#services;
    const port = new PeerPort({
      config,
      identity,
      services,
      clock,
      entropy: this.#entropy,
      logger,
      credentials: access.credentials,
    });
    services.setPort(port);
    this.#port = port;
    return port;
  }
}

/** Whether `clusterId` is a different cluster's. A node without data belongs to no cluster. */
function isOtherCluster(clusterId: Uint8Array | undefined, own: LocalIdentity): boolean {
  return clusterId !== undefined && own.clusterId !== undefined &&
    !isSameIdentity(clusterId, own.clusterId);
}

/** Returns no addresses if the lookup fails; a later round may succeed. */
async function findNow(discovery: Discovery): Promise<readonly string[]> {
  try {
    return await discovery.find();
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return [];
  }
}

function peerStatusTree(peer: PeerStatus): StatusTree {
  return {
    address: peer.address,
    bulk_connected: peer.bulk.isConnected,
    control_connected: peer.control.isConnected,
    dropped_messages: peer.droppedMessages,
    fingerprint: peer.fingerprint ?? "",
    last_error: peer.lastError ?? "",
    node_id: peer.nodeId,
    queued_bytes: peer.control.queuedBytes + peer.bulk.queuedBytes,
    received_bytes: peer.receivedBytes,
    received_messages: { ...peer.receivedMessages },
    round_trip_ms: peer.roundTripMs ?? null,
    sent_bytes: peer.sentBytes,
    sent_messages: { ...peer.sentMessages },
    version: peer.version ?? "",
  };
}

export function nodeIdentity(config: Config): NodeIdentity {
  return {
    nodeId: config.nodeId,
    raftAddress: config.raft.advertised.text,
    apiUrl: `${config.http.tls === undefined ? "http" : "https"}://${config.http.advertised.text}`,
    version: DUST_VERSION,
    dataDirectory: config.dataDirectory,
    snapshotEntries: config.raft.snapshotEntries,
    snapshotIntervalMs: config.raft.snapshotIntervalMs,
    trailingEntries: trailingEntries(config),
  };
}

/** Resolves when the process receives a stop signal. */
export function untilStopped(stop: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => {
    if (stop.aborted) resolve(undefined);
    else stop.addEventListener("abort", () => resolve(undefined), { once: true });
  });
}

function trailingEntries(config: Config): number {
  return Math.floor(config.raft.snapshotEntries * TRAILING_FACTOR);
}
