/** Reads and verifies the tar file of all databases. */
import { rmSync } from "node:fs";
import { messageOf } from "../../base/errors/errors.ts";
import { type DatabaseSettings, DEFAULT_NAME } from "../../base/names/named_database.ts";
import { isArchiveHead } from "../../command/parsing/file_head.ts";
import { unpack } from "../../base/os/unpacked_stream.ts";
import type { CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import { decodeCatalog } from "../../state_machine/catalog/catalog_format.ts";
import { fileNameOf } from "../../state_machine/shared/files/catalog_paths.ts";
import { streamParts } from "../../state_machine/jobs/cut/archive.ts";
import { DEFAULT_FILE } from "../../state_machine/catalog/cut_target.ts";
import { CATALOG_PART } from "../../state_machine/jobs/cut/tar_header.ts";
import { checkFile } from "./backup_check.ts";

export interface ArchivedDatabase {
  readonly name: string;
  /** Undefined for the default database. */
  readonly settings: DatabaseSettings | undefined;
  /** Where its file is unpacked; undefined if it was unavailable when the archive was made. */
  readonly path: string | undefined;
}

export interface ArchiveReading {
  /** For the unpacked files. The caller deletes it. */
  readonly folder: string;
  /** The one database to read; undefined for all. */
  readonly only?: string | undefined;
  /** False deletes each file after its check. */
  readonly keepsFiles: boolean;
}

/**
 * @param chunks the archive, which may be gzipped.
 * @returns the chosen databases, the default one first.
 * @throws {Error} with the reason.
 */
export async function readArchive(
  chunks: AsyncIterator<Uint8Array>,
  { folder, only, keepsFiles }: ArchiveReading,
): Promise<readonly ArchivedDatabase[]> {
  const { head, content } = await unpack(chunks);
  if (!isArchiveHead(head)) {
    throw new Error("it is not a tar file");
  }
  const paths = new Map<string, string>();
  let catalog: CatalogRecord | undefined;
  for await (const { name, database = DEFAULT_NAME, content: part } of streamParts(content)) {
    if (name === CATALOG_PART) {
      catalog = decodeCatalog(await new Response(ReadableStream.from(part)).text(), "its catalog");
      continue;
    }
    const path = `${folder}/${name}`;
    paths.set(name, path);
    if ((only ?? database) !== database) continue;
    await Deno.writeFile(path, ReadableStream.from(part));
    checkPart(path, database);
    if (!keepsFiles) Deno.removeSync(path);
  }
  if (!paths.has(DEFAULT_FILE)) throw new Error("it lacks the default database");
  if (catalog === undefined && paths.size > 1) throw new Error("it has no catalog");
  const named = (catalog?.databases ?? []).map((each) => ({
    ...each,
    path: paths.get(fileNameOf(each)),
  }));
  return [{ name: DEFAULT_NAME, settings: undefined, path: paths.get(DEFAULT_FILE) }, ...named]
    .filter(({ name }) => (only ?? name) === name);
}

export function unavailableIn(databases: readonly ArchivedDatabase[]): readonly string[] {
  return databases.filter(({ path }) => path === undefined).map(({ name }) => name);
}

function checkPart(path: string, database: string): void {
  try {
    checkFile(path);
  } catch (cause) {
    throw new Error(`the database ${database}: ${messageOf(cause)}`, { cause });
  }
  for (const ending of ["-wal", "-shm"]) rmSync(path + ending, { force: true });
}
