/** Decides what a run records and applies. Every refusal happens here, before anything changes. */
import { ClientError } from "../client/client_error.ts";
import { findAdopted } from "./adoption.ts";
import type { DatabaseState } from "./database_state.ts";
import { KeyModes, type KeyOptions } from "./keys/key_modes.ts";
import { assertNoDownName, isDownFile } from "./layouts/down_migrations.ts";
import { type Layouts, namesOf, recognizeLayouts } from "./layouts/layout_choice.ts";
import { type KeyMode, type Layout, PLAIN } from "./layouts/layouts.ts";
import type { Migration, MigrationFolder } from "./migration_folder.ts";
import { type MigrationStatement, statementsOf } from "./migration_script.ts";
import { assertAscending, assertNew, compareWithRecords } from "./pending_migrations.ts";

export interface PlanOptions {
  readonly database: DatabaseState;
  readonly layout: Layout | undefined;
  readonly foreignKeys: boolean | undefined;
  /** "true", "false", or the name of the last file to record. */
  readonly baseline: string;
  readonly adopts: boolean;
  readonly allowsOutOfOrder: boolean;
  /** Shows a line to the user. */
  readonly report: (line: string) => void;
}

export interface Step {
  readonly migration: Migration;
  readonly statements: readonly MigrationStatement[];
  readonly keys: KeyMode;
}

export interface Plan {
  readonly oldNames: ReadonlyMap<Migration, string>;
  /** To record without running them. */
  readonly recorded: readonly Migration[];
  readonly steps: readonly Step[];
}

/** @throws {ClientError} */
export function planMigrations(folder: MigrationFolder, options: PlanOptions): Plan {
  const { layout, baseline, foreignKeys, report } = options;
  const database = options.adopts ? options.database : { ...options.database, toolTables: [] };
  const note = (text: string): void => report(`note: ${text}`);
  const isNamed = layout !== undefined;
  const layouts: Layouts = isNamed ? [layout] : recognizeLayouts(folder, database);
  report(`layout: ${namesOf(layouts)}`);
  const all = readMigrations(folder, layouts[0], note);
  const comparison = compareWithRecords(all, database.checksums);
  const { oldNames, missing } = comparison;
  for (const [{ name }, old] of oldNames) note(`${name} was applied as ${old}`);
  for (const name of missing.keys()) {
    note(
      `${name} was applied, but is ${
        folder.files.includes(name) ? "no migration; check the data" : "not in this folder"
      }`,
    );
  }
  if (comparison.pending.length === 0) return { oldNames, recorded: [], steps: [] };
  if (baseline !== "false") {
    return { oldNames, recorded: baselineOf(comparison.pending, baseline, database), steps: [] };
  }
  const adopted = findAdopted(comparison.pending, { all, layouts, database });
  for (const table of new Set(adopted.values())) note(`adopting the records of ${table}`);
  const pending = comparison.pending.filter((each) => !adopted.has(each));
  for (const each of pending) {
    assertNew(each, comparison);
    if (!isNamed && layouts[0].manifest === undefined) assertNoDownName(each, all);
  }
  if (layouts[0].isAscending && !options.allowsOutOfOrder) assertAscending(pending, all);
  const steps = stepsOf(pending, folder, { layouts, isNamed, foreignKeys, database, note });
  return { oldNames, recorded: [...adopted.keys()], steps };
}

function readMigrations(
  folder: MigrationFolder,
  layout: Layout,
  note: (text: string) => void,
): Migration[] {
  const all = layout.files(folder).map((entry) => folder.read(entry));
  const listed = new Set(all.map(({ file }) => file));
  for (const file of folder.matching(/\.sql$/i)) {
    if (!listed.has(file) && !isDownFile(file, folder)) {
      note(`the layout ${layout.name} leaves out ${file}`);
    }
  }
  if (all.length > 0) return all;
  const expected = layout === PLAIN
    ? "NAME.sql or NAME/migration.sql"
    : `of the layout ${layout.name}`;
  throw new ClientError(`${folder.path} has no files ${expected}`);
}

/** A bare `--baseline` that stays in a deployment script must not skip later files. */
function baselineOf(
  pending: readonly Migration[],
  last: string,
  { checksums, isEmpty }: DatabaseState,
): readonly Migration[] {
  if (last === "true") {
    if (checksums.size === 0 && !isEmpty) return pending;
    const state = isEmpty ? "has no tables" : "already has migrations";
    throw new ClientError(
      `the database ${state}; to skip files all the same, pass --baseline=NAME`,
    );
  }
  const at = pending.findIndex(({ name }) => name === last || name.startsWith(`${last}.`));
  if (at < 0) throw new ClientError(`--baseline: no pending migration is named ${last}`);
  return pending.slice(0, at + 1);
}

function stepsOf(
  pending: readonly Migration[],
  folder: MigrationFolder,
  options: KeyOptions,
): Step[] {
  const { layouts } = options;
  const modes = new KeyModes(options);
  return pending.map((migration) => {
    const scripts = new Map(layouts.map((each) => [each, statementsOf(migration, each, folder)]));
    return {
      migration,
      statements: scripts.get(layouts[0]) ?? [],
      keys: modes.next(migration.path, scripts),
    };
  });
}
