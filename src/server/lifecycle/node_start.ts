/**
 * Node startup: opens the data directory or initializes it (as a single node, by joining a cluster,
 * or by bootstrapping one), builds the node (cluster_node.ts) and starts it. shutdown.ts stops it.
 */
import { runInBackground } from "../../base/async/background.ts";
import { FatalError, unlessFailed } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import { FEATURE_LEVEL } from "../../command/feature_level.ts";
import { INCARNATION_BYTES, isSameIdentity } from "../../command/member_table.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import { memoryBytesMax } from "../../base/os/deno_memory.ts";
import { NO_NODE } from "../../raft/types.ts";
import type { LocalIdentity, RemoteIdentity } from "../../transport/peer_identity.ts";
import {
  isOpenByDefault,
  MemberAccessCheck,
  recordAccessControl,
} from "../access/access_control.ts";
import {
  type ClusterNode,
  type ClusterNodeOptions,
  openClusterNode,
} from "../node/cluster_node.ts";
import { crash } from "../process/crash.ts";
import {
  archiveUnusedData,
  type Initialization,
  markRemoved,
  openDataDirectory,
  type OpenedData,
  rejoinReason,
  singleNodeInitialization,
  withDirectoryLock,
} from "../../data_directory/data_directory.ts";
import { recordPredecessor } from "../../data_directory/ancestry.ts";
import { isOnlyMemberEver } from "../../data_directory/lone_member.ts";
import { pruneArchives } from "../../data_directory/archives.ts";
import type { HttpThreads } from "../../api/http_threads/http_threads.ts";
import { fixedAddresses } from "../../services/discovery/discovery.ts";
import { ClusterBootstrap, deletePromise, hasProposed } from "../bootstrap/cluster_bootstrap.ts";
import { joinCluster } from "../bootstrap/join.ts";
import { SecondClusterGuard } from "../bootstrap/second_cluster.ts";
import { PeerHandlers } from "../node/peer_handlers.ts";
import { assertPeerPortAllowed, PeerPort } from "../network/peer_port.ts";
import { type ProcessParts, untilStopped } from "../node/process_parts.ts";
import { maybeRecover } from "../../data_directory/recovery/recovery_start.ts";
import { ForeignKeyActivation } from "../node/foreign_key_activation.ts";
import type { Registration } from "../bootstrap/registration.ts";
import {
  deleteWinner,
  type RecoveryRound,
  type Winner,
} from "../../data_directory/recovery/quorum_recovery.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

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

const WAITING_FOR_VOTERS =
  "Backup restored; waiting until -bootstrap-expect nodes have replicated it and become voters";

const OTHER_CLUSTER =
  "A discovered node belongs to a different cluster, and the two clusters accept writes independently" +
  ": stop all nodes of the wrong cluster, back up their data, and restart them with -join and empty data directories";

export interface NodeStartOptions
  extends ProcessParts, Pick<ClusterNodeOptions, "traffic" | "backupStatus"> {
  /** Undefined if the main thread serves HTTP. */
  readonly httpThreads: HttpThreads | undefined;
  /** Receives the discovered nodes that belong to a different cluster: names by Raft address. */
  readonly foreignNodes: Map<string, string>;
  /** The node can take requests from now on. */
  readonly onOpen: (cluster: ClusterNode) => void;
}

export interface RunningNode {
  /** Whether the node learned, before it became ready, that it had been removed. */
  readonly isRemoved: boolean;
  readonly cluster: ClusterNode;
  readonly data: OpenedData;
  /** The time of the last write before the node started. */
  readonly openedMs: number;
}

/** One attempt to start the node. */
export class NodeStart {
  #parts: NodeStartOptions;
  readonly #removal = Promise.withResolvers<void>();
  readonly #guard: SecondClusterGuard;
  /** The peer port, if it was needed before the node: to join or found a cluster, or to look for one. */
  #earlyPort: PeerPort | undefined;
  /** Whether this start founds a cluster without looking for other nodes. */
  #isFoundingAlone = false;
  /** What the peer port serves, as far as startup has come. */
  #bootstrap: ClusterBootstrap | undefined;
  #cluster: ClusterNode | undefined;
  #wasRemoved = false;
  #hasTriedRestore = false;

  constructor(parts: NodeStartOptions) {
    this.#parts = parts;
    this.#guard = new SecondClusterGuard(parts);
  }

  /** @returns the node, which is ready unless stopped; undefined if stopped before it was open. */
  async run(): Promise<RunningNode | undefined> {
    const { config, fileSystem, clock, entropy, logger, stop } = this.#parts;
    const path = config.dataDirectory;
    const opening = this.#recover().then((winner) =>
      stop.aborted ? undefined : this.#openOwn(winner)
    );
    const data = await Promise.race([opening, untilStopped(stop)]);
    if (data === undefined) return undefined;
    if (config.autoRestorePath !== undefined && !this.#hasTriedRestore) {
      EXPVAR.store.num_auto_restores_skipped += 1;
    }
    await recordAccessControl({ config, fileSystem });
    await deleteWinner(fileSystem, path);
    const votersMin = await this.#settlePromise(data.log.identity);
    const openedMs = data.stateMachine.applied.timeMs ?? 0;

    const { identity, database, extensions, openHistory, traffic, backupStatus } = this.#parts;
    const cluster = await openClusterNode({
      // Recovery may have changed it.
      config: this.#parts.config,
      access: this.#parts.access,
      identity,
      database,
      extensions,
      openHistory,
      traffic,
      backupStatus,
      fileSystem,
      clock,
      entropy,
      logger,
      stop,
      data,
      port: this.#earlyPort ?? this.#makePort(data.log.identity),
      votersMin,
      onRemoved: () => this.#removal.resolve(),
      isRemoved: () => this.#wasRemoved,
      onFatal: crash,
    });
    const removed = this.#removal.promise.then(() => this.#onRemoved());
    runInBackground(removed, crash);
    await this.#start(cluster);

    const { status } = cluster.node;
    await Promise.race([status.untilReady(), untilStopped(stop), removed]);
    if (status.isReady) {
      const appliedIndex = data.stateMachine.applied.index;
      await pruneArchives({ fileSystem, path, logger, clusterId: status.clusterId, appliedIndex });
    }
    return { isRemoved: this.#wasRemoved && !status.isReady, cluster, data, openedMs };
  }

  /** @returns the node to join after quorum recovery (M3), which may make this one a read replica. */
  async #recover(): Promise<Winner | undefined> {
    const { config, identity, sqliteLibrary, fileSystem, clock, entropy, logger, stop } =
      this.#parts;
    const winner = await maybeRecover({
      sqliteLibrary,
      fileSystem,
      clock,
      entropy,
      logger,
      stop,
      ...identity,
      path: config.dataDirectory,
      isReadOnly: config.cluster.isReadOnly,
      maxWriteMs: config.raft.maxWriteMs,
      openData: () => this.#open(undefined, { isForRecovery: true }),
      openPort: async ({ log }, round) => {
        assertPeerPortAllowed(config);
        const port = this.#makePort(log.identity, round);
        await port.open();
        return port;
      },
    });
    if (winner?.isReadOnly === true) {
      const cluster = { ...config.cluster, isReadOnly: true };
      this.#parts = { ...this.#parts, config: { ...config, cluster } };
    }
    return winner;
  }

  /** Opens the data directory, and begins again if it holds an unused cluster that must make way (M7). */
  async #openOwn(winner: Winner | undefined): Promise<OpenedData> {
    const { config, fileSystem, clock, logger } = this.#parts;
    const data = await this.#open(winner);
    const openPort = (): PeerPort => {
      assertPeerPortAllowed(config);
      return this.#earlyPort = this.#makePort(data.log.identity);
    };
    // A directory that this start has initialized has its port.
    if (this.#earlyPort !== undefined || await this.#guard.mayServe(data, openPort)) return data;
    await this.#closeEarlyPort();
    await data.stateMachine.close();
    await data.log.close();
    data.lock.release();
    logger.warn("This node has run alone and has no data; it joins the other nodes instead");
    const directory = { fileSystem, clock, logger, path: config.dataDirectory };
    await withDirectoryLock(directory, () => archiveUnusedData(directory));
    return await this.#open(winner);
  }

  async #closeEarlyPort(): Promise<void> {
    await this.#earlyPort?.close();
    this.#earlyPort = undefined;
  }

  #open(winner: Winner | undefined, { isForRecovery = false } = {}): Promise<OpenedData> {
    const { config, discovery, fileSystem, clock, entropy, logger, sqliteLibrary } = this.#parts;
    return openDataDirectory({
      ...config.storage,
      abortIndex: config.cluster.abortIndex,
      sqliteLibrary,
      path: config.dataDirectory,
      fileSystem,
      clock,
      entropy,
      logger,
      initialization: (incarnation) => this.#initialize(incarnation, winner),
      restore: (snapshotPoint, clusterId) => this.#restore(snapshotPoint, clusterId),
      mayRejoin: discovery.isConfigured || winner !== undefined,
      mayUsePlaceholder: !isForRecovery,
      mayQuarantine: async () => await this.#cluster?.replicas.quarantine.mayBegin() ?? true,
      onFatal: crash,
    });
  }

  /** Creates, bootstraps or joins a cluster for an empty directory. @throws {FatalError} */
  async #initialize(incarnation: Uint8Array, winner: Winner | undefined): Promise<Initialization> {
    const { config, registration, fileSystem, clock, entropy, logger, stop } = this.#parts;
    const { bootstrapExpect, isReadOnly } = config.cluster;
    const others = winner === undefined ? this.#parts.discovery : fixedAddresses(winner.addresses);
    const onlyJoins = await rejoinReason(fileSystem, config.dataDirectory);
    if (!others.isConfigured) {
      if (onlyJoins !== undefined) {
        throw new FatalError(2, `Cannot start without -join: ${onlyJoins}`);
      }
      if (bootstrapExpect > 1) throw new FatalError(2, BOOTSTRAP_NEEDS_PEERS);
      if (isReadOnly) throw new FatalError(2, NON_VOTER_NEEDS_JOIN);
      return await this.#foundAlone(incarnation);
    }
    assertPeerPortAllowed(config);
    const port = this.#makePort({ clusterId: undefined, nodeId: NO_NODE, incarnation });
    this.#earlyPort = port;
    // Retry forever: the node that creates the cluster may take long to prepare its database.
    const retriesForever = winner !== undefined || config.autoRestorePath !== undefined;
    const attemptsMax = retriesForever ? Infinity : config.cluster.joinAttempts;
    const tools = { config, port, others, attemptsMax, fileSystem, clock, entropy, logger, stop };
    // With DNS discovery even -bootstrap-expect 1 must look for others: the name may list members.
    const isBootstrapping = winner === undefined && registration === undefined &&
      bootstrapExpect > (config.cluster.discovery === undefined ? 1 : 0);
    if (isBootstrapping) this.#bootstrap = new ClusterBootstrap({ ...tools, onlyJoins });
    const initialization = registration !== undefined && winner === undefined
      ? await this.#register(tools, registration, onlyJoins)
      : await (this.#bootstrap?.form() ?? joinCluster(tools));
    port.setMember(initialization);
    return initialization;
  }

  /** @throws {FatalError} if this node was a member, and has lost its data (M7). */
  async #foundAlone(incarnation: Uint8Array): Promise<Initialization> {
    const port = this.#makePort({ clusterId: undefined, nodeId: NO_NODE, incarnation });
    this.#earlyPort = port;
    this.#isFoundingAlone = true;
    await this.#guard.listen(port);
    const clusterId = this.#parts.entropy.bytes(INCARNATION_BYTES);
    const initialization = this.#createCluster({ clusterId, incarnation });
    port.setMember(initialization);
    return initialization;
  }

  /** @throws {FatalError} if the call shows that this node is a second database (M7). */
  async #onForeignCall(
    caller: RemoteIdentity,
    { clusterId, nodeId }: LocalIdentity,
  ): Promise<void> {
    const cluster = this.#cluster;
    // The log may have members that are not applied yet.
    await cluster?.node.status.untilReady();
    const isAlone = cluster === undefined
      ? this.#isFoundingAlone
      : isOnlyMemberEver(cluster.membership.table, nodeId);
    if (isAlone) await this.#guard.onCalled(caller, clusterId);
  }

  /** Creates a cluster with this node as its only member. */
  #createCluster(
    identity: { readonly clusterId: Uint8Array; readonly incarnation: Uint8Array },
  ): Initialization {
    const { config: { storage: { foreignKeys } }, identity: member } = this.#parts;
    return singleNodeInitialization({ ...identity, foreignKeys, member });
  }

  /**
   * Key-based discovery (M6): the node that registers first creates the cluster; the others join.
   */
  async #register(
    tools: Parameters<typeof joinCluster>[0],
    registration: Registration,
    onlyJoins: string | undefined,
  ): Promise<Initialization> {
    const { port, config } = tools;
    // Make sure that the port can be opened before other nodes depend on this one.
    await port.open();
    const { incarnation } = port.identity;
    const mayCreate = !config.cluster.isReadOnly && onlyJoins === undefined;
    if (mayCreate && await registration.shouldCreateCluster(incarnation)) {
      return this.#createCluster({ clusterId: incarnation, incarnation });
    }
    const others = { find: () => registration.findMember(port, onlyJoins) };
    const attemptsMin = registration.joinAttemptsMin(config.cluster.joinIntervalMs);
    const attemptsMax = Math.max(tools.attemptsMax, attemptsMin);
    return await joinCluster({ ...tools, others, attemptsMax });
  }

  /** Fills a new cluster's initial database from a backup. @returns undefined to start it empty. */
  async #restore(
    snapshotPoint: SnapshotPoint,
    clusterId: string,
  ): Promise<SnapshotPoint | undefined> {
    const { config, clock, logger, sqliteLibrary, extensions } = this.#parts;
    const { autoRestorePath, dataDirectory, nodeId, storage: { extensionPaths } } = config;
    if (autoRestorePath === undefined) return snapshotPoint;
    this.#hasTriedRestore = true;
    // Imported lazily: only -auto-restore needs it.
    const { restoreBackup } = await import("../services/auto_restore.ts");
    const target = { dataDirectory, sqliteLibrary, snapshotPoint, extensions, extensionPaths };
    const restored = await restoreBackup(autoRestorePath, { ...target, nodeId, clock, logger });
    const created = { path: dataDirectory, clusterId };
    await recordPredecessor(this.#parts.fileSystem, created, restored?.predecessor);
    return restored?.snapshotPoint;
  }

  /**
   * Deletes the bootstrap promise, unless this node created the cluster alone from a backup. Then
   * it is not ready until the other nodes have been promoted to voters (M5).
   * @returns the voters that readiness requires.
   */
  async #settlePromise({ clusterId }: Pick<Initialization, "clusterId">): Promise<number> {
    const { config: { dataDirectory: path, cluster, autoRestorePath }, logger } = this.#parts;
    const isAwaited = autoRestorePath !== undefined &&
      await hasProposed(this.#parts.fileSystem, { path, clusterId });
    if (!isAwaited) {
      await deletePromise(this.#parts.fileSystem, path);
      return 1;
    }
    logger.warn(WAITING_FOR_VOTERS, { voters: cluster.bootstrapExpect });
    return cluster.bootstrapExpect;
  }

  /** Lets clients and peers reach the node, and starts it. */
  async #start(cluster: ClusterNode): Promise<void> {
    const { config, discovery, registration, httpThreads, logger } = this.#parts;
    const { node, membership, parts: { port, log, stateMachine } } = cluster;
    const { status, writes } = node;
    const foreignKeys = config.storage.activatesForeignKeys
      ? new ForeignKeyActivation({ status, writes, log, stateMachine, logger, onFatal: crash })
      : undefined;
    await foreignKeys?.check();
    const accessCheck = await this.#checkMembersAccess(cluster);
    await this.#guard.untilUncalled();
    this.#cluster = cluster;
    this.#parts.onOpen(cluster);
    const readPermit = httpThreads?.permitReads();
    if (httpThreads !== undefined) stateMachine.shareReads(httpThreads);
    if (cluster.hasPeers || discovery.isConfigured) {
      assertPeerPortAllowed(config);
      await port.open();
    } else if (!this.#isFoundingAlone) port.openOnFirstConnection();
    const observers = [...cluster.observers, readPermit, foreignKeys, accessCheck];
    node.start(cluster.decisions, observers.filter((observer) => observer !== undefined));
    runInBackground(this.#findMembers(status, port), crash);
    if (registration !== undefined) {
      runInBackground(registration.keep({ status, membership, port }), crash);
    }
    cluster.scrubber.start();
    cluster.stateScrubber.start();
  }

  /**
   * @returns the rest of the check, if this node needs one.
   * @throws {FatalError} if another member has access control, which this node lacks.
   */
  async #checkMembersAccess(cluster: ClusterNode): Promise<MemberAccessCheck | undefined> {
    const { config, fileSystem } = this.#parts;
    if (!isOpenByDefault(config) || !cluster.hasPeers) return undefined;
    const { node: { status }, parts: { port } } = cluster;
    assertPeerPortAllowed(config);
    await port.open();
    const check = new MemberAccessCheck({ config, fileSystem, port, status, onFatal: crash });
    await check.askAll();
    return check;
  }

  /**
   * Probes the discovered addresses a few times, and for as long as there is no leader. If all
   * nodes have new addresses since their last run, the addresses in the member table are stale.
   */
  async #findMembers(status: NodeStatus, port: PeerPort): Promise<void> {
    const { discovery, clock, logger, stop, foreignNodes } = this.#parts;
    for (let round = 1; round <= PROBE_ROUNDS_MIN || status.leaderId === NO_NODE; round++) {
      await clock.sleep(PROBE_MS);
      // If the lookup fails, a later round may succeed.
      for (const address of await unlessFailed(discovery.find()) ?? []) {
        if (stop.aborted || port.isClosed) return;
        // No node may be listening there, or not yet.
        const found = await unlessFailed(port.identify(address, { timeoutMs: PROBE_MS }));
        if (found === undefined || !isOtherCluster(found.clusterId, port.identity)) continue;
        if (!foreignNodes.has(address)) logger.error(OTHER_CLUSTER, { address, name: found.name });
        foreignNodes.set(address, found.name);
      }
    }
  }

  /** A removed member stops participating. Its data is kept for the operator. */
  async #onRemoved(): Promise<void> {
    const { config, logger, stop } = this.#parts;
    this.#wasRemoved = true;
    this.#cluster?.node.reads.local?.onRemoved();
    await markRemoved(this.#parts.fileSystem, config.dataDirectory);
    const text = "This node was removed from the cluster: " +
      "restart it with -join to rejoin as a new member";
    logger.warn(text, { node: config.nodeId });
    // A second signal would cut short a shutdown in progress, which may itself be the cause.
    if (config.raft.stopsWhenRemoved && !stop.aborted) Deno.kill(Deno.pid, "SIGTERM");
  }

  #makePort(
    member: Pick<LocalIdentity, "clusterId" | "incarnation"> & { readonly nodeId: number },
    recovery?: RecoveryRound,
  ): PeerPort {
    const { config, access, build, extensions, fileSystem, clock, entropy, logger } = this.#parts;
    const identity: LocalIdentity = {
      bootNonce: entropy.bytes(BOOT_NONCE_BYTES),
      ...this.#parts.identity,
      build,
      allowsOtherSqlite: config.cluster.allowsUnpinnedSqlite,
      featureLevel: FEATURE_LEVEL,
      clusterLevel: () => this.#cluster?.node.status.featureLevel ?? 0,
      version: DUST_VERSION,
      memoryBytes: memoryBytesMax(),
      extensions,
      ...member,
      nodeId: nodeId(member.nodeId),
    };
    const makeServices = (port: PeerPort): PeerHandlers =>
      new PeerHandlers({
        config,
        access,
        fileSystem,
        clock,
        logger,
        port,
        recovery,
        bootstrap: () => this.#bootstrap,
        cluster: () => this.#cluster,
        onRemoved: () => this.#removal.resolve(),
        onForeignCall: (caller) =>
          runInBackground(this.#onForeignCall(caller, port.identity), crash),
      });
    const { credentials } = access;
    return new PeerPort({ config, identity, makeServices, credentials, clock, entropy, logger });
  }
}

/** Whether `clusterId` is a different cluster's. A node without data belongs to no cluster. */
function isOtherCluster(clusterId: Uint8Array | undefined, own: LocalIdentity): boolean {
  return clusterId !== undefined && own.clusterId !== undefined &&
    !isSameIdentity(clusterId, own.clusterId);
}
