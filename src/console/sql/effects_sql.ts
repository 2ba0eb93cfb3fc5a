/** The query that counts the rows which a change reaches through foreign keys. It only reads. */
import { quoteName } from "../../base/quote_name.ts";
import { type Column, type ForeignKey, keysOf, type Table, whereSql } from "./table_sql.ts";
import type { Value } from "./values.ts";

/** Cascades are followed for this many rows. */
export const REACHED_ROWS_MAX = 100_000;

export interface RowChange {
  readonly table: Table;
  /** From `selectSql`. */
  readonly row: readonly Value[];
  /** The column that is edited; undefined if the row is deleted. */
  readonly column?: Column | undefined;
}

/** What happens to some rows of a table. */
export interface Effect {
  readonly table: string;
  /** A foreign key's action, "DELETE" for cascaded deletes, or "NONE" if foreign keys are off. */
  readonly action: string;
  /** Those of the foreign key; empty for "DELETE". */
  readonly columns: readonly string[];
}

interface Reference {
  readonly parent: Table;
  readonly child: Table;
  readonly key: ForeignKey;
  readonly action: string;
}

/** `sql` returns one row for each effect, with its number of rows. It is empty without effects. */
export function effectsSql(
  change: RowChange,
  schema: { readonly tables: readonly Table[]; readonly hasForeignKeys: boolean },
): { readonly effects: readonly Effect[]; readonly sql: string } {
  const { tables } = schema;
  const references = referencesFrom(change, schema);
  const cascades = references.filter(({ action }) => action === "DELETE");
  const others = references.filter(({ action }) => action !== "DELETE");
  const emptied = [...new Set(cascades.map(({ child }) => child))];
  // A row of `reached` is a table's number and a row's keys, so UNION ends cycles and counts once.
  const slots = Array.from(
    { length: Math.max(...tables.map((each) => keysOf(each).length)) },
    (_, at) => `k${at}`,
  );
  const numberOf = ({ name }: Table): number => tables.findIndex((each) => each.name === name);
  const identity = (table: Table): string => {
    const keys = keysOf(table).map((key) => `+c.${key} COLLATE BINARY`);
    return [numberOf(table), ...slots.map((_, at) => keys[at] ?? 0)].join(", ");
  };
  const childrenSql = ({ parent, child, key }: Reference): string => {
    const tests = [
      `r.t = ${numberOf(parent)}`,
      ...keysOf(parent).map((each, at) => `p.${each} = r.k${at}`),
      // The parent is on the left, because its collation applies.
      ...key.columns.map(({ from, to }) => `p.${quoteName(to)} = c.${quoteName(from)}`),
    ];
    return `FROM reached r CROSS JOIN main.${quoteName(parent.name)} p ` +
      `CROSS JOIN main.${quoteName(child.name)} c WHERE ${tests.join(" AND ")}`;
  };
  const { table, row } = change;
  const steps = [
    `SELECT ${identity(table)} FROM main.${quoteName(table.name)} c ${whereSql(table, row)}`,
    ...cascades.map((each) => `SELECT ${identity(each.child)} ${childrenSql(each)}`),
  ];
  const counts = [
    ...emptied.map((each) =>
      `SELECT max(0, count(*) - ${each.name === table.name ? 1 : 0}) FROM reached WHERE t = ${
        numberOf(each)
      }`
    ),
    ...others.map((each) =>
      `SELECT count(*) FROM (SELECT ${identity(each.child)} ${
        childrenSql(each)
      } EXCEPT SELECT * FROM reached)`
    ),
  ];
  return {
    effects: [
      ...emptied.map(({ name }) => ({ table: name, action: "DELETE", columns: [] })),
      ...others.map(({ child, action, key }) => (
        { table: child.name, action, columns: key.columns.map(({ from }) => from) }
      )),
    ],
    sql: counts.length === 0
      ? ""
      : `WITH RECURSIVE reached(t, ${slots.join(", ")}) AS MATERIALIZED ` +
        `(${steps.join(" UNION ")} LIMIT ${REACHED_ROWS_MAX + 1}) ` +
        `VALUES ${counts.map((each) => `((${each}))`).join(", ")}`,
  };
}

/** The foreign keys that point at the changed table, or at one that a delete cascades to. */
function referencesFrom(
  { table, column }: RowChange,
  { tables, hasForeignKeys }: Parameters<typeof effectsSql>[1],
): readonly Reference[] {
  const actionOf = ({ onDelete, onUpdate }: ForeignKey): string =>
    !hasForeignKeys ? "NONE" : column ? onUpdate : onDelete === "CASCADE" ? "DELETE" : onDelete;
  const references: Reference[] = [];
  // Iterating a map also visits the entries that are added meanwhile.
  const parents = new Map([[table.name, table]]);
  for (const parent of parents.values()) {
    for (const child of tables) {
      for (const key of child.foreignKeys.filter((each) => each.parent === parent.name)) {
        if (column && !key.columns.some(({ to }) => to === column.name)) continue;
        const action = actionOf(key);
        references.push({ parent, child, key, action });
        if (action === "DELETE") parents.set(child.name, child);
      }
    }
  }
  return references;
}
