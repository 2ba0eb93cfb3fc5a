/**
 * The files that the writer creates for a new database. After a power failure, each is either
 * complete or absent.
 */
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { removeFile } from "../../../base/os/files/deno_plain_file.ts";
import {
  makeFolderDurably,
  publishFile,
  syncPath,
  writeBytes,
} from "../../../base/os/files/deno_published_file.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { publishStaged } from "./staged_file.ts";
import { closeSessions, type OpenSession } from "../../system_tables/dedup_store.ts";
import { forgetIdsBefore } from "../../system_tables/recent_ids.ts";
import { createState } from "../../system_tables/state_record.ts";
import { removeLeftWal } from "../../catalog/absent_files.ts";
import type { CatalogRecord } from "../../catalog/catalog.ts";
import { encodeCatalog } from "../../catalog/catalog_format.ts";
import { catalogPath } from "../../shared/files/catalog_paths.ts";

/**
 * Writes the first catalog file. From then on, the default database alone no longer tells at which
 * entry the node must start.
 */
export function saveFirstCatalog(folder: string, catalog: CatalogRecord): void {
  makeFolderDurably(folder);
  const path = catalogPath(folder, catalog.position.appliedIndex);
  publishFile(path, (unfinished) => writeBytes(unfinished, encodeCatalog(catalog)));
}

/** Whether an earlier process has created the file. If so, also makes its name durable. */
export function isPublished(path: string): boolean {
  if (fileBytes(path) === 0) return false;
  // That process may have ended just after the rename.
  syncPath(parentPath(path));
  return true;
}

/** Creates a database that is empty, or that has the content of a staged file (S6). */
export function createDatabaseFile(
  library: Library,
  { path, staged }: { readonly path: string; readonly staged: string | undefined },
  state: Parameters<typeof createState>[1] & {
    readonly closedSessions: readonly OpenSession[];
    /** Request ids (X3) from before this time count as forgotten. */
    readonly rememberedMs?: number | undefined;
  },
): void {
  const write = (unfinished: string): void => {
    using connection = Connection.open(library, { path: unfinished, mode: "create" });
    connection.exec("PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF");
    createState(connection, state);
    closeSessions(connection, state.closedSessions);
    if (state.rememberedMs !== undefined) forgetIdsBefore(connection, state.rememberedMs);
    // Changing the journal mode later would have to wait for readers.
    if (staged === undefined) connection.exec("PRAGMA journal_mode=WAL");
  };
  removeLeftWal(path);
  if (staged === undefined) return publishFile(path, write);
  const statePath = `${path}.state`;
  removeFile(statePath);
  write(statePath);
  publishStaged(library, { staged, statePath, path });
  removeFile(statePath);
}
