/**
 * Plans an undo from the recorded changes of the bad writes and of all later ones. The result is an SQL
 * script that first checks the schema and every value that it changes, so it may run on a later state.
 *
 * Later writes are not replayed without the bad ones: they would meet other rows and ids than their
 * clients saw.
 */
import { Buffer } from "node:buffer";
import { closeSync, openSync, writeFileSync } from "node:fs";
import { quoteName } from "../../../base/names/quote_name.ts";
import { undoComment } from "../../../services/history/undo_mark.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { DUMP_END, DUMP_HEAD } from "../../../state_machine/jobs/backup/sql_dump.ts";
import {
  type SchemaObject,
  storesRows,
} from "../../../state_machine/shared/schema/schema_objects.ts";
import { type ColumnValue, ColumnValues } from "../column_values.ts";
import { Lineage } from "../lineage/lineage.ts";
import { type RecordedChanges, recordsOf } from "../recorded_changes.ts";
import { rangeOf, refusal, type UndoneWrites } from "../undone_writes.ts";
import { compareWithApplied, loadAppliedStages, type ScriptStages } from "./applied_review.ts";
import { dryRun } from "./dry_run.ts";
import { checkParentIds, keepLateValues, skipLateConflicts } from "./late_conflicts.ts";
import { addLostColumns, fillLaterRows } from "./lost_columns.ts";
import type { PlanContext } from "./plan_context.ts";
import { assertColumnsInPlace, assertWholeRebuilds } from "./rebuilds.ts";
import { check, CREATE_CHECKS } from "./reversal.ts";
import { type RowText, rowTexts, stageStatements } from "./row_texts.ts";
import {
  assertTriggersCompile,
  checkSchema,
  createObjects,
  dropObjects,
  findSchemaChange,
  noteNewTriggers,
  restoreSequences,
  type SchemaChange,
  suspendTriggers,
  triggersOn,
} from "./schema_change.ts";
import { skippedTexts } from "./skipped_file.ts";
import { type StagedRows, type StagedTable, stageRows } from "./staged_tables.ts";
import { hasRows, openStates, type StatePaths, type States } from "./states.ts";
import type { Action, TableChange } from "./table_change.ts";
import { chooseTables } from "./table_choice.ts";
import { maintainIndexes } from "./virtual_tables.ts";

const SHOWN_ROWS_MAX = 3;
const SHOWN_CONFLICTS_MAX = 10;

/** What the user has chosen. */
export interface UndoChoices {
  /** Empty for all. */
  readonly tables: readonly string[];
  readonly values: readonly ColumnValue[];
  readonly keepsLater: boolean;
  /** Whether the script leaves out the rows that get a conflict before it runs, instead of failing. */
  readonly skipsLate: boolean;
}

export interface UndoJob extends UndoChoices {
  readonly writes: UndoneWrites;
  readonly changes: RecordedChanges;
  readonly states: StatePaths;
  /** For the plan's files. They replace those of an earlier plan. */
  readonly folder: string;
  /** Set to learn what the script of an earlier plan has done to this state. */
  readonly applied?: ScriptStages | undefined;
}

export interface TablePlan
  extends Readonly<Pick<StagedTable, "undoneCount" | "mergeableCount" | "contested">> {
  readonly name: string;
  readonly counts: Readonly<Record<Action, number>>;
  /** The number of conflicts for each reason. */
  readonly reasons: ReadonlyMap<string, number>;
  /** The first few of each. */
  readonly rows: readonly RowText[];
  readonly conflicts: readonly RowText[];
}

export interface UndoPlan extends SchemaChange {
  readonly tables: readonly TablePlan[];
  /** As TABLE.COLUMN. */
  readonly addedColumns: readonly string[];
  /** The tables that the bad writes have changed, and that are not chosen. */
  readonly leftOut: readonly string[];
  /** The triggers of the tables that have skipped rows. */
  readonly skippedTriggers: readonly string[];
  readonly notes: readonly string[];
  readonly script: ScriptStages;
  /** The file with the rows that the script leaves out. */
  readonly skippedPath: string;
  /** With `applied`, the first of its changes that had a conflict. */
  readonly overwritten: readonly RowText[];
}

/** @throws {OperatingError} `conflict` for a refusal, `bad_request` if it needs other options. @throws {SqliteError} */
export function planUndo(library: Library, job: UndoJob): UndoPlan {
  using states = openStates(library, job.states);
  const [{ now }, { applied, folder }] = [states, job];
  const context = contextOf(states, job);
  const schema = findSchemaChange(context);
  const start = CREATE_CHECKS + checkSchema(now) + createObjects(states, schema.created);
  now.exec(start);
  const columns = addLostColumns(context);
  assertTriggersCompile(now, schema.created);
  if (applied !== undefined) loadAppliedStages(now, applied);
  const staged = stageRows(context, recordsOf(library, job.changes), `${folder}/events.sqlite`);
  const changes = staged.tables.flatMap(({ change }) => change ?? []);
  // The rows that were inserted just before the script ran need no --set.
  const filling = applied
    ? ""
    : columns.map((each) => fillLaterRows(context, each, changes)).join("");
  const reversal = reverseAll(context, { ...staged, changes, schema, filling });
  const overwritten = applied
    ? changes.flatMap((each) => compareWithApplied(now, each, applied))
    : [];
  if (applied) now.exec(staged.filled.dropOrphans());
  const late = staged.filled.lateMoves() + (job.keepsLater ? keepLateValues(staged, changes) : "") +
    (job.skipsLate ? skipLateConflicts(now, staged, changes) : "");
  const [path, skippedPath] = [`${folder}/undo.sql`, `${folder}/skipped.sql`];
  const [startBytes = 0, ...sizes] = writeTexts(path, [
    [`${undoComment(rangeOf(job.writes))}\n${DUMP_HEAD}${start}${
      columns.map(({ sql }) => sql).join("")
    }`],
    ...changes.map((change) => stageStatements(now, change)),
    [late, checkParentIds(now, staged, changes) + reversal + DUMP_END],
  ]);
  writeTexts(skippedPath, changes.map((change) => skippedTexts(now, change)));
  const tables = staged.tables.filter((each) => each.change || each.undoneCount > 0).map((each) =>
    tablePlanOf(now, each)
  );
  const leftOut = staged.tables.filter(({ isLeftOut }) => isLeftOut).map(({ table }) => table.name);
  const [kept] = schema.kept;
  if (
    kept &&
    job.tables.length + tables.length + columns.length + schema.created.length +
        schema.dropped.length === 0
  ) {
    throw refusal(`it changed the schema (${kept.type} ${kept.name}), and lost no row or column`);
  }
  const skipping = tables.filter(({ reasons }) => reasons.size > 0).map(({ name }) => name);
  return {
    ...schema,
    tables,
    addedColumns: columns.map(({ table, column }) => `${table.name}.${column.name}`),
    leftOut,
    skippedTriggers: triggersOn(now, skipping).map(({ name }) => name),
    notes: [...context.notes, ...context.values.notes],
    script: {
      path,
      startBytes,
      pieceBytes: sizes.slice(0, -1),
      names: changes.map(({ stage }) => stage),
    },
    skippedPath,
    overwritten,
  };
}

function contextOf(
  states: States,
  { changes, writes, tables, values, keepsLater, applied }: UndoJob,
): PlanContext {
  const lineage = new Lineage(recordsOf(states.now.library, changes), writes);
  const base = {
    states,
    lineage,
    keepsLater,
    appliedStages: applied?.names ?? [],
    notes: new Set<string>(),
  };
  assertWholeRebuilds(lineage);
  const chosen = chooseTables(base, tables);
  chosen.forEach(assertColumnsInPlace);
  return {
    ...base,
    values: new ColumnValues(states.now, lineage, values),
    isChosen: (table) => chosen.has(table),
  };
}

/** @returns the part of the script that changes the rows. */
function reverseAll(
  context: PlanContext,
  { changes, references, filled, filling, schema: { created, dropped } }: StagedRows & {
    readonly changes: readonly TableChange[];
    readonly schema: SchemaChange;
    readonly filling: string;
  },
): string {
  const { now } = context.states;
  const names = [...new Set([...changes, ...tablesAmong(created)].map(({ name }) => name))];
  const indexes = maintainIndexes(context, { changes, created });
  const firing = indexes.flatMap(({ triggers = [] }) => triggers);
  noteNewTriggers(context, changes);
  const steps = [
    { before: "", after: filling },
    suspendTriggers(now, names, firing),
    ...indexes,
    { before: "", after: restoreSequences(context, names) },
  ];
  const emptied = tablesAmong(dropped);
  const rowsOf = ({ name }: SchemaObject): string => `SELECT 1 FROM main.${quoteName(name)}`;
  const onPassed = (): void => {
    for (const { verify } of indexes) verify?.();
    const used = emptied.find((table) => hasRows(now, rowsOf(table)));
    if (used !== undefined) {
      throw refusal(`it created table ${used.name}, which later writes have used`);
    }
  };
  return dryRun(context, changes, { steps, references, filled, onPassed }) +
    emptied.map((table) => check(`NOT EXISTS(${rowsOf(table)})`)).join("") + dropObjects(dropped);
}

function tablesAmong(objects: readonly SchemaObject[]): readonly SchemaObject[] {
  return objects.filter((each) => each.type === "table" && storesRows(each));
}

function tablePlanOf(now: Connection, staged: StagedTable): TablePlan {
  const { table: { name }, change, undoneCount, mergeableCount, contested } = staged;
  const reasons = change
    ? now.query(`SELECT reason, count(*) FROM ${change.skipped} GROUP BY 1`)
    : [];
  const count = (action: Action): number => change?.count(action) ?? 0;
  return {
    name,
    undoneCount,
    mergeableCount,
    contested,
    counts: { insert: count("insert"), update: count("update"), delete: count("delete") },
    reasons: new Map(reasons.map(([reason, rows]) => [String(reason), Number(rows)])),
    rows: change ? [...rowTexts(now, change, change.stage).take(SHOWN_ROWS_MAX)] : [],
    conflicts: change ? [...rowTexts(now, change, change.skipped).take(SHOWN_CONFLICTS_MAX)] : [],
  };
}

/** @returns the size of each text in bytes. */
function writeTexts(path: string, parts: readonly Iterable<string>[]): readonly number[] {
  const file = openSync(path, "w", 0o600);
  try {
    return parts.flatMap((part) =>
      Array.from(part, (text) => {
        writeFileSync(file, text);
        return Buffer.byteLength(text);
      })
    );
  } finally {
    closeSync(file);
  }
}
