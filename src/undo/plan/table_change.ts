/**
 * The rows that a write has changed in one table. They are kept in a temporary table, the stage, so
 * that their number does not matter for memory. The undo's script creates the same stage:
 *
 *   action               what the undo does to the row
 *   old_rowid, old0...   the row before the write
 *   new_rowid, new0...   the row after it
 *
 * In all SQL of this folder, `s` is a row of the stage and `t` a row of the table.
 */
import { quoteName } from "../../base/quote_name.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { countOf, hasRows } from "./states.ts";
import type { Shape } from "./table_shape.ts";

export const ACTIONS = ["insert", "update", "delete"] as const;
export type Action = typeof ACTIONS[number];

/** A column, with its names in the table and in the stage. */
export interface Field extends Readonly<Record<"name" | "quoted" | "old" | "new", string>> {
  /** Set if it is part of the key. */
  readonly collation: string | undefined;
}

/** The conflict of a row that needs no undo. */
export const ALREADY_UNDONE = "the row is already as it was before the write";

export class TableChange {
  readonly #now: Connection;
  readonly name: string;
  readonly table: string;
  readonly stage: string;
  /** The rows with a conflict move here, and get the column `reason`. */
  readonly skipped: string;
  readonly rowid: string | undefined;
  readonly fields: readonly Field[];
  readonly key: readonly Field[];
  /** The columns that the write has updated in any row. */
  updated: readonly Field[] = [];

  constructor(
    now: Connection,
    { name, number }: { readonly name: string; readonly number: number },
    shape: Shape,
  ) {
    this.#now = now;
    this.name = name;
    this.table = `main.${quoteName(name)}`;
    this.stage = `dust_undo_${number}`;
    this.skipped = `${this.stage}_skipped`;
    this.rowid = shape.rowid;
    this.fields = shape.columns.map((column, at) => ({
      name: column.name,
      quoted: quoteName(column.name),
      old: `old${at}`,
      new: `new${at}`,
      collation: shape.key.find((part) => part.name === column.name)?.collation,
    }));
    this.key = this.fields.filter(({ collation }) => collation !== undefined);
  }

  /** Columns without a type keep each value as it is. */
  createStage(definitionAt: (at: number) => string = () => ""): string {
    const columns = this.fields.map((field, at) =>
      `${field.old}${definitionAt(at)}, ${field.new}${definitionAt(at)}`
    );
    return `CREATE TEMP TABLE ${this.stage}(id INTEGER PRIMARY KEY, action, old_rowid, new_rowid, ${
      columns.join(", ")
    });\n`;
  }

  has(action: Action): boolean {
    return hasRows(this.#now, `SELECT 1 FROM ${this.stage} WHERE action = '${action}'`);
  }

  count(action: Action): number {
    return countOf(this.#now, `SELECT 1 FROM ${this.stage} WHERE action = '${action}'`);
  }

  /** The condition that `t` is the row of `s`: by its `new` key before the undo, by its `old` one after. */
  matches(side: "old" | "new"): string {
    if (this.key.length === 0) return `t.${this.rowid} = s.${side}_rowid`;
    return allOf(this.key.map((field) => `t.${field.quoted} = s.${field[side]}${collate(field)}`));
  }

  /** A FROM clause with the rows that the undo will change (`new`), or that it has written (`old`). */
  rows(side: "old" | "new"): string {
    const absent: Action = side === "new" ? "insert" : "delete";
    return `${this.stage} s CROSS JOIN ${this.table} t ON s.action <> '${absent}' AND ${
      this.matches(side)
    }`;
  }

  /** The condition that `t` has that side's values, wherever the write has changed `s`. */
  holds(side: "old" | "new"): string {
    const updated = this.updated.map((field) =>
      `(${isUnchanged(field)} OR ${isSame(`t.${field.quoted}`, `s.${field[side]}`)})`
    );
    return `iif(s.action = 'update', ${allOf(updated)}, ${this.equals(side)})`;
  }

  /** The condition that `t` has that side's values in all columns. */
  equals(side: "old" | "new"): string {
    return allOf(this.fields.map((field) => isSame(`t.${field.quoted}`, `s.${field[side]}`)));
  }

  /** The condition that the table has the row of `s`, and that `condition` holds for it. */
  exists(side: "old" | "new", condition = "1"): string {
    return `EXISTS(SELECT 1 FROM ${this.table} t WHERE ${this.matches(side)} AND ${condition})`;
  }

  /** The value that an updated row gets. */
  restoredValue(field: Field): string {
    const current = `t.${field.quoted}`;
    return this.updated.includes(field)
      ? `iif(${isUnchanged(field)}, ${current}, s.${field.old})`
      : current;
  }

  /** Takes the rows for which `condition` holds out of the undo, as conflicts. */
  skip(reason: string, condition: string): void {
    const { stage, skipped } = this;
    this.#now.query(
      `INSERT INTO ${skipped} SELECT *, ? FROM ${stage} s WHERE ${condition}`,
      reason,
    );
    this.#now.exec(`DELETE FROM ${stage} WHERE id IN (SELECT id FROM ${skipped})`);
  }
}

/** The condition that two values have the same type and bytes. */
export function isSame(one: string, other: string): string {
  return `(${one} IS ${other} COLLATE BINARY AND typeof(${one}) = typeof(${other}))`;
}

export function isUnchanged(field: Field): string {
  return isSame(`s.${field.old}`, `s.${field.new}`);
}

export function allOf(conditions: readonly string[]): string {
  return conditions.join(" AND ") || "1";
}

export function collate({ collation }: Pick<Field, "collation">): string {
  return collation === undefined ? "" : ` COLLATE ${quoteName(collation)}`;
}
