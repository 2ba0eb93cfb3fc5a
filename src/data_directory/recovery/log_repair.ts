/**
 * `dust recover --cut-log DATA_DIR`: repairs a single node's damaged log by keeping the intact
 * prefix. If the database, on disk or in memory, is ahead of that prefix, the node keeps the
 * database and gets an empty log.
 *
 * The old data is archived as a whole, in a switch that startup resumes after a crash
 * (quorum_recovery.ts). The next start creates a new cluster: nodes may have joined after the
 * damaged entry, and they must not accept this node under its old identity (lost log, D5).
 *
 *   the database has applied    log that is kept    what is lost
 *   at most the prefix          the prefix          entries after the prefix
 *   more than the prefix        none                entries after the applied index
 *
 * With named databases, named_repair.ts applies the prefix at once, and no log is kept.
 */
import { existsSync } from "node:fs";
import { FatalError, isCode, isOutOfSpace } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import { type LogPrefix, readLogPrefix } from "../../log/log_prefix.ts";
import type { LogIdentity } from "../../log/format/record.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import { recordSnapshot } from "../../node/loop/log/database_switch.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import { matchesLog } from "../../node/upkeep/log/history_check.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { replaceSmallFile } from "../../base/os/files/small_file.ts";
import type { Library } from "../../sqlite/library.ts";
import { databasesFolder } from "../../state_machine/shared/files/catalog_paths.ts";
import { loadExtensionList } from "../../state_machine/main/writes/extensions.ts";
import { findMemoryState, rescueMemoryState } from "../../state_machine/startup/memory_rescue.ts";
import {
  inspectState,
  listStates,
  type StateInspection,
  syncState,
} from "../../state_machine/startup/state_inspection.ts";
import { appliedState } from "../../state_machine/system_tables/state_record.ts";
import { rewriteWal } from "../wal_rewrite.ts";
import { membersByLog } from "../members_in_log.ts";
import { completeIndex, repairNamed } from "./named_repair.ts";
import {
  finishRecovery,
  hasUnfinishedRecovery,
  type ListedPeer,
  PEERS_NAME,
  READY,
  removeFolder,
} from "./quorum_recovery.ts";

export interface LogRepairOptions {
  readonly directory: string;
  readonly library: Library;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  /** The directory of in-memory databases. */
  readonly ramDirectory: string;
  readonly clock: Clock;
  /** The value of `--accept-data-loss`; empty if not given. */
  readonly accepted: string;
  /** Called before a long step. */
  readonly onLongStep: (text: string) => void;
}

/** The result, with a message for the operator. */
export interface LogRepairOutcome {
  readonly kind: "repaired" | "refused";
  readonly text: string;
}

/** The generation of a database rescued from memory, which replaces all other generations. */
const RESCUED_GENERATION = 1;

const UNFINISHED = "an earlier recovery was interrupted: start the node to finish it";
const UNINITIALIZED = "its initialization was interrupted: start the node to initialize it again";
const WHOLE = "its log is intact, so there is nothing to cut";
const WITH_NAMED =
  "Each database also keeps the later writes that its file has. Later changes of settings are lost: " +
  "repeat any revocation of tokens, and check dust db list.";
const WITH_OTHERS =
  "its cluster has other members, which have all the data: start it with an empty directory and -join";

/** @throws {FatalError} @throws {OperatingError} `disk_full`, in which case nothing was changed. */
export async function repairLog(options: LogRepairOptions): Promise<LogRepairOutcome> {
  const { directory, accepted } = options;
  const fileSystem = new DenoFileSystem();
  const lock = await fileSystem.lockDirectory(directory);
  try {
    // The interrupted recovery may hold the only remaining copy of the in-memory database.
    if (await hasUnfinishedRecovery(fileSystem, directory)) {
      return { kind: "refused", text: UNFINISHED };
    }
    const prefix = await readLogPrefix({ fileSystem, directory: joinPath(directory, "log") });
    try {
      if (prefix.damage === undefined) return { kind: "refused", text: WHOLE };
      const isUninitialized = prefix.log === undefined &&
        await fileSystem.exists(joinPath(directory, "BIRTH"));
      if (isUninitialized) return { kind: "refused", text: UNINITIALIZED };
      const found = await inspectDatabase(options, prefix);
      if (found === undefined) return { kind: "refused", text: WITH_OTHERS };
      const phrase = `lose what was written behind entry ${found.keptIndex}`;
      if (phrase !== accepted) {
        const text = `${prefix.damage.message}; later entries cannot be read. To proceed ` +
          `without them, add --accept-data-loss="${phrase}"`;
        return { kind: "refused", text };
      }
      if (found.hasNamed) return await replaceAll(options, { prefix, found });
      await replaceLog(options, { prefix, found });
      const text =
        `The log now ends at entry ${found.keptIndex}. The old data is archived in recovered-*.`;
      return { kind: "repaired", text };
    } finally {
      await prefix.log?.close();
    }
  } finally {
    lock.release();
  }
}

/** The data that survives the repair. */
interface Kept {
  /** The database in the data directory. */
  readonly state: StateInspection;
  /** The path of the in-memory database, if it is ahead of both the log prefix and `state`. */
  readonly memory: string | undefined;
  readonly snapshotPoint: SnapshotPoint;
  readonly identity: LogIdentity;
  readonly self: ListedPeer;
  /** Whether the log prefix reaches the database's applied index and matches it. */
  readonly isInLog: boolean;
  readonly keptIndex: number;
  readonly hasNamed?: boolean;
}

/**
 * Undefined if the cluster has other members.
 * @throws {FatalError} if the database is unreadable.
 */
async function inspectDatabase(
  { directory: dataDirectory, library, ramDirectory, onLongStep }: LogRepairOptions,
  prefix: LogPrefix,
): Promise<Kept | undefined> {
  const { log } = prefix;
  const generation = listStates(dataDirectory).generations.at(-1) ?? 0;
  const onProgress = (): void => undefined;
  const state = inspectState(library, { dataDirectory, generation, onLongStep, onProgress });
  if (state.state === undefined || state.damages.length > 0) {
    const reason = state.damages[0]?.reason ?? "it has no state record";
    throw new FatalError(
      65,
      `Cannot recover: the database ${state.path} is also damaged: ${reason}; restore a backup`,
    );
  }
  const { record, identity } = state.state;
  const applied = appliedState(state.state);
  const isInLog = log !== undefined && applied.index <= log.lastIndex &&
    await matchesLog(applied, log);
  const place = { identity, appliedIndex: record.appliedIndex };
  const { members } = await membersByLog(isInLog ? log : undefined, place);
  const row = identity.members.members.find((each) => each.nodeId === members[0]?.nodeId);
  if (members.length !== 1 || row === undefined) return undefined;
  const { clusterId } = identity;
  const { incarnation } = row;
  const self = { id: row.name, address: row.raftAddress };
  const owner = { clusterId, nodeId: nodeId(row.nodeId), incarnation };
  const keptIndex = isInLog ? log.lastIndex : applied.index;
  const memory = findMemoryState(library, { ramDirectory, dataDirectory, clusterId, incarnation });
  const isInMemory = memory !== undefined && memory.record.appliedIndex > keptIndex;
  // Its indexes may depend on these extensions; without them it would appear corrupt.
  if (isInMemory) loadExtensionList(library, { dataDirectory, list: memory.record.extensions });
  if (existsSync(databasesFolder(dataDirectory))) {
    return {
      ...{ state, identity: owner, self, isInLog: false, hasNamed: true },
      memory: isInMemory ? memory.path : undefined,
      snapshotPoint: { ...applied, generation },
      keptIndex: completeIndex(dataDirectory, isInMemory ? memory.record : record, prefix),
    };
  }
  if (isInMemory) {
    const snapshotPoint = { ...appliedState(memory), generation: RESCUED_GENERATION };
    const more = { snapshotPoint, isInLog: false, keptIndex: snapshotPoint.index };
    return { state, memory: memory.path, identity: owner, self, ...more };
  }
  const snapshotPoint = { ...applied, generation };
  return { state, memory: undefined, snapshotPoint, identity: owner, self, isInLog, keptIndex };
}

/** Builds the new log next to the old one, then switches to it. */
async function replaceLog(
  { directory: path, clock, library }: LogRepairOptions,
  { prefix, found }: { readonly prefix: LogPrefix; readonly found: Kept },
): Promise<void> {
  const fileSystem = new DenoFileSystem();
  const { snapshotPoint, identity, isInLog, state, memory } = found;
  // From now on the database may be the only copy of some entries, so make it durable.
  await rewriteWal(fileSystem, state.path);
  if (state.hasWal) syncState(library, state.path);
  const folder = joinPath(path, "recovery");
  await removeFolder(folder);
  const directory = joinPath(folder, "log");
  await fileSystem.makeDirectory(directory);
  if (memory !== undefined) {
    rescueMemoryState(library, memory, {
      dataDirectory: folder,
      generation: snapshotPoint.generation,
    });
  }
  if (isInLog) {
    await prefix.copyTo(directory);
    const log = await SegmentedLog.open({ fileSystem, directory });
    // The record of a later snapshot was lost with the damaged part.
    if (log.snapshotPoint.generation !== snapshotPoint.generation) {
      await recordSnapshot(log, snapshotPoint);
    }
    await log.close();
  } else {
    const log = await SegmentedLog.create({ fileSystem, directory, identity, snapshotPoint });
    await log.close();
  }
  await switchOver({ directory: path, clock }, found.self);
}

/** Builds a new state with named databases and an empty log, then switches to them. */
async function replaceAll(
  options: LogRepairOptions,
  { prefix, found }: { readonly prefix: LogPrefix; readonly found: Kept },
): Promise<LogRepairOutcome> {
  const { identity, memory, snapshotPoint: { generation }, keptIndex } = found;
  const [fileSystem, folder] = [new DenoFileSystem(), joinPath(options.directory, "recovery")];
  const directory = joinPath(folder, "log");
  await removeFolder(folder);
  const lines = [
    `Everything up to entry ${keptIndex} is kept. The old data is archived in recovered-*.`,
    WITH_NAMED,
  ];
  try {
    await fileSystem.makeDirectory(directory);
    const { snapshotPoint, notes } = await repairNamed({
      ...options,
      folder,
      prefix,
      identity,
      generation,
      memory,
    });
    await (await SegmentedLog.create({ fileSystem, directory, identity, snapshotPoint })).close();
    lines.push(...notes);
  } catch (error) {
    await removeFolder(folder);
    if (!isOutOfSpace(error) && !isCode(error, "disk_full")) throw error;
    return { kind: "refused", text: "the disk has no space for a copy of all databases" };
  }
  await switchOver(options, found.self);
  return { kind: "repaired", text: lines.join("\n") };
}

async function switchOver(
  { directory: path, clock }: Pick<LogRepairOptions, "directory" | "clock">,
  self: ListedPeer,
): Promise<void> {
  const [fileSystem, folder] = [new DenoFileSystem(), joinPath(path, "recovery")];
  const list = { path: joinPath(folder, PEERS_NAME), text: JSON.stringify([self]) };
  await replaceSmallFile(fileSystem, list);
  fileSystem.createSync(joinPath(folder, READY)).close();
  await fileSystem.syncDirectory(folder);
  await finishRecovery({ path, fileSystem, clock });
}
