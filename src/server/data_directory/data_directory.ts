/**
 * Opens a data directory, and keeps it locked while the process lives: the log is recovered, then the state opened.
 * An empty directory is created first ("birth"). The order makes a crash at any line harmless: write the file BIRTH,
 * then the state of generation 1, with the data of a backup where there is one, then the log that names it, then remove
 * BIRTH. So a state without a log is an unfinished birth if BIRTH is there, and begins anew; without BIRTH the log was
 * lost, and the start is refused.
 * Log and state must fit each other (rule D4, node/log/history_check.ts).
 *
 *     DATA_DIR/log/      segments (src/log)
 *     DATA_DIR/state/    GENERATION/db.sqlite (src/state_machine)
 *     DATA_DIR/REMOVED   this member was removed; its log and state go to removed-TIME/ when it comes back
 *     DATA_DIR/raft/     peers.json of an operator, when a majority is lost
 */
import { runInBackground } from "../../base/background.ts";
import { FatalError } from "../../base/errors.ts";
import { logIndex, type NodeId, nodeId, term } from "../../base/ids.ts";
import type { Genesis } from "../../command/genesis.ts";
import { INCARNATION_BYTES, type MemberRow } from "../../command/member_table.ts";
import { LogDamageError } from "../../log/damage.ts";
import { type LogOptions, SegmentedLog } from "../../log/segmented_log.ts";
import { HealthFile } from "../../node/integrity/health_file.ts";
import type { LogMarker } from "../../node/ports.ts";
import { assertOwnHistory, isOwnHistory } from "../../node/log/history_check.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import {
  type DirectoryLock,
  type File,
  type FileSystem,
  joinPath,
} from "../../os/files/file_system.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { createInitialState } from "../../state_machine/storage/initial_state.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../../state_machine/determinism/replicated_limits.ts";
import { type DamagedCopy, openStateMachine } from "../../state_machine/storage/open_state.ts";
import { generationPath } from "../../state_machine/storage/state_folders.ts";
import type { StateMachine } from "../../state_machine/state_machine.ts";
import { startWriterWorker } from "../../state_machine/writer/writer_thread.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { saveLostFrames } from "./wal_rewrite.ts";
import { membersByLog } from "../recovery/members_in_log.ts";

/** How to open a data directory. */
export interface OpenDataOptions {
  readonly path: string;
  readonly mode: "ram" | "disk";
  readonly ramDirectory: string | undefined;
  readonly readers: number;
  readonly foreignKeys: boolean;
  /** The poison entry that the operator wants aborted; 0 for none. */
  readonly abortIndex: number;
  readonly sqliteLibrary: string | undefined;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  /** Asked when the directory is empty: which cluster this is to be a member of, and how that one began. */
  readonly birth: (incarnation: Uint8Array) => Promise<Birth>;
  /** May put data into the first state of a cluster that begins with this node; undefined: it could not. */
  readonly restore: (marker: LogMarker) => Promise<LogMarker | undefined>;
  /** Whether a member that was removed may come back as a new one, its old data set aside (rule M4). */
  readonly mayBeginAnew: boolean;
  /** Asked before a damaged state leaves the next start in quarantine (rule V2). */
  readonly mayQuarantine: () => Promise<boolean>;
  readonly onFatal: (error: unknown) => void;
}

/** What a new member is made from. */
export interface Birth {
  readonly clusterId: Uint8Array;
  /** The engine's number of this member (rule M1). */
  readonly nodeId: NodeId;
  readonly genesis: Genesis;
  /** Whether the cluster begins with this node alone, so that whoever joins takes over what it has. */
  readonly isAlone: boolean;
}

/** What a node runs on. Close in the order: state machine, log, lock. */
export interface OpenedData {
  readonly log: SegmentedLog;
  readonly stateMachine: StateMachine;
  /** What is known of this state's health (rule V2). */
  readonly health: HealthFile;
  readonly lock: DirectoryLock;
}

const FIRST_NODE_ID = nodeId(1);

/** Exists from before the first file of a birth until its last is durable. */
const BIRTH_MARK = "BIRTH";

/** Exists once this member was removed. */
const REMOVED_MARK = "REMOVED";

const LAST_STATE =
  "The state on disk is damaged, and the others are in quarantine: the next start goes on with what can be read of it";

/** Files of other programs that keep a database in such a directory: never to be mixed with ours. */
const FOREIGN_NAMES = ["raft.db", "db.sqlite", "clean_snapshot", "member", "snap"];

/** @throws {FatalError} when the directory cannot be used; nothing of it was changed then. */
export async function openDataDirectory(options: OpenDataOptions): Promise<OpenedData> {
  const { fileSystem, path } = options;
  await fileSystem.makeDirectory(path);
  await assertOurs(fileSystem, path);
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
  if (await fileSystem.exists(joinPath(path, REMOVED_MARK))) await beginAnew(options);
  const pause = (): Promise<void> => options.clock.sleep(0);
  const logOptions = { fileSystem, directory: joinPath(path, "log"), pause };
  await fileSystem.makeDirectory(logOptions.directory);
  const isBorn = await SegmentedLog.exists(logOptions);
  if (!isBorn) await beginBirth(fileSystem, path);
  const log = isBorn ? await openLog(options, logOptions) : await createLog(options, logOptions);
  await endBirth(fileSystem, path);
  for (const finding of log.findings) {
    options.logger.warn("Log recovered after a crash", { finding: JSON.stringify(finding) });
  }
  const health = await HealthFile.open({ fileSystem, directory: joinPath(path, "state") });
  const onFatal = (error: unknown): void => crashAfterMark(error, { ...options, health });
  const stateMachine = await openState({ ...options, writer, onFatal }, { log, health });
  return { log, stateMachine, health };
}

/**
 * Records that this member was removed, and must not come back as the same one. Repeating it changes nothing.
 * @throws {FatalError}
 */
export async function markRemoved(fileSystem: FileSystem, path: string): Promise<void> {
  const mark = joinPath(path, REMOVED_MARK);
  if (!(await fileSystem.exists(mark))) fileSystem.createSync(mark).close();
  // Also one that is there: the process may have ended before it was durable.
  await fileSystem.syncDirectory(path);
}

/** As `beginAnew`, at once, for data that is not open. */
export async function setDataAside(
  options: Pick<OpenDataOptions, "fileSystem" | "path" | "clock" | "logger">,
): Promise<void> {
  await markRemoved(options.fileSystem, options.path);
  await beginAnew({ ...options, mayBeginAnew: true });
}

/** Sets the data of a removed member aside. A crash in between leaves the mark, and what is left goes next. */
async function beginAnew(
  { fileSystem, path, clock, logger, mayBeginAnew }: Pick<
    OpenDataOptions,
    "fileSystem" | "path" | "clock" | "logger" | "mayBeginAnew"
  >,
): Promise<void> {
  if (!mayBeginAnew) {
    throw new FatalError(
      1,
      `Cannot start on ${path}: this node was removed from its cluster; give -join to come back as a ` +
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
  await fileSystem.syncDirectory(path);
  await fileSystem.remove(joinPath(path, REMOVED_MARK));
  await fileSystem.syncDirectory(path);
  logger.warn("The data of the removed member is set aside", { archive });
}

async function assertOurs(fileSystem: FileSystem, path: string): Promise<void> {
  const directory = joinPath(path, "log");
  if (await fileSystem.exists(directory)) {
    const [first] = await fileSystem.listFiles(directory);
    const isOurs = first === undefined || await SegmentedLog.exists({ fileSystem, directory }) ||
      await fileSystem.exists(joinPath(path, BIRTH_MARK)) ||
      await fileSystem.exists(joinPath(path, "state"));
    if (!isOurs) throw foreign(path, joinPath("log", first));
    return;
  }
  for (const name of FOREIGN_NAMES) {
    if (await fileSystem.exists(joinPath(path, name))) throw foreign(path, name);
  }
}

function foreign(path: string, name: string): FatalError {
  return new FatalError(
    1,
    `Cannot use data directory ${path}: it holds ${name} of another program; choose an empty directory`,
  );
}

/**
 * Marks a birth before anything of it is there, so that a state without a log can be told from one whose
 * log was lost: the first is begun anew, the second would be erased by that.
 */
async function beginBirth(fileSystem: FileSystem, path: string): Promise<void> {
  const mark = joinPath(path, BIRTH_MARK);
  if (await fileSystem.exists(mark)) return;
  if (await fileSystem.exists(joinPath(path, "state"))) {
    throw new FatalError(
      65,
      `Cannot open data directory ${path}: its state is there and its log is gone; ` +
        "bring back log/; dust check says what else can be done",
    );
  }
  fileSystem.createSync(mark).close();
  await fileSystem.syncDirectory(path);
}

/** From here on a missing log means damage. */
async function endBirth(fileSystem: FileSystem, path: string): Promise<void> {
  const mark = joinPath(path, BIRTH_MARK);
  if (!(await fileSystem.exists(mark))) return;
  await fileSystem.remove(mark);
  await fileSystem.syncDirectory(path);
}

async function openLog(
  { logger, path }: OpenDataOptions,
  logOptions: LogOptions,
): Promise<SegmentedLog> {
  try {
    return await SegmentedLog.open(logOptions);
  } catch (error) {
    if (error instanceof LogDamageError) {
      logger.error("The log cannot be used: dust check says what can be done", { path });
    }
    throw error;
  }
}

async function createLog(
  options: OpenDataOptions,
  logOptions: LogOptions,
): Promise<SegmentedLog> {
  const { path } = options;
  const incarnation = await bornIncarnation(options);
  const { clusterId, nodeId, genesis, isAlone } = await options.birth(incarnation);
  const begin = (): Promise<LogMarker> =>
    createInitialState({
      dataDirectory: path,
      sqliteLibrary: options.sqliteLibrary,
      identity: { clusterId },
      index: logIndex(1),
      term: term(1),
      genesis,
    });
  const empty = await begin();
  // What could not be filled may hold a part.
  const marker = isAlone ? await options.restore(empty) ?? await begin() : empty;
  options.logger.info("New data directory", { path });
  const identity = { clusterId, nodeId, incarnation };
  return await SegmentedLog.create({ ...logOptions, identity, marker });
}

/**
 * The incarnation, stored in the file BIRTH before any other node hears of it: after a crash a joiner asks again as
 * the same node.
 */
async function bornIncarnation(options: OpenDataOptions): Promise<Uint8Array> {
  const { fileSystem, path, entropy } = options;
  using mark = opened(fileSystem, joinPath(path, BIRTH_MARK));
  const known = new Uint8Array(INCARNATION_BYTES);
  const isWhole = mark.file.readSync(known, 0) === known.length;
  if (isWhole && known.some((byte) => byte !== 0)) return known;
  const incarnation = entropy.bytes(INCARNATION_BYTES);
  mark.file.writeSync(incarnation, 0);
  await mark.file.sync();
  return incarnation;
}

function opened(fileSystem: FileSystem, path: string): Disposable & { readonly file: File } {
  const file = fileSystem.openSync(path, "write");
  return { file, [Symbol.dispose]: () => file.close() };
}

/** The birth of a cluster's first member. */
export function firstBirth(
  { clusterId, incarnation, foreignKeys, member }: {
    readonly clusterId: Uint8Array;
    readonly incarnation: Uint8Array;
    readonly foreignKeys: boolean;
    readonly member: Pick<MemberRow, "name" | "raftAddress" | "apiUrl">;
  },
): Birth {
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
    },
  };
}

/**
 * A state on disk that turns out to be damaged has no other copy here: the next start begins in quarantine, and
 * takes the state of the cluster's leader (rule V2). In memory it is built anew.
 */
function crashAfterMark(
  error: unknown,
  { health, mode, onFatal, mayQuarantine, logger }:
    & Pick<OpenDataOptions, "mode" | "onFatal" | "mayQuarantine" | "logger">
    & { readonly health: HealthFile },
): void {
  const isDamaged = error instanceof FatalError && error.isStateDamaged;
  if (!isDamaged || mode !== "disk") return onFatal(error);
  const marked = mayQuarantine().then((isAllowed) =>
    isAllowed ? quarantine(health) : logger.error(LAST_STATE)
  );
  runInBackground(marked.finally(() => onFatal(error)), onFatal);
}

/** Durable when it resolves: the next start serves nothing of this state, and takes the leader's (rule V2). */
async function quarantine(health: HealthFile): Promise<void> {
  await health.save({ ...health.mark, quarantine: { index: 0, verdictIndex: 0 } });
}

/**
 * The copy on disk is damaged, and memory has nothing any more. In a cluster the leader's state replaces it; a single
 * node must not start on it.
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
      ? "start without --on-disk, as memory may have it still; or "
      : "";
    throw new FatalError(
      65,
      `Cannot start: ${path} is damaged: ${damage}. It is the only copy of what the log no longer holds: ${memory}put ` +
        "back a backup of the whole directory, or delete the file named checksum beside it to go on with it as it is",
    );
  }
  logger.warn("The copy of the state is damaged: nobody is served, and the leader's is taken", {
    path,
    damage,
  });
  await quarantine(health);
}

async function openState(
  options: OpenDataOptions & { readonly writer: Worker },
  { log, health }: Pick<OpenedData, "log" | "health">,
): Promise<StateMachine> {
  const logger = options.logger.forComponent("state");
  const { generation } = log.marker;
  const file = generationPath({ dataDirectory: options.path, generation });
  await saveLostFrames(options.fileSystem, file);
  const stateMachine = await openStateMachine({
    dataDirectory: options.path,
    mode: options.mode,
    ramDirectory: options.ramDirectory,
    readers: options.readers,
    foreignKeys: options.foreignKeys,
    sqliteLibrary: options.sqliteLibrary,
    clock: options.clock,
    logger,
    identity: log.identity,
    generation,
    lastIndex: log.lastIndex,
    abortIndex: options.abortIndex,
    verifyHistory: (state, folder) => isOwnHistory(state, log, folder),
    onDamagedCopy: (copy) => onDamagedCopy(copy, { log, health, logger, mode: options.mode }),
    writer: options.writer,
    onFatal: options.onFatal,
  });
  await assertOwnHistory(stateMachine.applied, log);
  return stateMachine;
}
