/**
 * The second pass over the recorded changes: decides which events concern the same row. A key is no
 * identity, because SQLite reuses ids. An inserted row is a new one, except in four cases:
 *
 * - A rebuild has copied it.
 * - The same statement has deleted its key, as REPLACE does.
 * - The same write has deleted a row with the same values.
 * - An undo brings it back.
 */
import { createHash } from "node:crypto";
import { isSameName } from "../../../base/names/same_name.ts";
import type { UndoneRange } from "../../../services/history/undo_mark.ts";
import { RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import {
  type ChangeRecord,
  decodeRows,
  STORED_NULL,
  type StoredValue,
  untypedText,
} from "../../../sqlite/hooks/change_records.ts";
import { namesWithRows } from "../../../state_machine/shared/schema/schema_objects.ts";
import type { AssignedColumn } from "../../../state_machine/sql/sql_authorizer.ts";
import type { Lineage } from "../lineage/lineage.ts";
import {
  definitionIn,
  type LogicalColumn,
  type LogicalTable,
  type RowLayout,
} from "../lineage/logical_table.ts";
import { isDeliberate, rangeOf } from "../undone_writes.ts";
import type { EventStore, RowEvent } from "./event_store.ts";

/** Longer keys are hashed. */
const KEY_LENGTH_MAX = 128;

type Values = readonly StoredValue[];

export class RowTracker {
  /** A primary key of a table with rowids may be NULL, in any number of rows. */
  readonly withNullKeys = new Set<LogicalTable>();
  /** The tables without a key into which an earlier undo of the bad writes has put rows that match none. */
  readonly withUnknownUndo = new Set<LogicalTable>();
  readonly #store: EventStore;
  readonly #lineage: Lineage;
  readonly #tables: readonly LogicalTable[];
  /** The virtual tables in which an undo may bring a row back under another rowid. */
  readonly #movable: readonly LogicalTable[];
  /** The virtual tables that triggers keep up to date. */
  readonly #derived: readonly LogicalTable[];
  readonly #bad: UndoneRange;
  readonly #byName = new Map<string, RowLayout | undefined>();
  /** The tables from which the current write has deleted rows. */
  readonly #shrunk = new Set<LogicalTable>();
  /** With foreign keys on, DROP TABLE also reports each row as deleted. */
  readonly #dropping = new Set<RowLayout>();
  readonly #lasting = new Map<LogicalTable, readonly LogicalColumn[]>();
  /** What the current statement assigns, and the same as numbers for each table that it has met. */
  #assigned = { text: "", numbers: new Map<RowLayout, readonly number[]>() };
  #write = 0;
  /** Whether the values that the current write stores again are meant to stay. */
  #isDeliberate = false;
  #statement = { id: 0, sql: "" };

  constructor(
    store: EventStore,
    lineage: Lineage,
    { tables, movable, derived }: Record<"tables" | "movable" | "derived", readonly LogicalTable[]>,
  ) {
    this.#store = store;
    this.#lineage = lineage;
    this.#tables = tables;
    this.#movable = movable;
    this.#derived = derived;
    this.#bad = rangeOf(lineage.writes);
  }

  /** Fills the store with the events of its tables. */
  run(records: Iterable<ChangeRecord>): void {
    const layouts = new Map(
      this.#tables.flatMap((table) => table.layouts.map((each) => [each.version, each])),
    );
    let [id, step] = [0, 0];
    for (const { kind, text, rows } of records) {
      id++;
      if (kind === RECORD_KIND.write || kind === RECORD_KIND.statement) {
        this.#begin(kind, { id, sql: text });
      } else if (kind === RECORD_KIND.assigned) this.#assigned = { text, numbers: new Map() };
      else if (kind === RECORD_KIND.start || kind === RECORD_KIND.schema) {
        for (const version of this.#lineage.history.steps[step++] ?? []) {
          const { name, shadows } = version.object;
          for (const each of shadows) this.#byName.delete(each);
          for (const each of namesWithRows({ name, shadows })) {
            this.#byName.set(each, layouts.get(version));
          }
        }
      } else {
        const layout = this.#byName.get(text);
        if (layout !== undefined) {
          const assigned = this.#assignedBy(kind, layout);
          this.#onRow({ id, row: id, kind, write: this.#write, layout, rows, assigned });
        }
      }
    }
    this.#store.joinMoved(this.#tables);
  }

  #begin(kind: number, statement: { readonly id: number; readonly sql: string }): void {
    this.#statement = statement;
    this.#assigned.text = "";
    if (this.#dropping.size > 0) this.#dropping.clear();
    if (kind !== RECORD_KIND.write) return;
    this.#write = Number(statement.sql);
    this.#shrunk.clear();
    this.#isDeliberate = isDeliberate(this.#lineage.writes, this.#write);
  }

  /** A REPLACE assigns all columns. A virtual table records an UPDATE as a delete and an insert. */
  #assignedBy(kind: number, layout: RowLayout): readonly number[] {
    const isInsert = kind === RECORD_KIND.insert;
    if (!this.#isDeliberate || this.#derived.includes(layout.table)) return [];
    if (isInsert ? !this.#shrunk.has(layout.table) : kind !== RECORD_KIND.update) return [];
    const { text, numbers } = this.#assigned;
    const named = text === ""
      ? []
      : numbers.getOrInsertComputed(layout, () => numbersOf(JSON.parse(text), layout));
    const isUpdate = !isInsert || named.length > 0 && layout.version.object.shadows.length > 0;
    return isUpdate ? named : layout.columns.map(({ number }) => number);
  }

  #onRow(unknown: RowEvent): void {
    const { kind, layout, write } = unknown;
    if (kind === RECORD_KIND.drop) this.#dropping.add(layout);
    else if (this.#dropping.has(layout)) return;
    const [before, after] = decodeRows(unknown.rows);
    const isRenumbered = kind === RECORD_KIND.renumber;
    if (!isRenumbered && (hasNullKey(layout, before) || hasNullKey(layout, after))) {
      this.withNullKeys.add(layout.table);
    }
    if (kind === RECORD_KIND.insert) return this.#onInsert(unknown, after);
    const [store, stored, place] = [this.#store, layout.version.stored.id, placeOf(layout, before)];
    const row = store.rowAt(stored, place);
    const isNeeded = kind === RECORD_KIND.dropColumn
      ? this.#lineage.writes.bad.has(write)
      : !isRenumbered;
    if (row === undefined && !isNeeded) return;
    const event = row === undefined ? unknown : { ...unknown, row };
    store.add(event);
    const isGone = kind === RECORD_KIND.delete || kind === RECORD_KIND.drop;
    const next = isGone ? undefined : placeOf(layout, isRenumbered ? after.slice(1) : after);
    if (row !== undefined && next !== place) store.vacate(stored, place);
    if (next === undefined) this.#onGone(event, before);
    else if (row === undefined || next !== place) store.occupy(stored, next, event.row);
  }

  #onGone(event: RowEvent, values: Values): void {
    const { layout, kind } = event;
    this.#shrunk.add(layout.table);
    for (const key of this.#keysOf(layout, values)) this.#store.addDeleted(key, event);
    if (kind === RECORD_KIND.drop) this.#onMoved(event, values, layout.generation + 1);
  }

  #onInsert(event: RowEvent, values: Values): void {
    const { layout, layout: { table, generation, version } } = event;
    const isCopy = table.rebuilds.get(generation)?.statements.has(this.#statement.sql);
    if (isCopy) this.#onMoved(event, values, generation);
    const { row } = !isCopy && this.#takeDeleted(layout, values) || event;
    this.#store.add({ ...event, row });
    this.#store.occupy(version.stored.id, placeOf(layout, values), row);
  }

  #onMoved(event: RowEvent, values: Values, generation: number): void {
    const { layout, layout: { table } } = event;
    const [columns = [], target] = [
      table.rebuilds.get(generation)?.pairedBy,
      table.generations[generation],
    ];
    if (target === undefined || columns.length === 0) return;
    this.#store.addMoved(target.id, keyText(pick(layout, values, columns)), event);
  }

  /** The deletion of the row that an insert continues, if any. */
  #takeDeleted(layout: RowLayout, values: Values): RowEvent | undefined {
    const [{ table }, write] = [layout, this.#write];
    const range = this.#lineage.writes.undos.get(write);
    if (range === undefined && !this.#shrunk.has(table)) return undefined;
    const [key, content] = this.#keysOf(layout, values);
    const isEqual = ({ layout: other, rows }: RowEvent): boolean => {
      const shared = layout.columns.filter((each) => other.columns.includes(each));
      const old = pick(other, decodeRows(rows)[0], shared);
      const isReset = range === undefined && shared.length < other.columns.length;
      return !isReset && keyText(old) === keyText(pick(layout, values, shared));
    };
    const undone = range === undefined ? [] : this.#store.deleted(table, key, range);
    const own = this.#store.deleted(table, key, { first: write, last: write });
    const found = undone.find(isEqual) ??
      (range && content ? this.#store.deleted(table, content, range)[0] : undefined) ??
      own.find((each) => range !== undefined || each.id > this.#statement.id || isEqual(each)) ??
      (undone.length === 1 ? undone[0] : undefined);
    if (found !== undefined) {
      const keys = content ? this.#keysOf(found.layout, decodeRows(found.rows)[0]) : [key];
      for (const each of keys) this.#store.removeDeleted(each, found);
    } else if (
      range && layout.key.length === 0 && range.first <= this.#bad.last &&
      range.last >= this.#bad.first
    ) {
      this.withUnknownUndo.add(table);
    }
    return found;
  }

  /** The keys under which a deleted row can be found: in a movable table, also by its other values. */
  #keysOf(layout: RowLayout, values: Values): readonly [string] | readonly [string, string] {
    const key = this.#keyOf(layout, values);
    if (!this.#movable.includes(layout.table)) return [key];
    return [key, `=${keyText(pick(layout, values, layout.columns.slice(1)))}`];
  }

  /** Without a primary key, the columns that the table has always had take its place. */
  #keyOf(layout: RowLayout, values: Values): string {
    const { key, table } = layout;
    const columns = key.length > 0 && !hasNullKey(layout, values)
      ? key
      : this.#lasting.getOrInsertComputed(
        table,
        () =>
          table.columns.filter((column) =>
            table.layouts.every((each) => each.columns.includes(column))
          ),
      );
    return keyText(pick(layout, values, columns));
  }
}

function numbersOf(assigned: readonly AssignedColumn[], layout: RowLayout): readonly number[] {
  const names = assigned.filter(([table]) => isSameName(table, layout.version.object.name));
  return layout.columns
    .filter((column) => names.some(([, name]) => name === definitionIn(layout, column)?.name))
    .map(({ number }) => number);
}

/** Where the row is in its b-tree. */
function placeOf(layout: RowLayout, values: Values): string {
  const parts = layout.version.object.shape?.rowid
    ? values.slice(0, 1)
    : pick(layout, values, layout.key);
  // As text, neighboring ids are close in the store too.
  return keyText(parts) + parts.map((each) => each.charCodeAt(0)).join("");
}

function hasNullKey(layout: RowLayout, values: Values): boolean {
  return layout.version.object.shape?.rowid !== undefined &&
    pick(layout, values, layout.key).includes(STORED_NULL);
}

function pick(layout: RowLayout, values: Values, columns: readonly LogicalColumn[]): Values {
  return columns.map((column) => values[layout.columns.indexOf(column) + 1] ?? STORED_NULL);
}

function keyText(values: Values): string {
  const text = values.map(untypedText).reduce((all, each) => `${all}${each.length}:${each}`, "");
  return text.length <= KEY_LENGTH_MAX ? text : createHash("sha256").update(text).digest("base64");
}
