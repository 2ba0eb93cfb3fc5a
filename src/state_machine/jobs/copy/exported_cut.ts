/**
 * Turns a cut into an archive, and an archive into a generation, on the copy thread. The named databases come
 * first, in the order of their last writes, so that a receiver can skip those that it has.
 */
import { readdirSync, renameSync, rmSync } from "node:fs";
import { basename } from "node:path";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { SkipPoint } from "../../../node/ports/snapshots.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { syncPath, writeBytes } from "../../../base/os/files/deno_published_file.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { openLibrary } from "../../../sqlite/library_location.ts";
import { compress } from "../backup/backup_file.ts";
import { assertBackupSpace } from "../../shared/files/backup_space.ts";
import type { CatalogRecord } from "../../catalog/catalog.ts";
import { encodeCatalog } from "../../catalog/catalog_format.ts";
import { databaseFile, fileNameOf } from "../../shared/files/catalog_paths.ts";
import { readCatalog } from "../../catalog/saved_catalogs.ts";
import { stagedFolder } from "../../catalog/staged_catalog.ts";
import { DamagedFile, staleFileText } from "../../shared/files/file_damage.ts";
import { assertIntact, checkDatabase } from "../files/database_check.ts";
import { copyPages } from "../files/state_file.ts";
import {
  generationPath,
  type GenerationPlace,
  liveFileBytes,
  makeFolder,
} from "../../shared/files/state_folders.ts";
import {
  isArchive,
  packArchive,
  packTransfer,
  type PartEnd,
  unpackArchive,
} from "../cut/archive.ts";
import type { CutJob, CutWork } from "../cut/cut_reader.ts";
import { type CutChoice, type CutTarget, DEFAULT_FILE } from "../../catalog/cut_target.ts";
import { CATALOG_PART } from "../cut/tar_header.ts";

const STEP_PAGES = 256;

export interface ExportJob extends CutJob, Omit<CutTarget, keyof CutChoice> {
  readonly catalog: CatalogRecord;
  /** Of its named databases, by id. */
  readonly lastIndexes: ReadonlyMap<number, number>;
}

export const EXPORT: CutWork<ExportJob, number, readonly SkipPoint[]> = {
  *read(
    { id, path: from, connection: source, record },
    { folder, purpose },
  ): Generator<void, number, void> {
    const path = joinPath(folder, id === DEFAULT_DATABASE ? DEFAULT_FILE : basename(from));
    makeFolder(folder);
    if (purpose !== "transfer") assertBackupSpace(folder, 2 * liveFileBytes(from));
    yield* copyPages(source, {
      to: path,
      isDurable: false,
      isSelfContained: id === DEFAULT_DATABASE,
      stepPages: STEP_PAGES,
    });
    return record.appliedIndex;
  },

  check({ id, path }, index, { library, folder, purpose, lastIndexes }): void {
    const lastIndex = lastIndexes.get(id) ?? index;
    if (index !== lastIndex) throw new DamagedFile(path, staleFileText(index, lastIndex));
    // The receiver of a transfer checks it.
    if (purpose === "transfer") return;
    if (id === DEFAULT_DATABASE) {
      checkDatabase(openLibrary(library), { path: joinPath(folder, DEFAULT_FILE) });
    } else assertIntact(openLibrary(library), { path: joinPath(folder, basename(path)) });
  },

  async finish(indexes, job): Promise<readonly SkipPoint[]> {
    const { catalog, path, folder, purpose } = job;
    const databases = catalog.databases.filter(({ id }) => indexes.has(id)).sort((left, right) =>
      left.lastIndex - right.lastIndex
    );
    if (purpose === "base") {
      const library = openLibrary(job.library);
      for (const name of [DEFAULT_FILE, ...databases.map(fileNameOf)]) {
        await compress(joinPath(folder, name), library);
      }
      return [];
    }
    // An empty file tells the receiver that it has not skipped this database.
    const lacking = purpose === "transfer"
      ? catalog.databases.filter(({ id }) => !indexes.has(id))
      : [];
    for (const each of lacking) writeBytes(databaseFile(folder, each).path, new Uint8Array(0));
    writeBytes(joinPath(folder, CATALOG_PART), encodeCatalog(catalog));
    const names = [
      ...[...databases, ...lacking].map((each) => ({
        name: fileNameOf(each),
        database: each.name,
      })),
      { name: DEFAULT_FILE },
      { name: CATALOG_PART },
    ];
    if (purpose === "backup") {
      packArchive(path, folder, names);
      if (job.compress === true) await compress(path);
      return [];
    }
    const ends = packTransfer(path, folder, names);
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
  renameSync(joinPath(folder, DEFAULT_FILE), path);
  const catalog = readCatalog(joinPath(folder, CATALOG_PART));
  rmSync(joinPath(folder, CATALOG_PART));
  const paths = readdirSync(folder).map((name) => joinPath(folder, name));
  for (const each of paths) if (fileBytes(each) > 0) prepare(each);
  for (const each of [path, ...paths]) syncPath(each);
  return catalog;
}
