/** The rebuilds of tables among the bad writes. An undo brings back their rows and values, and keeps their schema. */
import { isSameName } from "../../../base/names/same_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { bindStored } from "../../../sqlite/hooks/change_records.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import type { Lineage } from "../lineage/lineage.ts";
import {
  definitionIn,
  type LogicalColumn,
  type LogicalTable,
  type RowLayout,
} from "../lineage/logical_table.ts";
import type { RowReversal } from "../rows/row_reversal.ts";
import { refusal, wrongOption } from "../undone_writes.ts";
import { affinityOf } from "./table_change.ts";

/** A copy loses nothing until the old table is dropped. @throws {OperatingError} */
export function assertWholeRebuilds({ tables, writes: { bad } }: Lineage): void {
  for (const table of tables) {
    for (const [generation, { write }] of table.rebuilds) {
      const drop = table.replacedBy(generation);
      if (!bad.has(write) || bad.has(drop)) continue;
      throw wrongOption(
        `write ${write} is part of a rebuild of table ${table.name}; name its DROP TABLE too, which is write ${drop}`,
      );
    }
  }
}

/** A SELECT * into another order of columns puts values under the wrong names. @throws {OperatingError} */
export function assertColumnsInPlace(table: LogicalTable): void {
  const { name, layouts, rebuilds, last } = table;
  const has = (layout: RowLayout | undefined, wanted: string): boolean | undefined =>
    layout?.version.object.shape?.columns.some((each) => isSameName(each.name, wanted));
  for (const [generation, { carried }] of rebuilds) {
    if (!table.isBadGeneration(generation)) continue;
    const at = layouts.findIndex((layout) => layout.generation === generation);
    const [old, next] = [layouts[at - 1], layouts[at]];
    for (const column of carried.filter((each) => last.columns.includes(each))) {
      const [from = "", to = ""] = [old, next].map((each) => definitionIn(each, column)?.name);
      const isMisplaced = !isSameName(from, to) && (has(old, to) || has(next, from));
      if (!isMisplaced || !isSameName(column.name, to)) continue;
      throw refusal(
        `its rebuild filled ${name}.${to} from the column ${from}; correct the names with ` +
          "ALTER TABLE RENAME COLUMN first, or undo only the other tables with --table",
      );
    }
  }
}

/** The columns to which a bad rebuild or reset has given another type, which may not hold their old values. */
export class RetypedColumns implements Disposable {
  readonly #table: LogicalTable;
  /** Each stores a value as its column would, and returns whether the value is still the same. */
  readonly #probes = new Map<LogicalColumn, Statement>();

  constructor(now: Connection, table: LogicalTable) {
    this.#table = table;
    const replaced = table.layouts.filter(({ generation }) =>
      table.isBadGeneration(generation + 1)
    );
    for (const column of table.last.columns) {
      const type = definitionIn(table.last, column)?.type ?? "";
      if (replaced.every((each) => (definitionIn(each, column)?.type ?? type) === type)) continue;
      const probe = `dust_undo_probe_${table.id}_${column.number}`;
      now.exec(`CREATE TEMP TABLE ${probe}(id INTEGER PRIMARY KEY, v${affinityOf(type)})`);
      this.#probes.set(
        column,
        now.prepare(
          `REPLACE INTO ${probe} VALUES(1, ?1) RETURNING +v IS ?1 OR CAST(v AS TEXT) IS CAST(?1 AS TEXT)`,
        ),
      );
    }
  }

  /** @throws {OperatingError} a refusal, if the table would lose part of a value, as of '007' in an INTEGER column. */
  assertHold({ old, new: current }: RowReversal): void {
    for (const [column, probe] of this.#probes) {
      const value = old[column.number];
      if (value === undefined || value === current[column.number]) continue;
      bindStored(probe, 1, value);
      if (probe.all()[0]?.[0] === 1) continue;
      const { name, last } = this.#table;
      throw refusal(
        `${name}.${column.name} has the type ${
          definitionIn(last, column)?.type
        } now, which cannot hold its old values; ` +
          "give it its old type first, or undo only the other tables with --table",
      );
    }
  }

  [Symbol.dispose](): void {
    for (const probe of this.#probes.values()) probe.finalize();
  }
}
