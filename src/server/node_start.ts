/**
 * The start of a node: opens its data directory, or creates it (alone, by joining a cluster, or by forming one), then
 * starts the node with its peers and attaches it to the HTTP API. shutdown.ts stops it.
 */
import { runInBackground } from "../base/background.ts";
import { FatalError, OperatingError } from "../base/errors.ts";
import { type NodeId, nodeId } from "../base/ids.ts";
import { FEATURE_LEVEL } from "../command/feature_level.ts";
import { INCARNATION_BYTES, isSameIdentity } from "../command/member_table.ts";
import type { Config } from "../config/config.ts";
import { DUST_VERSION } from "../config/version.ts";
import type { NodeIdentity } from "../node/status/node_report.ts";
import type { LogMarker } from "../node/ports.ts";
import type { DenoClock } from "../os/deno_clock.ts";
import { DenoEntropy } from "../os/deno_entropy.ts";
import { DenoFileSystem } from "../os/files/deno_file_system.ts";
import { memoryBytesMax } from "../os/deno_memory.ts";
import { joinPath } from "../os/files/file_system.ts";
import { NOBODY } from "../raft/types.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { FactTree } from "../telemetry/status_tree.ts";
import type { LocalIdentity } from "../transport/peer_identity.ts";
import type { PeerStatus } from "../transport/peer_status.ts";
import type { Access } from "./access.ts";
import { ClusterNode } from "./cluster_node.ts";
import { crash } from "./crash.ts";
import {
  type Birth,
  firstBirth,
  markRemoved,
  openDataDirectory,
  type OpenedData,
  setDataAside,
} from "./data_directory/data_directory.ts";
import type { DatabaseService } from "./database_service.ts";
import { type Discovery, fixedAddresses } from "../discovery/discovery.ts";
import { forgetPledge, Forming, hasProposed } from "./bootstrap/cluster_bootstrap.ts";
import { joinCluster } from "./bootstrap/join.ts";
import { NodeServices } from "./peer_handlers.ts";
import { PeerPort } from "./peer_port.ts";
import type { Registration } from "./bootstrap/registration.ts";
import {
  finishRefounding,
  forgetWinner,
  keepWinner,
  type ListedPeer,
  readPeersFile,
  readWinner,
  RecoveryRound,
  refound,
  retirePeersFile,
} from "./recovery/quorum_recovery.ts";

/** Entries kept behind a snapshot, as a share of `--raft-snap` (rqlite's 1.25). */
const TRAILING_SHARE = 1.25;

const BOOT_NONCE_BYTES = 8;

/** Pause before each round of asking the addresses of -join who is there. */
const FIND_MS = 1_000;

/** Rounds even with a leader: others may start later, and a single node opens its port only when it is called. */
const LOOKS_MIN = 5;

const NOBODY_TO_EXPECT =
  "Cannot start: -bootstrap-expect needs the Raft addresses of all nodes in -join, or -disco-mode";
const NOBODY_TO_READ_FROM = "Cannot start: a node with -raft-non-voter has to -join others";
const WRONG_STATE =
  "Cannot recover: this node is in quarantine, since its state is wrong; list only the others in raft/peers.json, " +
  "or delete state/replica to begin with its state as it is";

const WAITS_FOR_OTHERS =
  "Has the data of a backup, and is ready once as many nodes as -bootstrap-expect says have it and may vote";

const OTHER_CLUSTER =
  "A node where this one looks for others belongs to another cluster than this one, and each takes writes that the other " +
  "lacks: stop all nodes of the wrong one, save what they have, and start them with -join and empty data directories";

/** What a process has before it has a node. */
export interface Parts {
  readonly config: Config;
  readonly access: Access;
  readonly discovery: Discovery;
  /** The same, where nodes register in a store; undefined elsewhere. */
  readonly registration: Registration | undefined;
  readonly service: DatabaseService;
  readonly clock: DenoClock;
  readonly logger: Logger;
  /** Aborted when the process is told to stop. */
  readonly stop: AbortSignal;
  /** Path of the library that this process uses. */
  readonly sqliteLibrary: string;
  /** What decides how SQL computes here (rule Q16). */
  readonly fingerprint: string;
  /** Of SQLite, that the flags name (command/extension_list.ts). */
  readonly extensions: string;
}

/** A node that runs. */
export interface Running {
  /** It turned out that this node was removed, before it was ready. */
  readonly isRemoved: boolean;
  readonly cluster: ClusterNode;
  readonly data: OpenedData;
}

/** One start; see the file's header. */
export class NodeStart {
  readonly #parts: Parts;
  readonly #entropy = new DenoEntropy();
  readonly #fileSystem = new DenoFileSystem();
  readonly #services: NodeServices;
  readonly #removal = Promise.withResolvers<void>();
  #port: PeerPort | undefined;
  #cluster: ClusterNode | undefined;
  #wasRemoved = false;
  /** After the loss of a majority: Raft address of the node that began the new cluster, which this one joins. */
  #winner: string | undefined;
  /** How many have to be voters before this node is ready: all that wait for the data with which it has begun. */
  #votersMin = 1;

  constructor(parts: Parts) {
    this.#parts = parts;
    const { config, access, logger, clock } = parts;
    this.#services = new NodeServices({
      config,
      access,
      logger,
      fileSystem: this.#fileSystem,
      monotonicMs: () => clock.monotonicMs(),
      onRemoved: () => this.#removal.resolve(),
      crash,
    });
  }

  /** @returns the node, ready unless it was told to stop; undefined when that came before it was open. */
  async run(): Promise<Running | undefined> {
    const { config, stop } = this.#parts;
    const opening = this.#maybeRecover().then(() => stop.aborted ? undefined : this.#open());
    const data = await Promise.race([opening, untilStopped(stop)]);
    if (data === undefined) return undefined;
    await forgetWinner(this.#fileSystem, config.dataDirectory);
    await this.#settlePledge(data.log.identity);
    return await this.#goUp(data);
  }

  /** Only a node that began its cluster with a backup, alone, still needs to know of the others (rule M5). */
  async #settlePledge({ clusterId }: Pick<Birth, "clusterId">): Promise<void> {
    const { config: { dataDirectory: path, cluster, autoRestorePath }, logger } = this.#parts;
    const isAwaited = autoRestorePath !== undefined &&
      await hasProposed(this.#fileSystem, { path, clusterId });
    if (!isAwaited) return await forgetPledge(this.#fileSystem, path);
    this.#votersMin = cluster.bootstrapExpect;
    logger.warn(WAITS_FOR_OTHERS, { voters: this.#votersMin });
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
      birth: (incarnation) => this.#birth(incarnation),
      restore: (marker) => this.#restore(marker),
      mayBeginAnew: discovery.isGiven || this.#winner !== undefined,
      mayQuarantine: async () => await this.#cluster?.replicas.quarantine.mayBegin() ?? true,
      onFatal: crash,
    });
  }

  /** For the first state of a cluster that begins with this node. @returns undefined when it is to have no data. */
  async #restore(marker: LogMarker): Promise<LogMarker | undefined> {
    const {
      config: { autoRestorePath, dataDirectory, nodeId },
      clock,
      logger,
      sqliteLibrary,
      extensions,
    } = this.#parts;
    if (autoRestorePath === undefined) return marker;
    // Loaded only where there is something to restore.
    const { restoreBackup } = await import("./services/auto_restore.ts");
    const target = { dataDirectory, sqliteLibrary, marker, extensions };
    return await restoreBackup(autoRestorePath, { ...target, nodeId, clock, logger });
  }

  /** Rule M3: with an operator's list, this node begins a new cluster, or sets `#winner` to join the one that does. */
  async #maybeRecover(): Promise<void> {
    const { config, clock } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    if (await fileSystem.exists(joinPath(path, "recovery"))) {
      await this.#alone(() => finishRefounding({ path, fileSystem, clock }));
    }
    this.#winner = await readWinner(fileSystem, path);
    const peers = await readPeersFile(fileSystem, path);
    if (peers !== undefined) await this.#recover(peers);
  }

  async #recover(peers: readonly ListedPeer[]): Promise<void> {
    const { config, clock, logger, stop, sqliteLibrary } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    if (!peers.some(({ id }) => id === name)) {
      const names = peers.map(({ id }) => id).join();
      throw new FatalError(
        1,
        `Cannot recover: raft/peers.json lists ${names}, and this is ${name}`,
      );
    }
    if (this.#winner !== undefined) return await this.#yield();
    if (!(await fileSystem.exists(joinPath(path, "log")))) {
      throw new FatalError(
        1,
        `Cannot recover ${path}: it holds no data; remove raft/peers.json, and -join`,
      );
    }
    const data = await this.#open();
    // The others would set their data aside and take this.
    if (data.health.mark.quarantine !== undefined) throw new FatalError(1, WRONG_STATE);
    const winner = await this.#findWinner(data, peers);
    if (winner.isSelf) {
      const tools = { fileSystem, clock, entropy: this.#entropy, logger, stop };
      await refound({ ...tools, path, name, raftAddress, apiUrl, sqliteLibrary }, data);
      return;
    }
    await data.stateMachine.close();
    await data.log.close();
    data.lock.release();
    await keepWinner(fileSystem, { path, address: winner.address });
    this.#winner = winner.address;
    await this.#yield();
  }

  /** Compares this node's log with those of all listed peers. @returns the one that is furthest. */
  async #findWinner(
    { log }: OpenedData,
    peers: readonly ListedPeer[],
  ): ReturnType<RecoveryRound["settle"]> {
    const { config, clock, logger, stop } = this.#parts;
    const name = config.nodeId;
    const own = { name, term: log.term(log.lastIndex) ?? 0, index: log.lastIndex };
    const round = new RecoveryRound({ own, peers });
    this.#services.setRecovery(round);
    const { clusterId, incarnation, nodeId: id } = log.identity;
    const port = this.#makePort({ clusterId, nodeId: nodeId(id), incarnation });
    await port.open();
    const others = peers.filter(({ id }) => id !== name).map(({ id, address }) =>
      `${id} at ${address}`
    );
    if (others.length > 0) {
      logger.warn("Recovers the cluster once all of raft/peers.json are up", {
        others: others.join(),
      });
    }
    const winner = await round.settle(port, { clock, stop });
    await port.close();
    this.#port = undefined;
    this.#services.setRecovery(undefined);
    return winner;
  }

  /** Sets this node's data aside, so that it joins the new cluster. A start after a crash in between finishes it. */
  async #yield(): Promise<void> {
    const { config, clock, logger } = this.#parts;
    const fileSystem = this.#fileSystem;
    const path = config.dataDirectory;
    await this.#alone(async () => {
      await markRemoved(fileSystem, path);
      await retirePeersFile(fileSystem, path);
      await setDataAside({ fileSystem, path, clock, logger });
    });
  }

  /** What moves a directory's data is for one process at a time, too: another one may be at it, or run on the data. */
  async #alone(work: () => Promise<void>): Promise<void> {
    const { dataDirectory } = this.#parts.config;
    const lock = await this.#fileSystem.lockDirectory(dataDirectory);
    try {
      await work();
    } finally {
      lock.release();
    }
  }

  /** For an empty directory: begins a cluster, forms one with others, or joins one. @throws {FatalError} */
  async #birth(incarnation: Uint8Array): Promise<Birth> {
    const { config, registration, clock, logger, stop } = this.#parts;
    const { bootstrapExpect, isReadOnly } = config.cluster;
    const winner = this.#winner;
    const others = winner === undefined ? this.#parts.discovery : fixedAddresses([winner]);
    if (!others.isGiven) {
      if (bootstrapExpect > 1) throw new FatalError(1, NOBODY_TO_EXPECT);
      if (isReadOnly) throw new FatalError(1, NOBODY_TO_READ_FROM);
      return this.#begin({ clusterId: this.#entropy.bytes(INCARNATION_BYTES), incarnation });
    }
    const port = this.#makePort({ clusterId: undefined, nodeId: NOBODY, incarnation });
    // The one that begins the new cluster may need long for its state, and this node has nothing else to do.
    const isPatient = winner !== undefined || config.autoRestorePath !== undefined;
    const attemptsMax = isPatient ? Infinity : config.cluster.joinAttempts;
    const tools = { config, port, clock, logger, stop, others, attemptsMax };
    // Under a name there may be others, or this node alone.
    const isForming = winner === undefined &&
      bootstrapExpect > (config.cluster.discovery === undefined ? 1 : 0);
    const birth = registration !== undefined && winner === undefined
      ? await this.#register(tools, registration)
      : isForming
      ? await this.#form(tools)
      : await joinCluster(tools);
    port.setMember(birth);
    return birth;
  }

  /** As the first member of a cluster. */
  #begin(identity: { readonly clusterId: Uint8Array; readonly incarnation: Uint8Array }): Birth {
    const { config } = this.#parts;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    const { foreignKeys } = config.storage;
    return firstBirth({ ...identity, foreignKeys, member: { name, raftAddress, apiUrl } });
  }

  /** Begins the cluster if this node is the one that registers first, or joins it (rule M6). */
  async #register(
    tools: Parameters<typeof joinCluster>[0],
    registration: Registration,
  ): Promise<Birth> {
    const { port, config } = tools;
    // Before the others count on this node.
    await port.open();
    const { incarnation } = port.identity;
    if (!config.cluster.isReadOnly && await registration.mayBegin(incarnation)) {
      return this.#begin({ clusterId: incarnation, incarnation });
    }
    const others = { find: () => registration.findMember(port) };
    return await joinCluster({ ...tools, others });
  }

  async #form(tools: Parameters<typeof joinCluster>[0]): Promise<Birth> {
    const machine = { entropy: this.#entropy, fileSystem: this.#fileSystem };
    const forming = new Forming({ ...tools, ...machine });
    this.#services.setForming(forming);
    const birth = await forming.form();
    return birth;
  }

  async #goUp(data: OpenedData): Promise<Running> {
    const { config, discovery, registration, service, clock, logger, stop } = this.#parts;
    const { clusterId, incarnation, nodeId: id } = data.log.identity;
    const port = this.#port ?? this.#makePort({ clusterId, nodeId: nodeId(id), incarnation });
    const cluster = new ClusterNode({
      config,
      data,
      port,
      database: service.database,
      clock,
      entropy: this.#entropy,
      trailingEntries: trailingEntries(config),
      votersMin: this.#votersMin,
      onRemoved: () => this.#removal.resolve(),
      isRemoved: () => this.#wasRemoved,
      onTimeAhead: (aheadMs) =>
        logger.warn("The time of the database is ahead of the clocks; POST /time takes it back", {
          aheadMs: `${aheadMs}`,
        }),
      logger,
      onFatal: crash,
    });
    const removed = this.#removal.promise.then(() => this.#onRemoved());
    runInBackground(removed, crash);
    this.#cluster = cluster;
    this.#services.attach(cluster);
    const { node, forwarding, view } = cluster;
    await service.attach({ node, stateMachine: data.stateMachine, forwarding, cluster: view });
    service.setPeers(() => port.peers().map(peerFacts));
    service.setReplicas(cluster.replicas);
    service.setScrubbers({ log: cluster.scrubber, state: cluster.stateScrubber });
    node.observe({ onTick: () => port.setServing({ isServing: service.isReady }) });
    if (cluster.hasPeers || discovery.isGiven) await port.open();
    else port.openOnKnock();
    node.start();
    runInBackground(this.#findMembers(cluster), crash);
    if (registration !== undefined) runInBackground(registration.keep(cluster), crash);
    cluster.scrubber.start();
    cluster.stateScrubber.start();
    await Promise.race([node.untilReady(), untilStopped(stop), removed]);
    return { isRemoved: this.#wasRemoved && !node.isReady, cluster, data };
  }

  /**
   * Asks where others may be who is there, a few times, and for as long as there is no leader: when all nodes have
   * new addresses since their last run, those in the state lead nowhere.
   */
  async #findMembers({ node, port }: ClusterNode): Promise<void> {
    const { discovery, clock, logger, stop } = this.#parts;
    const strangers = new Set<string>();
    for (let look = 1; look <= LOOKS_MIN || node.leaderId === NOBODY; look++) {
      await clock.sleep(FIND_MS);
      for (const address of await findNow(discovery)) {
        if (stop.aborted || port.isClosed) return;
        try {
          const { name, clusterId } = await port.lookAt(address, { timeoutMs: FIND_MS });
          if (strangers.has(address) || !isOfAnother(clusterId, port.identity)) continue;
          strangers.add(address);
          logger.error(OTHER_CLUSTER, { address, name });
        } catch (error) {
          // Nobody is there, or not yet.
          if (!(error instanceof OperatingError)) throw error;
        }
      }
    }
  }

  /** A removed member stops taking part. Its data stays, for the operator. */
  async #onRemoved(): Promise<void> {
    const { config, logger, stop } = this.#parts;
    this.#wasRemoved = true;
    await markRemoved(this.#fileSystem, config.dataDirectory);
    const text = "This node was removed from the cluster: " +
      "started again with -join it comes back as a new member";
    logger.warn(text, { node: config.nodeId });
    // A second signal would end a stop that is under way, which may be why it was removed.
    if (config.raft.stopsWhenRemoved && !stop.aborted) Deno.kill(Deno.pid, "SIGTERM");
  }

  #makePort(member: {
    readonly clusterId: Uint8Array | undefined;
    readonly nodeId: NodeId;
    readonly incarnation: Uint8Array;
  }): PeerPort {
    const { config, access, clock, logger, fingerprint, extensions } = this.#parts;
    const { nodeId: name, raftAddress, apiUrl } = nodeIdentity(config);
    const identity: LocalIdentity = {
      bootNonce: this.#entropy.bytes(BOOT_NONCE_BYTES),
      name,
      raftAddress,
      apiUrl,
      sqliteFingerprint: fingerprint,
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

/** Whether a node is of another cluster than `own`; one without data is of none. */
function isOfAnother(clusterId: Uint8Array | undefined, own: LocalIdentity): boolean {
  return clusterId !== undefined && own.clusterId !== undefined &&
    !isSameIdentity(clusterId, own.clusterId);
}

/** Nothing while the name has no addresses, which the next look may find. */
async function findNow(discovery: Discovery): Promise<readonly string[]> {
  try {
    return await discovery.find();
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return [];
  }
}

function peerFacts(peer: PeerStatus): FactTree {
  return {
    address: peer.address,
    bulk_connected: peer.bulk.isConnected,
    control_connected: peer.control.isConnected,
    dropped_messages: peer.droppedMessages,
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

/** Who a node is, as its configuration says. */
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

/** Resolves once the process is told to stop. */
export function untilStopped(stop: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => {
    if (stop.aborted) resolve(undefined);
    else stop.addEventListener("abort", () => resolve(undefined), { once: true });
  });
}

function trailingEntries(config: Config): number {
  return Math.floor(config.raft.snapshotEntries * TRAILING_SHARE);
}
