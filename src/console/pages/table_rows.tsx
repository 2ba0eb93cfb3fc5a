/** The rows of one table, with paging, sorting and a filter. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { query } from "../api/connection.ts";
import { Grid, type Place } from "../parts/grid.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { counted, ErrorText } from "../parts/notices.tsx";
import {
  countSql,
  keysOf,
  PAGE_ROWS,
  type Selection,
  selectSql,
  type Table,
} from "../sql/table_sql.ts";
import { textOf } from "../sql/values.ts";
import { type Change, ChangeDialog } from "./row_change.tsx";

export function TableRows({ table, mayEdit }: {
  readonly table: Table;
  readonly mayEdit: boolean;
}): VNode {
  const [selection, setSelection] = useState<Selection>({ filter: "", sort: undefined, page: 0 });
  const [changeCount, setChangeCount] = useState(0);
  const [selected, setSelected] = useState<{ readonly of: unknown; readonly place: Place }>();
  const [change, setChange] = useState<Change>();
  const { filter, sort, page } = selection;
  const { value: loaded, error } = useLoaded(async () => {
    const { rows } = await query(selectSql(table, selection));
    return { columns: table.columns.map(({ name }) => name), rows, table };
  }, [table, selection, changeCount]);
  // A reload that finds the same rows must not clear the selected cell.
  const content = useMemo(() => JSON.stringify(loaded), [loaded]);
  const data = useMemo(() => loaded, [content]);
  const { value: total = 0 } = useLoaded(
    async () => Number(textOf((await query(countSql(table, filter))).rows[0]?.[0])),
    [table, filter, changeCount],
  );
  const isEditable = mayEdit && keysOf(table).length > 0;
  // A place in rows that have been replaced would name another row.
  const place = selected?.of === data ? selected?.place : undefined;
  const begin = (kind: "edit" | "delete", at: Place | undefined): void => {
    const row = at && data?.rows[at.row];
    const column = at && data?.table.columns[at.column];
    if (!isEditable || !at || !row || !column || !data) return;
    if (kind === "delete") setChange({ kind, table: data.table, row });
    else setChange({ kind, table: data.table, row, column, old: row[at.column] });
  };
  const onFilter = (event: Event & { readonly currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const text = String(new FormData(event.currentTarget).get("filter"));
    setSelection({ ...selection, filter: text, page: 0 });
  };
  const onSort = (column: number): void => {
    const isDescending = sort?.column === column && !sort.isDescending;
    setSelection({ ...selection, sort: { column, isDescending }, page: 0 });
  };
  const pageCount = Math.max(1, Math.ceil(total / PAGE_ROWS));
  const turn = (label: string, to: number): VNode => (
    <button
      type="button"
      disabled={to < 0 || to > page && to >= pageCount}
      onClick={() => setSelection({ ...selection, page: to })}
    >
      {label}
    </button>
  );
  return (
    <div class="card">
      <div class="bar">
        <form class="bar grow" onSubmit={onFilter}>
          <input name="filter" type="search" aria-label="Filter" placeholder="Text in any column" />
          <button type="submit">Filter</button>
        </form>
        {isEditable && (
          <>
            <button type="button" onClick={() => setChange({ kind: "add", table })}>Add row</button>
            <button type="button" disabled={!place} onClick={() => begin("edit", place)}>
              Edit cell
            </button>
            <button type="button" disabled={!place} onClick={() => begin("delete", place)}>
              Delete row
            </button>
          </>
        )}
      </div>
      <ErrorText text={error} />
      {data && (
        <Grid
          key={page}
          {...{ data, sort, onSort }}
          label="Rows"
          onSelect={(at) => setSelected({ of: data, place: at })}
          onOpen={(at) => begin("edit", at)}
        />
      )}
      <div class="bar">
        <span class="grow">{counted(total, "row")}, page {page + 1} of {pageCount}</span>
        {turn("Previous", page - 1)}
        {turn("Next", page + 1)}
      </div>
      {change && (
        <ChangeDialog
          change={change}
          onDone={() => setChangeCount(changeCount + 1)}
          onClose={() => setChange(undefined)}
        />
      )}
    </div>
  );
}
