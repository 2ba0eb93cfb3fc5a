/**
 * Manages the folders that hold live files in memory, one per data directory, and frees those that
 * are no longer needed.
 *
 *   RAM_DIR/dust-HASH/owner      written first: a line with cluster id and incarnation, and a line
 *                                with the real path of DATA_DIR; HASH is the hash of that path
 *   RAM_DIR/dust-HASH/identity   written once db.sqlite is complete: the same lines and the
 *                                machine's boot id (hash chains, S3; node-local identity, S4)
 *
 * A clean stop removes the folder. A missing live file is rebuilt from the durable copy and the log. Removing one therefore never
 * loses data, even if its data directory is only temporarily unmounted, but it must not be removed
 * under a running node. So a node locks its folder for its lifetime, and removal takes the same
 * lock. The lock is exclusive because containers that share RAM_DIR may have data directories with
 * the same path, and each would empty the folder for its own file.
 *
 * The kernel maintains the lock, so it is not misled by a data directory deleted under a running
 * node, by process ids of another container, or by a crash. An interrupted removal leaves `owner`
 * in place, so that the next sweep can finish it.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { lstat, readdir, readFile, rm, rmdir } from "node:fs/promises";
import type { Clock } from "../../../base/os/clock.ts";
import { type FolderLock, tryLockFolder } from "../../../base/os/files/deno_folder_lock.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import {
  LOCK_ATTEMPTS_MAX,
  LOCK_PAUSE_MS,
  SWEEP_FOLDERS_MAX,
  SWEEP_MS_MAX,
} from "../../shared/limits.ts";
import { IDENTITY_NAME, inspectFolder } from "../../shared/files/state_folders.ts";

const NAME_PATTERN = /^dust-[0-9a-f]{16}$/;
const OWNER_NAME = "owner";
const OWNER_PATTERN = /^[0-9a-f]+ [0-9a-f]+\n(\/.*)\n$/s;
const PRIVATE_MODE = 0o700;

/** Linux generates a new random id at each boot. */
const BOOT_ID_PATH = "/proc/sys/kernel/random/boot_id";

/** The folder in memory for the live file of a data directory, which must exist. */
export function ramFolder(options: {
  readonly ramDirectory: string;
  readonly dataDirectory: string;
}): string {
  return joinPath(options.ramDirectory, folderName(realpathSync(options.dataDirectory)));
}

function folderName(realPath: string): string {
  return `dust-${createHash("sha256").update(realPath).digest("hex").slice(0, 16)}`;
}

/** The content of the `owner` file. */
export function ownerText(owner: {
  readonly clusterId: Uint8Array;
  readonly incarnation: Uint8Array;
  readonly dataDirectory: string;
}): string {
  const { clusterId, incarnation, dataDirectory } = owner;
  return `${clusterId.toHex()} ${incarnation.toHex()}\n${realpathSync(dataDirectory)}\n`;
}

/**
 * The content of the `identity` file. It includes the boot id because RAM_DIR may be on a disk
 * after all, and a live file is never synced, so a power failure leaves only some of its pages.
 * @returns undefined if the machine has no boot id; live files are then never reused.
 */
export function identityText(owner: string): string | undefined {
  return existsSync(BOOT_ID_PATH) ? owner + readFileSync(BOOT_ID_PATH, "utf8") : undefined;
}

/**
 * Locks a folder for this process, creating it if necessary.
 * @returns undefined if another process keeps it locked.
 */
export async function lockRamFolder(
  folder: string,
  clock: Clock,
): Promise<FolderLock | undefined> {
  for (let attempt = 0; attempt < LOCK_ATTEMPTS_MAX; attempt++) {
    mkdirSync(folder, { recursive: true, mode: PRIVATE_MODE });
    const outcome = tryLockFolder(folder);
    if (outcome.kind === "held") return outcome.hold;
    if (outcome.kind === "busy") await clock.sleep(LOCK_PAUSE_MS);
  }
  return undefined;
}

/** Empties a folder for a new live file and records its owner. The caller holds the lock. */
export async function prepareRamFolder(folder: string, owner: string): Promise<void> {
  writeFileSync(joinPath(folder, OWNER_NAME), owner, { mode: 0o600 });
  await emptyRamFolder(folder);
}

/**
 * Removes this user's unlocked folders whose data directory is gone or is `unused`. It examines at
 * most SWEEP_FOLDERS_MAX folders and starts none after SWEEP_MS_MAX; the next startup continues.
 * @returns the removed paths.
 * @throws system errors; earlier removals are not undone.
 */
export async function sweepRamFolders(options: {
  readonly ramDirectory: string;
  readonly clock: Clock;
  /** A data directory whose live file is no longer in memory; undefined for none. */
  readonly unused: string | undefined;
}): Promise<readonly string[]> {
  const { ramDirectory, clock } = options;
  const unused = options.unused === undefined ? undefined : realpathSync(options.unused);
  const deadlineMs = clock.monotonicMs() + SWEEP_MS_MAX;
  const names = (await readdir(ramDirectory)).filter((name) => NAME_PATTERN.test(name));
  const removed: string[] = [];
  for (const name of names.slice(0, SWEEP_FOLDERS_MAX)) {
    if (clock.monotonicMs() >= deadlineMs) break;
    const folder = joinPath(ramDirectory, name);
    const dataDirectory = await ownerOf(folder);
    // Skip a folder that was copied or created by hand: its owner does not match its name.
    if (dataDirectory === undefined || folderName(dataDirectory) !== name) continue;
    if (dataDirectory !== unused && await hasState(dataDirectory)) continue;
    if (await maybeRemove(folder)) removed.push(folder);
  }
  return removed;
}

/** Removes the folder of a node that has closed its database, unless another process uses it. */
export async function removeRamFolder(place: Parameters<typeof ramFolder>[0]): Promise<void> {
  const folder = ramFolder(place);
  if (await ownerOf(folder) !== undefined) await maybeRemove(folder);
}

/** The data directory recorded in a folder of this user, if any. */
async function ownerOf(folder: string): Promise<string | undefined> {
  if (inspectFolder(folder) !== "ours") return undefined;
  const path = joinPath(folder, OWNER_NAME);
  const text = await unlessMissing(readFile(path, "utf8"));
  return text === undefined ? undefined : OWNER_PATTERN.exec(text)?.[1];
}

/** Whether the path is a real data directory, not just a folder with that name. */
async function hasState(dataDirectory: string): Promise<boolean> {
  return await unlessMissing(lstat(joinPath(dataDirectory, "state"))) !== undefined;
}

async function maybeRemove(folder: string): Promise<boolean> {
  const outcome = tryLockFolder(folder);
  if (outcome.kind !== "held") return false;
  try {
    await emptyRamFolder(folder);
    await rm(joinPath(folder, OWNER_NAME));
    await rmdir(folder);
    return true;
  } finally {
    outcome.hold.release();
  }
}

/**
 * Removes a live file. `identity` goes first, so that a crash cannot leave a partial file that
 * looks complete.
 */
export async function emptyRamFolder(folder: string): Promise<void> {
  await rm(joinPath(folder, IDENTITY_NAME), { force: true });
  for (const name of await readdir(folder)) {
    if (name !== OWNER_NAME) await rm(joinPath(folder, name), { recursive: true });
  }
}

async function unlessMissing<T>(outcome: Promise<T>): Promise<T | undefined> {
  try {
    return await outcome;
  } catch (error) {
    const code = error instanceof Error && "code" in error ? error.code : undefined;
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw error;
  }
}
