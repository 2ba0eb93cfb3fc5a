/**
 * The files in DATA_DIR/state/databases/:
 *
 *   ID-INDEX.sqlite           a named database, which the entry at INDEX has made
 *   ID-INDEX.sqlite.damaged   the same, set aside (absent_files.ts)
 *   ID-INDEX.dropped          empty: an entry up to INDEX drops the database, whose files are deleted
 *   catalog-INDEX             the catalog after that entry
 */
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";

/** What a thread needs to open a database. The default database has id 0. */
export interface DatabaseFile {
  readonly id: number;
  readonly path: string;
}

export function databasesFolder(dataDirectory: string): string {
  return joinPath(dataDirectory, "state/databases");
}

export function databaseFile(
  folder: string,
  database: Pick<NamedDatabase, "id" | "fileIndex">,
): DatabaseFile {
  return { id: database.id, path: joinPath(folder, fileNameOf(database)) };
}

export function fileNameOf({ id, fileIndex }: Pick<NamedDatabase, "id" | "fileIndex">): string {
  return `${id}-${fileIndex}.sqlite`;
}

export function setAsidePath(path: string): string {
  return `${path}.damaged`;
}

export function dropMarkerPath(folder: string, id: number, index: number): string {
  return joinPath(folder, `${id}-${index}.dropped`);
}

export function isDropMarkerName(name: string): boolean {
  return name.endsWith(".dropped");
}

/** The ID in a name; NaN if it has none. */
export function idInName(name: string): number {
  return parseInt(name);
}

export function isCatalogName(name: string): boolean {
  return /^catalog-\d+$/.test(name);
}

export function catalogPath(folder: string, index: number): string {
  return joinPath(folder, `catalog-${index}`);
}

/** The INDEX in a name, also that of a WAL or an unfinished file; NaN for any other name. */
export function indexInName(name: string): number {
  return Number(/^(?:catalog|\d+)-(\d+)/.exec(name)?.[1]);
}
