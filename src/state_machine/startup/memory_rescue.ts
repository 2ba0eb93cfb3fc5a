/**
 * Saves the in-memory state of a stopped node as a durable generation. If the log is corrupt and
 * can no longer be replayed on the last durable copy, the file in memory is the only source of that
 * data. The caller holds the lock of the data directory, so no connection has the file open (SQLite
 * owns its files, S1).
 */
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { writeCopyChecksum } from "../jobs/files/copy_checksum.ts";
import { checkDatabase } from "../jobs/files/database_check.ts";
import { identityText, ownerText, ramFolder } from "../main/live/ram_folders.ts";
import {
  generationPath,
  type GenerationPlace,
  inspectFolder,
  isLiveFolderOf,
  livePath,
  prepareGeneration,
  syncGeneration,
} from "../shared/files/state_folders.ts";
import { copyState } from "../jobs/files/state_file.ts";
import { readState, type StateIdentity, type StateRecord } from "../system_tables/state_record.ts";

/** A live file in the RAM directory. */
export interface MemoryState {
  readonly path: string;
  readonly record: StateRecord;
  readonly identity: StateIdentity;
}

/**
 * Finds the live file that the node with `clusterId` and `incarnation` left in memory; undefined if
 * there is no readable one.
 */
export function findMemoryState(
  library: Library,
  place: {
    readonly ramDirectory: string;
    readonly dataDirectory: string;
    readonly clusterId: Uint8Array;
    readonly incarnation: Uint8Array;
  },
): MemoryState | undefined {
  const folder = ramFolder(place);
  if (inspectFolder(folder) !== "ours" || !isLiveFolderOf(folder, identityText(ownerText(place)))) {
    return undefined;
  }
  const path = livePath(folder);
  try {
    using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
    setSwitches(connection, { noCheckpointOnClose: true });
    return { path, ...readState(connection) };
  } catch (error) {
    if (error instanceof SqliteError) return undefined;
    throw error;
  }
}

/**
 * Copies `from` to a verified, durable generation.
 * @throws {SqliteError}
 * @throws {OperatingError} if it is corrupt.
 */
export function rescueMemoryState(library: Library, from: string, place: GenerationPlace): void {
  prepareGeneration(place);
  const to = generationPath(place);
  copyState(library, { from, to, isDurable: true });
  checkDatabase(library, { path: to });
  writeCopyChecksum(place);
  syncGeneration(place);
}
