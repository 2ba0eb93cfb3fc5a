/**
 * An undo runs without foreign keys, so that no cascade fires again, and checks them itself. It looks
 * only at the rows that it changes: `PRAGMA foreign_key_check` would read whole tables while other
 * writes wait. A row that had no parent before the write needs none after the undo.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import {
  allTables,
  columnsOf,
  hasTable,
  type Table,
} from "../../../state_machine/shared/schema/table_schema.ts";
import { shapeOf, uniqueKeys } from "../../../state_machine/shared/schema/table_shape.ts";
import type { Lineage } from "../lineage/lineage.ts";
import type { PlanContext } from "./plan_context.ts";
import { BEFORE } from "./states.ts";
import { allOf, collate, findChange, type TableChange } from "./table_change.ts";

export interface ForeignKey {
  readonly child: string;
  readonly parent: string;
  readonly parts: readonly {
    readonly from: string;
    readonly to: string;
    readonly collation: string | undefined;
  }[];
  /** Set if only the child's values point to this parent (guessed_keys.ts). */
  readonly isGuessed?: boolean;
}

/** One side of a foreign key that the undo of a table may violate. */
export interface KeyCheck {
  readonly change: TableChange;
  /** SQL that must run before any row changes. */
  readonly before: string;
  /** A query for the rows that have no parent afterward. */
  readonly orphans: string;
  /** A query for the ids of the staged rows that cause new ones. */
  readonly causes: string;
  readonly reason: string;
}

export function keyChecks(
  context: PlanContext,
  changes: readonly TableChange[],
): readonly KeyCheck[] {
  const checks: KeyCheck[] = [];
  for (const key of foreignKeysIn(context.states.now)) {
    const [child, parent] = [findChange(changes, key.child), findChange(changes, key.parent)];
    if (child && (child.has("insert") || key.parts.some(({ from }) => mayUpdate(child, from)))) {
      checks.push(childCheck(context, key, child));
    }
    if (parent && (parent.has("delete") || key.parts.some(({ to }) => mayUpdate(parent, to)))) {
      checks.push(parentCheck(context, key, { parent, number: checks.length }));
    }
  }
  return checks;
}

export function foreignKeysIn(state: Connection): readonly ForeignKey[] {
  const tables = allTables(state);
  return tables.flatMap(({ name }) => foreignKeysOf(state, name, tables));
}

/** The key with the names that its tables and columns had before the bad writes. */
export function earlierKey(lineage: Lineage, { child, parent, parts }: ForeignKey): ForeignKey {
  return {
    child: lineage.earlierName(child),
    parent: lineage.earlierName(parent) || parent,
    parts: parts.map((part) => (
      {
        ...part,
        from: lineage.earlierName(child, part.from),
        to: lineage.earlierName(parent, part.to) || part.to,
      }
    )),
  };
}

export function foreignKeysOf(
  now: Connection,
  child: string,
  tables: readonly Table[] = allTables(now),
): readonly ForeignKey[] {
  const rows = now.query(`PRAGMA main.foreign_key_list(${quoteName(child)})`);
  return [...Map.groupBy(rows, ([id]) => id).values()].map((columns) => {
    const parent = String(columns[0]?.[2]);
    const table = tables.find(({ name }) => isSameName(name, parent));
    const primary = table === undefined ? [] : shapeOf(now, table).key;
    const unique = [...primary, ...uniqueKeys(now, parent).flatMap((key) => key.parts)];
    const parts = columns.map(([, , , from, named], at) => {
      const to = String(named ?? primary[at]?.name ?? "");
      const collation = unique.find(({ name }) => isSameName(name, to))?.collation;
      return { from: String(from), to, collation };
    });
    return { child, parent, parts };
  }).filter((key) => !hasTable(now, key.parent) || hasSide(now, key, "parent"));
}

/** SQLite accepts a key whose parent table or columns do not exist. */
export function hasSide(state: Connection, key: ForeignKey, side: "parent" | "child"): boolean {
  return key.parts.every(({ from, to }) =>
    hasColumn(state, key[side], side === "child" ? from : to)
  );
}

export function hasColumn(state: Connection, table: string, column: string): boolean {
  return columnsOf(state, table).some(({ name }) => isSameName(name, column));
}

/** A generated column may follow any other. */
function mayUpdate({ fields, updated }: TableChange, column: string): boolean {
  const field = fields.find(({ name }) => isSameName(name, column));
  return field === undefined ? updated.length > 0 : updated.includes(field);
}

function childCheck(context: PlanContext, key: ForeignKey, child: TableChange): KeyCheck {
  const rows = child.rows("old");
  const orphans = `SELECT ${valuesOf(key)} FROM ${rows} WHERE ${
    isOrphan(key, context.states.now, "main")
  }`;
  return {
    change: child,
    before: "",
    orphans,
    causes: `SELECT s.id FROM ${rows} WHERE (${childColumns(key)}) IN (${
      newOrphans(context, key, orphans)
    })`,
    reason: `its parent in ${key.parent} is gone`,
  };
}

function parentCheck(
  context: PlanContext,
  key: ForeignKey,
  { parent, number }: { readonly parent: TableChange; readonly number: number },
): KeyCheck {
  const keys = `dust_undo_keys_${number}`;
  const values = key.parts.map(({ to }, at) => `t.${quoteName(to)} AS v${at}`);
  const names = key.parts.map((part, at) => `v${at}${collate(part)}`);
  const orphans = `SELECT ${valuesOf(key)} FROM main.${quoteName(key.child)} t ` +
    `WHERE (${childColumns(key)}) IN (SELECT ${names} FROM ${keys}) AND ${
      isOrphan(key, context.states.now, "main")
    }`;
  return {
    change: parent,
    before: `CREATE TEMP TABLE ${keys} AS SELECT s.id AS id, ${values} FROM ${
      parent.rows("new")
    };\n`,
    orphans,
    causes: `SELECT id FROM ${keys} WHERE (${names}) IN (${newOrphans(context, key, orphans)})`,
    reason: `a row of ${key.child} refers to it`,
  };
}

function childColumns({ parts }: ForeignKey): readonly string[] {
  return parts.map(({ from }) => `t.${quoteName(from)}`);
}

function valuesOf(key: ForeignKey): string {
  return childColumns(key).map((column, at) => `${column} AS v${at}`).join();
}

/** As in SQLite, the comparison has the parent's affinity and collation. */
function isOrphan(key: ForeignKey, state: Connection, schema: string): string {
  const isSet = allOf(childColumns(key).map((column) => `${column} IS NOT NULL`));
  if (!hasSide(state, key, "parent")) return isSet;
  const isParent = allOf(
    key.parts.map(({ from, to }) => `p.${quoteName(to)} = +t.${quoteName(from)}`),
  );
  return `${isSet} AND NOT EXISTS(SELECT 1 FROM ${schema}.${
    quoteName(key.parent)
  } p WHERE ${isParent})`;
}

/** The values that more of the `orphans` have than before the write. */
function newOrphans(
  { states: { before }, lineage }: PlanContext,
  current: ForeignKey,
  orphans: string,
): string {
  const key = earlierKey(lineage, current);
  if (!hasSide(before, key, "child")) return orphans;
  const names = key.parts.map((_, at) => `v${at}`);
  return `SELECT ${names} FROM (SELECT *, 1 AS weight FROM (${orphans}) UNION ALL
    SELECT ${valuesOf(key)}, -1 FROM ${BEFORE}.${quoteName(key.child)} t WHERE ${
      isOrphan(key, before, BEFORE)
    })
    GROUP BY ${names} HAVING sum(weight) > 0`;
}
