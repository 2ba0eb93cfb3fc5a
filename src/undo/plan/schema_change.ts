/** The part of an undo that concerns the schema: dropped tables, triggers and AUTOINCREMENT. */
import { quoteName } from "../../base/quote_name.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { dumpSettings, terminated } from "../../state_machine/backup/sql_dump.ts";
import { textLiteral } from "../../state_machine/backup/sql_literal.ts";
import {
  allTables,
  hasTable,
  shadowsOf,
  type Table,
} from "../../state_machine/backup/table_schema.ts";
import { type Around, check } from "./reversal.ts";
import { isSameName, refusal, type States } from "./states.ts";

const USER_OBJECTS = "main.sqlite_schema WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\'";

export interface SchemaObject extends Table {
  readonly type: string;
  readonly table: string;
}

export interface SchemaChange {
  /** What the write has dropped, and is still missing. */
  readonly created: readonly SchemaObject[];
  /** What the write, itself an undo, has created. */
  readonly dropped: readonly SchemaObject[];
}

/** In the order of their creation, and without shadow tables. */
export function objectsOf(state: Connection): readonly SchemaObject[] {
  const shadows = new Set(allTables(state).flatMap((table) => shadowsOf(state, table)));
  return state.query(`SELECT type, name, tbl_name, sql FROM ${USER_OBJECTS} ORDER BY rowid`)
    .map((row) => row.map(String))
    .map(([type = "", name = "", table = "", sql = ""]) => ({ type, name, table, sql }))
    .filter(({ table }) => !shadows.has(table));
}

/** @throws {OperatingError} a refusal, for any change but that of DROP TABLE or of an undo. */
export function findSchemaChange(
  states: States,
  { isUndo, isChosen }: { readonly isUndo: boolean; readonly isChosen: (table: string) => boolean },
): SchemaChange {
  const [before, after, now] = [
    objectsOf(states.before),
    objectsOf(states.after),
    objectsOf(states.now),
  ];
  const [gone, added] = [without(before, after), without(after, before)];
  const isOfDropped = ({ table }: SchemaObject): boolean =>
    gone.some(({ type, name }) => type === "table" && isSameName(name, table));
  const other = isUndo ? undefined : added[0] ?? gone.find((each) => !isOfDropped(each));
  if (other !== undefined) throw refusal(`it changed the schema (${other.type} ${other.name})`);
  for (const pragma of ["PRAGMA user_version", "PRAGMA application_id"]) {
    if (`${states.before.query(pragma)}` !== `${states.after.query(pragma)}`) {
      throw refusal(`it changed the schema (${pragma})`);
    }
  }
  const created = without(gone, now).filter(({ table }) => isChosen(table));
  // Triggers have names of their own.
  const isPresent = ({ type, name }: SchemaObject): boolean =>
    now.some((each) =>
      isSameName(each.name, name) && (each.type === "trigger") === (type === "trigger")
    );
  const taken = created.find(isPresent);
  if (taken !== undefined) throw refusal(`the name of ${taken.type} ${taken.name} is in use again`);
  const dropped = added.filter((each) => isChosen(each.table) && isPresent(each));
  return { created, dropped };
}

function without(
  all: readonly SchemaObject[],
  others: readonly SchemaObject[],
): readonly SchemaObject[] {
  const known = new Set(others.map(({ sql }) => terminated(sql)));
  return all.filter(({ sql }) => !known.has(terminated(sql)));
}

/** A later trigger or foreign key would be unknown to the script. */
export function checkSchema(now: Connection): string {
  const hash = `SELECT hex(sha256(group_concat(sql, ';' ORDER BY sql))) FROM ${USER_OBJECTS}`;
  return check(`(${hash}) = '${now.query(hash)[0]?.[0]}'`);
}

export function createObjects({ before }: States, objects: readonly SchemaObject[]): string {
  return objects.flatMap((each) => [terminated(each.sql), ...dumpSettings(before, each)]).join("");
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

/** What the triggers did is part of the difference. They come back in their order, in which they fire. */
export function suspendTriggers(now: Connection, tables: readonly string[]): Around {
  const triggers = triggersOn(now, tables);
  return {
    before: dropObjects(triggers),
    after: triggers.map(({ sql }) => terminated(sql)).join(""),
  };
}

/** Raises the counters that the write has reset. None is lowered, so no id is given out twice. */
export function restoreSequences({ before, now }: States, tables: readonly string[]): string {
  const read = (state: Connection, table: string): bigint => {
    if (!hasTable(state, "sqlite_sequence")) return 0n;
    const sql = "SELECT CAST(seq AS INTEGER) FROM main.sqlite_sequence WHERE name = ?";
    return BigInt(String(state.query(sql, table)[0]?.[0] ?? 0));
  };
  return tables.filter((table) => read(before, table) > read(now, table)).map((table) => {
    const [name, last] = [textLiteral(table), read(before, table)];
    return `DELETE FROM main.sqlite_sequence WHERE name = ${name} AND seq < ${last};\n` +
      `INSERT INTO main.sqlite_sequence SELECT ${name}, ${last} WHERE ${name} NOT IN (SELECT name FROM main.sqlite_sequence);\n`;
  }).join("");
}
