/**
 * Named databases without a file (healing, V3). A file is set aside before any entry is passed over, so
 * a file that a catalog names has all its entries, and a missing one needs no other record.
 */
import { fileBytes } from "../../base/os/files/deno_disk_space.ts";
import {
  fileExists,
  namesIn,
  removeFile,
  renameFile,
} from "../../base/os/files/deno_plain_file.ts";
import { linkOrCopy, syncPath } from "../../base/os/files/deno_published_file.ts";
import { parentPath } from "../../base/os/files/file_system.ts";
import { MISSING_FILE } from "../shared/files/file_damage.ts";
import type { CatalogRecord } from "./catalog.ts";
import { fileNameOf, idInName, indexInName, setAsidePath } from "../shared/files/catalog_paths.ts";

/** Keeps the file and its WAL for the operator. Does nothing if the file is missing. */
export function setAside(path: string): void {
  if (!fileExists(path)) return;
  const aside = setAsidePath(path);
  renameFile(path, aside);
  syncPath(parentPath(path));
  removeFile(`${aside}-wal`);
  // A reader that has just opened the file must still find its WAL.
  if (fileBytes(`${path}-wal`) > 0) linkOrCopy(`${path}-wal`, `${aside}-wal`);
}

export function removeSetAside(path: string): void {
  for (const end of ["", "-wal"]) removeFile(setAsidePath(path) + end);
}

/** Call before a file is published at `path`. The WAL of an earlier file would corrupt it. */
export function removeLeftWal(path: string): void {
  if (!fileExists(`${path}-wal`) && !fileExists(`${path}-shm`)) return;
  for (const end of ["-wal", "-shm"]) removeFile(path + end);
  syncPath(parentPath(path));
}

/** By database: the last entry after `index` that is known to replace its file, or to drop it. */
export function laterEnds(folder: string, index: number): Map<number, number> {
  const ends = new Map<number, number>();
  for (const name of fileExists(folder) ? namesIn(folder) : []) {
    const [id, end] = [idInName(name), indexInName(name)];
    if (/\.(sqlite|dropped)$/.test(name) && end > (ends.get(id) ?? index)) ends.set(id, end);
  }
  return ends;
}

/** Returns the catalog with an outage for each database whose file is not in `folder`. */
export function withOutages(folder: string, catalog: CatalogRecord): CatalogRecord {
  const names = new Set(namesIn(folder));
  const ends = laterEnds(folder, catalog.position.appliedIndex);
  const databases = catalog.databases.map(({ outage: _, ...database }) => {
    const name = fileNameOf(database);
    if (names.has(name)) return database;
    const cause = names.has(setAsidePath(name))
      ? `the file was set aside as ${setAsidePath(name)}`
      : MISSING_FILE;
    return { ...database, outage: { cause, endIndex: ends.get(database.id) ?? 0 } };
  });
  return { ...catalog, databases };
}
