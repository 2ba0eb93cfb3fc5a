/** The users' objects in a schema, and the difference between two schemas. */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { unlessSqlFails } from "../../../sqlite/errors.ts";
import {
  contentOption,
  FULL_TEXT,
  moduleOf,
  shadowsOf,
  SPATIAL,
  type Table,
} from "./table_schema.ts";
import { type Shape, shapeOf } from "./table_shape.ts";

export const USER_OBJECTS = "main.sqlite_schema WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\'";

export interface SchemaObject extends Table {
  /** As in `sqlite_schema`, or "PRAGMA". */
  readonly type: string;
  readonly table: string;
}

export interface DescribedObject extends SchemaObject {
  /** Set for a table whose rows can be read back. */
  readonly shape: Shape | undefined;
  readonly shadows: readonly string[];
}

/** The JSON of the notes `start` and `schema`. An altered object is in both lists. */
export interface SchemaNote {
  readonly isAlter: boolean;
  readonly removed: readonly SchemaObject[];
  readonly added: readonly DescribedObject[];
}

/** The header fields in which migration tools record their progress. */
export const VERSION_PRAGMAS: readonly string[] = ["user_version", "application_id"];

/** In the order of their creation, and without shadow tables. */
export function objectsOf(state: Connection): readonly SchemaObject[] {
  const all = state.query(`SELECT type, name, tbl_name, sql FROM ${USER_OBJECTS} ORDER BY rowid`)
    .map((row) => row.map(String))
    .map(([type = "", name = "", table = "", sql = ""]) => ({ type, name, table, sql }));
  const shadows = new Set(all.flatMap((each) => shadowsOf(state, each)));
  const versions = VERSION_PRAGMAS.map((name) => (
    { type: "PRAGMA", name, table: "", sql: `PRAGMA ${name}=${state.query(`PRAGMA main.${name}`)}` }
  ));
  return [...all.filter(({ table }) => !shadows.has(table)), ...versions];
}

/** What has changed in `state` since it had the objects `before`. */
export function schemaNote(state: Connection, before: readonly SchemaObject[]): SchemaNote {
  const after = objectsOf(state);
  const added = objectsWithout(after, before).map((each) => describeObject(state, each));
  return { isAlter: false, removed: objectsWithout(before, after), added };
}

export function objectsWithout(
  all: readonly SchemaObject[],
  others: readonly SchemaObject[],
): readonly SchemaObject[] {
  const known = new Set(others.map(({ sql }) => sql.trimEnd()));
  return all.filter(({ sql }) => !known.has(sql.trimEnd()));
}

export function describeObject(state: Connection, object: SchemaObject): DescribedObject {
  const shadows = shadowsOf(state, object);
  const hasRows = object.type === "table" && storesRows(object);
  // A full-text table of a loaded file may need its application's tokenizer.
  const shape = hasRows ? unlessSqlFails(() => shapeOf(state, object)) : undefined;
  return { ...object, shadows, shape };
}

export function storesRows(table: Table): boolean {
  const module = moduleOf(table);
  return module === undefined || SPATIAL.test(module) ||
    FULL_TEXT.test(module) && contentOption(table) === undefined;
}

/** The expressions that give the row `t` as a change file has it. */
export function recordedColumns({ rowid, columns }: Shape): readonly string[] {
  return [rowid ? `t.${rowid}` : "NULL", ...columns.map(({ name }) => `t.${quoteName(name)}`)];
}

/** The names under which a change file has a table's rows. A full-text table stores them in a shadow table. */
export function namesWithRows(
  { name, shadows }: Pick<DescribedObject, "name" | "shadows">,
): readonly string[] {
  return [name, ...shadows.filter((each) => each === `${name}_content`)];
}
