/** Turns the events of one row into the changes of its cells. */
import { RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import {
  decodeRows,
  STORED_NULL,
  type StoredValue,
  untypedText,
} from "../../../sqlite/hooks/change_records.ts";
import { definitionIn, type LogicalColumn, type RowLayout } from "../lineage/logical_table.ts";
import { isKeptMigration, type UndoneWrites } from "../undone_writes.ts";
import {
  type CellChange,
  CellHistory,
  type CellOutcome,
  type CellValue,
  EXISTS,
} from "./cell_history.ts";
import { MOVE_KIND, type RowEvent } from "./event_store.ts";

/** What has become of a row. Values and cells are by the number of their logical column. */
export interface TrackedRow {
  readonly id: number;
  /** The layout of the row's last event. */
  readonly layout: RowLayout;
  /** The last that it had. Those of columns that were added after its last event are unknown. */
  readonly values: readonly CellValue[];
  readonly rowid: StoredValue;
  readonly isPresent: boolean;
  readonly cells: ReadonlyMap<number, CellOutcome>;
  readonly existence: CellOutcome;
  /** Its rowid before a bad REPLACE gave it another. */
  readonly oldRowid: CellValue;
  /** The last good and the first bad write that gave its id to other values, which may be another row. */
  readonly replaced: { readonly good: number; readonly bad: number | undefined };
  /** The last good write that has inserted, updated or deleted it, even without a change; 0 for none. */
  readonly lastGood: number;
  /** Whether a bad write has changed it, even if that was undone since. */
  readonly hasBad: boolean;
}

/** Is told of each write that gives a row new values, with the numbers of the changed columns if it is no insert. */
export type ValueWatch = (
  event: RowEvent,
  row: Pick<TrackedRow, "values" | "rowid">,
  changed?: readonly number[],
) => void;

export function* trackedRows(
  events: Iterable<RowEvent>,
  writes: UndoneWrites,
  onValues: ValueWatch,
): Generator<TrackedRow> {
  let row: RowHistory | undefined;
  for (const event of events) {
    if (row?.id !== event.row) {
      if (row !== undefined) yield row.resolve();
      row = new RowHistory(event, writes, onValues);
    }
    row.add(event);
  }
  if (row !== undefined) yield row.resolve();
}

interface Copy extends Pick<RowEvent, "layout" | "write"> {
  readonly values: readonly StoredValue[];
  readonly columns: readonly LogicalColumn[];
}

class RowHistory {
  readonly id: number;
  readonly #writes: UndoneWrites;
  readonly #onValues: ValueWatch;
  readonly #values: CellValue[] = [];
  readonly #cells = new Map<number, CellHistory>();
  readonly #existence: CellHistory;
  #rowids: CellHistory | undefined;
  /** The writes that have deleted it and inserted it with other values. */
  #replacedBy: readonly number[] = [];
  /** The copy of a bad rebuild, until the drop of its original shows the values that it had. */
  #unmatched: Copy | undefined;
  #layout: RowLayout;
  #rowid = STORED_NULL;
  #isPresent = true;
  #lastGood = 0;
  #hasBad = false;

  constructor({ row, layout }: RowEvent, writes: UndoneWrites, onValues: ValueWatch) {
    this.id = row;
    this.#layout = layout;
    this.#writes = writes;
    this.#onValues = onValues;
    this.#existence = new CellHistory(writes);
  }

  add(event: RowEvent): void {
    const { kind, layout } = event;
    const [before, after] = decodeRows(event.rows);
    // Once a rebuild has copied the row, its original no longer matters.
    if (layout.generation >= this.#layout.generation) {
      this.#layout = layout;
      if (kind === RECORD_KIND.renumber) {
        this.#moveTo(after[1], { write: event.write, isBad: false });
      } else if (kind === MOVE_KIND.copied) this.#onCopied(event, after);
      else if (kind === RECORD_KIND.insert) this.#onInsert(event, after);
      else this.#adopt(before);
      if (kind === RECORD_KIND.update) {
        const changed = this.#update(event, after);
        this.#onValues(event, { values: this.#values, rowid: this.#rowid }, changed);
      }
      if (kind === RECORD_KIND.delete || kind === RECORD_KIND.drop) {
        this.#setPresent(event, undefined);
      }
    }
    if (kind === MOVE_KIND.left) this.#onLeft(layout, before);
    else if (kind !== RECORD_KIND.dropColumn) return;
    for (const column of layout.lost) {
      this.#values[column.number] = valueIn(layout, before, column);
      this.#change(column, undefined, event.write);
    }
  }

  resolve(): TrackedRow {
    const cells = new Map<number, CellOutcome>();
    for (const [number, cell] of this.#cells) cells.set(number, cell.resolve());
    const { bad, undos } = this.#writes;
    const replacedBy = this.#replacedBy.filter((write) =>
      !undos.has(write) && !bad.has(write) || this.#cells.values().some((cell) => cell.has(write))
    );
    return {
      id: this.id,
      layout: this.#layout,
      values: this.#values,
      rowid: this.#rowid,
      isPresent: this.#isPresent,
      cells,
      existence: this.#existence.resolve(),
      oldRowid: this.#rowids?.resolve().undo?.before,
      replaced: {
        good: replacedBy.findLast((write) => !bad.has(write)) ?? 0,
        bad: replacedBy.find((write) => bad.has(write)),
      },
      lastGood: this.#lastGood,
      hasBad: this.#hasBad,
    };
  }

  #onInsert(event: RowEvent, values: readonly StoredValue[]): void {
    const { write, layout: { version: { object: { shape } } } } = event;
    const isReplace = this.#existence.retractDeletion(write);
    const changed = this.#isPresent ? [] : this.#update(event, values);
    this.#adopt(values);
    if (isReplace) this.#isPresent = true;
    else this.#setPresent(event, EXISTS);
    const hasReusableId = shape?.rowid === undefined && shape?.key.length === 1;
    if (isReplace && changed.length > 0 && (hasReusableId || this.#writes.undos.has(write))) {
      // Of the ordinary good writes only the last matters.
      const { bad, undos } = this.#writes;
      const isKept = (each: number): boolean =>
        [each, write].some((one) => bad.has(one) || undos.has(one));
      this.#replacedBy = [...this.#replacedBy.filter(isKept), write];
    }
    this.#onValues(
      event,
      { values: this.#values, rowid: this.#rowid },
      isReplace ? changed : undefined,
    );
  }

  #onCopied({ layout, write }: RowEvent, values: readonly StoredValue[]): void {
    const { table, generation } = layout;
    const carried = table.rebuilds.get(generation)?.carried ?? [];
    const columns = table.isBadGeneration(generation)
      ? carried.filter(({ number }) => this.#values[number] === undefined)
      : [];
    const copy = this.#unmatched = { layout, write, values, columns };
    for (const column of carried.filter((each) => !columns.includes(each))) {
      const change = this.#conversion(copy, column, this.#values[column.number]);
      if (change !== undefined) this.#cell(column).add(change);
    }
    this.#rowids = undefined;
    this.#adopt(values);
  }

  #onLeft(layout: RowLayout, values: readonly StoredValue[]): void {
    const copy = this.#unmatched;
    if (copy?.layout.generation !== layout.generation + 1) return;
    for (const column of copy.columns) {
      const change = this.#conversion(copy, column, valueIn(layout, values, column));
      if (change?.isBad) this.#cell(column).addFirst(change);
    }
  }

  /** The change of a value by a rebuild. One that the column's type alone makes, as from 1 to '1', is none. */
  #conversion(
    { layout, write, values }: Copy,
    column: LogicalColumn,
    before: CellValue,
  ): CellChange | undefined {
    const { table, generation } = layout;
    const after = valueIn(layout, values, column);
    const { isRequired, type } = definitionIn(table.last, column) ?? {};
    const isComputed = column.computedIn.includes(generation);
    const isFilled = before === STORED_NULL && after !== before;
    // A column that has become NOT NULL cannot get its NULL back.
    if (
      !table.isBadGeneration(generation) || isFilled && isRequired
    ) {
      return isFilled || isComputed ? { write, isBad: false, before, after } : undefined;
    }
    if (before === undefined || after === undefined || before === after) return undefined;
    if (type !== "" && untypedText(before) === untypedText(after)) return undefined;
    this.#hasBad = true;
    // The old value is lost with the old table.
    return { write: table.replacedBy(generation), isBad: true, before, after };
  }

  /** @returns the numbers of the columns that have changed. */
  #update(
    { layout, write, assigned }: RowEvent,
    values: readonly StoredValue[],
  ): readonly number[] {
    const changed: number[] = [];
    for (const [at, column] of layout.columns.entries()) {
      const old = this.#values[column.number];
      if (old === values[at + 1] && this.#hasBad && assigned.includes(column.number)) {
        this.#cell(column).add({ write, isBad: false, before: old, after: old, isRepeat: true });
      }
      if (old === values[at + 1] || old === undefined && !this.#cells.has(column.number)) continue;
      this.#change(column, values[at + 1], write);
      changed.push(column.number);
    }
    this.#moveTo(values[0], { write, isBad: this.#isBad(write, layout.table) });
    this.#touch(write);
    return changed;
  }

  #change(column: LogicalColumn, after: CellValue, write: number): void {
    const isBad = this.#isBad(write, column);
    if (isBad || !this.#writes.bad.has(write)) {
      this.#cell(column).add({ write, isBad, before: this.#values[column.number], after });
    }
    this.#values[column.number] = after;
    this.#hasBad ||= isBad;
  }

  #moveTo(after: CellValue, change: Pick<CellChange, "write" | "isBad">): void {
    const { key, version: { object: { shape } } } = this.#layout;
    if (after !== this.#rowid && key.length > 0 && shape?.rowid !== undefined) {
      (this.#rowids ??= new CellHistory(this.#writes)).add({
        ...change,
        before: this.#rowid,
        after,
      });
    }
    this.#rowid = after ?? STORED_NULL;
  }

  #setPresent({ write, layout }: RowEvent, after: CellValue): void {
    const isBad = this.#isBad(write, layout.table);
    this.#isPresent = after === EXISTS;
    this.#existence.add({ write, isBad, before: this.#isPresent ? undefined : EXISTS, after });
    this.#hasBad ||= isBad;
    this.#touch(write);
  }

  #touch(write: number): void {
    if (!this.#writes.bad.has(write)) this.#lastGood = write;
  }

  /** What a migration puts into its own new tables and columns stays. */
  #isBad(write: number, { created }: { readonly created: number }): boolean {
    return this.#writes.bad.has(write) &&
      !(isKeptMigration(this.#writes, created) && this.#lastGood < created);
  }

  #adopt(values: readonly StoredValue[]): void {
    this.#rowid = values[0] ?? STORED_NULL;
    this.#layout.columns.forEach(({ number }, at) => this.#values[number] = values[at + 1]);
  }

  #cell({ number }: LogicalColumn): CellHistory {
    return this.#cells.getOrInsertComputed(number, () => new CellHistory(this.#writes));
  }
}

function valueIn(
  layout: RowLayout,
  values: readonly StoredValue[],
  column: LogicalColumn,
): CellValue {
  const at = layout.columns.indexOf(column);
  return at < 0 ? undefined : values[at + 1];
}
