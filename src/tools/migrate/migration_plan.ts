/** Decides what a run records and applies. Every refusal happens here, before anything changes. */
import { plural } from "../../base/messages/plural.ts";
import { ClientError } from "../client/client_error.ts";
import { findAdopted } from "./adoption.ts";
import { BaselineError, skipRefusal } from "./baseline_advice.ts";
import type { DatabaseState } from "./database_state.ts";
import { KeyModes, type KeyOptions, type KeyPlan } from "./keys/key_modes.ts";
import { assertNoDownName, isDownFile } from "./layouts/down_migrations.ts";
import { type Layouts, namesOf, recognizeLayouts } from "./layouts/layout_choice.ts";
import { type Layout, PLAIN } from "./layouts/layouts.ts";
import type { Migration, MigrationFolder } from "./migration_folder.ts";
import { type MigrationStatement, statementsOf } from "./migration_script.ts";
import { assertAscending, assertNew, compareWithRecords } from "./pending_migrations.ts";

export interface PlanOptions {
  readonly database: DatabaseState;
  readonly layout: Layout | undefined;
  readonly foreignKeys: boolean | undefined;
  /** "true", "false", or the name of the last file to record. */
  readonly baseline: string;
  /** The name of the last file to apply, or "" for all. */
  readonly to: string;
  readonly isDry: boolean;
  readonly adopts: boolean;
  readonly allowsOutOfOrder: boolean;
  /** Shows a line to the user. */
  readonly report: (line: string) => void;
}

export interface Step extends KeyPlan {
  readonly migration: Migration;
  readonly statements: readonly MigrationStatement[];
}

export interface Plan {
  readonly oldNames: ReadonlyMap<Migration, string>;
  /** To record without running them. */
  readonly recorded: readonly Migration[];
  readonly steps: readonly Step[];
}

/** @throws {ClientError} */
export function planMigrations(folder: MigrationFolder, options: PlanOptions): Plan {
  const { layout, baseline, to, foreignKeys, isDry, report } = options;
  const database = options.adopts ? options.database : { ...options.database, toolTables: [] };
  const note = (text: string): void => report(`note: ${text}`);
  const noteRest = (count: number): void => {
    if (count > 0) note(`${plural(count, "file")} still pending after this run`);
  };
  const isNamed = layout !== undefined;
  const layouts: Layouts = isNamed ? [layout] : recognizeLayouts(folder, database);
  report(`layout: ${namesOf(layouts)}`);
  const all = readMigrations(folder, layouts[0], note);
  const wanted = to === "" ? all : upTo(all, to);
  if (wanted.length === 0) throw new ClientError(`--to: no migration is named ${to}`);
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
    const recorded = baselineOf(comparison.pending, baseline, database);
    noteRest(comparison.pending.length - recorded.length);
    return { oldNames, recorded, steps: [] };
  }
  const adopted = findAdopted(comparison.pending, { all, layouts, database });
  for (const table of new Set(adopted.values())) note(`adopting the records of ${table}`);
  const unapplied = new Set(comparison.pending).difference(adopted);
  const pending = wanted.filter((each) => unapplied.has(each));
  for (const each of pending) {
    assertNew(each, { ...comparison, pending });
    if (!isNamed && layouts[0].manifest === undefined) assertNoDownName(each, all);
  }
  if (layouts[0].isAscending && !options.allowsOutOfOrder) {
    assertAscending(
      pending,
      all.filter((each) => !unapplied.has(each)),
    );
  }
  const steps = stepsOf(pending, folder, { layouts, isNamed, foreignKeys, isDry, database, note });
  noteRest(unapplied.size - pending.length);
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
    throw new BaselineError(
      `the database ${state}; to skip files all the same, pass --baseline=NAME`,
    );
  }
  const recorded = upTo(pending, last);
  if (recorded.length > 0) return recorded;
  throw new ClientError(`--baseline: no pending migration is named ${last}`);
}

/** Empty if none is named `last`. Extensions may be left out, but no part of a version. */
function upTo(migrations: readonly Migration[], last: string): readonly Migration[] {
  const at = migrations.findIndex(({ name }) =>
    name.startsWith(last) && /^(?:$|\.\D)/.test(name.slice(last.length))
  );
  return migrations.slice(0, at + 1);
}

function stepsOf(
  pending: readonly Migration[],
  folder: MigrationFolder,
  options: KeyOptions,
): Step[] {
  const { layouts } = options;
  const modes = new KeyModes(options);
  return pending.map((migration) => {
    if (/\.(?:go|java|kt)$/.test(migration.file)) {
      throw skipRefusal(migration, pending, {
        problem: "is not SQL",
        advice: (flag) => `apply it in another way, and record it with ${flag}`,
      });
    }
    const scripts = new Map(layouts.map((each) => [each, statementsOf(migration, each, folder)]));
    return {
      migration,
      statements: scripts.get(layouts[0]) ?? [],
      ...modes.next(migration.path, scripts),
    };
  });
}
