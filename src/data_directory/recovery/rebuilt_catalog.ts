/** Makes a catalog (D9) from the files of the databases, where the log that they have applied is lost. */
import { readdirSync, rmSync } from "node:fs";
import { entryChainText, parseEntryChain } from "../../base/checksums/entry_chain.ts";
import { INITIAL_SETTINGS } from "../../base/names/named_database.ts";
import { encodeMemberTable } from "../../command/member_table.ts";
import type { AppliedState } from "../../node/ports/apply.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import type { CatalogDatabase } from "../../state_machine/catalog/catalog.ts";
import {
  catalogPath,
  databasesFolder,
  fileNameOf,
  indexInName,
  isCatalogName,
} from "../../state_machine/shared/files/catalog_paths.ts";
import { readCatalog, writeCatalog } from "../../state_machine/catalog/saved_catalogs.ts";
import {
  generationPath,
  type GenerationPlace,
} from "../../state_machine/shared/files/state_folders.ts";
import {
  appliedState,
  type Position,
  positionOf,
  readState,
} from "../../state_machine/system_tables/state_record.ts";

/** What is known from the saved catalog and the intact entries after it. */
export interface Replayed {
  readonly applied: AppliedState;
  readonly databases: readonly CatalogDatabase[];
}

/** Also moves the default database to the catalog's position. `notes` are for the operator. */
export async function rebuildCatalog(
  library: Library,
  place: GenerationPlace,
  replayed: Replayed,
): Promise<{ readonly applied: AppliedState; readonly notes: readonly string[] }> {
  const folder = databasesFolder(place.dataDirectory);
  const names = readdirSync(folder).sort((left, right) =>
    (indexInName(left) || 0) - (indexInName(right) || 0)
  );
  const savedName = names.findLast(isCatalogName);
  const saved = savedName === undefined ? undefined : readCatalog(joinPath(folder, savedName));
  const { databases, positions, notes } = survey(library, { folder, names }, replayed);
  using connection = Connection.open(library, { path: generationPath(place), mode: "readwrite" });
  const position = positions.reduce(
    (furthest, each) => each.appliedIndex > furthest.appliedIndex ? each : furthest,
    positionOf(readState(connection).record),
  );
  const { index, term, entryChain } = replayed.applied;
  if (index > position.appliedIndex) {
    Object.assign(position, {
      appliedIndex: index,
      appliedTerm: term,
      entryChain: parseEntryChain(entryChain),
    });
  }
  moveTo(connection, position);
  const state = readState(connection);
  const applied = appliedState(state);
  for (const name of names.filter(isCatalogName)) rmSync(catalogPath(folder, indexInName(name)));
  await writeCatalog(folder, {
    position,
    configuration: applied.configuration,
    members: encodeMemberTable(state.identity.members),
    sessions: [],
    retention: saved?.retention,
    lastId: [...names.map((name) => parseInt(name) || 0), ...databases.map(({ id }) => id)]
      .reduce((left, right) => Math.max(left, right), saved?.lastId ?? 0),
    databases,
  });
  return { applied, notes };
}

/** Finds each database's newest file among `names`, which ascend by index. */
function survey(
  library: Library,
  { folder, names }: { readonly folder: string; readonly names: readonly string[] },
  replayed: Replayed,
): { databases: CatalogDatabase[]; positions: Position[]; notes: string[] } {
  const known = new Map(replayed.databases.map((database) => [database.id, database]));
  const newest = new Map(replayed.databases.map(({ id, fileIndex }) => [id, fileIndex]));
  for (const name of names) {
    if (indexInName(name) > replayed.applied.index && /\.(sqlite|dropped|damaged)$/.test(name)) {
      newest.set(parseInt(name), indexInName(name));
    }
  }
  const [present, taken] = [new Set(names), new Set(replayed.databases.map(({ name }) => name))];
  const found: ReturnType<typeof survey> = { databases: [], positions: [], notes: [] };
  for (const [id, fileIndex] of [...newest].sort(([left], [right]) => left - right)) {
    if (present.has(`${id}-${fileIndex}.dropped`)) continue;
    const file = fileNameOf({ id, fileIndex });
    const position = present.has(file) ? positionIn(library, joinPath(folder, file)) : undefined;
    const database = known.get(id) ?? unnamed(id, taken);
    if (!known.has(id)) {
      found.notes.push(
        `The database that entry ${fileIndex} made has lost its name and settings, and is now ${database.name}.`,
      );
    }
    if (position === undefined) {
      found.notes.push(`The database ${database.name} is damaged or missing: restore or drop it.`);
    } else found.positions.push(position);
    const isLoaded = database.isLoaded || fileIndex !== database.fileIndex;
    const lastIndex = position?.appliedIndex ?? Math.max(database.lastIndex, fileIndex);
    found.databases.push({ ...database, fileIndex, lastIndex, isLoaded });
  }
  return found;
}

/** A new epoch keeps all tokens of single databases out. */
function unnamed(id: number, taken: ReadonlySet<string>): CatalogDatabase {
  const epoch = new DenoEntropy().bytes(12).toHex();
  const name = taken.has(`recovered-${id}`) ? `recovered-${epoch}` : `recovered-${id}`;
  const settings = { ...INITIAL_SETTINGS, epoch };
  return {
    id,
    name,
    nonce: epoch,
    settings,
    fileIndex: 0,
    lastIndex: 0,
    isLoaded: true,
    sizeBytes: 0,
  };
}

function positionIn(library: Library, path: string): Position | undefined {
  try {
    using connection = Connection.open(library, { path, mode: "readwrite" });
    return positionOf(readState(connection).record);
  } catch (error) {
    if (error instanceof SqliteError && (error.isCorruption || error.class === "result")) {
      return undefined;
    }
    throw error;
  }
}

function moveTo(connection: Connection, position: Position): void {
  connection.query(
    `UPDATE sqlite_dust_state SET applied_index=?, applied_term=?, entry_chain=?, last_time_ms=?,
      log_clock_ms=?, feature_level=?, format=6`,
    position.appliedIndex,
    position.appliedTerm,
    entryChainText(position.entryChain),
    position.lastTimeMs,
    position.logClockMs,
    position.featureLevel,
  );
}
