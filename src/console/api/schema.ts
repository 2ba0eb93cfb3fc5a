/** Reads the database's tables and views. */
import { messageOf } from "../../base/errors.ts";
import { quoteText } from "../sql/statements.ts";
import type { Column, Table } from "../sql/table_sql.ts";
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
  const [tables, columns] = await Promise.all([
    query(`SELECT t.name, t.type, t.wr ${TABLES} ORDER BY t.name COLLATE NOCASE`),
    query(`SELECT ${COLUMN}, t.name FROM (SELECT t.name ${TABLES} AND t.type = 'table') t,
      pragma_table_xinfo(t.name) c`),
  ]);
  const byTable = Map.groupBy(columns.rows, (row) => textOf(row.at(-1)));
  return await Promise.all(tables.rows.map(async (row) => {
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
