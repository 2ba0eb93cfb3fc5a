/**
 * Finds or builds the live file at startup; see hash chains (S3) and the startup check (D4).
 *
 * In disk mode it is the file of the generation that the log refers to. In RAM mode it is the file
 * that the previous process left in memory, provided that the file belongs to this user and this
 * incarnation and matches the log's history. Otherwise it is a copy of the generation's file, which
 * is brought up to date by replaying the log.
 */
import { dirname } from "node:path";
import { runInBackground } from "../../base/async/background.ts";
import { asError, FatalError, isCode, OperatingError } from "../../base/errors/errors.ts";
import { assertLevelIsKnown } from "../../command/feature_level.ts";
import type { AppliedState } from "../../node/ports/apply.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import type { Clock } from "../../base/os/clock.ts";
import { freeBytesOf } from "../../base/os/files/deno_disk_space.ts";
import type { FolderLock } from "../../base/os/files/deno_folder_lock.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { ReplayScope } from "../catalog/catalog.ts";
import { databasesFolder } from "../shared/files/catalog_paths.ts";
import { findCatalog } from "../catalog/saved_catalogs.ts";
import { moveStaged } from "../catalog/staged_catalog.ts";
import { isDiskFull } from "../shared/files/disk_full.ts";
import {
  BALLAST_BYTES,
  FREE_BYTES_MIN,
  RAM_GROWTH_FACTOR,
  SWEEP_MS_MAX,
} from "../shared/limits.ts";
import {
  emptyRamFolder,
  identityText,
  lockRamFolder,
  ownerText,
  prepareRamFolder,
  ramFolder,
  sweepRamFolders,
} from "../main/live/ram_folders.ts";
import {
  findCopyDamage,
  hasCopyChecksum,
  removeCopyChecksum,
} from "../jobs/files/copy_checksum.ts";
import { copyOnThread } from "../main/storage/copy_thread.ts";
import { createPlaceholder } from "../main/live/placeholder.ts";
import { findMemoryState } from "./memory_rescue.ts";
import { CrashRecords, findOutOfMemoryIndex } from "../main/writes/crash_records.ts";
import { ramStateBytesMax } from "../shared/files/free_space_guard.ts";
import { canHold } from "../main/storage/spill.ts";
import { onStartupThread } from "./startup_thread.ts";
import { copyState } from "../jobs/files/state_file.ts";
import {
  fallbackFolder,
  generationPath,
  inspectFolder,
  isLiveFolderOf,
  liveFileBytes,
  livePath,
  makeLiveFolder,
  removeFallback,
  removeLiveIdentity,
  removeOtherGenerations,
  removeTransfers,
  requireFile,
  writeLiveIdentity,
} from "../shared/files/state_folders.ts";
import type { LiveState } from "../main/storage/live_state.ts";
import type { StateMachine } from "../main/state_machine.ts";
import { startStateMachine } from "../main/system_host.ts";
import { appliedState, readState, type StateIdentity } from "../system_tables/state_record.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/** A tmpfs on every Linux system. */
export const RAM_DIRECTORY = "/dev/shm";

/** A larger copy is read on another thread, whose start takes longer than reading this much. */
export const MAIN_THREAD_BYTES_MAX = 16 * 1024 * 1024;

export interface OpenOptions {
  readonly dataDirectory: string;
  readonly mode: "ram" | "disk";
  /** The directory for live files in RAM mode; undefined selects the system's tmpfs. */
  readonly ramDirectory: string | undefined;
  /** Number of reader threads under normal load. */
  readonly readers: number;
  readonly cacheBytes?: number | undefined;
  readonly sqliteLibrary: string | undefined;
  /** The writer thread, if it was started early. The caller terminates it if opening fails. */
  readonly writer?: Worker | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: { readonly clusterId: Uint8Array; readonly incarnation: Uint8Array };
  /** The generation in the log's newest snapshot record. */
  readonly generation: number;
  readonly replay?: ReplayScope;
  /** The last index of the log. */
  readonly lastIndex: number;
  /** The poison entry that the operator wants aborted; 0 for none. */
  readonly abortIndex: number;
  /**
   * Whether a state found in memory, in `folder`, matches the log's history.
   * @throws {FatalError} if the node must not start.
   */
  readonly verifyHistory: (state: AppliedState, folder: string) => Promise<boolean>;
  /**
   * Called when the durable copy that is about to be used fails its checksum. If it returns, the
   * copy is used anyway.
   * @throws {FatalError} if the copy must not be used.
   */
  readonly onDamagedCopy: (copy: DamagedCopy) => Promise<void>;
  /** These two run before any database is opened, and once the live file is found. @throws {FatalError} */
  readonly prepareFiles?: () => Promise<void>;
  readonly checkState?: (
    state: { readonly library: Library; readonly path: string; readonly index: number },
  ) => void;
  /**
   * Called if the state is too damaged to be opened.
   * @returns the position of the placeholder to start with. @throws {FatalError} to refuse the start.
   */
  readonly onDamaged?: (error: FatalError) => Promise<SnapshotPoint>;
  /** Called when a thread has failed. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** A durable copy that fails its checksum. */
export interface DamagedCopy {
  readonly path: string;
  readonly damage: string;
  /** The identity and applied index stored in the copy. */
  readonly identity: StateIdentity;
  readonly appliedIndex: number;
}

/** Opens the state and starts its threads. @throws {FatalError} when it cannot be used. */
export async function openStateMachine(options: OpenOptions): Promise<StateMachine> {
  const { readers, clock, onFatal, onDamaged } = options;
  const found = findLibrary({ path: options.sqliteLibrary });
  if (!found.library.isPinned) {
    options.logger.warn("SQLite is not the pinned build: this node cannot be part of a cluster", {
      path: found.library.path,
    });
  }
  const live = await findLive(options, found).catch(async (error) => {
    if (onDamaged === undefined || !isDamage(error)) throw error;
    return await placeholderFor(await onDamaged(error), options, found);
  });
  return await startStateMachine({
    live,
    // Opened last, because a start that is refused must leave the data directory as it was.
    crashes: await CrashRecords.open(options),
    readers: Math.max(1, readers),
    logger: options.logger,
    cacheBytes: options.cacheBytes,
    clock,
    onFatal: (error) => {
      // Invalidate the file, so that the next startup rebuilds it from the durable copy and the
      // log.
      if (isDamage(error) && live.isRam) removeLiveIdentity(live.path);
      onFatal(error);
    },
    writer: options.writer,
  });
}

function isDamage(error: unknown): error is FatalError {
  return error instanceof FatalError && error.isStateDamaged;
}

async function findLive(
  options: OpenOptions,
  { library, location }: Pick<RamParts, "library" | "location">,
): Promise<LiveState> {
  const { dataDirectory, generation } = options;
  await options.prepareFiles?.();
  const copy = generationPath({ dataDirectory, generation });
  const copyBytes = requireFile(copy);
  // Disk mode sweeps later, after verifying its file: memory may hold the only intact state.
  if (options.mode === "ram") await sweep(options);
  if (options.mode === "disk") {
    await verifyCopy(options, { library, copy, copyBytes });
    removeCopyChecksum({ dataDirectory, generation });
    EXPVAR.store.num_restores_start_skipped += 1;
  }
  const found = options.mode === "disk"
    ? { path: copy, isRam: false, hold: undefined, durableIndex: 0 }
    : await openRam(options, { library, location, copy, copyBytes });
  await removeOtherGenerations({ dataDirectory, generation });
  if (found.path !== livePath(fallbackFolder(dataDirectory))) removeFallback(dataDirectory);
  removeTransfers(dataDirectory);
  const { record, identity } = peek(library, found.path);
  if (identity.clusterId.toHex() !== options.identity.clusterId.toHex()) {
    throw new FatalError(65, `Cannot start: ${found.path} belongs to another cluster`);
  }
  assertLevelIsKnown(record.featureLevel, `Cannot start on ${found.path}`);
  if (options.mode === "disk") await sweep(options);
  await moveStaged({ dataDirectory, generation });
  options.checkState?.({ library, path: found.path, index: record.appliedIndex });
  const { mode } = options;
  return {
    library,
    location,
    mode,
    dataDirectory,
    generation,
    genesis: identity.genesis,
    record,
    catalog: findCatalog(databasesFolder(dataDirectory), record, options.replay),
    replay: options.replay,
    ...found,
  };
}

async function placeholderFor(
  point: SnapshotPoint,
  options: OpenOptions,
  found: Pick<RamParts, "library" | "location">,
): Promise<LiveState> {
  const { mode, dataDirectory, generation, identity: { clusterId } } = options;
  const parts = { ...found, durableIndex: point.index };
  const { hold, reseed } = mode === "ram"
    ? placeIn(await chooseFolder(options), options, parts)
    : { hold: undefined, reseed: undefined };
  removeTransfers(dataDirectory);
  const path = createPlaceholder(found.library, { dataDirectory, clusterId, point });
  const place = { path, isRam: false, hold, ...reseed && { reseed } };
  return { ...parts, ...place, mode, dataDirectory, generation, isPlaceholder: true };
}

/**
 * The applied index of the newest database that `openStateMachine` would find, or 0 if none is
 * readable. No database is modified.
 */
export function findStateIndex(
  library: Library,
  options: Pick<OpenOptions, "dataDirectory" | "mode" | "ramDirectory" | "identity" | "generation">,
): number {
  const { dataDirectory, mode, ramDirectory = RAM_DIRECTORY, identity } = options;
  const memory = mode === "ram"
    ? findMemoryState(library, { ramDirectory, dataDirectory, ...identity })
    : undefined;
  const durableIndex = tryPeek(library, generationPath(options))?.index ?? 0;
  return Math.max(durableIndex, memory?.record.appliedIndex ?? 0);
}

interface RamParts {
  readonly library: Library;
  readonly location: LibraryLocation;
  /** The generation's durable copy. */
  readonly copy: string;
  readonly copyBytes: number;
}

/** The folder of a live file. `hold` is its lock if the folder is in memory. */
interface LiveFolder {
  readonly path: string;
  readonly hold: FolderLock | undefined;
}

type LivePlace = Pick<
  LiveState,
  "path" | "isRam" | "hold" | "durableIndex" | "reseed" | "spillToDisk"
>;

async function openRam(options: OpenOptions, parts: RamParts): Promise<LivePlace> {
  const folder = await chooseFolder(options);
  try {
    return await spillAfterOutOfMemory(await openIn(folder, options, parts), options, parts);
  } catch (error) {
    if (isDamage(error)) folder.hold?.release();
    if (folder.hold === undefined || !isDiskFull(error)) throw error;
    await emptyRamFolder(folder.path);
    folder.hold.release();
    return await openIn(
      fallBack(options, `${folder.path} has too little free space`),
      options,
      parts,
    );
  }
}

/**
 * Moves the database to disk if the next entry to apply made the previous process run out of
 * memory. That entry, and any other of its size, would crash this process too, so it gets the
 * memory that the database occupied.
 */
async function spillAfterOutOfMemory(
  place: LivePlace,
  { dataDirectory }: OpenOptions,
  { library }: RamParts,
): Promise<LivePlace> {
  const { spillToDisk, hold, path } = place;
  const outOfMemoryIndex = findOutOfMemoryIndex(dataDirectory);
  if (outOfMemoryIndex === 0 || spillToDisk === undefined) return place;
  // That entry has already been applied.
  if (outOfMemoryIndex <= (tryPeek(library, path)?.index ?? 0)) return place;
  try {
    const other = await spillToDisk();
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
  // 0 if the copy cannot be opened. The file in memory is still usable then, and the next scan has
  // the copy replaced.
  const durableIndex = tryPeek(parts.library, parts.copy)?.index ?? 0;
  const place = placeIn(folder, options, { ...parts, durableIndex });
  const { path } = place;
  if (place.isRam && isLiveFolderOf(folder.path, identity)) {
    const state = tryPeek(parts.library, path);
    const isUsable = state !== undefined && state.index >= durableIndex &&
      await options.verifyHistory(state, folder.path);
    if (isUsable) {
      EXPVAR.store.num_restores_start_skipped += 1;
      logger.info("State found in memory", { path, index: state.index });
      return place;
    }
    logger.warn("State in memory is not usable; rebuilding it", { path });
  }
  // The unreadable copy is the only source left. Open it again to throw the actual error.
  if (durableIndex === 0) peek(parts.library, parts.copy);
  await verifyCopy(options, parts);
  await buildIn(folder, options, (to) => {
    // Replaying the log grows the snapshot to the size that the last process had reached.
    requireMemory(folder, options, Math.max(parts.copyBytes, spilledBytes(dataDirectory)));
    return parts.copyBytes > MAIN_THREAD_BYTES_MAX
      ? copyOnThread({ library: parts.location, from: parts.copy, to: "file", path: to })
      : copyState(parts.library, { from: parts.copy, to, isDurable: false });
  });
  EXPVAR.store.num_restores_start += 1;
  logger.info("State rebuilt from the last snapshot", { path, index: durableIndex });
  return place;
}

/** Describes a live file in `folder`, with the functions that re-seed it and move it to disk. */
function placeIn(
  folder: LiveFolder,
  options: OpenOptions,
  parts: Pick<RamParts, "location"> & { readonly durableIndex: number },
): LivePlace {
  const { location: library, durableIndex } = parts;
  const { hold } = folder;
  const path = livePath(folder.path);
  const onDisk = (): LivePlace =>
    placeIn(fallBack(options, `${folder.path} has too little free space`), options, parts);
  const copyFrom = (from: string) => (to: string): Promise<unknown> =>
    copyOnThread({ library, from, to: "file", path: to });
  const reseed = async (generation: number): Promise<LivePlace> => {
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
  const spillToDisk = async (): Promise<LivePlace> => {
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
    reseed,
    spillToDisk: isRam ? spillToDisk : undefined,
  };
  return place;
}

/** Replaces the live file in a folder with the file that `copy` writes. */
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
  // Write the identity last, so that an incomplete file is never reused.
  if (isRam) writeLiveIdentity(folder.path, identityText(owner));
}

/**
 * Verifies the durable copy's checksum before use and reports a mismatch to `onDamagedCopy`.
 * @throws {FatalError} if the copy must not be used.
 */
async function verifyCopy(
  { dataDirectory, generation, onDamagedCopy }: OpenOptions,
  { library, copy: path, copyBytes }: Omit<RamParts, "location">,
): Promise<void> {
  const place = { dataDirectory, generation };
  const damage = copyBytes > MAIN_THREAD_BYTES_MAX && hasCopyChecksum(place)
    ? await onStartupThread("findCopyDamage", place)
    : findCopyDamage(place);
  if (damage === undefined) return;
  const { record, identity } = peek(library, path);
  await onDamagedCopy({ path, damage, identity, appliedIndex: record.appliedIndex });
}

/**
 * Frees unused RAM folders before this node needs the memory. It waits at most SWEEP_MS_MAX, in
 * case a file system hangs.
 */
async function sweep(options: OpenOptions): Promise<void> {
  const { mode, clock, dataDirectory, logger } = options;
  const ramDirectory = options.ramDirectory ?? RAM_DIRECTORY;
  if (inspectFolder(ramDirectory) === "missing") return;
  const unused = mode === "disk" ? dataDirectory : undefined;
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = clock.startTimer(SWEEP_MS_MAX, resolve);
  const swept = sweepRamFolders({ ramDirectory, clock, unused }).then((folders) => {
    for (const folder of folders) {
      logger.info("Removed an unused state folder from memory", { folder });
    }
  });
  runInBackground(swept.finally(resolve), (error) => {
    logger.warn("Cannot remove unused state folders from memory", { error: asError(error) });
  });
  await promise;
  timer.cancel();
}

/** Chooses the RAM folder if this process can own it, otherwise the data directory. */
async function chooseFolder(options: OpenOptions): Promise<LiveFolder> {
  const { dataDirectory, clock, ramDirectory = RAM_DIRECTORY } = options;
  try {
    const reason = ramUnusableReason({ ramDirectory, dataDirectory });
    if (reason !== undefined) return fallBack(options, reason);
    const path = ramFolder({ ramDirectory, dataDirectory });
    const hold = await lockRamFolder(path, clock);
    // Check again: the name is predictable, so another user may have created the folder first.
    if (hold !== undefined && inspectFolder(path) === "ours") return { path, hold };
    hold?.release();
    return fallBack(
      options,
      `${path} is in use by another process; give each node its own --ram-dir`,
    );
  } catch (error) {
    // No permission, read-only, or not a directory: the system error gives the reason.
    if (!(error instanceof Error && "code" in error)) throw error;
    return fallBack(options, error.message);
  }
}

function fallBack({ dataDirectory, logger }: OpenOptions, reason: string): LiveFolder {
  logger.warn("State is kept in the data directory rather than in memory", { reason });
  return { path: fallbackFolder(dataDirectory), hold: undefined };
}

function ramUnusableReason(
  place: { readonly ramDirectory: string; readonly dataDirectory: string },
): string | undefined {
  const { ramDirectory } = place;
  if (inspectFolder(ramDirectory) === "missing") return `${ramDirectory} does not exist`;
  const folder = ramFolder(place);
  return inspectFolder(folder) === "foreign" ? `${folder} is not private to this user` : undefined;
}

/**
 * Rejects an emptied folder in memory that a state of `sizeBytes` would soon outgrow, unless the
 * data directory cannot hold the state either.
 * @throws {OperatingError} `disk_full`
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

/** Reads a state file's record and identity on a temporary connection. */
function peek(library: Library, path: string): ReturnType<typeof readState> {
  try {
    using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
    setSwitches(connection, { noCheckpointOnClose: true });
    return readState(connection);
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    // A file that cannot be read at all may be intact: the cause may be the disk or permissions.
    if (!error.isCorruption && error.class !== "result") {
      throw new FatalError(74, `Cannot open state ${path}: ${error.message}`, { cause: error });
    }
    const what = "it is corrupt or not a Dust state file";
    throw new FatalError(65, `Cannot open state ${path}: ${what}`, {
      cause: error,
      isStateDamaged: true,
    });
  }
}

/** Like `peek`, but returns undefined if the file is not a readable state file. */
export function tryPeek(library: Library, path: string): AppliedState | undefined {
  try {
    return appliedState(peek(library, path));
  } catch (error) {
    if (error instanceof SqliteError || error instanceof FatalError) return undefined;
    throw error;
  }
}
