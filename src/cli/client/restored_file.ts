/**
 * Loads an SQLite file or SQL text through /db/load. A file that fits into one request is loaded
 * atomically; a larger database is sent in parts. Memory use does not grow beyond that of a request.
 */
import { existsSync } from "node:fs";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import { FILE_HEAD_BYTES, isCompressed, isDatabaseFile } from "../../command/parsing/file_head.ts";
import { ClientError, withFile } from "./client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "./exact_json.ts";
import type { NodeRequest } from "./node_client.ts";
import { fetchJson, type NodeConnection } from "./responses.ts";
import { readHead } from "./scratch_file.ts";

export interface RestoredFile {
  readonly path: string;
  /** What messages call the file; `path` may be a temporary copy. */
  readonly name: string;
  readonly sizeBytes: number;
  /** False for SQL text. */
  readonly isDatabase: boolean;
  /** Whether it takes `loadInParts` instead of `loadWhole`. */
  readonly needsParts: boolean;
}

/** @throws {ClientError} if the file is unreadable, or is not worth sending. */
export function inspectFile(path: string, name = path): RestoredFile {
  const head = withFile(name, () => readHead(path, FILE_HEAD_BYTES));
  // Automatic backups are gzipped by default.
  if (isCompressed(head)) {
    throw new ClientError(`${name} is compressed; decompress it with gunzip first`);
  }
  const sizeBytes = withFile(name, () => Deno.statSync(path).size);
  // A failed backup can leave an empty file. Loading it would report success and restore nothing.
  if (sizeBytes === 0) throw new ClientError(`${name} is empty`);
  const isDatabase = isDatabaseFile(head);
  if (isDatabase) requireNoJournal(path);
  const needsParts = isDatabase && sizeBytes > BODY_BYTES_DEFAULT;
  return { path, name, sizeBytes, isDatabase, needsParts };
}

/**
 * Rejects a database with a non-empty WAL or rollback journal. If the file is in use, or was during
 * a crash, these hold its latest commits or the data to roll back a partial transaction.
 */
function requireNoJournal(file: string): void {
  for (const journal of [`${file}-wal`, `${file}-journal`]) {
    if (!existsSync(journal) || Deno.statSync(journal).size === 0) continue;
    throw new ClientError(
      `${journal} is part of the database and would not be restored; restore a copy made with: sqlite3 ${file} ".backup COPY"`,
    );
  }
}

/** Loads the file with one request. @returns the result of SQL text. @throws {ClientError} */
export async function loadWhole(client: NodeConnection, file: RestoredFile): Promise<Json> {
  const { path, name, sizeBytes, isDatabase } = file;
  // Longer SQL text is accepted by a node with a larger --http-max-body.
  const body = sizeBytes > BODY_BYTES_DEFAULT
    ? () => withFile(name, () => Deno.openSync(path).readable)
    : withFile(name, () => Deno.readFileSync(path));
  return await load(client, body, isDatabase ? "application/octet-stream" : "text/plain");
}

/**
 * Validates a database file, which blocks the thread, and then loads it in parts.
 * @param onProgress is given the number of loaded parts before each request.
 * @returns the number of parts.
 * @throws {ClientError}
 */
export async function loadInParts(
  client: NodeConnection,
  { path, name }: RestoredFile,
  onProgress: (loaded: number) => void,
): Promise<number> {
  const { findLibrary } = await import("../../sqlite/loader.ts");
  const { checkRestorable, restoreParts } = await import(
    "../../state_machine/backup/restore_parts.ts"
  );
  let count = 0;
  try {
    const { library } = findLibrary();
    checkRestorable(library, { path, partBytesMax: BODY_BYTES_DEFAULT });
    for (const part of restoreParts(library, { path })) {
      onProgress(count);
      await load(client, part, "text/plain");
      count += 1;
    }
    return count;
  } catch (error) {
    if (count === 0 && error instanceof ClientError || !(error instanceof Error)) throw error;
    const state = count === 0
      ? ""
      : `; the database is incomplete after ${count} parts, run the restore again`;
    throw new ClientError(`${name}: ${error.message}${state}`, { cause: error });
  }
}

/** @throws {ClientError} with the node's error message. An SQL error comes with status 200. */
async function load(
  client: NodeConnection,
  body: NonNullable<NodeRequest["body"]>,
  contentType: string,
): Promise<Json> {
  const response = await fetchJson(client, {
    method: "POST",
    path: "db/load",
    body,
    contentType,
    unlimited: true,
  });
  const results = memberOf(response, "results");
  const error = [response, ...elementsOf(results)].map((each) => memberOf(each, "error"))
    .find((each) => each !== undefined);
  if (error !== undefined) throw new ClientError(plainText(error));
  if (!Array.isArray(results)) throw new ClientError("the response has no results");
  return results[0] ?? null;
}
