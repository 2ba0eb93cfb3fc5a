/** A grid of results. Only the rows in view are in the document, so their number does not matter. */
import type { VNode } from "preact";
import { useId, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Selection } from "../sql/table_sql.ts";
import { imageOf } from "../sql/value_kinds.ts";
import { type Rows, textOf, type Value } from "../sql/values.ts";

/** The same as `--row` in style.css. */
const ROW_PX = 28;
const SPARE_ROWS = 8;
const CELL_CHARACTERS_MAX = 500;
export const COLUMN_CHARACTERS_MAX = 48;
const FILTER_CHARACTERS_MIN = 7;

export interface Place {
  readonly row: number;
  readonly column: number;
}

export function Grid({ data, label, source, sort, onSort, filterOf, linkOf, onSelect, onOpen }: {
  /** Values beyond its columns are not shown. */
  readonly data: Rows;
  readonly label: string;
  /** When this changes, the grid scrolls to its top. */
  readonly source?: string;
  readonly sort?: Selection["sort"];
  readonly onSort?: (column: string) => void;
  /** What to show under a column's name. */
  readonly filterOf?: (column: string) => VNode;
  readonly linkOf?: (row: readonly Value[], column: number) => string | undefined;
  readonly onSelect?: (place: Place) => void;
  /** Called on Enter and on a double click. */
  readonly onOpen?: (place: Place) => void;
}): VNode {
  const { columns, rows } = data;
  const id = useId();
  const box = useRef<HTMLDivElement>(null);
  const [topRow, setTopRow] = useState(0);
  const [active, setActive] = useState<Place>();
  // style.css sets the height.
  const [heightPx, setHeightPx] = useState(0);
  const headRows = filterOf ? 2 : 1;
  const visibleRows = Math.max(1, Math.floor(heightPx / ROW_PX) - headRows);
  const widths = useMemo(() => columnWidths(data, filterOf ? FILTER_CHARACTERS_MIN : 0), [data]);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setHeightPx(box.current?.clientHeight ?? 0));
    if (box.current !== null) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    box.current?.scrollTo({ top: 0 });
  }, [source]);
  useLayoutEffect(() => setActive(undefined), [data]);
  useLayoutEffect(() => {
    document.getElementById(id)?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [active]);
  const select = (place: Place): void => {
    setActive(place);
    onSelect?.(place);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.target !== box.current || rows.length === 0) return;
    const move = movesOf(visibleRows)[event.key];
    if (move === undefined && event.key !== "Enter") return;
    event.preventDefault();
    if (move === undefined) return active && onOpen?.(active);
    const { row, column } = active ?? { row: -1, column: 0 };
    const next = within(row + move[0], rows.length);
    if (next < topRow || next >= topRow + visibleRows) setTopRow(next);
    select({ row: next, column: within(column + move[1], columns.length) });
  };
  const from = Math.max(0, Math.min(topRow, rows.length - visibleRows) - SPARE_ROWS);
  return (
    <div
      ref={box}
      class="grid"
      role="grid"
      tabIndex={0}
      aria-label={label}
      aria-rowcount={rows.length + headRows}
      aria-activedescendant={active && id}
      style={{ "--columns": widths, scrollPaddingTop: `${headRows * ROW_PX}px` }}
      onScroll={({ currentTarget }) => setTopRow(Math.floor(currentTarget.scrollTop / ROW_PX))}
      onKeyDown={onKeyDown}
    >
      <div role="row" class="head">
        {columns.map((name, at) => {
          const order = sort?.column !== name
            ? "none"
            : sort.isDescending
            ? "descending"
            : "ascending";
          return (
            <div key={at} role="columnheader" aria-sort={order} title={name}>
              {onSort ? <button type="button" onClick={() => onSort(name)}>{name}</button> : name}
            </div>
          );
        })}
      </div>
      {filterOf && (
        <div role="row" class="head filters">
          {columns.map((name) => <div key={name} role="columnheader">{filterOf(name)}</div>)}
        </div>
      )}
      <div style={{ height: `${rows.length * ROW_PX}px`, paddingTop: `${from * ROW_PX}px` }}>
        {rows.slice(from, from + visibleRows + 2 * SPARE_ROWS).map((values, offset) => {
          const row = from + offset;
          return (
            <div key={row} role="row" aria-rowindex={row + headRows + 1}>
              {values.slice(0, columns.length).map((value, column) => {
                const isActive = active?.row === row && active.column === column;
                const text = shownText(value);
                const link = linkOf?.(values, column);
                return (
                  <div
                    key={column}
                    role="gridcell"
                    id={isActive ? id : undefined}
                    class={value.type}
                    title={text}
                    aria-selected={isActive}
                    onClick={() => select({ row, column })}
                    onDblClick={() => onOpen?.({ row, column })}
                  >
                    {link ? <a href={link} tabIndex={isActive ? 0 : -1}>{text}</a> : text}
                  </div>
                );
              })}
            </div>
          );
        })}
      </div>
    </div>
  );
}

function movesOf(
  pageRows: number,
): Readonly<Record<string, readonly [rows: number, columns: number]>> {
  return {
    ArrowUp: [-1, 0],
    ArrowDown: [1, 0],
    ArrowLeft: [0, -1],
    ArrowRight: [0, 1],
    PageUp: [-pageRows, 0],
    PageDown: [pageRows, 0],
    Home: [-Infinity, 0],
    End: [Infinity, 0],
  };
}

function within(place: number, count: number): number {
  return Math.max(0, Math.min(place, count - 1));
}

function shownText(value: Value | undefined): string {
  const image = value?.type === "blob" ? imageOf(value) : undefined;
  if (image !== undefined) return `${image.format.toUpperCase()} image`;
  const base64 = value?.type === "blob" ? value.base64.slice(0, CELL_CHARACTERS_MAX) : undefined;
  const text = textOf(base64 === undefined ? value : { type: "blob", base64 });
  return text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text;
}

/** For `grid-template-columns`, from the first and the last rows. */
function columnWidths({ columns, rows }: Rows, charactersMin: number): string {
  const sample = [...rows.slice(0, 100), ...rows.slice(-100)];
  return columns.map((name, at) => {
    const length = Math.max(
      charactersMin,
      name.length + 2,
      ...sample.map((row) => shownText(row[at]).length),
    );
    return `${Math.min(length, COLUMN_CHARACTERS_MAX) + 3}ch`;
  }).join(" ");
}
