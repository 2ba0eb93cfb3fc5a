/**
 * Worker thread that converts a copy of the replicated database into the backup that a client
 * requested from /db/backup: the user data as a database file, a vacuumed file or SQL text,
 * optionally gzipped. It handles one request at a time.
 *
 * Memory use is independent of the database size. Each step deletes its input, so at most two files
 * exist at a time. None is synced: that would hold up the log's syncs, and a restart deletes them.
 */
import { renameSync, rmSync } from "node:fs";
import type { BackupRequest } from "../../../command/request.ts";
import { serveJob } from "../../../base/os/deno_worker_thread.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { joinPath, parentPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { unlessSqlFails } from "../../../sqlite/errors.ts";
import type { Library } from "../../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { isArchive, packArchive } from "../cut/archive.ts";
import { DEFAULT_FILE } from "../../catalog/cut_target.ts";
import { CATALOG_PART } from "../cut/tar_header.ts";
import { asRefusal } from "../../shared/files/thread_errors.ts";
import { checkDatabase } from "../files/database_check.ts";
import { installDeterministicMath } from "../../shared/determinism/deterministic_functions.ts";
import { verifyPages } from "../files/file_checksums.ts";
import { editArchive } from "../cut/archive_edit.ts";
import { BackupFile, compress } from "./backup_file.ts";
import { assertBackupSpace } from "../../shared/files/backup_space.ts";
import { isDatabaseBackup } from "../../shared/files/database_stream.ts";
import { dumpDatabase } from "./sql_dump.ts";
import { removeSystemTables } from "../files/user_copy.ts";
import { fillVectorIndexes } from "../files/vector_indexes.ts";

/** `path` is the copy to convert, or an archive to vacuum. It is alone in its folder. */
export interface BackupJob {
  readonly library: LibraryLocation;
  readonly path: string;
  readonly request: BackupRequest;
}

/** @returns the path of the backup. */
export async function makeBackup({ library: location, path, request }: BackupJob): Promise<string> {
  const library = openLibrary(location);
  if (isArchive(path)) {
    editArchive(path, (name, partPath) => {
      if (name !== CATALOG_PART) vacuumPart(library, partPath, request);
    });
    return request.compress ? await compress(path) : path;
  }
  if (request.isChecked === true) checkDatabase(library, { path });
  const source = isDatabaseBackup(request) ? library : undefined;
  if (request.isReplica === true) return request.compress ? await compress(path, source) : path;
  removeSystemTables(library, path);
  const made = transform(library, path, request);
  if (request.format !== "sql") fillVectorIndexes(library, made);
  if (request.format === "tar") verifyPages(library, made);
  const result = request.format === "tar" ? packAlone(made) : made;
  return request.compress ? await compress(result, source) : result;
}

function vacuumPart(library: Library, path: string, request: BackupRequest): void {
  assertBackupSpace(parentPath(path), fileBytes(path));
  // Its schema may need a function that Dust lacks. It then keeps its free pages, and fails no other database.
  unlessSqlFails(() => renameSync(transform(library, path, request), path));
}

/** The archive of a cluster that has never had a named database has one part, and no catalog. */
function packAlone(path: string): string {
  renameSync(path, joinPath(parentPath(path), DEFAULT_FILE));
  packArchive(path, parentPath(path), [{ name: DEFAULT_FILE }]);
  return path;
}

/**
 * Converts the copy to the requested format, consuming it.
 * @returns the path of the result.
 */
function transform(library: Library, path: string, request: BackupRequest): string {
  const { format, vacuum, tables } = request;
  using connection = Connection.open(library, { path, mode: "readwrite" });
  connection.exec("PRAGMA synchronous=OFF");
  if (format === "sql") {
    const text = `${path}.sql`;
    // The dump evaluates CHECK constraints and views.
    installDeterministicMath(connection);
    using file = new BackupFile(text);
    for (const piece of dumpDatabase(connection, { tables })) file.write(piece);
    rmSync(path);
    return text;
  }
  if (vacuum) {
    // Unlike a plain VACUUM, VACUUM INTO preserves implicit rowids (fault S19).
    connection.query("VACUUM INTO ?", `${path}.vacuumed`);
    rmSync(path);
    return `${path}.vacuumed`;
  }
  // In WAL mode, another SQLite could change pages and leave the mark of their checksums (S7).
  connection.exec("PRAGMA journal_mode=DELETE");
  return path;
}

serveJob(makeBackup, asRefusal);
