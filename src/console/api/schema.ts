/** Reads the database's tables and views. */
import { quoteText } from "../../base/formats/sql_literals.ts";
import { isSameName } from "../../base/names/same_name.ts";
import { messageOf } from "../../base/errors/errors.ts";
import type { Column, ForeignKey, Table } from "../sql/table_sql.ts";
import { textOf, type Value } from "../sql/values.ts";
import { query } from "./connection.ts";

const TABLES = `FROM pragma_table_list t
  WHERE t.schema = 'main' AND t.type <> 'shadow' AND t.name NOT LIKE 'sqlite\\_%' ESCAPE '\\'`;
const COLUMN = 'c.name, c.type, c."notnull", c.dflt_value, c.pk, c.hidden';

export interface SchemaEntry extends Table {
  /** Why its columns are unknown, as in a view of a dropped table. */
  readonly error?: string;
}

export async function readSchema(): Promise<readonly SchemaEntry[]> {
  const [tables, columns, keys] = await Promise.all([
    query(`SELECT t.name, t.type, t.wr ${TABLES} ORDER BY t.name COLLATE NOCASE`),
    query(`SELECT ${COLUMN}, t.name FROM (SELECT t.name ${TABLES} AND t.type = 'table') t,
      pragma_table_xinfo(t.name) c`),
    query(`SELECT t.name, k.id, k."table", k."from", k."to", k.on_update, k.on_delete
      FROM (SELECT t.name ${TABLES} AND t.type = 'table') t, pragma_foreign_key_list(t.name) k`),
  ]);
  const byTable = Map.groupBy(columns.rows, (row) => textOf(row.at(-1)));
  const entries = await Promise.all(tables.rows.map(async (row) => {
    const [name = "", kind, withoutRowid] = row.map((value) => textOf(value));
    const table = { name, kind: kind as Table["kind"], hasRowid: withoutRowid === "0" };
    try {
      // Views and virtual tables are read one by one, because each may fail.
      const rows = byTable.get(name) ??
        (await query(`SELECT ${COLUMN} FROM pragma_table_xinfo(${quoteText(name)}) c`)).rows;
      return { ...table, columns: rows.flatMap(columnOf) };
    } catch (error) {
      return { ...table, columns: [], error: messageOf(error) };
    }
  }));
  const keysByTable = Map.groupBy(keys.rows, ([name]) => textOf(name));
  return entries.map((table) => {
    const byKey = Map.groupBy(keysByTable.get(table.name) ?? [], ([, id]) => textOf(id));
    return {
      ...table,
      foreignKeys: [...byKey.values()].flatMap((rows) => foreignKeyOf(rows, entries)),
    };
  });
}

/** `rows` has one row for each column of the key. Empty if the parent or a column is missing. */
function foreignKeyOf(
  rows: readonly (readonly Value[])[],
  tables: readonly Pick<Table, "name" | "columns">[],
): ForeignKey[] {
  const [, , parentName, , , onUpdate, onDelete] = rows[0] ?? [];
  const parent = tables.find(({ name }) => isSameName(name, textOf(parentName)));
  const columns = rows.flatMap(([, , , from, to], at) => {
    // A key that names no columns refers to the primary key.
    const target = parent?.columns.find(({ name, keyPlace }) =>
      to?.type === "text" ? isSameName(name, to.value) : keyPlace === at + 1
    );
    return target === undefined ? [] : [{ from: textOf(from), to: target.name }];
  });
  if (parent === undefined || columns.length < rows.length) return [];
  return [{ parent: parent.name, columns, onUpdate: textOf(onUpdate), onDelete: textOf(onDelete) }];
}

/** Empty for a hidden column of a virtual table. */
function columnOf([name, type, notNull, initial, key, hidden]: readonly Value[]): Column[] {
  if (textOf(hidden) === "1") return [];
  return [{
    name: textOf(name),
    type: textOf(type),
    isRequired: textOf(notNull) === "1",
    defaultValue: initial?.type === "text" ? initial.value : undefined,
    keyPlace: Number(textOf(key)),
    isGenerated: textOf(hidden) !== "0",
  }];
}
