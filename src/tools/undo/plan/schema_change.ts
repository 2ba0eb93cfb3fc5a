/** The part of an undo that concerns the schema: dropped tables, triggers and AUTOINCREMENT. */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { sqlFailureOf } from "../../../sqlite/errors.ts";
import { dumpSettings, terminated } from "../../../state_machine/jobs/backup/sql_dump.ts";
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import { columnsOf, hasTable, HIDDEN } from "../../../state_machine/shared/schema/table_schema.ts";
import {
  objectsOf,
  type SchemaObject,
  USER_OBJECTS,
} from "../../../state_machine/shared/schema/schema_objects.ts";
import type { ChangedObject } from "../lineage/schema_history.ts";
import { refusal } from "../undone_writes.ts";
import type { PlanContext } from "./plan_context.ts";
import { type Around, check } from "./reversal.ts";
import type { States } from "./states.ts";
import type { TableChange } from "./table_change.ts";

export interface SchemaChange {
  /** The tables that bad writes have dropped and that are still missing, with their indexes and triggers. */
  readonly created: readonly SchemaObject[];
  /** What a bad write, itself an undo, has created. */
  readonly dropped: readonly SchemaObject[];
  /** The other changes of the bad writes, which stay. */
  readonly kept: readonly (SchemaObject & { readonly change: "created" | "dropped" | "changed" })[];
}

/** @throws {OperatingError} a refusal. */
export function findSchemaChange({ states, lineage, isChosen }: PlanContext): SchemaChange {
  const { history, writes } = lineage;
  const [removed, added, now] = [
    [...history.removed.values()],
    [...history.added.values()],
    objectsOf(states.now),
  ];
  const lost = lineage.lostTables.filter(isChosen);
  const tables = lost.map(({ last }) => last.version.object);
  const taken = tables.find((table, at) => isAmong(table, [...now, ...tables.slice(0, at)]));
  if (taken !== undefined) throw refusal(`the name of table ${taken.name} is in use again`);
  const returns = (object: ChangedObject): boolean => {
    const table = lineage.table(object.table);
    if (
      table === undefined || !isChosen(table) || object.type === "table" || isAmong(object, now)
    ) return false;
    // An application may have created the same table again, without its indexes and triggers.
    const isEmptyCopy = table.rebuilds.size === 0 &&
      history.removed.has(table.last.version.object.sql);
    return lost.includes(table) || isEmptyCopy || writes.undos.has(object.write);
  };
  const created = [...tables, ...removed.filter(returns)];
  const dropped = added.filter((object) => {
    const table = lineage.table(object.table);
    return writes.undos.has(object.write) && table && isChosen(table) && isAmong(object, now) &&
      !isAmong(object, removed);
  });
  const kept = [
    ...added.filter((each) => !dropped.includes(each))
      .map((
        each,
      ) => ({ ...each, change: isAmong(each, removed) ? "changed" : "created" } as const)),
    ...removed.filter((each) => ![added, created, now].some((others) => isAmong(each, others)))
      .map((each) => ({ ...each, change: "dropped" } as const)),
  ];
  return { created, dropped, kept };
}

/** Triggers have names of their own. */
function isAmong({ type, name }: SchemaObject, objects: readonly SchemaObject[]): boolean {
  return objects.some((each) =>
    isSameName(each.name, name) && (each.type === "trigger") === (type === "trigger")
  );
}

/** A trigger that names a table which is gone or renamed would fail every write. @throws {OperatingError} a refusal. */
export function assertTriggersCompile(now: Connection, created: readonly SchemaObject[]): void {
  for (
    const name of new Set(created.flatMap(({ type, table }) => type === "trigger" ? [table] : []))
  ) {
    const table = `main.${quoteName(name)}`;
    const columns = columnsOf(now, name).filter(({ hidden }) => hidden === HIDDEN.no).map((each) =>
      quoteName(each.name)
    );
    for (
      const sql of [
        `INSERT INTO ${table} DEFAULT VALUES`,
        `UPDATE ${table} SET (${columns}) = (${columns})`,
        `DELETE FROM ${table}`,
      ]
    ) {
      const failure = sqlFailureOf(() => now.prepare(sql).finalize());
      if (failure !== undefined) {
        throw refusal(`a trigger of table ${name} no longer works (${failure.message})`);
      }
    }
  }
}

/** What such a trigger keeps elsewhere lacks the undone rows. */
export function noteNewTriggers(
  { states, notes }: PlanContext,
  changes: readonly TableChange[],
): void {
  const before = objectsOf(states.before);
  for (const trigger of triggersOn(states.now, changes.map(({ name }) => name))) {
    if (isAmong(trigger, before)) continue;
    notes.add(
      `Warning: the newer trigger ${trigger.name} does not fire for the rows of ${trigger.table}.`,
    );
  }
}

/** A later trigger or foreign key would be unknown to the script. */
export function checkSchema(now: Connection): string {
  const hash = `SELECT hex(sha256(group_concat(sql, ';' ORDER BY sql))) FROM ${USER_OBJECTS}`;
  return check(`(${hash}) = '${now.query(hash)[0]?.[0]}'`);
}

export function createObjects({ before }: States, objects: readonly SchemaObject[]): string {
  return objects.map((each) =>
    terminated(each.sql) + (hasTable(before, each.name) ? dumpSettings(before, each) : "")
  ).join("");
}

export function dropObjects(objects: readonly SchemaObject[]): string {
  return objects.map(({ type, name }) => `DROP ${type.toUpperCase()} main.${quoteName(name)};\n`)
    .reverse().join("");
}

export function triggersOn(now: Connection, tables: readonly string[]): SchemaObject[] {
  return objectsOf(now).filter(({ type, table }) =>
    type === "trigger" && tables.some((name) => isSameName(name, table))
  );
}

/** What the triggers did is undone like any change. They come back in their order, in which they fire. */
export function suspendTriggers(
  now: Connection,
  tables: readonly string[],
  firing: readonly SchemaObject[],
): Around {
  const triggers = triggersOn(now, tables);
  return {
    before: dropObjects(triggers.filter((each) => !isAmong(each, firing))),
    after: dropObjects(firing) + triggers.map(({ sql }) => terminated(sql)).join(""),
  };
}

/** Raises the counters that the write has reset. None is lowered, so no id is given out twice. */
export function restoreSequences(
  { states: { before, now }, lineage }: PlanContext,
  tables: readonly string[],
): string {
  const read = (state: Connection, table: string): bigint => {
    if (!hasTable(state, "sqlite_sequence")) return 0n;
    const sql = "SELECT CAST(seq AS INTEGER) FROM main.sqlite_sequence WHERE name = ?";
    return BigInt(String(state.query(sql, table)[0]?.[0] ?? 0));
  };
  const earlier = (table: string): bigint => read(before, lineage.earlierName(table));
  return tables.filter((table) => earlier(table) > read(now, table)).map((table) => {
    const [name, last] = [textLiteral(table), earlier(table)];
    return `DELETE FROM main.sqlite_sequence WHERE name = ${name} AND seq < ${last};\n` +
      `INSERT INTO main.sqlite_sequence SELECT ${name}, ${last} WHERE ${name} NOT IN (SELECT name FROM main.sqlite_sequence);\n`;
  }).join("");
}
