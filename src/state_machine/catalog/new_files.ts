/** The files that the writer makes for a new database. A power cut leaves each whole or absent. */
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import {
  makeFolderDurably,
  publishFile,
  syncPath,
  writeBytes,
} from "../../os/files/deno_published_file.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { createState } from "../system_tables/state_record.ts";
import type { CatalogRecord } from "./catalog.ts";
import { encodeCatalog } from "./catalog_format.ts";
import { catalogPath } from "./catalog_paths.ts";

/** From here on, the default database alone no longer tells where the node must start. */
export function saveFirstCatalog(folder: string, catalog: CatalogRecord): void {
  makeFolderDurably(folder);
  const path = catalogPath(folder, catalog.position.appliedIndex);
  publishFile(path, (unfinished) => writeBytes(unfinished, encodeCatalog(catalog)));
}

/** Keeps the file if an earlier process has made it. */
export function createDatabaseFile(
  library: Library,
  path: string,
  state: Parameters<typeof createState>[1],
): void {
  // That process may have ended just after the rename.
  if (fileBytes(path) > 0) return syncPath(parentPath(path));
  publishFile(path, (unfinished) => {
    using connection = Connection.open(library, { path: unfinished, mode: "create" });
    connection.exec("PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF");
    createState(connection, state);
    // A later change of the mode would have to wait for readers.
    connection.exec("PRAGMA journal_mode=WAL");
  });
}
