/** Saves the catalog for a snapshot, and finds the one at which a node starts (D9). For the main thread. */
import { existsSync, readFileSync } from "node:fs";
import fs from "node:fs/promises";
import { FatalError, isOutOfSpace, OperatingError } from "../../base/errors.ts";
import { DenoFileSystem, namesIn } from "../../os/files/deno_file_system.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { replaceFile } from "../../os/files/small_file.ts";
import { removeUnused, syncPathAsync } from "../storage/state_folders.ts";
import type { StateRecord } from "../system_tables/state_record.ts";
import type { CatalogDatabase, CatalogRecord } from "./catalog.ts";
import { decodeCatalog, encodeCatalog } from "./catalog_format.ts";
import {
  catalogPath,
  databaseFile,
  fileNameOf,
  indexInName,
  isCatalogName,
} from "./catalog_paths.ts";

/** Syncs that overlap share the file system's commits. */
const SYNCS_AT_ONCE = 16;

/**
 * The newest catalog that the default database has reached. A snapshot that was not recorded may have
 * left a later one.
 * @param only the name of the one database that a replay needs.
 * @returns undefined if the node starts before its first named database.
 * @throws {FatalError} if a file is missing or corrupt.
 */
export function findCatalog(
  folder: string,
  state: StateRecord,
  only?: string,
): CatalogRecord | undefined {
  const names = new Set(existsSync(folder) ? namesIn(folder) : []);
  const index = newestCatalogIndex([...names], state);
  if (index === undefined) {
    if (state.needsCatalog !== true) return undefined;
    throw new FatalError(65, `Cannot start: the catalog of databases in ${folder} is missing`);
  }
  const catalog = readCatalog(catalogPath(folder, index));
  const missing = catalog.databases.find((database) =>
    (only ?? database.name) === database.name && !names.has(fileNameOf(database))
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
  return decodeCatalog(readFileSync(path, "utf8"), path);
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
    // Another program, such as sqlite3, has checkpointed and deleted it.
    if (Object(error).code !== "ENOENT") throw error;
    await fs.access(path);
  }
}

/** Deletes earlier catalogs, and dropped or replaced files. Call it once the catalog's snapshot is recorded. */
export async function removeOutdated(
  folder: string,
  { position, databases }: CatalogRecord,
): Promise<void> {
  const kept = new Set(databases.map((database) => databaseFile(folder, database).path));
  for (const name of await fs.readdir(folder)) {
    const path = joinPath(folder, name);
    const isKept = kept.has(path.replace(/-(wal|shm)$/, ""));
    if (!isKept && indexInName(name) < position.appliedIndex) await removeUnused(path);
  }
}
