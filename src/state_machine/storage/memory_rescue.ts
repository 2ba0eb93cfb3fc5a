/**
 * The state in memory of a node that does not run becomes a durable one: where the log can no longer lead from the last
 * copy to it, nothing else has what it holds (fault D2). The caller holds the lock of the data directory, so nobody has
 * the file open (rule S1).
 */
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { writeCopyChecksum } from "./copy_checksum.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { identityText, ownerText, ramFolder } from "./ram_folders.ts";
import {
  generationPath,
  type GenerationPlace,
  inspectFolder,
  isLiveFolderOf,
  livePath,
  prepareGeneration,
  syncGeneration,
} from "./state_folders.ts";
import { copyState } from "./state_file.ts";
import { readState, type StateIdentity, type StateRecord } from "../system_tables/state_record.ts";

/** A state in memory. */
export interface MemoryState {
  readonly path: string;
  readonly record: StateRecord;
  readonly identity: StateIdentity;
}

/** What the node of `clusterId` and `incarnation` has left in memory; undefined when there is nothing to be read. */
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

/** Makes it a generation, checked and durable. @throws {SqliteError} @throws {OperatingError} when it is damaged. */
export function rescueMemoryState(library: Library, from: string, place: GenerationPlace): void {
  prepareGeneration(place);
  const to = generationPath(place);
  copyState(library, { from, to, isDurable: true });
  checkDatabase(library, { path: to, origin: "state" });
  writeCopyChecksum(place);
  syncGeneration(place);
}
