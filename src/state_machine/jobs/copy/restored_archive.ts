/** Prepares a downloaded archive for the start of a new cluster (restore_state.ts). */
import { renameSync, rmSync } from "node:fs";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import { joinPath, parentPath } from "../../../base/os/files/file_system.ts";
import { decodeCatalog, encodeCatalog } from "../../catalog/catalog_format.ts";
import { fileNameOf } from "../../shared/files/catalog_paths.ts";
import {
  damagedPartError,
  findDamagedParts,
  listParts,
  readPart,
  replaceLastPart,
  unpackArchive,
} from "../cut/archive.ts";
import { DEFAULT_FILE } from "../../catalog/cut_target.ts";
import { CATALOG_PART } from "../cut/tar_header.ts";
import { editArchive } from "../cut/archive_edit.ts";

/** An earlier state of a named database, with its system tables. */
export interface EarlierFile extends Pick<NamedDatabase, "id" | "fileIndex" | "lastIndex"> {
  readonly path: string;
}

/**
 * Removes the databases without an intact file from the archive's catalog. An archive that has only the default
 * database is replaced by that file.
 * @param earlier files that are moved into the archive, in place of those that it has.
 * @returns the names of the removed databases.
 * @throws {Error} if any other part of the archive is damaged.
 */
export function prepareArchive(
  path: string,
  earlier: readonly EarlierFile[] = [],
): readonly string[] {
  const replacements = new Map(earlier.map((file) => [fileNameOf(file), file]));
  const damaged = new Set<string>();
  for (const part of findDamagedParts(path)) {
    if (part.database === undefined) throw damagedPartError(part);
    damaged.add(part.name);
  }
  if (earlier.length + damaged.size > 0) {
    editArchive(path, (name, partPath) => {
      const file = replacements.get(name);
      if (file !== undefined) renameSync(file.path, partPath);
      else if (damaged.has(name)) rmSync(partPath);
    });
  }
  const parts = listParts(path);
  const last = parts.at(-1);
  if (parts.length === 1 && last?.name === DEFAULT_FILE) {
    unpackArchive(path, parentPath(path));
    renameSync(joinPath(parentPath(path), DEFAULT_FILE), path);
    return [];
  }
  if (last?.name !== CATALOG_PART) throw new OperatingError("bad_request", "it has no catalog");
  const catalog = decodeCatalog(new TextDecoder().decode(readPart(path, last)), "its catalog");
  const files = new Set(parts.map(({ name }) => name));
  const { databases = [], missing = [] } = Object.groupBy(
    catalog.databases.map((each) => ({
      ...each,
      lastIndex: (replacements.get(fileNameOf(each)) ?? each).lastIndex,
    })),
    (database) => files.has(fileNameOf(database)) ? "databases" : "missing",
  );
  if (missing.length + earlier.length > 0) {
    replaceLastPart(path, last, encodeCatalog({ ...catalog, databases }));
  }
  return missing.map(({ name }) => name);
}
