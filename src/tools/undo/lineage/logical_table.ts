/** A table as its users know it: the same through renames and rebuilds, and so are its columns. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { foldName, isSameName } from "../../../base/names/same_name.ts";
import type { Shape } from "../../../state_machine/shared/schema/table_shape.ts";
import { isKeptMigration, reverses, type UndoneWrites } from "../undone_writes.ts";
import type { StoredTable, TableVersion } from "./schema_history.ts";
import type { TableCopy } from "./table_copies.ts";

export interface LogicalColumn {
  /** Its position in `LogicalTable.columns`. */
  readonly number: number;
  /** The write that has added it; 0 if it was there at the start. */
  readonly created: number;
  /** The last one that it had. */
  name: string;
  /** Set if the table no longer has it. `layout` is the last with it. */
  dropped: { readonly write: number; readonly layout: RowLayout } | undefined;
  /** The generations that have got its values from an expression. */
  readonly computedIn: number[];
  /** The last good write that has converted its values with UPDATE; 0 for none. */
  converted: number;
}

/** Stands for the rowid of a table, where none of its columns does. It has no cell, and no place among the values. */
export const ROWID_NUMBER = -1;

/** How to read the recorded rows of one version. */
export interface RowLayout {
  readonly version: TableVersion;
  readonly table: LogicalTable;
  /** How many rebuilds or resets precede it. */
  readonly generation: number;
  readonly columns: readonly LogicalColumn[];
  readonly key: readonly LogicalColumn[];
  /** The columns whose values the next version does not get. */
  lost: readonly LogicalColumn[];
}

/** How a generation got the rows of the one before. */
export interface Rebuild extends Pick<TableCopy, "statements" | "write"> {
  readonly carried: readonly LogicalColumn[];
  /** The columns that tell which row is the copy of which. Empty if the key was not copied as it was. */
  readonly pairedBy: readonly LogicalColumn[];
}

/** How the column was declared in that layout, if it existed. */
export function definitionIn(
  layout: RowLayout | undefined,
  column: LogicalColumn,
): Shape["columns"][number] | undefined {
  return layout?.version.object.shape?.columns[layout.columns.indexOf(column)];
}

export class LogicalTable {
  readonly generations: readonly StoredTable[];
  readonly columns: LogicalColumn[] = [];
  readonly layouts: RowLayout[] = [];
  /** By generation. */
  readonly rebuilds = new Map<number, Rebuild>();
  readonly #writes: UndoneWrites;
  readonly #byId = new Map<number, LogicalColumn>();

  constructor(generations: readonly StoredTable[], writes: UndoneWrites) {
    this.generations = generations;
    this.#writes = writes;
    for (const [generation, stored] of generations.entries()) {
      const previous = generations[generation - 1];
      if (previous !== undefined) this.#replace(previous, stored.copies.get(previous.id));
      for (const version of stored.versions) this.#addLayout(version, generation);
    }
    for (const [id, { last, lastConversion }] of generations.flatMap((each) => [...each.updates])) {
      const column = this.#byId.get(id);
      if (column === undefined) continue;
      // An ORM converts row by row, which only the change of the type tells from other updates.
      const beforeRetyping = Math.min(last, this.#lastRetyping(column));
      column.converted = Math.max(column.converted, lastConversion, beforeRetyping);
    }
  }

  get id(): number {
    return this.generations[0]?.id ?? 0;
  }

  get last(): RowLayout {
    return assertDefined(this.layouts.at(-1), "LogicalTable: no layout");
  }

  get name(): string {
    return this.last.version.object.name;
  }

  /** The write that has created it; 0 if it was there at the start. */
  get created(): number {
    return this.layouts[0]?.version.write ?? 0;
  }

  /** The write because of which it is missing today. The undo of an undo does not count. */
  get dropped(): number | undefined {
    return this.generations.findLast(({ dropped, versions: [first] }, at) =>
      at === 0 || dropped === undefined || this.#writes.bad.has(dropped.write) ||
      !reverses(this.#writes, dropped.write, first?.write ?? 0)
    )?.dropped?.write;
  }

  /** The first bad write that has changed its rows. */
  get firstBad(): number | undefined {
    return this.generations.find(({ firstBad }) => firstBad !== undefined)?.firstBad;
  }

  /** The columns that bad writes have dropped, and that are still missing. */
  get lostColumns(): readonly LogicalColumn[] {
    return this.columns.filter(({ dropped, created }) =>
      this.#writes.bad.has(dropped?.write ?? 0) && !isKeptMigration(this.#writes, created)
    );
  }

  /** The write that has dropped the generation before this one. */
  replacedBy(generation: number): number {
    return this.generations[generation - 1]?.dropped?.write ?? 0;
  }

  isBadGeneration(generation: number): boolean {
    return this.#writes.bad.has(this.replacedBy(generation));
  }

  /** The column that has this name after the undo. */
  column(name: string): LogicalColumn | undefined {
    return [...this.last.columns, ...this.lostColumns].find((each) => isSameName(each.name, name));
  }

  /** The last good write that has given the column a type for other values; 0 for none. */
  #lastRetyping(column: LogicalColumn): number {
    const found = this.layouts.findLast((layout, at) => {
      const [old, next] = [this.layouts[at - 1], layout].map((each) => definitionIn(each, column));
      return old && next && kindOf(old.type) !== kindOf(next.type) &&
        !this.isBadGeneration(layout.generation);
    });
    return found === undefined ? 0 : this.replacedBy(found.generation);
  }

  #replace(old: StoredTable, copy: TableCopy | undefined): void {
    const { last } = this;
    const generation = last.generation + 1;
    const carried: LogicalColumn[] = [];
    for (const [id, origin] of copy?.columns ?? []) {
      const column = this.#byId.get(origin.column);
      if (column === undefined || carried.includes(column)) continue;
      this.#byId.set(id, column);
      carried.push(column);
      if (origin.isComputed) column.computedIn.push(generation);
    }
    this.#dropOthers(carried, old.dropped?.write ?? 0);
    if (copy === undefined) return;
    const plain = carried.filter((each) =>
      !each.computedIn.includes(generation) && last.columns.includes(each)
    );
    const key = last.key.length > 0 ? last.key : plain;
    const pairedBy = key.every((each) => plain.includes(each)) ? key : [];
    this.rebuilds.set(generation, { ...copy, carried, pairedBy });
  }

  #addLayout(version: TableVersion, generation: number): void {
    const { columnIds, object: { shape }, write } = version;
    const isAltered = this.layouts.at(-1)?.generation === generation;
    const isReset = generation > 0 && !isAltered && !this.rebuilds.has(generation);
    const columns = columnIds.map((id, at) => {
      const name = shape?.columns[at]?.name ?? "";
      const column = this.#byId.getOrInsertComputed(
        id,
        () => this.#addColumn(name, { write, isReset }),
      );
      return Object.assign(column, { name, dropped: undefined });
    });
    if (isAltered) this.#dropOthers(columns, write);
    const key = columns.filter(({ name }) => shape?.key.some((part) => part.name === name))
      .sort((a, b) => a.number - b.number);
    this.layouts.push({ version, table: this, generation, columns, key, lost: [] });
  }

  /** A name stands for an earlier column only if that one was not dropped on purpose. */
  #addColumn(
    name: string,
    { write, isReset }: { readonly write: number; readonly isReset: boolean },
  ): LogicalColumn {
    const earlier = this.columns.findLast(({ name: own, dropped }) =>
      dropped !== undefined && isSameName(own, name) &&
      (isReset && dropped.layout === this.last || this.#writes.bad.has(dropped.write) ||
        reverses(this.#writes, write, dropped.write))
    );
    if (earlier !== undefined) return earlier;
    const column = {
      number: this.columns.length,
      created: write,
      name,
      dropped: undefined,
      computedIn: [],
      converted: 0,
    };
    this.columns.push(column);
    return column;
  }

  #dropOthers(kept: readonly LogicalColumn[], write: number): void {
    const layout = this.last;
    layout.lost = layout.columns.filter((each) => !kept.includes(each));
    for (const column of layout.lost) column.dropped = { write, layout };
  }
}

/** A type, apart from its length and from other names for integers and text. */
function kindOf(type: string): string {
  return /INT/i.test(type)
    ? "INT"
    : /CHAR|CLOB|TEXT/i.test(type)
    ? "TEXT"
    : foldName(type).replace(/\s*\(.*/s, "");
}
