/** What the Tables page shows, as part of its URL: `#tables?table=t&page=2&where.city=Oslo`. */
import { equalsFilter, type Selection, type Table } from "../sql/table_sql.ts";
import { NULL, type Value } from "../sql/values.ts";

const COLUMN_FILTER = "where.";

export type Part = "rows" | "structure" | "import";

export interface TablesView extends Selection {
  /** Undefined for the first one. */
  readonly table: string | undefined;
  readonly part: Part;
}

/** Anything that is not understood gets its default. */
export function viewOf(search: string): TablesView {
  const parameters = new URLSearchParams(search);
  const [part, column, page] = ["part", "sort", "page"].map((name) =>
    parameters.get(name) ?? undefined
  );
  const filters = [...parameters].filter(([name, text]) =>
    name.startsWith(COLUMN_FILTER) && text !== ""
  );
  return {
    table: parameters.get("table") ?? undefined,
    part: part === "structure" || part === "import" ? part : "rows",
    filter: parameters.get("filter") ?? "",
    columnFilters: new Map(filters.map(([name, text]) => [name.slice(COLUMN_FILTER.length), text])),
    sort: column === undefined
      ? undefined
      : { column, isDescending: parameters.get("order") === "desc" },
    page: /^[1-9]\d{0,9}$/.test(page ?? "") ? Number(page) - 1 : 0,
  };
}

export function hashOf(
  { table, part, filter, columnFilters = new Map(), sort, page }: Partial<TablesView>,
): string {
  const parameters = new URLSearchParams(table === undefined ? {} : { table });
  if (part !== undefined && part !== "rows") parameters.set("part", part);
  if (filter) parameters.set("filter", filter);
  for (const [name, text] of columnFilters) {
    if (text !== "") parameters.set(COLUMN_FILTER + name, text);
  }
  if (sort !== undefined) parameters.set("sort", sort.column);
  if (sort?.isDescending) parameters.set("order", "desc");
  if (page) parameters.set("page", String(page + 1));
  return `#tables?${parameters}`;
}

export function show(view: Partial<TablesView>): void {
  location.hash = hashOf(view);
}

/** The link to the row that a cell refers to, if the cell is part of a foreign key without NULLs. */
export function parentHash(
  table: Table,
  row: readonly Value[],
  column: number,
): string | undefined {
  const valueOf = (name: string): Value =>
    row[table.columns.findIndex((each) => each.name === name)] ?? NULL;
  const key = table.foreignKeys.find(({ columns }) =>
    columns.some(({ from }) => from === table.columns[column]?.name) &&
    columns.every(({ from }) => valueOf(from).type !== "null")
  );
  return key && hashOf({
    table: key.parent,
    columnFilters: new Map(key.columns.map(({ from, to }) => [to, equalsFilter(valueOf(from))])),
  });
}
