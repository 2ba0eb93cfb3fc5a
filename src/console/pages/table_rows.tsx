/** The rows of one table, with paging, sorting, filters, links and a preview of the selected cell. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { UNCOUNTED } from "../../base/sql_text/shape.ts";
import { query, readOnlyQuery } from "../api/connection.ts";
import { ExportButtons } from "../parts/export_buttons.tsx";
import { FilterInput } from "../parts/filter_input.tsx";
import { Grid, type Place } from "../parts/grid.tsx";
import { useLoaded, useSettled } from "../parts/hooks.ts";
import { counted, ErrorText } from "../parts/notices.tsx";
import { useJob } from "../parts/progress.tsx";
import { needsPreview, ValueView } from "../parts/value_view.tsx";
import {
  cellSql,
  type Column,
  countSql,
  exportSql,
  isCut,
  keysOf,
  PAGE_ROWS,
  selectSql,
  type Table,
} from "../sql/table_sql.ts";
import { NULL, textOf, type Value } from "../sql/values.ts";
import { type Change, ChangeDialog } from "./row_change.tsx";
import { hashOf, parentHash, show, type TablesView } from "./tables_url.ts";

/** The preview moves the grid, so it must not appear between the clicks of a double click. */
const PREVIEW_DELAY_MS = 350;
const FILTER_HELP = "Text to find, or a comparison: =Oslo, !=0, >=10, =NULL";

interface Cell {
  readonly table: Table;
  readonly row: readonly Value[];
  readonly column: Column;
  readonly value: Value;
}

export function TableRows({ table, view, mayEdit, onRefresh }: {
  readonly table: Table;
  readonly view: TablesView;
  readonly mayEdit: boolean;
  /** Has the schema read again. */
  readonly onRefresh: () => void;
}): VNode {
  const [changeCount, setChangeCount] = useState(0);
  const [selected, setSelected] = useState<
    { readonly of: unknown; readonly cell: Cell; readonly isOpen: boolean }
  >();
  const [change, setChange] = useState<Change>();
  const [editError, setEditError] = useState<string>();
  const exporting = useJob();
  const readAgain = (): void => setChangeCount((count) => count + 1);
  const { filter, columnFilters, sort, page } = view;
  const [rowsSql, totalSql] = [selectSql(table, view), countSql(table, view)];
  const { value: loaded, error } = useLoaded(async () => {
    const { rows } = await query(rowsSql);
    return { columns: table.columns.map(({ name }) => name), rows, table };
  }, [table, rowsSql, changeCount]);
  // A reload that finds the same rows must not clear the selected cell.
  const content = useMemo(() => JSON.stringify(loaded), [loaded]);
  const data = useMemo(() => loaded, [content]);
  const { value: total = 0 } = useLoaded(
    async () => Number(textOf((await query(totalSql)).rows[0]?.[0])),
    [table, totalSql, changeCount],
  );
  const isEditable = mayEdit && keysOf(table).length > 0;
  // A cell of rows that have been replaced is no longer on the screen.
  const cell = selected?.of === data ? selected?.cell : undefined;
  const previewed = useSettled(selected?.isOpen ? cell : undefined, PREVIEW_DELAY_MS);
  const cellAt = (place: Place): Cell | undefined => {
    const [row, column] = [data?.rows[place.row], data?.table.columns[place.column]];
    return data && row && column &&
      { table: data.table, row, column, value: row[place.column] ?? NULL };
  };
  const onSelect = (place: Place): void => {
    const next = cellAt(place);
    setSelected(next && { of: data, cell: next, isOpen: needsPreview(next.value) });
  };
  const edit = (edited: Cell): void => {
    setEditError(undefined);
    wholeValue(edited).then(
      (old) => {
        const row = edited.row.with(edited.table.columns.indexOf(edited.column), old);
        setChange({ kind: "edit", ...edited, row, old });
      },
      (reason) => setEditError(messageOf(reason)),
    );
  };
  const onOpen = (place: Place): void => {
    const opened = cellAt(place);
    if (opened === undefined) return;
    if (isEditable && !opened.column.isGenerated) edit(opened);
    else setSelected({ of: data, cell: opened, isOpen: true });
  };
  const select = (next: Partial<TablesView>): void => show({ ...view, page: 0, ...next });
  const pageCount = Math.max(1, Math.ceil(total / PAGE_ROWS));
  const turn = (label: string, to: number): VNode => (
    <button
      type="button"
      disabled={to < 0 || to >= pageCount}
      onClick={() => select({ page: to })}
    >
      {label}
    </button>
  );
  return (
    <div class="card fills">
      <div class="bar">
        <FilterInput
          isSearch
          aria-label="Filter"
          placeholder="Find in any column"
          text={filter}
          onApply={(text) => select({ filter: text })}
        />
        <span class="grow">
          {(filter !== "" || columnFilters.size > 0) && (
            <a href={hashOf({ table: table.name, sort })}>Clear filters</a>
          )}
        </span>
        <div class="bar">
          <button type="button" onClick={() => (readAgain(), onRefresh())}>Refresh</button>
          <ExportButtons
            name={table.name}
            read={() => readOnlyQuery([UNCOUNTED + exportSql(table, view)])}
            job={exporting}
          />
        </div>
        {isEditable && (
          <div class="bar">
            <button type="button" onClick={() => setChange({ kind: "add", table })}>Add row</button>
            <button
              type="button"
              disabled={!cell || cell.column.isGenerated}
              onClick={() => cell && edit(cell)}
            >
              Edit cell
            </button>
            <button
              type="button"
              disabled={!cell}
              onClick={() =>
                cell && setChange({ kind: "delete", table: cell.table, row: cell.row })}
            >
              Delete row
            </button>
          </div>
        )}
      </div>
      <ErrorText text={error ?? editError} />
      {exporting.view}
      <div class="rows">
        {data && (
          <Grid
            {...{ data, sort, onSelect, onOpen }}
            label="Rows"
            source={rowsSql}
            onSort={(column) =>
              select({
                sort: { column, isDescending: sort?.column === column && !sort.isDescending },
              })}
            linkOf={(row, column) => parentHash(data.table, row, column)}
            filterOf={(name) => (
              <FilterInput
                aria-label={`Filter by ${name}`}
                placeholder="Filter"
                title={FILTER_HELP}
                text={columnFilters.get(name) ?? ""}
                onApply={(text) =>
                  select({ columnFilters: new Map(columnFilters).set(name, text) })}
              />
            )}
          />
        )}
        {previewed && (
          <Preview
            key={previewed}
            cell={previewed}
            onClose={() => setSelected(selected && { ...selected, isOpen: false })}
          />
        )}
      </div>
      <div class="bar">
        <span class="grow">{counted(total, "row")}, page {page + 1} of {pageCount}</span>
        {turn("Previous", Math.min(page, pageCount) - 1)}
        {turn("Next", page + 1)}
      </div>
      {change && (
        <ChangeDialog
          change={change}
          onDone={readAgain}
          onClose={() => setChange(undefined)}
        />
      )}
    </div>
  );
}

function Preview({ cell, onClose }: { readonly cell: Cell; readonly onClose: () => void }): VNode {
  const { value, error } = useLoaded(() => wholeValue(cell), []);
  return (
    <section class="preview" aria-label="Preview of the cell">
      <div class="bar">
        <h2 class="grow">{cell.column.name}</h2>
        <button type="button" onClick={onClose}>Close</button>
      </div>
      <ErrorText text={error} />
      {value && <ValueView value={value} />}
    </section>
  );
}

/** @throws {Error} */
async function wholeValue({ table, row, column, value }: Cell): Promise<Value> {
  if (!isCut(table, value)) return value;
  const whole = (await query(cellSql(table, row, column))).rows[0]?.[0];
  if (whole === undefined) {
    throw new Error("This row has changed or no longer exists: refresh the rows");
  }
  return whole;
}
