/** The part of `dust check` for the catalog and the named databases (D9). It changes nothing. */
import { existsSync, readdirSync } from "node:fs";
import { FatalError } from "../base/errors.ts";
import { matchesLog } from "../node/log/history_check.ts";
import type { AppliedState, LogPort } from "../node/ports.ts";
import { joinPath } from "../os/files/file_system.ts";
import type { Library } from "../sqlite/library.ts";
import { laterEnds } from "../state_machine/catalog/absent_files.ts";
import type { CatalogRecord } from "../state_machine/catalog/catalog.ts";
import {
  catalogPath,
  databasesFolder,
  fileNameOf,
  idInName,
  indexInName,
  isCatalogName,
  setAsidePath,
} from "../state_machine/catalog/catalog_paths.ts";
import { appliedStateOf } from "../state_machine/catalog/named_databases.ts";
import { newestCatalogIndex, readCatalog } from "../state_machine/catalog/saved_catalogs.ts";
import { stagedFolder, stagedNames } from "../state_machine/catalog/staged_catalog.ts";
import {
  type InspectedPlace,
  inspectState,
  type StateDamage,
  type StateInspection,
} from "../state_machine/integrity/state_inspection.ts";
import { appliedState } from "../state_machine/system_tables/state_record.ts";

type FileState = NonNullable<StateInspection["state"]>;

interface NamedDamage extends StateDamage {
  /** @see PartReport.database */
  readonly database?: string;
}

export interface NamedInspection {
  readonly damages: readonly NamedDamage[];
  readonly notes: readonly string[];
  /** Those that were inspected, and the newest entry in any of them. */
  readonly fileCount: number;
  readonly lastIndex: number;
}

/** @returns undefined if the node has never had a named database. */
export async function inspectNamed(
  library: Library,
  place: InspectedPlace,
  { state, log }: { readonly state: FileState; readonly log: LogPort | undefined },
): Promise<NamedInspection | undefined> {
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
  const [damages, notes]: [NamedDamage[], string[]] = [[], []];
  let lastIndex = index;
  const known = new Map(catalog.databases.map((database) => [fileNameOf(database), database]));
  // These were created or loaded since the catalog was saved.
  const newer = names.flatMap((name) => /^(.*\.sqlite)(\.damaged)?$/.exec(name)?.[1] ?? [])
    .filter((name) => indexInName(name) > index);
  // A start passes over the entries of a file that a later entry drops or replaces.
  const ends = laterEnds(folder, index);
  const needed = [...new Set([...known.keys(), ...newer])].filter((name) =>
    indexInName(name) >= (ends.get(idInName(name)) ?? 0)
  );
  const titles = new Map(catalog.databases.map(({ id, name }) => [id, name]));
  for (const name of needed) {
    const path = joinPath(staged.has(name) ? stagedFolder(place) : folder, name);
    const database = titles.get(idInName(name)) ?? name;
    const label = `database ${database}`;
    if (!existsSync(path) && existsSync(setAsidePath(path))) {
      damages.push({
        database,
        file: path,
        offset: undefined,
        reason: `${label}: the file was set aside as ${setAsidePath(name)}`,
      });
      continue;
    }
    const found = inspectState(library, place, path);
    const expected = {
      catalog,
      lastIndex: known.get(name)?.lastIndex,
      clusterId: state.identity.clusterId,
    };
    const reason = found.state && await problemWithHistory(found.state, expected, log);
    const all = reason === undefined
      ? found.damages
      : [...found.damages, { file: path, offset: undefined, reason }];
    damages.push(
      ...all.map((damage) => ({ ...damage, database, reason: `${label}: ${damage.reason}` })),
    );
    notes.push(...found.notes.map((note) => `${label}: ${note}`));
    lastIndex = Math.max(lastIndex, found.state?.record.appliedIndex ?? 0);
  }
  return { fileCount: needed.length, damages, notes, lastIndex };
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

function unusable(file: string, reason: string): NamedInspection {
  return { fileCount: 0, damages: [{ file, offset: undefined, reason }], notes: [], lastIndex: 0 };
}
