/** Checks the catalog (D9) for `dust check`, and lists the files of the named databases. It changes nothing. */
import { existsSync, readdirSync } from "node:fs";
import { FatalError } from "../../base/errors/errors.ts";
import { matchesLog } from "../../node/upkeep/log/history_check.ts";
import type { AppliedState } from "../../node/ports/apply.ts";
import type { LogPort } from "../../node/ports/log.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { laterEnds } from "../../state_machine/catalog/absent_files.ts";
import type { CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import {
  catalogPath,
  databasesFolder,
  fileNameOf,
  idInName,
  indexInName,
  isCatalogName,
} from "../../state_machine/shared/files/catalog_paths.ts";
import { appliedStateOf } from "../../state_machine/main/catalog/named_databases.ts";
import { newestCatalogIndex, readCatalog } from "../../state_machine/catalog/saved_catalogs.ts";
import { stagedFolder, stagedNames } from "../../state_machine/catalog/staged_catalog.ts";
import type { StateDamage, StateInspection } from "../../state_machine/startup/state_inspection.ts";
import { findAppliedMax } from "../../state_machine/main/writes/crash_records.ts";
import {
  type GenerationPlace,
  livePath,
  loadsFolder,
} from "../../state_machine/shared/files/state_folders.ts";
import { appliedState } from "../../state_machine/system_tables/state_record.ts";
import { type LaterLoad, laterLoads } from "./later_loads.ts";

export type FileState = NonNullable<StateInspection["state"]>;

export interface InspectedFile {
  readonly path: string;
  /** Absent for the default database. @see PartReport.database */
  readonly database?: string;
  /** Returns why the file does not belong to the log, or undefined if it does. */
  problemWithHistory(state: FileState): Promise<string | undefined> | undefined;
}

/** @returns the catalog's damage if it is unusable; undefined if the node has never had a named database. */
export async function listNamedFiles(
  place: GenerationPlace,
  { state, log }: { readonly state: FileState; readonly log: LogPort | undefined },
): Promise<readonly InspectedFile[] | StateDamage | undefined> {
  const [folder, staged] = [databasesFolder(place.dataDirectory), new Set(stagedNames(place))];
  const names = staged.size > 0 || !existsSync(folder) ? [...staged] : readdirSync(folder);
  // The snapshot of a node in memory may be older than its first catalog, whose files a replay uses too.
  const [first] = state.record.needsCatalog
    ? []
    : names.filter(isCatalogName).map(indexInName).sort((a, b) => a - b);
  const index = newestCatalogIndex(names, state.record) ?? first;
  if (index === undefined) {
    return state.record.needsCatalog && unusable(folder, "the catalog of databases is missing");
  }
  const file = catalogPath(staged.size > 0 ? stagedFolder(place) : folder, index);
  let catalog: CatalogRecord;
  try {
    catalog = readCatalog(file);
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    return unusable(file, error.message.replace(`Cannot start: ${file}`, "the catalog"));
  }
  if (log !== undefined && !await isInLog(appliedStateOf(catalog), log)) {
    return unusable(file, `the log does not continue the catalog at entry ${index}`);
  }
  const loaded = log === undefined || staged.size > 0 ? [] : await loadedSince(catalog, place, log);
  const known = new Map(catalog.databases.map((database) => [fileNameOf(database), database]));
  // These were created or loaded since the catalog was saved.
  const newer = names.flatMap((name) => /^(.*\.sqlite)(\.damaged)?$/.exec(name)?.[1] ?? [])
    .filter((name) => indexInName(name) > index);
  // A start passes over the entries of a file that a later entry drops or replaces.
  const ends = laterEnds(folder, index);
  const needed = [...new Set([...known.keys(), ...newer, ...loaded.map(fileNameOf)])].filter((
    name,
  ) => indexInName(name) >= (ends.get(idInName(name)) ?? 0));
  const titles = new Map([...catalog.databases, ...loaded].map(({ id, name }) => [id, name]));
  const { clusterId } = state.identity;
  return needed.map((name) => ({
    path: joinPath(staged.has(name) ? stagedFolder(place) : folder, name),
    database: titles.get(idInName(name)) ?? name,
    problemWithHistory: (found) =>
      problemWithHistory(found, { catalog, clusterId, lastIndex: known.get(name)?.lastIndex }, log),
  }));
}

/** The databases that were loaded or forked after the catalog, and that no staged file (S6) can bring back. */
async function loadedSince(
  catalog: CatalogRecord,
  { dataDirectory }: GenerationPlace,
  log: LogPort,
): Promise<readonly LaterLoad["database"][]> {
  const upTo = Math.min(findAppliedMax(dataDirectory) ?? log.hardState.commit, log.lastIndex);
  return (await laterLoads(catalog, log, upTo)).filter(
    ({ database, stagedName, isConditional }) => {
      const wal = joinPath(databasesFolder(dataDirectory), `${fileNameOf(database)}-wal`);
      const staged = livePath(joinPath(loadsFolder(dataDirectory), stagedName));
      return (!isConditional || existsSync(wal)) && !existsSync(staged);
    },
  ).map(({ database }) => database);
}

async function problemWithHistory(
  state: FileState,
  expected: {
    readonly catalog: CatalogRecord;
    readonly lastIndex: number | undefined;
    readonly clusterId: Uint8Array;
  },
  log: LogPort | undefined,
): Promise<string | undefined> {
  const applied = appliedState(state);
  if (state.identity.clusterId.toHex() !== expected.clusterId.toHex()) {
    return "it belongs to another cluster";
  }
  if (applied.index === expected.lastIndex) return undefined;
  if (applied.index <= expected.catalog.position.appliedIndex) {
    return `its last entry is ${applied.index}, and should be ${expected.lastIndex}`;
  }
  return log === undefined || await isInLog(applied, log)
    ? undefined
    : `its entry ${applied.index} is not in the log`;
}

async function isInLog(applied: AppliedState, log: LogPort): Promise<boolean> {
  return applied.index <= log.lastIndex && await matchesLog(applied, log);
}

function unusable(file: string, reason: string): StateDamage {
  return { file, offset: undefined, reason };
}
