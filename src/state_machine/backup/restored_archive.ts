/** Prepares a downloaded archive for the start of a new cluster (restore_state.ts). */
import { renameSync } from "node:fs";
import { OperatingError } from "../../base/errors.ts";
import { joinPath, parentPath } from "../../os/files/file_system.ts";
import { decodeCatalog, encodeCatalog } from "../catalog/catalog_format.ts";
import { fileNameOf } from "../catalog/catalog_paths.ts";
import {
  CATALOG_PART,
  listParts,
  readPart,
  replaceLastPart,
  unpackArchive,
} from "../cut/archive.ts";
import { DEFAULT_FILE } from "../cut/cut_target.ts";

/**
 * Removes the databases without a file from the archive's catalog. An archive that has only the default
 * database is replaced by that file.
 * @returns the names of the removed databases.
 * @throws {Error} if the archive is damaged.
 */
export function prepareArchive(path: string): readonly string[] {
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
    catalog.databases,
    (database) => files.has(fileNameOf(database)) ? "databases" : "missing",
  );
  if (missing.length > 0) replaceLastPart(path, last, encodeCatalog({ ...catalog, databases }));
  return missing.map(({ name }) => name);
}
