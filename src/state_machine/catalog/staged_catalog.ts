/**
 * The catalog of a new generation, and the named databases that came with it (D10). They wait in
 * state/GENERATION/databases/ until the log names the generation, and then replace the node's own. The
 * catalog moves last, so a start that finds it there finishes the move. An empty file stands for a
 * database that the sender lacks; the node's own file is then outdated, and is set aside.
 */
import { existsSync, readdirSync } from "node:fs";
import fs from "node:fs/promises";
import { fileBytes } from "../../base/os/files/deno_disk_space.ts";
import { joinPath, parentPath } from "../../base/os/files/file_system.ts";
import {
  generationFolder,
  type GenerationPlace,
  makeFolder,
  removeUnused,
  syncPathAsync,
} from "../shared/files/state_folders.ts";
import { setAside } from "./absent_files.ts";
import type { CatalogDatabase, CatalogRecord } from "./catalog.ts";
import { databasesFolder, fileNameOf, isCatalogName } from "../shared/files/catalog_paths.ts";
import { writeCatalog } from "./saved_catalogs.ts";

export function stagedFolder(place: GenerationPlace): string {
  return joinPath(generationFolder(place), "databases");
}

/** The names in that folder; none unless a move is due. */
export function stagedNames(place: GenerationPlace): readonly string[] {
  const folder = stagedFolder(place);
  const names = existsSync(folder) ? readdirSync(folder) : [];
  return names.some(isCatalogName)
    ? names.filter((name) => isCatalogName(name) || name.endsWith(".sqlite"))
    : [];
}

/** @returns the databases that did not come with it. @throws {OperatingError} `disk_full` */
export async function stageCatalog(
  place: GenerationPlace,
  catalog: CatalogRecord,
): Promise<readonly CatalogDatabase[]> {
  const folder = stagedFolder(place);
  makeFolder(folder);
  makeFolder(databasesFolder(place.dataDirectory));
  await writeCatalog(folder, catalog);
  await syncPathAsync(generationFolder(place));
  await syncPathAsync(parentPath(generationFolder(place)));
  const names = new Set(await fs.readdir(folder));
  return catalog.databases.filter((database) => !names.has(fileNameOf(database)));
}

/** No named database may be open. */
export async function moveStaged(place: GenerationPlace): Promise<void> {
  const [from, to, names] = [
    stagedFolder(place),
    databasesFolder(place.dataDirectory),
    stagedNames(place),
  ];
  if (!existsSync(from)) return;
  const move = async (moved: readonly string[]): Promise<void> => {
    await syncPathAsync(to);
    for (const name of moved) await fs.rename(joinPath(from, name), joinPath(to, name));
    await syncPathAsync(to);
    await syncPathAsync(from);
  };
  const files = new Set(names.filter((name) => !isCatalogName(name)));
  for (const name of files) {
    if (fileBytes(joinPath(from, name)) > 0) continue;
    setAside(joinPath(to, name));
    files.delete(name);
  }
  // An old WAL would corrupt the new file, and a later catalog would be ahead of it.
  for (const name of names.length > 0 ? await fs.readdir(to) : []) {
    const isStale = isCatalogName(name) || /-(wal|shm)$/.test(name) && files.has(name.slice(0, -4));
    if (isStale) await removeUnused(joinPath(to, name));
  }
  await move([...files]);
  await move(names.filter(isCatalogName));
  await removeUnused(from);
}
