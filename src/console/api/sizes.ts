/** The space that the database and its tables take. */
import { textOf } from "../sql/values.ts";
import { query } from "./connection.ts";

export async function readDatabaseSize(): Promise<
  { readonly bytes: number; readonly freeBytes: number }
> {
  const { rows: [row] } = await query(
    `SELECT page_count * page_size, freelist_count * page_size
      FROM pragma_page_count, pragma_freelist_count, pragma_page_size`,
  );
  return { bytes: Number(textOf(row?.[0])), freeBytes: Number(textOf(row?.[1])) };
}

/** Bytes by table, with its indexes. This reads the whole database. */
export async function readTableSizes(): Promise<ReadonlyMap<string, number>> {
  const { rows } = await query(
    `SELECT t.name, t.type, sum(d.pgsize) FROM dbstat('main', 1) d
      CROSS JOIN sqlite_schema s ON s.name = d.name AND s.type IN ('table', 'index')
      CROSS JOIN pragma_table_list(s.tbl_name) t GROUP BY 1`,
  );
  const sizes = new Map<string, number>();
  for (const [name = "", kind, bytes] of rows.map((row) => row.map((each) => textOf(each)))) {
    // A virtual table keeps its data in shadow tables, whose names add a suffix to its own.
    const owner = kind === "shadow" ? name.slice(0, name.lastIndexOf("_")) : name;
    sizes.set(owner, (sizes.get(owner) ?? 0) + Number(bytes));
  }
  return sizes;
}
