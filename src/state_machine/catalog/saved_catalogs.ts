/** Saves the catalog for a snapshot, and finds the one at which a node starts (D9). For the main thread. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { access, readdir } from "node:fs/promises";
import { FatalError, isOutOfSpace, OperatingError } from "../../base/errors.ts";
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { replaceFile } from "../../os/files/small_file.ts";
import { removeUnused, syncPathAsync } from "../storage/state_folders.ts";
import type { StateRecord } from "../system_tables/state_record.ts";
import type { CatalogRecord } from "./catalog.ts";
import { decodeCatalog, encodeCatalog } from "./catalog_format.ts";
import { catalogPath, databaseFile, indexInName } from "./catalog_paths.ts";

/** Syncs that overlap share the file system's commits. */
const SYNCS_AT_ONCE = 16;

/**
 * The newest catalog that the default database has reached. A snapshot that was not recorded may have
 * left a later one.
 * @returns undefined if the node starts before its first named database.
 * @throws {FatalError} if a file is missing or corrupt.
 */
export function findCatalog(folder: string, state: StateRecord): CatalogRecord | undefined {
  const names = existsSync(folder) ? readdirSync(folder) : [];
  const paths = new Set(names.map((name) => joinPath(folder, name)));
  const reached = names.map(indexInName)
    .filter((index) => index <= state.appliedIndex && paths.has(catalogPath(folder, index)));
  if (reached.length === 0) {
    if (state.needsCatalog !== true) return undefined;
    throw new FatalError(65, `Cannot start: the catalog of databases in ${folder} is missing`);
  }
  const path = catalogPath(folder, Math.max(...reached));
  const catalog = decodeCatalog(readFileSync(path, "utf8"), path);
  for (const database of catalog.databases) {
    const { path } = databaseFile(folder, database);
    if (paths.has(path)) continue;
    throw new FatalError(
      65,
      `Cannot start: ${path}, the file of the database ${database.name}, is missing`,
    );
  }
  return catalog;
}

/**
 * First makes the named databases durable up to the catalog. SQLite syncs what a checkpoint takes out of
 * a WAL, and holds no lock on a WAL (S1), so this may run while the writer goes on.
 * @param savedIndex that of the catalog that was saved last.
 * @throws {OperatingError} `disk_full`
 */
export async function saveCatalog(
  folder: string,
  catalog: CatalogRecord,
  savedIndex: number,
): Promise<void> {
  const written = catalog.databases
    .filter(({ lastIndex, fileIndex }) => lastIndex > Math.max(savedIndex, fileIndex)).values();
  const fileSystem = new DenoFileSystem();
  await Promise.all(Array.from({ length: SYNCS_AT_ONCE }, async () => {
    for (const database of written) await syncWal(databaseFile(folder, database).path);
  }));
  // Files and WALs may be new.
  await fileSystem.syncDirectory(folder);
  const path = catalogPath(folder, catalog.position.appliedIndex);
  await replaceFile(fileSystem, { path, bytes: encodeCatalog(catalog) });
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
    await access(path);
  }
}

/** Deletes earlier catalogs and dropped databases. Call it once the catalog's snapshot is recorded. */
export async function removeOutdated(
  folder: string,
  { position, databases }: CatalogRecord,
): Promise<void> {
  const kept = new Set(databases.map((database) => databaseFile(folder, database).path));
  for (const name of await readdir(folder)) {
    const path = joinPath(folder, name);
    const isKept = kept.has(path.replace(/-(wal|shm)$/, ""));
    if (!isKept && indexInName(name) < position.appliedIndex) await removeUnused(path);
  }
}
