/** Relates today's tables and columns to those that the recorded writes have changed. */
import { foldName, isSameName } from "../../../base/names/same_name.ts";
import type { ChangeRecord } from "../../../sqlite/hooks/change_records.ts";
import type { UndoneWrites } from "../undone_writes.ts";
import { LogicalTable, type RowLayout } from "./logical_table.ts";
import { SchemaHistory } from "./schema_history.ts";
import { findRebuilt, findSuccessors } from "./successors.ts";

export class Lineage {
  readonly history: SchemaHistory;
  readonly writes: UndoneWrites;
  readonly tables: readonly LogicalTable[];
  /** The tables that bad writes have dropped, and that are still missing. */
  readonly lostTables: readonly LogicalTable[];
  readonly #byName: ReadonlyMap<string, LogicalTable>;

  constructor(records: Iterable<ChangeRecord>, writes: UndoneWrites) {
    const { tables } = this.history = new SchemaHistory(records, writes);
    this.writes = writes;
    const successors = findSuccessors(tables, writes);
    const later = new Set(successors.values());
    this.tables = tables.filter((each) => !later.has(each)).map((first) => {
      const generations = [first];
      for (let next = successors.get(first); next; next = successors.get(next)) {
        generations.push(next);
      }
      return new LogicalTable(generations, writes);
    });
    this.lostTables = this.tables.filter(({ dropped = 0, created }) =>
      writes.bad.has(dropped) && !writes.bad.has(created)
    );
    const present = [
      ...this.lostTables,
      ...this.tables.filter(({ dropped }) => dropped === undefined),
    ];
    this.#byName = new Map(present.map((table) => [foldName(table.name), table]));
  }

  /** The table that has this name after the undo. */
  table(name: string): LogicalTable | undefined {
    return this.#byName.get(foldName(name));
  }

  /** Its layout just before the first bad write, if it existed. */
  earlier(table: LogicalTable | undefined): RowLayout | undefined {
    return table?.layouts.find(({ version }) => this.history.beforeBad.includes(version));
  }

  /** The table that had this name just before the first bad write. */
  earlierTable(name: string): LogicalTable | undefined {
    const found = this.history.beforeBad.find(({ object }) => isSameName(object.name, name));
    return found && this.tables.find(({ generations }) => generations.includes(found.stored));
  }

  /** The names that today's table and column had just before the first bad write; "" if they did not exist. */
  earlierName(table: string, column?: string): string {
    const layout = this.earlier(this.table(table));
    if (layout === undefined || column === undefined) return layout?.version.object.name ?? "";
    const own = layout.table.column(column);
    // Generated columns are not followed.
    return own
      ? layout.version.object.shape?.columns[layout.columns.indexOf(own)]?.name ?? ""
      : column;
  }

  /** Why the table's changed rows have no place in today's schema, if they have none. */
  obstacle(table: LogicalTable): string | undefined {
    const { name, last, dropped, firstBad = Infinity, rebuilds, generations } = table;
    const { stored, object: { shape } } = last.version;
    if (dropped !== undefined && !this.lostTables.includes(table)) {
      return `table ${name} was dropped later`;
    }
    const isRekeyed = rebuilds.entries().some(([generation, { pairedBy }]) =>
      pairedBy.length === 0 && generations.slice(0, generation).some((each) => each.firstBad)
    );
    if (isRekeyed) return `a rebuild of table ${name} gave its rows other keys`;
    const copy = findRebuilt(stored, this.history.tables);
    if (copy !== undefined && copy.write >= firstBad) {
      return `table ${copy.object.name} was renamed to ${name} and copied, so its rows may belong in either`;
    }
    const hasKey = shape?.rowid !== undefined || last.key.length > 0;
    return hasKey ? undefined : `table ${name} has no key, and its columns hide the rowid`;
  }
}
