/**
 * The file system layout of the state: paths, folders and their durability. This module never
 * touches the content of a database file (SQLite owns its files, S1). Deleting such a file takes up
 * to a second per GB, so a running node does it asynchronously; blocking the main thread would cost
 * it its leadership.
 *
 *   DATA_DIR/state/GENERATION/db.sqlite   disk mode: the live file; RAM mode: newest durable copy
 *   DATA_DIR/state/GENERATION/checksum    RAM mode: checksum of that copy (copy_checksum.ts)
 *   DATA_DIR/state/GENERATION/ballast     disk mode: space reserved for a checkpoint
 *                                         (shared/files/free_space_guard.ts)
 *   DATA_DIR/state/GENERATION/databases/  what came with it (catalog/staged_catalog.ts)
 *   RAM_DIR/dust-HASH/db.sqlite           RAM mode: the live file (ram_folders.ts)
 *   RAM_DIR/dust-HASH/identity            its owner; node-local identity (S4) is never replicated
 *   DATA_DIR/state/age                    how old the copy is, for local reads (node/member/read/age_file.ts)
 *   DATA_DIR/state/progress               entries that the writer is running
 *                                         (channels/progress_file.ts)
 *   DATA_DIR/state/poison                 entries that crashed or hung this node
 *                                         (main/writes/poison_file.ts)
 *   DATA_DIR/state/live/db.sqlite         RAM mode without tmpfs: rebuilt at each startup
 *   DATA_DIR/state/outgoing/INDEX.sqlite  a snapshot being sent to another node
 *   DATA_DIR/state/outgoing/backup-N/     a backup being sent to a client
 *   DATA_DIR/state/incoming/              an incomplete incoming snapshot, restore or load
 *   DATA_DIR/state/databases/             named databases (shared/files/catalog_paths.ts)
 *   DATA_DIR/state/loads/                 files that log entries may load (main/load/load_files.ts)
 *   DATA_DIR/state/incoming/recorded      marks DATA_DIR/state/sqlite as current
 *                                         (data_directory/build_record.ts)
 */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import fs from "node:fs/promises";
import { dirname } from "node:path";
import { getuid } from "node:process";
import { FatalError, isDiskFailure, OperatingError } from "../../../base/errors/errors.ts";
import { syncPath } from "../../../base/os/files/deno_published_file.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { isDiskFull } from "./disk_full.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";

const FILE_NAME = "db.sqlite";
const LIVE_NAME = "live";
const OUTGOING_NAME = "outgoing";
const INCOMING_NAME = "incoming";
const MARKER_NAME = "recorded";
const PRIVATE_MODE = 0o700;
const GENERATION_PATTERN = /^[1-9]\d{0,15}$/;

/** The file that identifies the owner of a live file in memory, written once that is complete. */
export const IDENTITY_NAME = "identity";

/** One generation of one data directory. */
export interface GenerationPlace {
  readonly dataDirectory: string;
  readonly generation: number;
}

/** The state file of a generation. */
export function generationPath(place: GenerationPlace): string {
  return joinPath(generationFolder(place), FILE_NAME);
}

function stateFolder(dataDirectory: string): string {
  return joinPath(dataDirectory, "state");
}

/** The folder of a generation. */
export function generationFolder({ dataDirectory, generation }: GenerationPlace): string {
  return joinPath(stateFolder(dataDirectory), String(generation));
}

/**
 * Creates an empty folder for a generation, replacing the remains of an unfinished attempt.
 * @returns the path of its state file.
 */
export function prepareGeneration(place: GenerationPlace): string {
  const folder = generationFolder(place);
  removeGeneration(place);
  makeFolder(folder);
  return generationPath(place);
}

/**
 * @throws {OperatingError} `disk_full`: a folder needs a disk block, and a full disk must not stop
 * the node (error classes, A3).
 */
export function makeFolder(path: string): void {
  try {
    mkdirSync(path, { recursive: true, mode: PRIVATE_MODE });
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    throw new OperatingError("disk_full", `Not enough disk space for the folder ${path}`, {
      cause: error,
    });
  }
}

/** Removes the remains of an unfinished generation. */
export function removeGeneration(place: GenerationPlace): void {
  rmSync(generationFolder(place), { recursive: true, force: true });
}

/** The path for the outgoing snapshot at `index`. Creates its folder and removes any old file. */
export function outgoingPath(dataDirectory: string, index: number): string {
  const folder = joinPath(stateFolder(dataDirectory), OUTGOING_NAME);
  makeFolder(folder);
  const path = joinPath(folder, `${index}.sqlite`);
  rmSync(path, { force: true });
  return path;
}

/** Creates the folder for a backup; `number` must be unique. */
export function makeBackupFolder(dataDirectory: string, number: number): string {
  const folder = joinPath(joinPath(stateFolder(dataDirectory), OUTGOING_NAME), `backup-${number}`);
  makeFolder(folder);
  return folder;
}

/** Returns the folder for incomplete incoming files, creating it if necessary. */
export function makeIncomingFolder(dataDirectory: string): string {
  const folder = joinPath(stateFolder(dataDirectory), INCOMING_NAME);
  makeFolder(folder);
  return folder;
}

/** The folder for the staged files of loads. It may not exist. */
export function loadsFolder(dataDirectory: string): string {
  return joinPath(stateFolder(dataDirectory), "loads");
}

/** Removes an unused file or folder recursively. A missing one is not an error. */
export async function removeUnused(path: string): Promise<void> {
  await fs.rm(path, { recursive: true, force: true });
}

/** The file that marks the record of the SQLite build as current. */
export function recordMarkerPath(dataDirectory: string): string {
  return joinPath(joinPath(stateFolder(dataDirectory), INCOMING_NAME), MARKER_NAME);
}

/** Whether `name` in `state/` is the folder for incoming files, with nothing but the marker. */
export function holdsOnlyMarker(dataDirectory: string, name: string): boolean {
  return name === INCOMING_NAME && incomingFiles(dataDirectory).length === 0;
}

/** For startup: removes the transfers of an earlier process, which are never resumed. */
export function removeTransfers(dataDirectory: string): void {
  const outgoing = joinPath(stateFolder(dataDirectory), OUTGOING_NAME);
  for (const path of [outgoing, ...incomingFiles(dataDirectory)]) {
    rmSync(path, { recursive: true, force: true });
  }
}

function incomingFiles(dataDirectory: string): readonly string[] {
  const folder = joinPath(stateFolder(dataDirectory), INCOMING_NAME);
  const names = existsSync(folder) ? readdirSync(folder) : [];
  return names.filter((name) => name !== MARKER_NAME).map((name) => joinPath(folder, name));
}

/**
 * Moves a complete file into a new generation. On failure, such as a full disk, deletes the file.
 * @returns its new path.
 */
export async function adoptFile(from: string, place: GenerationPlace): Promise<string> {
  try {
    const path = prepareGeneration(place);
    renameSync(from, path);
    return path;
  } catch (error) {
    await removeUnused(from);
    throw error;
  }
}

/** Makes the directory entries of a generation durable. SQLite syncs the file's content. */
export function syncGeneration(place: GenerationPlace): void {
  syncFolder(generationFolder(place));
  syncFolder(stateFolder(place.dataDirectory));
  syncFolder(place.dataDirectory);
}

/**
 * Makes a folder's directory entries durable.
 * @throws {FatalError} on a disk failure.
 */
export function syncFolder(path: string): void {
  try {
    syncPath(path);
  } catch (error) {
    throw syncError(path, error);
  }
}

/** Syncs a folder or a file, for the main thread of a serving node. */
export async function syncPathAsync(path: string): Promise<void> {
  const file = await fs.open(path, "r");
  try {
    await file.sync();
  } catch (error) {
    throw syncError(path, error);
  } finally {
    await file.close();
  }
}

/**
 * After a disk failure it is unknown what is durable, so the node stops (error classes, A3). The
 * caller handles a full disk.
 */
function syncError(path: string, error: unknown): unknown {
  if (!isDiskFailure(error)) return error;
  return new FatalError(74, `Cannot sync ${path}: ${error.message}`, { cause: error });
}

/**
 * Deletes all generations except the one that the log refers to (atomic snapshot install, S2). For
 * startup, when no generation is being created. None of them may be open.
 */
export async function removeOtherGenerations(place: GenerationPlace): Promise<void> {
  await removeGenerations(place, (generation) => generation !== place.generation);
}

/**
 * Deletes the generations before this one. A newer one may be arriving from a peer (atomic snapshot
 * install, S2).
 */
export async function removeOlderGenerations(place: GenerationPlace): Promise<void> {
  await removeGenerations(place, (generation) => generation < place.generation);
}

async function removeGenerations(
  { dataDirectory }: GenerationPlace,
  shouldRemove: (generation: number) => boolean,
): Promise<void> {
  const folder = stateFolder(dataDirectory);
  for (const name of readdirSync(folder)) {
    if (!GENERATION_PATTERN.test(name) || !shouldRemove(Number(name))) continue;
    await fs.rm(joinPath(folder, name), { recursive: true, force: true });
  }
}

/**
 * Size in bytes of a file that the log refers to.
 * @throws {FatalError} if it is missing.
 */
export function requireFile(path: string): number {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats !== undefined) return stats.size;
  throw new FatalError(65, `Cannot start: ${path} is missing`, { isStateDamaged: true });
}

/** The folder for a live file that cannot be kept in memory. */
export function fallbackFolder(dataDirectory: string): string {
  return joinPath(stateFolder(dataDirectory), LIVE_NAME);
}

/** Removes the live file that an earlier process kept in the fallback folder. */
export function removeFallback(dataDirectory: string): void {
  rmSync(fallbackFolder(dataDirectory), { recursive: true, force: true });
}

/** The live file in a folder. */
export function livePath(folder: string): string {
  return joinPath(folder, FILE_NAME);
}

/**
 * Checks that a folder is safe to reuse (hash chains, S3): owned by this user, inaccessible to
 * others, and not a symbolic link.
 * @returns "missing" if it does not exist.
 */
export function inspectFolder(folder: string): "ours" | "missing" | "foreign" {
  const stats = lstatSync(folder, { throwIfNoEntry: false });
  if (stats === undefined) return "missing";
  const isOurs = stats.isDirectory() && stats.uid === getuid?.() &&
    (stats.mode & 0o077) === 0;
  return isOurs ? "ours" : "foreign";
}

/** Whether a folder holds a live file with this identity. `undefined` never matches. */
export function isLiveFolderOf(folder: string, identity: string | undefined): boolean {
  const path = joinPath(folder, IDENTITY_NAME);
  if (!existsSync(path) || !existsSync(livePath(folder))) return false;
  return readFileSync(path, "utf8") === identity;
}

/** Creates an empty folder for a live file on disk, replacing any existing one. */
export async function makeLiveFolder(folder: string): Promise<void> {
  await fs.rm(folder, { recursive: true, force: true });
  makeFolder(folder);
}

/** Records the owner of a complete live file. A file without an identity is never reused. */
export function writeLiveIdentity(folder: string, identity: string | undefined): void {
  if (identity === undefined) return;
  writeFileSync(joinPath(folder, IDENTITY_NAME), identity, { mode: 0o600 });
}

/** Invalidates a corrupt live file in memory, so that it is not reused. */
export function removeLiveIdentity(path: string): void {
  rmSync(joinPath(dirname(path), IDENTITY_NAME), { force: true });
}

/** Size of a database file and its WAL; 0 if there is none. */
export function liveFileBytes(path: string): number {
  return fileBytes(path) + fileBytes(`${path}-wal`);
}
