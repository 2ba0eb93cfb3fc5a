/**
 * The files in DATA_DIR/state/databases/:
 *
 *   ID-INDEX.sqlite   a named database, which the entry at INDEX has made
 *   catalog-INDEX     the catalog after that entry
 */
import type { NamedDatabase } from "../../node/ports.ts";
import { joinPath } from "../../os/files/file_system.ts";

/** What a thread needs to open a named database. */
export interface DatabaseFile {
  readonly id: number;
  readonly path: string;
}

export function databasesFolder(dataDirectory: string): string {
  return joinPath(dataDirectory, "state/databases");
}

export function databaseFile(folder: string, database: NamedDatabase): DatabaseFile {
  return { id: database.id, path: joinPath(folder, fileNameOf(database)) };
}

export function fileNameOf({ id, fileIndex }: Pick<NamedDatabase, "id" | "fileIndex">): string {
  return `${id}-${fileIndex}.sqlite`;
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
