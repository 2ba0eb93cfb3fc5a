/**
 * Finds or makes the live file at start (rules S3, D4).
 *
 * Disk mode: the file of the generation that the log names. RAM mode: the file that an earlier process
 * has left in memory, when it is ours, of this incarnation, and from the log's own history; otherwise
 * a copy of the generation's, which the log's entries then bring up to date.
 */
import { dirname } from "node:path";
import { runInBackground } from "../../base/background.ts";
import { asError, FatalError, isCode, OperatingError } from "../../base/errors.ts";
import { assertLevelIsKnown } from "../../command/feature_level.ts";
import type { AppliedState } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import { freeBytesOf } from "../../os/files/deno_disk_space.ts";
import type { FolderHold } from "../../os/files/deno_folder_lock.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { isDiskFull } from "../disk_full.ts";
import { BALLAST_BYTES, FREE_BYTES_MIN, RAM_GROWTH_FACTOR, SWEEP_MS_MAX } from "../limits.ts";
import {
  emptyRamFolder,
  holdRamFolder,
  identityText,
  ownerText,
  prepareRamFolder,
  ramFolder,
  sweepRamFolders,
} from "./ram_folders.ts";
import { findCopyDamage, removeCopyChecksum } from "./copy_checksum.ts";
import { copyOnThread } from "./copy_thread.ts";
import { CrashRecords } from "../runaway/crash_records.ts";
import { ramStateBytesMax } from "../writer/free_space_guard.ts";
import { canHold, liveFileBytes } from "./spill.ts";
import { copyState } from "./state_file.ts";
import {
  fallbackFolder,
  generationPath,
  inspectFolder,
  isLiveFolderOf,
  keepGeneration,
  livePath,
  makeLiveFolder,
  removeFallback,
  removeLiveIdentity,
  removeTransfers,
  requireFile,
  writeLiveIdentity,
} from "./state_folders.ts";
import type { LiveState } from "../live_state.ts";
import { StateMachine } from "../state_machine.ts";
import { appliedState, readState, type StateIdentity } from "../system_tables/state_record.ts";

/** tmpfs on every Linux. */
const RAM_DIRECTORY = "/dev/shm";

/** How to open the state. */
export interface OpenOptions {
  readonly dataDirectory: string;
  readonly mode: "ram" | "disk";
  /** Where live files lie in RAM mode; undefined: the system's tmpfs. */
  readonly ramDirectory: string | undefined;
  /** Reader threads in normal times. */
  readonly readers: number;
  /** What the configuration says; the replicated setting holds. */
  readonly foreignKeys: boolean;
  readonly sqliteLibrary: string | undefined;
  /** The writer's thread, when it was started ahead of time; the caller ends it when this fails. */
  readonly writer?: Worker | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: { readonly clusterId: Uint8Array; readonly incarnation: Uint8Array };
  /** What the newest marker of the log names. */
  readonly generation: number;
  /** The last index of the log. */
  readonly lastIndex: number;
  /** The poison entry that the operator wants aborted; 0 for none. */
  readonly abortIndex: number;
  /**
   * Whether the log has the history of a state that was found in memory, in `folder`. @throws {FatalError} when the
   * node must not start.
   */
  readonly verifyHistory: (state: AppliedState, folder: string) => Promise<boolean>;
  /**
   * The durable copy that a state is to be built of, or to go on with, is not what it was. When this comes back, it is
   * used all the same. @throws {FatalError} when it must not be.
   */
  readonly onDamagedCopy: (copy: DamagedCopy) => Promise<void>;
  /** Called when a thread has failed: the process must end. */
  readonly onFatal: (error: unknown) => void;
}

/** A durable copy that has changed since it was made. */
export interface DamagedCopy {
  readonly path: string;
  readonly damage: string;
  /** What it says. */
  readonly identity: StateIdentity;
  readonly appliedIndex: number;
}

/** Opens the state and starts its threads. @throws {FatalError} when it cannot be used. */
export async function openStateMachine(options: OpenOptions): Promise<StateMachine> {
  const { dataDirectory, generation, readers, clock, onFatal } = options;
  const { library, location } = findLibrary({ path: options.sqliteLibrary });
  if (!library.isPinned) {
    options.logger.warn("SQLite is not the pinned build: this node cannot be part of a cluster", {
      path: library.path,
    });
  }
  const copy = generationPath({ dataDirectory, generation });
  const copyBytes = requireFile(copy);
  const crashes = await CrashRecords.open(options);
  // On disk only once the copy there is known to be whole: until then memory may have the one state that is.
  if (options.mode === "ram") await sweep(options);
  if (options.mode === "disk") {
    await lookAtCopy(options, { library, copy });
    removeCopyChecksum({ dataDirectory, generation });
  }
  const found = options.mode === "disk"
    ? { path: copy, isRam: false, hold: undefined, durableIndex: 0 }
    : await openRam(options, { library, location, copy, copyBytes, crashes });
  await keepGeneration({ dataDirectory, generation });
  if (found.path !== livePath(fallbackFolder(dataDirectory))) removeFallback(dataDirectory);
  removeTransfers(dataDirectory);
  const { record, identity } = peek(library, found.path);
  if (!isEqual(identity.clusterId, options.identity.clusterId)) {
    throw new FatalError(65, `Cannot start: ${found.path} belongs to another cluster`);
  }
  assertLevelIsKnown(record.featureLevel, `Cannot start on ${found.path}`);
  if (options.mode === "disk") await sweep(options);
  const { foreignKeys } = record;
  if (foreignKeys !== options.foreignKeys) {
    options.logger.warn("Foreign keys are as the database has them; change it with the pragma", {
      foreignKeys,
    });
  }
  const { mode } = options;
  const live: LiveState = {
    library,
    location,
    mode,
    dataDirectory,
    generation,
    foreignKeys,
    genesis: identity.genesis,
    record,
    ...found,
  };
  return await StateMachine.start({
    live,
    crashes,
    readers: Math.max(1, readers),
    clock,
    onFatal: (error) => {
      // The next start builds it from its copy and the log.
      const isDamaged = error instanceof FatalError && error.isStateDamaged;
      if (isDamaged && live.isRam) removeLiveIdentity(live.path);
      onFatal(error);
    },
    writer: options.writer,
  });
}

interface RamParts {
  readonly library: Library;
  readonly location: LibraryLocation;
  /** The generation's durable copy. */
  readonly copy: string;
  readonly copyBytes: number;
  readonly crashes: CrashRecords;
}

/** Where a live file lies; in memory with a hold on it. */
interface LiveFolder {
  readonly path: string;
  readonly hold: FolderHold | undefined;
}

type LivePlace = Pick<
  LiveState,
  "path" | "isRam" | "hold" | "durableIndex" | "renew" | "leaveMemory"
>;

async function openRam(options: OpenOptions, parts: RamParts): Promise<LivePlace> {
  const folder = await chooseFolder(options);
  try {
    return await leaveRoom(await openIn(folder, options, parts), parts);
  } catch (error) {
    if (folder.hold === undefined || !isDiskFull(error)) throw error;
    await emptyRamFolder(folder.path);
    folder.hold.release();
    return await openIn(fallBack(options, `${folder.path} has no room`), options, parts);
  }
}

/**
 * The entry that ended the last process is the next to be run: it would end this one, too, and all others of its size.
 * So it is left the memory that the database takes.
 */
async function leaveRoom(
  place: LivePlace,
  { library, crashes: { outOfMemoryIndex } }: RamParts,
): Promise<LivePlace> {
  const { leaveMemory, hold, path } = place;
  if (outOfMemoryIndex === 0 || leaveMemory === undefined) return place;
  // The state is past that entry.
  if (outOfMemoryIndex <= (tryPeek(library, path)?.index ?? 0)) return place;
  try {
    const other = await leaveMemory();
    await emptyRamFolder(dirname(path));
    hold?.release();
    return { ...place, ...other };
  } catch (error) {
    if (!isCode(error, "disk_full")) throw error;
    return place;
  }
}

async function openIn(
  folder: LiveFolder,
  options: OpenOptions,
  parts: RamParts,
): Promise<LivePlace> {
  const { logger, dataDirectory } = options;
  const identity = identityText(ownerText({ ...options.identity, dataDirectory }));
  // 0: it cannot be opened. That is no reason to refuse what memory has; the file's next scan has it replaced.
  const durableIndex = tryPeek(parts.library, parts.copy)?.index ?? 0;
  const place = placeIn(folder, options, { ...parts, durableIndex });
  const { path } = place;
  if (place.isRam && isLiveFolderOf(folder.path, identity)) {
    const state = tryPeek(parts.library, path);
    const isUsable = state !== undefined && state.index >= durableIndex &&
      await options.verifyHistory(state, folder.path);
    if (isUsable) {
      logger.info("State found in memory", { path, index: state.index });
      return place;
    }
    logger.warn("State in memory is not usable: it is built anew", { path });
  }
  // Nothing else is left: its own words say why that is not to be used.
  if (durableIndex === 0) peek(parts.library, parts.copy);
  await lookAtCopy(options, parts);
  await buildIn(folder, options, (to) => {
    // Replaying the log grows the snapshot to the size that the last process had reached.
    requireMemory(folder, options, Math.max(parts.copyBytes, spilledBytes(dataDirectory)));
    copyState(parts.library, { from: parts.copy, to, isDurable: false });
  });
  logger.info("State built from its copy", { path, index: durableIndex });
  return place;
}

/** How a live file in `folder` is dealt with. */
function placeIn(
  folder: LiveFolder,
  options: OpenOptions,
  parts: RamParts & { readonly durableIndex: number },
): LivePlace {
  const { location: library, durableIndex } = parts;
  const { hold } = folder;
  const path = livePath(folder.path);
  const onDisk = (): LivePlace =>
    placeIn(fallBack(options, `${folder.path} has no room`), options, parts);
  const copyFrom = (from: string) => (to: string): Promise<unknown> =>
    copyOnThread({ library, from, to: "file", path: to, isDurable: false });
  const renew = async (generation: number): Promise<LivePlace> => {
    const from = generationPath({ dataDirectory: options.dataDirectory, generation });
    const copy = copyFrom(from);
    try {
      await buildIn(folder, options, (to) => {
        requireMemory(folder, options, requireFile(from));
        return copy(to);
      });
      return place;
    } catch (error) {
      if (hold === undefined || !isDiskFull(error)) throw error;
      await emptyRamFolder(folder.path);
      hold.release();
      const other = onDisk();
      await buildIn({ path: dirname(other.path), hold: undefined }, options, copy);
      return other;
    }
  };
  const leaveMemory = async (): Promise<LivePlace> => {
    const to = { path: fallbackFolder(options.dataDirectory), hold: undefined };
    await buildIn(to, options, copyFrom(path));
    return onDisk();
  };
  const isRam = hold !== undefined;
  const place: LivePlace = {
    path,
    isRam,
    hold,
    durableIndex,
    renew,
    leaveMemory: isRam ? leaveMemory : undefined,
  };
  return place;
}

/** Puts what `copy` writes to a path in place of the live file in a folder. */
async function buildIn(
  folder: LiveFolder,
  { identity, dataDirectory }: OpenOptions,
  copy: (path: string) => unknown,
): Promise<void> {
  const owner = ownerText({ ...identity, dataDirectory });
  const isRam = folder.hold !== undefined;
  if (isRam) await prepareRamFolder(folder.path, owner);
  else await makeLiveFolder(folder.path);
  await copy(livePath(folder.path));
  // Last, so that a file which is not whole is nobody's.
  if (isRam) writeLiveIdentity(folder.path, identityText(owner));
}

/** Tells of a durable copy that has changed, before it is gone on with. @throws {FatalError} when it must not be. */
async function lookAtCopy(
  { dataDirectory, generation, onDamagedCopy }: OpenOptions,
  { library, copy: path }: Pick<RamParts, "library" | "copy">,
): Promise<void> {
  const damage = findCopyDamage({ dataDirectory, generation });
  if (damage === undefined) return;
  const { record, identity } = peek(library, path);
  await onDamagedCopy({ path, damage, identity, appliedIndex: record.appliedIndex });
}

/** Gives back memory that nobody needs, before it is asked for. A file system that hangs is not waited for. */
async function sweep(options: OpenOptions): Promise<void> {
  const { mode, clock, dataDirectory, logger } = options;
  const ramDirectory = options.ramDirectory ?? RAM_DIRECTORY;
  if (inspectFolder(ramDirectory) === "missing") return;
  const unused = mode === "disk" ? dataDirectory : undefined;
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = clock.startTimer(SWEEP_MS_MAX, resolve);
  const swept = sweepRamFolders({ ramDirectory, clock, unused }).then((folders) => {
    for (const folder of folders) logger.info("Memory is given back", { folder });
  });
  runInBackground(swept.finally(resolve), (error) => {
    logger.warn("Cannot give back memory of others", { error: asError(error) });
  });
  await promise;
  timer.cancel();
}

/** Memory if the folder is ours, otherwise the data directory. */
async function chooseFolder(options: OpenOptions): Promise<LiveFolder> {
  const { dataDirectory, clock, ramDirectory = RAM_DIRECTORY } = options;
  try {
    const reason = reasonAgainst({ ramDirectory, dataDirectory });
    if (reason !== undefined) return fallBack(options, reason);
    const path = ramFolder({ ramDirectory, dataDirectory });
    const hold = await holdRamFolder(path, clock);
    // Its name is no secret: somebody may have been quicker to make it.
    if (hold !== undefined && inspectFolder(path) === "ours") return { path, hold };
    hold?.release();
    return fallBack(options, `${path} is another process's: give each node a --ram-dir of its own`);
  } catch (error) {
    // Not for this user, read-only, no folder at all: the system says what is wrong with it.
    if (!(error instanceof Error && "code" in error)) throw error;
    return fallBack(options, error.message);
  }
}

function fallBack({ dataDirectory, logger }: OpenOptions, reason: string): LiveFolder {
  logger.warn("State is kept in the data directory rather than in memory", { reason });
  return { path: fallbackFolder(dataDirectory), hold: undefined };
}

function reasonAgainst(
  place: { readonly ramDirectory: string; readonly dataDirectory: string },
): string | undefined {
  const { ramDirectory } = place;
  if (inspectFolder(ramDirectory) === "missing") return `${ramDirectory} does not exist`;
  const folder = ramFolder(place);
  return inspectFolder(folder) === "foreign" ? `${folder} is not this user's alone` : undefined;
}

/**
 * Rejects an emptied folder in memory that a state of `sizeBytes` would soon outgrow, unless the data directory cannot
 * hold the state either. @throws {OperatingError} `disk_full`
 */
function requireMemory(
  folder: LiveFolder,
  { dataDirectory }: OpenOptions,
  sizeBytes: number,
): void {
  if (folder.hold === undefined) return;
  const needed = RAM_GROWTH_FACTOR * sizeBytes + FREE_BYTES_MIN + BALLAST_BYTES;
  const free = Math.min(freeBytesOf(folder.path), ramStateBytesMax());
  if (free >= needed) return;
  const growthBytes = sizeBytes - spilledBytes(dataDirectory);
  if (!canHold(dataDirectory, { sizeBytes: growthBytes, keepsReserve: false })) return;
  throw new OperatingError("disk_full", `${folder.path} has ${free} of ${needed} bytes free`);
}

/** Size of the live file that an earlier process left in the data directory; 0 if there is none. */
function spilledBytes(dataDirectory: string): number {
  return liveFileBytes(livePath(fallbackFolder(dataDirectory)));
}

/** What a state file says; its connection is closed again. */
function peek(library: Library, path: string): ReturnType<typeof readState> {
  try {
    using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
    setSwitches(connection, { noCheckpointOnClose: true });
    return readState(connection);
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    // What cannot be read at all may be whole: a disk, or its owner, that refuses.
    if (!error.isDamage && error.class !== "result") {
      throw new FatalError(74, `Cannot open state ${path}: ${error.message}`, { cause: error });
    }
    const what = "it is damaged, or no state of Dust";
    throw new FatalError(65, `Cannot open state ${path}: ${what}`, { cause: error });
  }
}

/** As `peek`, for a file that may be anything: undefined when it is no state. */
function tryPeek(library: Library, path: string): AppliedState | undefined {
  try {
    return appliedState(peek(library, path));
  } catch (error) {
    if (error instanceof SqliteError || error instanceof FatalError) return undefined;
    throw error;
  }
}

function isEqual(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && left.every((byte, at) => byte === right[at]);
}
