/** The columns through which an undo reads and writes a table, and those that identify a row. */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { rowidName } from "./rowid_name.ts";
import {
  type Column,
  columnsOf,
  declaredColumns,
  FULL_TEXT,
  HIDDEN,
  moduleOf,
  type Table,
} from "./table_schema.ts";

export interface KeyPart {
  readonly name: string;
  readonly collation: string;
}

export interface Shape {
  /** Without generated columns. */
  readonly columns: readonly Pick<Column, "name" | "type" | "initial" | "isRequired">[];
  /** The names of all columns, as `SELECT *` gives them. */
  readonly shown: readonly string[];
  /** Empty if the table has no primary key. */
  readonly key: readonly KeyPart[];
  /** A name for the rowid, if the table has one that is none of its columns. */
  readonly rowid: string | undefined;
}

export function shapeOf(connection: Connection, table: Table): Shape {
  const all = columnsOf(connection, table.name);
  const names = all.map(({ name }) => name);
  const module = moduleOf(table);
  if (module !== undefined) {
    const declared = FULL_TEXT.test(module) ? declaredColumns(connection, table.name) : names;
    const own = module.startsWith("rtree") ? declared : ["rowid", ...declared];
    return { ...virtualShape(own), shown: declared };
  }
  const columns = all.filter(({ hidden }) => hidden === HIDDEN.no);
  const key = uniqueKeys(connection, table.name).find(({ isPrimary }) => isPrimary)?.parts;
  const alias = key === undefined ? all.find(({ isKey }) => isKey) : undefined;
  if (alias !== undefined) {
    return { columns, shown: names, key: [binary(alias.name)], rowid: undefined };
  }
  return { columns, shown: names, key: key ?? [], rowid: rowidName(connection, table.name, names) };
}

/** The first column is the key. */
function virtualShape(names: readonly string[]): Omit<Shape, "shown"> {
  const columns = names.map((name) => ({ name, type: "", initial: "NULL", isRequired: false }));
  return { columns, key: names.slice(0, 1).map(binary), rowid: undefined };
}

function binary(name: string): KeyPart {
  return { name, collation: "BINARY" };
}

/** The unique indexes that cover all rows, the oldest first. */
export function uniqueKeys(
  connection: Connection,
  table: string,
): readonly { readonly isPrimary: boolean; readonly parts: readonly KeyPart[] }[] {
  return connection.query(`PRAGMA main.index_list(${quoteName(table)})`).reverse()
    .filter(([, , isUnique, , isPartial]) => isUnique === 1 && isPartial === 0)
    .map(([, index, , origin]) => ({
      isPrimary: origin === "pk",
      parts: connection.query(`PRAGMA main.index_xinfo(${quoteName(String(index))})`)
        .filter(([, , , , , isKey]) => isKey === 1)
        .map(([, , name, , collation]) => ({ name: String(name), collation: String(collation) })),
    }));
}
