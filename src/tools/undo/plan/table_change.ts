/**
 * The rows that the bad writes have changed in one table. They are kept in a temporary table, the stage, so
 * that their number does not matter for memory. The undo's script creates the same stage:
 *
 *   action               what the undo does to the row
 *   old_rowid, old0...   the row as it must become
 *   new_rowid, new0...   the row as it is
 *
 * In all SQL of this folder, `s` is a row of the stage and `t` a row of the table.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import type { Shape } from "../../../state_machine/shared/schema/table_shape.ts";
import { countOf, hasRows } from "./states.ts";

export const ACTIONS = ["insert", "update", "delete"] as const;
export type Action = typeof ACTIONS[number];

/** A column, with its names in the table and in the stage. */
export interface Field extends Readonly<Record<"name" | "quoted" | "old" | "new", string>> {
  /** Set if it is part of the key. */
  readonly collation: string | undefined;
}

export class TableChange {
  readonly #now: Connection;
  readonly name: string;
  readonly table: string;
  readonly stage: string;
  /** The rows with a conflict move here, and get the column `reason`. */
  readonly skipped: string;
  /** By `id` and `field`, the `value` that a bad write gave a skipped row, where a good one has changed it. */
  readonly wrongValues: string;
  readonly rowid: string | undefined;
  readonly fields: readonly Field[];
  readonly key: readonly Field[];
  /** The columns that the write has updated in any row. */
  updated: readonly Field[] = [];
  /** The columns whose values all rows to insert have from the recording. */
  recorded: readonly Field[];
  /** Whether the script must give each row the rowid that the plan has for it, as for a key. */
  isRowidFixed = false;
  /** Whether other rows refer to its rowid, which is then fixed too. */
  isRowidKey = false;
  /** Whether an inserted row may get another key than it had (filled_tables.ts). */
  hasMovableKey = false;

  constructor(
    now: Connection,
    { name, number }: { readonly name: string; readonly number: number },
    shape: Shape,
  ) {
    this.#now = now;
    this.name = name;
    this.table = `main.${quoteName(name)}`;
    this.stage = stageName(number);
    this.skipped = `${this.stage}_skipped`;
    this.wrongValues = `${this.stage}_wrong`;
    this.rowid = shape.rowid;
    this.fields = shape.columns.map((column, at) => ({
      name: column.name,
      quoted: quoteName(column.name),
      old: `old${at}`,
      new: `new${at}`,
      collation: shape.key.find((part) => part.name === column.name)?.collation,
    }));
    this.recorded = this.fields;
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

  createSkipped(): string {
    return `CREATE TEMP TABLE ${this.skipped} AS SELECT *, '' AS reason FROM ${this.stage} WHERE 0;\n`;
  }

  /** The rowid, as if it were a column. */
  get rowidField(): Field | undefined {
    const name = this.rowid;
    if (name === undefined) return undefined;
    return { name, quoted: name, old: "old_rowid", new: "new_rowid", collation: undefined };
  }

  /** The columns by which the table finds `t`. */
  get locator(): readonly string[] {
    return (this.rowid ? [this.rowid] : this.key.map(({ quoted }) => quoted)).map((name) =>
      `t.${name}`
    );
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

  /** The condition that the row of `s` is no longer as the plan has found it. */
  isChanged(): string {
    const isAsFound = this.key.length === 0 ? this.equals("new") : this.holds("new");
    return `action <> 'insert' AND NOT ${this.exists("new", isAsFound)}`;
  }

  /** The condition that `s` needs a key that another row has and keeps. */
  isKeyTaken(): string {
    const moves = `NOT (${allOf(this.key.map(isUnchanged))})`;
    const isFreed = `(${this.locator}) IN (SELECT ${this.locator} FROM ${
      this.rows("new")
    } WHERE ${moves})`;
    return `action <> 'delete' AND ${moves} AND ${this.exists("old", `NOT ${isFreed}`)}`;
  }

  /** The condition that `s` cannot get its old rowid. Several staged rows may have had it, each at its time. */
  isRowidTaken(): string {
    const { stage, table, rowid } = this;
    const isFreed = this.key.length === 0 && !this.isRowidFixed
      ? "0"
      : `old_rowid IN (SELECT new_rowid FROM ${stage} WHERE action = 'delete')`;
    return `action <> 'delete' AND old_rowid IS NOT new_rowid AND (
      EXISTS(SELECT 1 FROM ${table} t WHERE t.${rowid} = s.old_rowid) AND NOT ${isFreed}
      OR id NOT IN (SELECT min(id) FROM ${stage} GROUP BY old_rowid))`;
  }

  /** The value that an updated row gets. */
  restoredValue(field: Field): string {
    const current = `t.${field.quoted}`;
    return this.updated.includes(field)
      ? `iif(${isUnchanged(field)}, ${current}, s.${field.old})`
      : current;
  }

  /** Takes the rows for which `condition` holds out of the undo, as conflicts. @returns their number. */
  skip(reason: string, condition: string): number {
    this.#now.exec(this.skipSql(reason, condition));
    return this.#now.changes;
  }

  skipSql(reason: string, condition: string): string {
    const { stage, skipped } = this;
    return `INSERT INTO ${skipped} SELECT *, ${
      textLiteral(reason)
    } FROM ${stage} s WHERE ${condition};\n` +
      `DELETE FROM ${stage} WHERE id IN (SELECT id FROM ${skipped});\n`;
  }
}

export function stageName(number: number): string {
  return `dust_undo_${number}`;
}

export function findChange(
  changes: readonly TableChange[],
  table: string,
): TableChange | undefined {
  return changes.find(({ name }) => isSameName(name, table));
}

/** What follows a column's name to give it the affinity of `type`. */
export function affinityOf(type: string): string {
  return /^(?:any)?$/i.test(type) ? "" : ` ${quoteName(type)}`;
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
