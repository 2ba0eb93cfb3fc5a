/**
 * Opens a data directory and keeps it locked for the life of the process. The log is recovered
 * first, then the database is opened; the two must pass the startup check (D4,
 * node/upkeep/log/history_check.ts).
 *
 * An empty directory is initialized in an order that is crash-safe at every step: create the file
 * BIRTH, create database generation 1 (from a backup, if configured), create the log that refers to
 * it, and remove BIRTH. A database without a log is therefore an unfinished initialization if BIRTH
 * exists, and initialization starts over. Without BIRTH the log was lost, and startup is refused.
 *
 *     DATA_DIR/log/      segments (src/log)
 *     DATA_DIR/state/    GENERATION/db.sqlite (src/state_machine); sqlite (build_record.ts)
 *     DATA_DIR/REMOVED   this member was removed; rejoining moves its data to removed-TIME/
 *     DATA_DIR/REJOIN    from then until it has joined: it must not create a cluster
 *     DATA_DIR/CALLED    another cluster has a member at this address (server/bootstrap/second_cluster.ts)
 *     DATA_DIR/ANCESTRY  the clusters that this one continues (ancestry.ts)
 *     DATA_DIR/OLDER_COPY  the log lacks entries that the cluster has had (older_copy.ts)
 *     DATA_DIR/ACCESS_CONTROL  the node has had users or token keys (server/access/access_control.ts)
 *     DATA_DIR/raft/     the operator's peers.json, for quorum recovery
 */
import { existsSync } from "node:fs";
import { runInBackground } from "../base/async/background.ts";
import { FatalError } from "../base/errors/errors.ts";
import { logIndex, type NodeId, nodeId, term } from "../base/names/ids.ts";
import type { Genesis } from "../command/genesis.ts";
import { INCARNATION_BYTES, type MemberRow } from "../command/member_table.ts";
import { LogDamageError } from "../log/damage.ts";
import { type LogOptions, SegmentedLog } from "../log/segmented_log.ts";
import { HealthFile } from "../node/upkeep/integrity/health_file.ts";
import type { SnapshotPoint } from "../node/ports/log.ts";
import { assertMatchesLog, matchesLog } from "../node/upkeep/log/history_check.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Entropy } from "../base/os/entropy.ts";
import { DenoFileSystem } from "../base/os/files/deno_file_system.ts";
import {
  type DirectoryLock,
  type File,
  type FileSystem,
  joinPath,
} from "../base/os/files/file_system.ts";
import { OverlayFileSystem } from "../base/os/files/overlay_file_system.ts";
import { encodeConfiguration, votersOnly } from "../raft/membership/configuration.ts";
import { type Library, writeAndSyncOf } from "../sqlite/library.ts";
import { findLibrary } from "../sqlite/loader.ts";
import { databasesFolder } from "../state_machine/shared/files/catalog_paths.ts";
import { createInitialState } from "../state_machine/startup/initial_state.ts";
import { FEATURE_LEVEL } from "../command/feature_level.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../state_machine/shared/determinism/replicated_limits.ts";
import {
  type DamagedCopy,
  findStateIndex,
  openStateMachine,
} from "../state_machine/startup/open_state.ts";
import type { StateMachine } from "../state_machine/main/state_machine.ts";
import { startWriterWorker } from "../state_machine/main/writes/writer_thread.ts";
import type { Logger } from "../base/telemetry/logger.ts";
import { recoverCommitIndex } from "./commit_recovery.ts";
import {
  damageHandlers,
  hasOtherVoters,
  quarantine,
  removeUnreadableFiles,
} from "./damaged_state.ts";
import { ReplayGuard } from "./replay_guard.ts";
import { OlderCopy } from "./older_copy.ts";
import { membersByLog } from "./members_in_log.ts";

export interface OpenDataOptions {
  readonly path: string;
  readonly mode: "ram" | "disk";
  readonly ramDirectory: string | undefined;
  readonly readers: number;
  readonly cacheBytes?: number;
  /** The index of the poison entry that the operator wants aborted; 0 for none. */
  readonly abortIndex: number;
  readonly sqliteLibrary: string | undefined;
  /** Whether the operator accepts a replay by another build (D8). */
  readonly allowsCrossBuildReplay: boolean;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  /** Called for an empty directory, to obtain this node's cluster and its initial state. */
  readonly initialization: (incarnation: Uint8Array) => Promise<Initialization>;
  /** May restore a backup into a cluster that this node creates. Undefined if that failed. */
  readonly restore: (
    snapshotPoint: SnapshotPoint,
    clusterId: string,
  ) => Promise<SnapshotPoint | undefined>;
  /** Whether a removed member may archive its data and rejoin as a new member (M4). */
  readonly mayRejoin: boolean;
  /** Whether a member may start without its default database, to be re-seeded (V2). */
  readonly mayUsePlaceholder?: boolean;
  /** Whether a corrupt database may put this node in quarantine (V2) at its next start. */
  readonly mayQuarantine: () => Promise<boolean>;
  readonly onFatal: (error: unknown) => void;
}

/** What is needed to initialize the data directory of a new member. */
export interface Initialization {
  readonly clusterId: Uint8Array;
  /** This member's unique node id (M1) in the Raft core. */
  readonly nodeId: NodeId;
  readonly genesis: Genesis;
  /** Whether this node is the only initial member, so that all others copy its database. */
  readonly isAlone: boolean;
}

/** An open data directory. Close in this order: state machine, log, lock. */
export interface OpenedData {
  readonly log: SegmentedLog;
  readonly stateMachine: StateMachine;
  /** The database's durable quarantine status (V2). */
  readonly health: HealthFile;
  readonly replay: ReplayGuard;
  readonly olderCopy: OlderCopy;
  readonly lock: DirectoryLock;
}

const FIRST_NODE_ID = nodeId(1);

/** Exists from before initialization writes its first file until the last one is durable. */
const INITIALIZING_FILE = "BIRTH";

/** Exists once this member has been removed. */
const REMOVED_FILE = "REMOVED";

/** Exists from when a removed member's data is archived until it is a member again. */
const REJOIN_FILE = "REJOIN";

/** Exists from when another cluster has called this node as its member until the node has joined one. */
export const CALLED_FILE = "CALLED";

const NO_HEALTHY_REPLICA =
  "The database on disk is corrupt and the other replicas are quarantined; the next start will use what is still readable";

/** Files of other database programs. A directory that contains one is never used. */
const FOREIGN_NAMES = ["raft.db", "db.sqlite", "clean_snapshot", "member", "snap"];

/** @throws {FatalError} if the directory cannot be used; it is unchanged in that case. */
export async function openDataDirectory(options: OpenDataOptions): Promise<OpenedData> {
  const { fileSystem, path } = options;
  await fileSystem.makeDirectory(path);
  await assertNotForeign(fileSystem, path);
  const lock = await fileSystem.lockDirectory(path);
  const writer = startWriterWorker();
  try {
    return { ...await openLocked(options, writer), lock };
  } catch (error) {
    writer.terminate();
    throw error;
  }
}

async function openLocked(
  options: OpenDataOptions,
  writer: Worker,
): Promise<Omit<OpenedData, "lock">> {
  const { fileSystem, path } = options;
  await fileSystem.makeDirectory(joinPath(path, "raft"));
  if (await fileSystem.exists(joinPath(path, REMOVED_FILE))) await archiveRemovedData(options);
  const pause = (): Promise<void> => options.clock.sleep(0);
  const { library } = findLibrary({ path: options.sqliteLibrary });
  const logFiles = new DenoFileSystem(writeAndSyncOf(library));
  const logOptions = { fileSystem: logFiles, directory: joinPath(path, "log"), pause };
  await fileSystem.makeDirectory(logOptions.directory);
  const isInitialized = await SegmentedLog.exists(logOptions);
  if (!isInitialized) await beginInitialization(fileSystem, path);
  removeUnreadableFiles(options);
  const health = await HealthFile.open({ fileSystem, directory: joinPath(path, "state") });
  const replay = await ReplayGuard.open({ ...options, library });
  const isQuarantined = (): boolean => health.record.quarantine !== undefined;
  if (isInitialized && replay.isOtherBuild && !options.allowsCrossBuildReplay && !isQuarantined()) {
    await assertNoReplay(options, { replay, library, logOptions, health });
  }
  const log = isInitialized
    ? await openLog(options, () => SegmentedLog.open(logOptions))
    : await createLog(options, logOptions);
  // After this, a missing log means data loss.
  await removeRecords(fileSystem, path, [INITIALIZING_FILE, REJOIN_FILE]);
  for (const finding of log.findings) {
    options.logger.warn("Log recovered after a crash", { finding: JSON.stringify(finding) });
  }
  const onFatal = (error: unknown): void => quarantineThenCrash(error, { ...options, health });
  const olderCopy = await OlderCopy.open({ ...options, log });
  const stateMachine = await openState({ ...options, writer, onFatal }, { log, health, olderCopy });
  if (await fileSystem.exists(databasesFolder(path)) && !isQuarantined()) {
    const defaultPath = (await stateMachine.stats()).path;
    await recoverCommitIndex(log, { library, dataDirectory: path, defaultPath });
  }
  await replay.onStarted({ log, state: stateMachine, isQuarantined: isQuarantined() });
  return { log, stateMachine, health, replay, olderCopy };
}

/** Reads the log on a file system that discards writes, so that a refused start changes nothing. */
async function assertNoReplay(
  options: OpenDataOptions,
  { replay, library, logOptions, health }: {
    readonly health: HealthFile;
    readonly replay: ReplayGuard;
    readonly library: Library;
    readonly logOptions: LogOptions;
  },
): Promise<void> {
  const fileSystem = new OverlayFileSystem(options.fileSystem);
  const open = (): Promise<SegmentedLog> =>
    SegmentedLog.openReadOnly({ ...logOptions, fileSystem });
  const log = await openLog(options, open);
  try {
    if (replay.isBuildUnknown && await hasOtherVoters(log)) {
      // The operator could not tell which build to start, and a copy needs no replay.
      options.logger.error(
        "The record of the SQLite build is unreadable; the node will be re-seeded",
      );
      return await quarantine(health);
    }
    const { identity, snapshotPoint: { generation } } = log;
    const place = { ...options, dataDirectory: options.path, identity, generation };
    await replay.assertNoReplay(log, () => findStateIndex(library, place));
  } finally {
    await log.close();
  }
}

/**
 * Records that this member was removed and must not return under the same identity. Idempotent.
 * @throws {FatalError}
 */
export async function markRemoved(fileSystem: FileSystem, path: string): Promise<void> {
  const record = joinPath(path, REMOVED_FILE);
  if (!(await fileSystem.exists(record))) fileSystem.createSync(record).close();
  // Sync even if the file exists: the process may have crashed before it was durable.
  await fileSystem.syncDirectory(path);
}

/**
 * For a directory without a log. The cluster of a removed member may live on elsewhere, so a new one would be a second.
 * @returns why this node only joins, with advice; undefined if it may create a cluster.
 */
export async function rejoinReason(
  fileSystem: FileSystem,
  path: string,
): Promise<string | undefined> {
  const record = joinPath(path, REJOIN_FILE);
  if (!(await fileSystem.exists(record))) return undefined;
  return "this node was removed from its cluster, and only joins: start a node that is still a member, " +
    `or delete ${record} on each removed node to begin a new cluster without that data`;
}

/** Runs `work` under the directory lock: another process may be moving or using the same data. */
export async function withDirectoryLock<Result>(
  { fileSystem, path }: Pick<OpenDataOptions, "fileSystem" | "path">,
  work: () => Promise<Result>,
): Promise<Result> {
  const lock = await fileSystem.lockDirectory(path);
  try {
    return await work();
  } finally {
    lock.release();
  }
}

/** Whether the directory holds the log of a member that was not removed. */
export async function hasMemberData(fileSystem: FileSystem, path: string): Promise<boolean> {
  const directory = joinPath(path, "log");
  return await fileSystem.exists(directory) &&
    await SegmentedLog.exists({ fileSystem, directory }) &&
    !(await fileSystem.exists(joinPath(path, REMOVED_FILE)));
}

/** Marks this member as removed and archives its data. The data must not be open. */
export async function archiveData(
  options: Pick<OpenDataOptions, "fileSystem" | "path" | "clock" | "logger">,
): Promise<void> {
  await markRemoved(options.fileSystem, options.path);
  await archiveRemovedData({ ...options, mayRejoin: true });
}

/** Like `archiveData`, for a cluster that was never used. The node is then like a new one, and may found another. */
export async function archiveUnusedData(
  options: Pick<OpenDataOptions, "fileSystem" | "path" | "clock" | "logger">,
): Promise<void> {
  await archiveData(options);
  await removeRecords(options.fileSystem, options.path, [REJOIN_FILE]);
}

/** Archives a removed member's data. After a crash REMOVED remains, and the next start resumes. */
async function archiveRemovedData(
  { fileSystem, path, clock, logger, mayRejoin }: Pick<
    OpenDataOptions,
    "fileSystem" | "path" | "clock" | "logger" | "mayRejoin"
  >,
): Promise<void> {
  if (!mayRejoin) {
    throw new FatalError(
      2,
      `Cannot start on ${path}: this node was removed from its cluster; use -join to rejoin as a ` +
        "new member, or choose an empty directory",
    );
  }
  const archive = joinPath(path, `removed-${clock.wallMs()}`);
  await fileSystem.makeDirectory(archive);
  for (const name of ["log", "state"]) {
    const from = joinPath(path, name);
    if (await fileSystem.exists(from)) await fileSystem.rename(from, joinPath(archive, name));
  }
  await fileSystem.syncDirectory(archive);
  const rejoin = joinPath(path, REJOIN_FILE);
  if (!(await fileSystem.exists(rejoin))) fileSystem.createSync(rejoin).close();
  await fileSystem.syncDirectory(path);
  await fileSystem.remove(joinPath(path, REMOVED_FILE));
  await fileSystem.syncDirectory(path);
  logger.warn("Archived the data of the removed member", { archive });
}

async function assertNotForeign(fileSystem: FileSystem, path: string): Promise<void> {
  const directory = joinPath(path, "log");
  if (await fileSystem.exists(directory)) {
    const [first] = await fileSystem.listFiles(directory);
    const isOurs = first === undefined || await SegmentedLog.exists({ fileSystem, directory }) ||
      await fileSystem.exists(joinPath(path, INITIALIZING_FILE)) ||
      await fileSystem.exists(joinPath(path, "state"));
    if (!isOurs) throw foreign(path, joinPath("log", first));
    return;
  }
  for (const name of FOREIGN_NAMES) {
    if (await fileSystem.exists(joinPath(path, name))) throw foreign(path, name);
  }
}

function foreign(path: string, name: string): FatalError {
  if (name === "raft.db") {
    return new FatalError(
      2,
      `Cannot use data directory ${path}: it contains raft.db, so it is rqlite's; start Dust with an ` +
        "empty directory, download rqlite's /db/backup, and load it with dust restore FILE",
    );
  }
  return new FatalError(
    2,
    `Cannot use data directory ${path}: it contains ${name}, which belongs to another program; choose an empty directory`,
  );
}

/**
 * Creates BIRTH before anything else, to distinguish an unfinished initialization from a database
 * whose log was lost. Starting over is right for the first and would erase the second.
 */
async function beginInitialization(fileSystem: FileSystem, path: string): Promise<void> {
  const record = joinPath(path, INITIALIZING_FILE);
  if (await fileSystem.exists(record)) return;
  if (await fileSystem.exists(joinPath(path, "state"))) {
    throw new FatalError(
      65,
      `Cannot open data directory ${path}: the database exists but the Raft log is missing; ` +
        "restore log/, or run dust check for other options",
    );
  }
  fileSystem.createSync(record).close();
  await fileSystem.syncDirectory(path);
}

async function removeRecords(
  fileSystem: FileSystem,
  path: string,
  names: readonly string[],
): Promise<void> {
  for (const record of names.map((name) => joinPath(path, name))) {
    if (!(await fileSystem.exists(record))) continue;
    await fileSystem.remove(record);
    await fileSystem.syncDirectory(path);
  }
}

async function openLog(
  { logger, path }: OpenDataOptions,
  open: () => Promise<SegmentedLog>,
): Promise<SegmentedLog> {
  try {
    return await open();
  } catch (error) {
    if (error instanceof LogDamageError) {
      logger.error("The Raft log is unusable; run dust check for recovery options", { path });
    }
    throw error;
  }
}

async function createLog(
  options: OpenDataOptions,
  logOptions: LogOptions,
): Promise<SegmentedLog> {
  const { path } = options;
  const incarnation = await storedIncarnation(options);
  const { clusterId, nodeId, genesis, isAlone } = await options.initialization(incarnation);
  if (!isAlone) await removeRecords(options.fileSystem, path, [CALLED_FILE]);
  const begin = (): Promise<SnapshotPoint> =>
    createInitialState({
      dataDirectory: path,
      sqliteLibrary: options.sqliteLibrary,
      identity: { clusterId },
      index: logIndex(1),
      term: term(1),
      genesis,
    });
  const empty = await begin();
  // A failed restore may have left partial data, so the database is created again.
  const snapshotPoint = isAlone
    ? await options.restore(empty, clusterId.toHex()) ?? await begin()
    : empty;
  options.logger.info("Initializing a new data directory", { path });
  const identity = { clusterId, nodeId, incarnation };
  return await SegmentedLog.create({ ...logOptions, identity, snapshotPoint });
}

/**
 * Returns the incarnation, which is stored in BIRTH before any peer learns it. After a crash, a
 * joining node therefore repeats its request under the same identity.
 */
async function storedIncarnation(options: OpenDataOptions): Promise<Uint8Array> {
  const { fileSystem, path, entropy } = options;
  using record = opened(fileSystem, joinPath(path, INITIALIZING_FILE));
  const known = new Uint8Array(INCARNATION_BYTES);
  const isWhole = record.file.readSync(known, 0) === known.length;
  if (isWhole && known.some((byte) => byte !== 0)) return known;
  const incarnation = entropy.bytes(INCARNATION_BYTES);
  record.file.writeSync(incarnation, 0);
  await record.file.sync();
  return incarnation;
}

function opened(fileSystem: FileSystem, path: string): Disposable & { readonly file: File } {
  const file = fileSystem.openSync(path, "write");
  return { file, [Symbol.dispose]: () => file.close() };
}

/** The initial state of a cluster with a single member. */
export function singleNodeInitialization(
  { clusterId, incarnation, foreignKeys, member }: {
    readonly clusterId: Uint8Array;
    readonly incarnation: Uint8Array;
    readonly foreignKeys: boolean;
    readonly member: Pick<MemberRow, "name" | "raftAddress" | "apiUrl">;
  },
): Initialization {
  const row = { ...member, nodeId: FIRST_NODE_ID, incarnation, isReadOnly: false };
  return {
    clusterId,
    nodeId: FIRST_NODE_ID,
    isAlone: true,
    genesis: {
      configuration: encodeConfiguration(votersOnly([FIRST_NODE_ID])),
      members: { nextNodeId: FIRST_NODE_ID + 1, members: [row] },
      foreignKeys,
      softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
      featureLevel: FEATURE_LEVEL,
    },
  };
}

/**
 * Handles a fatal error of the state machine. A corrupt on-disk database has no other local copy,
 * so the next start begins in quarantine (V2) and is re-seeded from the leader. An in-memory
 * database is simply rebuilt, but named ones are always on disk.
 */
function quarantineThenCrash(
  error: unknown,
  { health, path, mode, onFatal, mayQuarantine, logger }:
    & Pick<OpenDataOptions, "path" | "mode" | "onFatal" | "mayQuarantine" | "logger">
    & { readonly health: HealthFile },
): void {
  const isDamaged = error instanceof FatalError && error.isStateDamaged;
  if (!isDamaged || mode !== "disk" && !existsSync(databasesFolder(path))) return onFatal(error);
  const marked = mayQuarantine().then((isAllowed) =>
    isAllowed ? quarantine(health) : logger.error(NO_HEALTHY_REPLICA)
  );
  runInBackground(marked.finally(() => onFatal(error)), onFatal);
}

/**
 * Handles a corrupt snapshot on disk when no in-memory database is available. In a cluster the node
 * is re-seeded from the leader; a single node must refuse to start.
 */
async function onDamagedCopy(
  { path, damage, identity, appliedIndex }: DamagedCopy,
  { log, health, logger, mode }:
    & Pick<OpenedData, "log" | "health">
    & Pick<OpenDataOptions, "logger" | "mode">,
): Promise<void> {
  const { members } = await membersByLog(log, { identity, appliedIndex });
  if (members.length < 2) {
    const memory = mode === "disk"
      ? "start without --on-disk, in case the database is still in memory; or "
      : "";
    throw new FatalError(
      65,
      `Cannot start: ${path} is damaged: ${damage}. It is the only copy of the data compacted from the log: ${memory}restore ` +
        "a backup of the whole directory, or delete the file named checksum next to it and start with --on-disk " +
        "to read what is intact",
    );
  }
  logger.warn(
    "The database snapshot is corrupt; serving no requests until re-seeded from the leader",
    {
      path,
      damage,
    },
  );
  await quarantine(health);
}

async function openState(
  options: OpenDataOptions & { readonly writer: Worker },
  { log, health, olderCopy }: Pick<OpenedData, "log" | "health" | "olderCopy">,
): Promise<StateMachine> {
  const logger = options.logger.forComponent("state");
  const { generation } = log.snapshotPoint;
  const stateMachine = await openStateMachine({
    ...damageHandlers({ mayUsePlaceholder: false, ...options, logger, log, health }),
    dataDirectory: options.path,
    mode: options.mode,
    ramDirectory: options.ramDirectory,
    readers: options.readers,
    cacheBytes: options.cacheBytes,
    sqliteLibrary: options.sqliteLibrary,
    clock: options.clock,
    logger,
    identity: log.identity,
    generation,
    lastIndex: log.lastIndex,
    abortIndex: options.abortIndex,
    verifyHistory: async (state, folder) => {
      if (state.index > log.lastIndex) await olderCopy.record(state);
      return await matchesLog(state, log, folder);
    },
    onDamagedCopy: (copy) => onDamagedCopy(copy, { log, health, logger, mode: options.mode }),
    writer: options.writer,
    onFatal: options.onFatal,
  });
  await assertMatchesLog(stateMachine.applied, log);
  return stateMachine;
}
