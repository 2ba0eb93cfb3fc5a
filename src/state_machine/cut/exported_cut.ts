/**
 * Turns a cut into an archive, and an archive into a generation, on the copy thread. The named databases come
 * first, in the order of their last writes, so that a receiver can skip those that it has.
 */
import { readdirSync, renameSync, rmSync } from "node:fs";
import { basename } from "node:path";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { SkipPoint } from "../../node/ports.ts";
import { syncPath, writeBytes } from "../../os/files/deno_published_file.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { Backup } from "../../sqlite/backup.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { CatalogRecord } from "../catalog/catalog.ts";
import { encodeCatalog } from "../catalog/catalog_format.ts";
import { fileNameOf } from "../catalog/catalog_paths.ts";
import { readCatalog } from "../catalog/saved_catalogs.ts";
import { stagedFolder } from "../catalog/staged_catalog.ts";
import { assertCopySpace } from "../storage/state_file.ts";
import { generationPath, type GenerationPlace, makeFolder } from "../storage/state_folders.ts";
import { damagedFile } from "../thread_errors.ts";
import { isArchive, packArchive, type PartEnd, unpackArchive } from "./archive.ts";
import type { CutJob, CutWork } from "./cut_reader.ts";

const STEP_PAGES = 256;
const DEFAULT_NAME = "default.sqlite";
const CATALOG_NAME = "catalog";

export interface ExportJob extends CutJob {
  readonly catalog: CatalogRecord;
  /** The archive, and a folder for its parts. The caller deletes both. */
  readonly path: string;
  readonly folder: string;
}

export const EXPORT: CutWork<ExportJob, number, readonly SkipPoint[]> = {
  *read({ id, path: from, connection: source, record }, { folder }): Generator<void, number, void> {
    const path = joinPath(folder, id === DEFAULT_DATABASE ? DEFAULT_NAME : basename(from));
    makeFolder(folder);
    assertCopySpace(source, path);
    using target = Connection.open(source.library, { path, mode: "create" });
    target.exec("PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF");
    using backup = new Backup({ source, target });
    while (backup.step(STEP_PAGES) !== "done") yield;
    backup.finish();
    if (id === DEFAULT_DATABASE) target.exec("PRAGMA journal_mode=DELETE");
    return record.appliedIndex;
  },

  finish(indexes, { catalog, path, folder }): readonly SkipPoint[] {
    const databases = catalog.databases.toSorted((left, right) => left.lastIndex - right.lastIndex);
    for (const { id, name, lastIndex } of databases) {
      if (indexes.get(id) !== lastIndex) {
        throw damagedFile(`the database ${name}`, `it lacks entry ${lastIndex}`);
      }
    }
    writeBytes(joinPath(folder, CATALOG_NAME), encodeCatalog(catalog));
    const ends = packArchive(path, folder, [
      ...databases.map(fileNameOf),
      DEFAULT_NAME,
      CATALOG_NAME,
    ]);
    return databases.map(({ lastIndex }, at) => ({ index: lastIndex, ...ends[at] as PartEnd }));
  },
};

/**
 * If a generation's file is an archive, replaces it with the default database, and puts the others in
 * `stagedFolder`. Each of those is passed to `prepare`, and then all are synced. `stageCatalog` must follow.
 * @returns the catalog; undefined for a plain database.
 */
export function unpackGeneration(
  place: GenerationPlace,
  prepare: (path: string) => void,
): CatalogRecord | undefined {
  const [path, folder] = [generationPath(place), stagedFolder(place)];
  if (!isArchive(path)) return undefined;
  makeFolder(folder);
  unpackArchive(path, folder);
  renameSync(joinPath(folder, DEFAULT_NAME), path);
  const catalog = readCatalog(joinPath(folder, CATALOG_NAME));
  rmSync(joinPath(folder, CATALOG_NAME));
  const paths = readdirSync(folder).map((name) => joinPath(folder, name));
  paths.forEach(prepare);
  for (const each of [path, ...paths]) syncPath(each);
  return catalog;
}
