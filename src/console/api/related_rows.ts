/** Counts the rows that a change reaches through foreign keys, level by level. It only reads. */
import { messageOf } from "../../base/errors/errors.ts";
import { quoteName } from "../../base/names/quote_name.ts";
import { type Column, type ForeignKey, keysOf, type Table } from "../sql/table_sql.ts";
import { literalOf, type Value } from "../sql/values.ts";
import { query } from "./connection.ts";

/** Counting stops at either limit. */
const ROWS_MAX = 50_000;
const COUNT_MS_MAX = 10_000;

export interface RowChange {
  readonly table: Table;
  /** From `selectSql`. */
  readonly row: readonly Value[];
  /** The column that is edited; undefined if the row is deleted. */
  readonly column?: Column | undefined;
}

export interface Schema {
  readonly tables: readonly Table[];
  readonly hasForeignKeys: boolean;
}

/** What happens to some rows of a table. */
export interface Effect {
  readonly table: string;
  /** A foreign key's action, "DELETE" for cascaded deletes, or "NONE" if foreign keys are off. */
  readonly action: string;
  /** Those of the foreign key; empty for "DELETE". */
  readonly columns: readonly string[];
  readonly count: number;
}

interface Reference {
  readonly parent: Table;
  readonly child: Table;
  readonly key: ForeignKey;
  readonly action: string;
  /** The rows found so far, as from `identityOf`. All cascades into a table share one set. */
  readonly rows: Set<string>;
}

/** @returns every effect that the schema allows. With a `stopReason`, the counts are lower bounds. */
export async function countRelatedRows(
  change: RowChange,
  schema: Schema,
): Promise<{ readonly effects: readonly Effect[]; readonly stopReason: string | undefined }> {
  const own = identityOf(change.row.slice(change.table.columns.length));
  const deleted = new Map([[change.table.name, new Set([own])]]);
  const references = referencesFrom(change, schema, deleted);
  const signal = AbortSignal.timeout(COUNT_MS_MAX);
  const stopReason = await findRows(references, [change.table.name, [own]], signal)
    .catch((error) => signal.aborted ? "it takes too long" : messageOf(error));
  const effects = [...deleted].map(([table, { size }]): Effect => (
    { table, action: "DELETE", columns: [], count: table === change.table.name ? size - 1 : size }
  )).filter(({ table }) => references.some(({ rows }) => rows === deleted.get(table)));
  for (const { child, key, action, rows } of references) {
    if (action === "DELETE") continue;
    const { size: count } = rows.difference(deleted.get(child.name) ?? new Set());
    effects.push({
      table: child.name,
      action,
      columns: key.columns.map(({ from }) => from),
      count,
    });
  }
  return { effects, stopReason };
}

/** The foreign keys that point at a table of `deleted`, to which this adds those that cascade. */
function referencesFrom(
  { column }: RowChange,
  { tables, hasForeignKeys }: Schema,
  deleted: Map<string, Set<string>>,
): readonly Reference[] {
  const actionOf = ({ onDelete, onUpdate }: ForeignKey): string =>
    !hasForeignKeys ? "NONE" : column ? onUpdate : onDelete === "CASCADE" ? "DELETE" : onDelete;
  const keys = tables.flatMap((child) => child.foreignKeys.map((key) => ({ child, key })))
    .filter(({ key }) => !column || key.columns.some(({ to }) => to === column.name));
  const references: Reference[] = [];
  // Iterating a map also visits the entries that are added meanwhile.
  for (const name of deleted.keys()) {
    const parent = tables.find((each) => each.name === name);
    if (parent === undefined) continue;
    for (const { child, key } of keys.filter(({ key }) => key.parent === name)) {
      const action = actionOf(key);
      const rows = (action === "DELETE" ? deleted.get(child.name) : undefined) ?? new Set<string>();
      if (action === "DELETE") deleted.set(child.name, rows);
      references.push({ parent, child, key, action, rows });
    }
  }
  return references;
}

/** Fills the references' rows. @returns why it has stopped early, if it has. @throws {Error} */
async function findRows(
  references: readonly Reference[],
  first: readonly [table: string, rows: readonly string[]],
  signal: AbortSignal,
): Promise<string | undefined> {
  const pending = [first];
  let leftCount = ROWS_MAX;
  for (const [table, parents] of pending) {
    for (const reference of references.filter(({ parent }) => parent.name === table)) {
      const { rows } = await query(`${childrenSql(reference, parents)} LIMIT ${leftCount}`, {
        signal,
      });
      // Following only new rows ends a cycle.
      const found = rows.map(identityOf).filter((each) => !reference.rows.has(each));
      for (const each of found) reference.rows.add(each);
      leftCount -= rows.length;
      if (leftCount === 0) return "there are too many";
      if (reference.action === "DELETE" && found.length > 0) {
        pending.push([reference.child.name, found]);
      }
    }
  }
  return undefined;
}

function childrenSql({ parent, child, key }: Reference, parents: readonly string[]): string {
  const keysIn = (alias: string, table: Table): string =>
    keysOf(table).map((each) => `${alias}.${each}`).join();
  // The parent is on the left, because its collation applies.
  const tests = key.columns.map(({ from, to }) => `p.${quoteName(to)} = c.${quoteName(from)}`);
  return `SELECT ${keysIn("c", child)} FROM ${quoteName(parent.name)} p
    JOIN ${quoteName(child.name)} c ON ${tests.join(" AND ")}
    WHERE (${keysIn("p", parent)}) IN (VALUES ${parents.join()})`;
}

/** A row's keys as an SQL row value. */
function identityOf(keys: readonly Value[]): string {
  return `(${keys.map((each) => literalOf(each)).join()})`;
}
