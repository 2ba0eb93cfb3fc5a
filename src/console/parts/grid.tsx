/** A grid of results. Only the rows in view are in the document, so their number does not matter. */
import type { VNode } from "preact";
import { useId, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Selection } from "../sql/table_sql.ts";
import { type Rows, textOf, type Value } from "../sql/values.ts";

/** The same as `--row` in style.css. */
const ROW_PX = 28;
const VISIBLE_ROWS = 16;
const SPARE_ROWS = 8;
const CELL_CHARACTERS_MAX = 500;

export interface Place {
  readonly row: number;
  readonly column: number;
}

const MOVES: Readonly<Record<string, readonly [rows: number, columns: number]>> = {
  ArrowUp: [-1, 0],
  ArrowDown: [1, 0],
  ArrowLeft: [0, -1],
  ArrowRight: [0, 1],
  PageUp: [-VISIBLE_ROWS, 0],
  PageDown: [VISIBLE_ROWS, 0],
  Home: [-Infinity, 0],
  End: [Infinity, 0],
};

export function Grid({ data, label, sort, onSort, onSelect, onOpen }: {
  /** Values beyond its columns are not shown. */
  readonly data: Rows;
  readonly label: string;
  readonly sort?: Selection["sort"];
  readonly onSort?: (column: number) => void;
  readonly onSelect?: (place: Place) => void;
  /** Called on Enter and on a double click. */
  readonly onOpen?: (place: Place) => void;
}): VNode {
  const { columns, rows } = data;
  const id = useId();
  const box = useRef<HTMLDivElement>(null);
  const [topRow, setTopRow] = useState(0);
  const [active, setActive] = useState<Place>();
  const widths = useMemo(() => columnWidths(data), [data]);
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
    const move = MOVES[event.key];
    if (move === undefined && event.key !== "Enter") return;
    event.preventDefault();
    if (move === undefined) return active && onOpen?.(active);
    const { row, column } = active ?? { row: -1, column: 0 };
    const next = within(row + move[0], rows.length);
    if (next < topRow || next >= topRow + VISIBLE_ROWS) setTopRow(next);
    select({ row: next, column: within(column + move[1], columns.length) });
  };
  const from = Math.max(0, Math.min(topRow, rows.length - VISIBLE_ROWS) - SPARE_ROWS);
  return (
    <div
      ref={box}
      class="grid"
      role="grid"
      tabIndex={0}
      aria-label={label}
      aria-rowcount={rows.length + 1}
      aria-activedescendant={active && id}
      style={{ "--columns": widths, maxHeight: `${(VISIBLE_ROWS + 1.5) * ROW_PX}px` }}
      onScroll={({ currentTarget }) => setTopRow(Math.floor(currentTarget.scrollTop / ROW_PX))}
      onKeyDown={onKeyDown}
    >
      <div role="row" class="head">
        {columns.map((name, at) => {
          const order = sort?.column !== at
            ? "none"
            : sort.isDescending
            ? "descending"
            : "ascending";
          return (
            <div key={at} role="columnheader" aria-sort={order} title={name}>
              {onSort ? <button type="button" onClick={() => onSort(at)}>{name}</button> : name}
            </div>
          );
        })}
      </div>
      <div style={{ height: `${rows.length * ROW_PX}px`, paddingTop: `${from * ROW_PX}px` }}>
        {rows.slice(from, from + VISIBLE_ROWS + 2 * SPARE_ROWS).map((values, offset) => {
          const row = from + offset;
          return (
            <div key={row} role="row" aria-rowindex={row + 2}>
              {values.slice(0, columns.length).map((value, column) => {
                const isActive = active?.row === row && active.column === column;
                const text = shownText(value);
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
                    {text}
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

function within(place: number, count: number): number {
  return Math.max(0, Math.min(place, count - 1));
}

function shownText(value: Value | undefined): string {
  const base64 = value?.type === "blob" ? value.base64.slice(0, CELL_CHARACTERS_MAX) : undefined;
  const text = textOf(base64 === undefined ? value : { type: "blob", base64 });
  return text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text;
}

/** For `grid-template-columns`, from the first and the last rows. */
function columnWidths({ columns, rows }: Rows): string {
  const sample = [...rows.slice(0, 100), ...rows.slice(-100)];
  return columns.map((name, at) => {
    const length = Math.max(name.length + 2, ...sample.map((row) => shownText(row[at]).length));
    return `${Math.min(length, 48) + 3}ch`;
  }).join(" ");
}
