/**
 * Worker thread that converts a copy of the replicated database into the backup that a client
 * requested from /db/backup: the user data as a database file, a vacuumed file or SQL text,
 * optionally gzipped. It handles one request and exits.
 *
 * Memory use is independent of the database size. Each step deletes its input, so at most two files
 * exist at a time. None is synced: that would hold up the log's syncs, and a restart deletes them.
 */
import { closeSync, openSync, rmSync, writeSync } from "node:fs";
import type { BackupRequest } from "../../command/request.ts";
import { serveJob } from "../../os/deno_worker_thread.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { asRefusal } from "../thread_errors.ts";
import { assertBackupSpace } from "./backup_space.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { installDeterministicMath } from "../determinism/deterministic_functions.ts";
import { fileStream } from "./file_stream.ts";
import { BACKUP_CHUNK_BYTES, BACKUP_SPACE_CHECK_BYTES } from "../limits.ts";
import { dumpDatabase } from "./sql_dump.ts";
import { removeSystemTables } from "./user_copy.ts";
import { fillVectorIndexes } from "./vector_indexes.ts";

/** `path` is the copy to convert. It is alone in its folder. */
export interface BackupJob {
  readonly library: LibraryLocation;
  readonly path: string;
  readonly request: BackupRequest;
}

const ENCODER = new TextEncoder();

/** @returns the path of the backup. */
export async function makeBackup({ library: location, path, request }: BackupJob): Promise<string> {
  const library = openLibrary(location);
  if (request.isChecked === true) checkDatabase(library, { path });
  if (request.isReplica === true) return request.compress ? await compress(path) : path;
  removeSystemTables(library, path);
  const made = transform(library, path, request);
  if (request.format !== "sql") fillVectorIndexes(library, made);
  return request.compress ? await compress(made) : made;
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
    for (const statement of dumpDatabase(connection, { tables })) file.writeText(statement);
    rmSync(path);
    return text;
  }
  if (vacuum) {
    // Unlike a plain VACUUM, VACUUM INTO preserves implicit rowids (fault S19).
    connection.query("VACUUM INTO ?", `${path}.vacuumed`);
    rmSync(path);
    return `${path}.vacuumed`;
  }
  connection.exec(`PRAGMA journal_mode=${format === "binary" ? "WAL" : "DELETE"}`);
  return path;
}

async function compress(path: string): Promise<string> {
  const compressed = `${path}.gz`;
  using file = new BackupFile(compressed);
  const pieces = fileStream(path, () => Promise.resolve()).pipeThrough(
    new CompressionStream("gzip"),
  );
  for await (const piece of pieces) file.write(piece);
  rmSync(path);
  return compressed;
}

/** An output file whose writes fail when too little space would remain for the log and database. */
class BackupFile implements Disposable {
  readonly #path: string;
  readonly #file: number;
  #text: string[] = [];
  #textLength = 0;
  #uncheckedBytes = 0;

  constructor(path: string) {
    this.#path = path;
    this.#file = openSync(path, "wx", 0o600);
  }

  writeText(text: string): void {
    this.#text.push(text);
    this.#textLength += text.length;
    if (this.#textLength >= BACKUP_CHUNK_BYTES) this.#flush();
  }

  write(bytes: Uint8Array): void {
    this.#uncheckedBytes += bytes.length;
    if (this.#uncheckedBytes >= BACKUP_SPACE_CHECK_BYTES) {
      assertBackupSpace(parentPath(this.#path), this.#uncheckedBytes);
      this.#uncheckedBytes = 0;
    }
    for (let at = 0; at < bytes.length;) at += writeSync(this.#file, bytes, at);
  }

  #flush(): void {
    const text = this.#text.join("");
    this.#text = [];
    this.#textLength = 0;
    this.write(ENCODER.encode(text));
  }

  [Symbol.dispose](): void {
    try {
      this.#flush();
    } finally {
      closeSync(this.#file);
    }
  }
}

serveJob(makeBackup, asRefusal);
