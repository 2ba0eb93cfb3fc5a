/**
 * Plans an undo from the states before a write, after it, and now. The result is an SQL script that
 * first checks the schema and every value that it changes, so it may run on any later state.
 *
 * Later writes are not replayed without the undone one: they would meet other rows and ids than
 * their clients saw.
 */
import { closeSync, openSync, writeFileSync } from "node:fs";
import { quoteName } from "../../base/quote_name.ts";
import type { WrittenTables } from "../../node/ports.ts";
import type { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { DUMP_END, DUMP_HEAD } from "../../state_machine/backup/sql_dump.ts";
import { hasTable } from "../../state_machine/backup/table_schema.ts";
import { sanitizeText } from "../../telemetry/log_text.ts";
import { undoComment } from "../../history/undo_mark.ts";
import { type Difference, findDifference } from "./difference.ts";
import { dryRun } from "./dry_run.ts";
import { type LaterWrites, noteSql } from "./later_writes.ts";
import { check, CREATE_CHECKS } from "./reversal.ts";
import { matchRows } from "./row_matching.ts";
import { type RowText, rowTexts, stageStatements } from "./row_texts.ts";
import {
  checkSchema,
  createObjects,
  dropObjects,
  findSchemaChange,
  objectsOf,
  restoreSequences,
  type SchemaChange,
  type SchemaObject,
  suspendTriggers,
  triggersOn,
} from "./schema_change.ts";
import {
  hasRows,
  isSameName,
  openStates,
  refusal,
  type StatePaths,
  type States,
} from "./states.ts";
import type { Action, TableChange } from "./table_change.ts";
import { maintainIndexes, storesRows } from "./virtual_tables.ts";

const SHOWN_ROWS_MAX = 3;
const SHOWN_CONFLICTS_MAX = 10;

export interface UndoJob {
  readonly index: number;
  readonly states: StatePaths;
  /** The tables that the write may have changed. */
  readonly written: WrittenTables;
  /** Whether the write is itself an undo. */
  readonly isUndo: boolean;
  readonly later: LaterWrites;
  /** Empty for all. */
  readonly tables: readonly string[];
  /** The files to write: the script, and the rows that it leaves out. */
  readonly scriptPath: string;
  readonly skippedPath: string;
}

export interface TablePlan {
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
  /** The tables that the write has changed, and that the job does not name. */
  readonly leftOut: readonly string[];
  /** The triggers of the tables that have skipped rows. */
  readonly skippedTriggers: readonly string[];
}

/** @throws {OperatingError} `conflict` for a refusal. @throws {SqliteError} */
export function planUndo(library: Library, job: UndoJob): UndoPlan {
  using states = openStates(library, job.states);
  const { now } = states;
  const unknown = job.tables.find((name) =>
    !hasTable(states.before, name) && !hasTable(states.after, name)
  );
  if (unknown !== undefined) throw refusal(`--table names ${unknown}, which did not exist then`);
  const schema = findSchemaChange(states, {
    isUndo: job.isUndo,
    isChosen: (name) => isChosen(job, name),
  });
  const opening = CREATE_CHECKS + checkSchema(now) + createObjects(states, schema.created);
  now.exec(opening);
  for (const { sql } of objectsOf(now)) noteSql(job.later, sql);
  const changes: TableChange[] = [];
  const leftOut: string[] = [];
  for (const difference of differencesOf(states, job)) {
    const { change, obstacle } = difference;
    if (!isChosen(job, change.name)) leftOut.push(change.name);
    else if (obstacle !== undefined) throw refusal(obstacle);
    else {
      matchRows(states, difference, job);
      changes.push(change);
    }
  }
  const reversal = reverseAll(states, job, { changes, schema });
  const stages = changes.map((change) => stageStatements(now, change));
  writeTexts(job.scriptPath, [[`${undoComment(job.index)}\n`, DUMP_HEAD, opening], ...stages, [
    reversal,
    DUMP_END,
  ]]);
  writeTexts(
    job.skippedPath,
    changes.map((change) =>
      rowTexts(now, change, "skipped").map(({ sql, reason }) =>
        `-- ${sanitizeText(reason)}\n${sql}\n`
      )
    ),
  );
  const skipping = changes.filter(({ skipped }) => hasRows(now, `SELECT 1 FROM ${skipped}`));
  const skippedTriggers = triggersOn(now, skipping.map(({ name }) => name)).map(({ name }) => name);
  return {
    ...schema,
    leftOut,
    skippedTriggers,
    tables: changes.map((change) => tablePlanOf(now, change)),
  };
}

function isChosen({ tables }: UndoJob, table: string): boolean {
  return tables.length === 0 || tables.some((name) => isSameName(name, table));
}

function isWritten({ written }: UndoJob, table: string): boolean {
  return written === "schema" || written.includes(table.toLowerCase());
}

function tablesAmong(objects: readonly SchemaObject[]): readonly SchemaObject[] {
  return objects.filter((each) => each.type === "table" && storesRows(each));
}

function differencesOf(states: States, job: UndoJob): readonly Difference[] {
  const read = (state: Connection): ReadonlyMap<string, SchemaObject> =>
    new Map(tablesAmong(objectsOf(state)).map((table) => [table.name, table]));
  const [before, after, now] = [read(states.before), read(states.after), read(states.now)];
  const names = [...new Set([...before.keys(), ...after.keys()])];
  return names.filter((name) => isWritten(job, name)).flatMap((name, at) => {
    const versions = { before: before.get(name), after: after.get(name), now: now.get(name) };
    return findDifference(states, versions, at + 1) ?? [];
  });
}

/** @returns the part of the script that follows the stages. */
function reverseAll(
  states: States,
  job: UndoJob,
  { changes, schema: { created, dropped } }: {
    readonly changes: readonly TableChange[];
    readonly schema: SchemaChange;
  },
): string {
  const { now } = states;
  const names = [...new Set([...changes, ...tablesAmong(created)].map(({ name }) => name))];
  const steps = [
    suspendTriggers(now, names),
    ...maintainIndexes(states, {
      changes,
      created,
      isWritten: (name) => isWritten(job, name),
      isChosen: (name) => isChosen(job, name),
    }),
    { before: "", after: restoreSequences(states, names) },
  ];
  const emptied = tablesAmong(dropped);
  const rowsOf = ({ name }: SchemaObject): string => `SELECT 1 FROM main.${quoteName(name)}`;
  const onPassed = (): void => {
    const used = emptied.find((table) => hasRows(now, rowsOf(table)));
    if (used !== undefined) {
      throw refusal(`it created table ${used.name}, which later writes have used`);
    }
  };
  return dryRun(states, changes, { steps, onPassed }) +
    emptied.map((table) => check(`NOT EXISTS(${rowsOf(table)})`)).join("") + dropObjects(dropped);
}

function tablePlanOf(now: Connection, change: TableChange): TablePlan {
  const reasons = now.query(`SELECT reason, count(*) FROM ${change.skipped} GROUP BY 1`);
  return {
    name: change.name,
    counts: {
      insert: change.count("insert"),
      update: change.count("update"),
      delete: change.count("delete"),
    },
    reasons: new Map(reasons.map(([reason, count]) => [String(reason), Number(count)])),
    rows: [...rowTexts(now, change, "stage").take(SHOWN_ROWS_MAX)],
    conflicts: [...rowTexts(now, change, "skipped").take(SHOWN_CONFLICTS_MAX)],
  };
}

function writeTexts(path: string, parts: readonly Iterable<string>[]): void {
  const file = openSync(path, "w", 0o600);
  try {
    for (const part of parts) for (const text of part) writeFileSync(file, text);
  } finally {
    closeSync(file);
  }
}
