/** Saves the catalog for a snapshot, and finds the one at which a node starts (D9). For the main thread. */
import { existsSync, readFileSync } from "node:fs";
import fs from "node:fs/promises";
import {
  FatalError,
  isDiskFailure,
  isOutOfSpace,
  OperatingError,
} from "../../base/errors/errors.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { namesIn } from "../../base/os/files/deno_plain_file.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { replaceFile } from "../../base/os/files/small_file.ts";
import { DamagedFile } from "../shared/files/file_damage.ts";
import { removeUnused, syncPathAsync } from "../shared/files/state_folders.ts";
import type { StateRecord } from "../system_tables/state_record.ts";
import { withOutages } from "./absent_files.ts";
import type { CatalogDatabase, CatalogRecord, ReplayScope } from "./catalog.ts";
import { decodeCatalog, encodeCatalog } from "./catalog_format.ts";
import {
  catalogPath,
  databaseFile,
  dropMarkerPath,
  fileNameOf,
  idInName,
  indexInName,
  isCatalogName,
  isDropMarkerName,
  setAsidePath,
} from "../shared/files/catalog_paths.ts";

/** Syncs that overlap share the file system's commits. */
const SYNCS_AT_ONCE = 16;

/**
 * The newest catalog that the default database has reached. A snapshot that was not recorded may have
 * left a later one.
 * @returns undefined if the node starts before its first named database.
 * @throws {FatalError} if the catalog is missing or corrupt, or a file that a replay needs.
 */
export function findCatalog(
  folder: string,
  state: StateRecord,
  replay?: ReplayScope,
): CatalogRecord | undefined {
  const names = new Set(existsSync(folder) ? namesIn(folder) : []);
  const index = newestCatalogIndex([...names], state);
  if (index === undefined) {
    if (state.needsCatalog !== true) return undefined;
    throw new FatalError(65, `Cannot start: the catalog of databases in ${folder} is missing`, {
      isStateDamaged: true,
    });
  }
  const catalog = readCatalog(catalogPath(folder, index));
  if (replay === undefined) return withOutages(folder, catalog);
  const missing = catalog.databases.find((database) =>
    (replay.database ?? database.name) === database.name && database.lost === undefined &&
    !names.has(fileNameOf(database))
  );
  if (missing === undefined) return catalog;
  const { path } = databaseFile(folder, missing);
  throw new FatalError(
    65,
    `Cannot start: ${path}, the file of the database ${missing.name}, is missing`,
  );
}

export function newestCatalogIndex(
  names: readonly string[],
  { appliedIndex }: StateRecord,
): number | undefined {
  const reached = names.filter(isCatalogName).map(indexInName).filter((index) =>
    index <= appliedIndex
  );
  return reached.length === 0 ? undefined : Math.max(...reached);
}

/** @throws {FatalError} */
export function readCatalog(path: string): CatalogRecord {
  try {
    return decodeCatalog(readFileSync(path, "utf8"), path);
  } catch (error) {
    throw isDiskFailure(error) ? new DamagedFile(path, error.message) : error;
  }
}

/** @throws {OperatingError} `disk_full` */
export function writeCatalog(folder: string, catalog: CatalogRecord): Promise<void> {
  const path = catalogPath(folder, catalog.position.appliedIndex);
  return replaceFile(new DenoFileSystem(), { path, bytes: encodeCatalog(catalog) });
}

/**
 * Makes named databases durable, which must precede their catalog. SQLite syncs what a checkpoint takes out of
 * a WAL, and holds no lock on a WAL (S1), so this may run while the writer goes on.
 * @param savedIndex that of the catalog that was saved last.
 * @throws {OperatingError} `disk_full`
 */
export async function syncDatabases(
  folder: string,
  databases: readonly CatalogDatabase[],
  savedIndex: number,
): Promise<void> {
  const written = databases
    .filter(({ lastIndex, fileIndex }) => lastIndex > Math.max(savedIndex, fileIndex)).values();
  await Promise.all(Array.from({ length: SYNCS_AT_ONCE }, async () => {
    for (const database of written) await syncWal(databaseFile(folder, database).path);
  }));
  // Files and WALs may be new.
  await new DenoFileSystem().syncDirectory(folder);
}

async function syncWal(path: string): Promise<void> {
  try {
    await syncPathAsync(`${path}-wal`);
  } catch (error) {
    if (isOutOfSpace(error)) {
      throw new OperatingError("disk_full", `Cannot sync ${path}: the disk is full`);
    }
    // Another program, such as sqlite3, has checkpointed and deleted it, or the database is gone.
    if (Object(error).code !== "ENOENT") throw error;
  }
}

/**
 * Deletes earlier catalogs, drop markers, and dropped or replaced files. Call it once the catalog's snapshot
 * is recorded. A running copy may still need a replaced file, which then waits for the next snapshot.
 */
export async function removeOutdated(
  folder: string,
  { position, databases }: CatalogRecord,
  { isCopying }: { readonly isCopying: boolean },
): Promise<void> {
  const kept = new Map(databases.map(({ id, fileIndex }) => [id, fileIndex]));
  for (const name of await fs.readdir(folder)) {
    if (isCopying && !isCatalogName(name) && !isDropMarkerName(name)) continue;
    const path = joinPath(folder, name);
    // Healing may have brought a later file, and a later entry may have dropped the database.
    const isKept = indexInName(name) >= (kept.get(idInName(name)) ?? Infinity);
    if (!isKept && indexInName(name) < position.appliedIndex) await removeUnused(path);
  }
}

/**
 * Deletes the files of a database that an entry up to `index` has dropped. A marker first tells the next
 * start why they are missing. Without space for it, they wait for `removeOutdated`.
 */
export async function removeDropped(
  folder: string,
  { id, index, paths }: {
    readonly id: number;
    readonly index: number;
    readonly paths: readonly string[];
  },
): Promise<void> {
  try {
    await fs.writeFile(dropMarkerPath(folder, id, index), "", { mode: 0o600 });
    await syncPathAsync(folder);
    for (const path of paths) await removeUnused(path);
    // A database without its WAL would open, and lack entries.
    await syncPathAsync(folder);
  } catch (error) {
    if (isOutOfSpace(error)) return;
    throw error;
  }
  for (const path of paths) {
    const aside = setAsidePath(path);
    await Promise.all([`${path}-wal`, `${path}-shm`, aside, `${aside}-wal`].map(removeUnused));
  }
}
