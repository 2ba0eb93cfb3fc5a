/**
 * Keeps each reference on the row that it meant. A foreign key only checks that some parent has the value,
 * so this notes since which write each parent and child has had its value, in a temporary table:
 *
 *   side    'parent', 'child', or 'past' for each time that a parent got a value
 *   state   'old' holds if the row is undone, 'new' if it is not, and 'both' in either case
 *   since   the write that gave the row this value; 0 for before the recording
 *   lost    for 'old', the bad write that took the value away
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import { bindStored, STORED_NULL } from "../../../sqlite/hooks/change_records.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import type { BindValue } from "../../../sqlite/values.ts";
import { columnsOf, hasTable } from "../../../state_machine/shared/schema/table_schema.ts";
import { type LogicalColumn, type LogicalTable, ROWID_NUMBER } from "../lineage/logical_table.ts";
import type { CellValue } from "../rows/cell_history.ts";
import type { TrackedRow, ValueWatch } from "../rows/row_history.ts";
import {
  earlierKey,
  type ForeignKey,
  foreignKeysIn,
  foreignKeysOf,
  hasSide,
} from "./foreign_keys.ts";
import { impliedKeys } from "./implied_keys.ts";
import type { PlanContext } from "./plan_context.ts";
import { affinityOf, allOf, collate, findChange, type TableChange } from "./table_change.ts";

/** One for each foreign key of which a bad write has changed an end. */
export function referencesOf(context: PlanContext): readonly References[] {
  const { lineage, states: { now } } = context;
  const declared = foreignKeysIn(now);
  // A lost table or column is still missing if it is not chosen.
  const implied = impliedKeys(context, declared).filter((key) =>
    hasSide(now, key, "child") &&
    (hasSide(now, key, "parent") ||
      hasTable(now, key.parent) &&
        !lineage.table(key.parent)?.lostColumns.some(({ name }) => name === key.parts[0]?.to))
  );
  return [...declared, ...implied].flatMap((key, number) => {
    const [child, parent] = [lineage.table(key.child), lineage.table(key.parent)];
    const from = key.parts.flatMap((part) => child?.column(part.from) ?? []);
    const to = key.parts.flatMap((part) =>
      parent?.column(part.to) ?? rowidColumn(parent, part.to) ?? []
    );
    // Generated columns are not recorded.
    if (!child || !parent || from.length + to.length < 2 * key.parts.length) return [];
    if (child.firstBad === undefined && parent.firstBad === undefined) return [];
    const ends = { child: { table: child, columns: from }, parent: { table: parent, columns: to } };
    return [
      new References(context, key, { ...ends, number, isDeclared: number < declared.length }),
    ];
  });
}

function rowidColumn(table: LogicalTable | undefined, name: string): LogicalColumn | undefined {
  if (table?.last.version.object.shape?.rowid !== name) return undefined;
  return {
    number: ROWID_NUMBER,
    created: 0,
    name,
    dropped: undefined,
    computedIn: [],
    converted: 0,
  };
}

interface KeyEnd {
  readonly table: LogicalTable;
  readonly columns: readonly LogicalColumn[];
}

export class References {
  readonly key: ForeignKey;
  readonly child: ReferenceSide;
  readonly parent: ReferenceSide;
  readonly #context: PlanContext;
  readonly #isDeclared: boolean;
  readonly #holders: string;
  readonly #values: readonly string[];

  constructor(
    context: PlanContext,
    key: ForeignKey,
    { child, parent, number, isDeclared }: Record<"child" | "parent", KeyEnd> & {
      readonly number: number;
      readonly isDeclared: boolean;
    },
  ) {
    const { now } = context.states;
    this.key = key;
    this.#context = context;
    this.#isDeclared = isDeclared;
    this.#holders = `dust_undo_holders_${number}`;
    this.#values = key.parts.map((_, at) => `v${at}`);
    const columns = columnsOf(now, key.parent);
    const definitions = key.parts.map((part, at) =>
      `v${at}${
        affinityOf(columns.find(({ name }) => isSameName(name, part.to))?.type ?? "INTEGER")
      }${collate(part)}`
    );
    now.exec(
      `CREATE TEMP TABLE ${this.#holders}(side, state, row INT, since INT, lost INT, ${definitions})`,
    );
    const insert = now.prepare(
      `INSERT INTO ${this.#holders} VALUES(?, ?, ?, ?, ?, ${key.parts.map(() => "?")})`,
    );
    this.child = new ReferenceSide("child", child, insert);
    this.parent = new ReferenceSide("parent", parent, insert);
  }

  /** Whether the children refer to a rowid that is no column. */
  get isToRowid(): boolean {
    return this.parent.columns[0]?.number === ROWID_NUMBER;
  }

  /** For `isToRowid`: a query for the rowids that children have, or get back. */
  usedRowids(): string {
    const [{ from = "" } = {}] = this.key.parts;
    return `SELECT v0 FROM ${this.#holders} WHERE side = 'child' AND state = 'old'
      UNION ALL SELECT CAST(${quoteName(from)} AS NUMERIC) FROM main.${quoteName(this.key.child)}`;
  }

  sidesOf(table: LogicalTable): readonly ReferenceSide[] {
    return [this.child, this.parent].filter((side) => side.table === table);
  }

  /** Call it after the last row. */
  finish(): void {
    this.#context.states.now.exec(
      `CREATE INDEX ${this.#holders}_values ON ${this.#holders}(side, ${this.#values}, since)`,
    );
  }

  /** A query for the values that staged children get back. */
  restoredValues({ stage }: TableChange): string {
    return `SELECT ${this.#values} FROM ${this.#holders} WHERE side = 'child' AND state = 'old' AND row IN (SELECT id FROM ${stage})`;
  }

  /** Skips the staged children that would not get their own parent back. @returns whether there were any. */
  skipChildren(changes: readonly TableChange[]): boolean {
    const [child, parent] = [
      findChange(changes, this.key.child),
      findChange(changes, this.key.parent),
    ];
    const skip = (reason: string, condition: string): number =>
      child?.skip(
        reason,
        `id IN (SELECT row FROM ${this.#holders} c WHERE side = 'child' AND state = 'old' AND ${condition})`,
      ) ?? 0;
    const hasParent = (condition: string): string =>
      `EXISTS(${this.#sameValue("parent", "p", "c")} AND ${condition})`;
    const abandoned = parent === undefined ? 0 : skip(
      `its parent has a conflict${this.#doubt}`,
      hasParent(
        `p.state = 'old' AND p.since <= c.lost AND c.since <= p.lost AND p.row IN (SELECT id FROM ${parent.skipped})`,
      ),
    );
    const isStranger = hasParent(
      `${holds("p", parent)} AND p.since > c.since AND (p.since >= c.lost OR p.state = 'new')`,
    );
    return abandoned +
        skip(
          `its parent in ${this.key.parent} is another row now${this.#doubt}`,
          this.#hasOtherParentTable() ? "1" : isStranger,
        ) > 0;
  }

  /** Skips the staged parents that would get the children of a later row with their key. @returns whether there were any. */
  skipParents(changes: readonly TableChange[]): boolean {
    const [child, parent] = [
      findChange(changes, this.key.child),
      findChange(changes, this.key.parent),
    ];
    const taken = `${
      this.#sameValue("past", "o", "p")
    } AND o.since >= p.lost AND o.row <> p.row ORDER BY since`;
    const condition =
      `id IN (SELECT row FROM ${this.#holders} p WHERE side = 'parent' AND state = 'old' AND
      EXISTS(${this.#sameValue("child", "c", "p")} AND ${
        holds("c", child)
      } AND c.since >= (${taken})))`;
    const skip = (reason: string, rows: string): number =>
      parent?.skip(`a row of ${this.key.child} ${reason}${this.#doubt}`, rows) ?? 0;
    // The next row with that key would get the orphans. foreign_keys.ts checks declared keys for them.
    const leavesOrphans =
      `id IN (SELECT row FROM ${this.#holders} p WHERE side = 'parent' AND state = 'new' AND
      NOT EXISTS(${this.#sameValue("parent", "o", "p")} AND o.state = 'old') AND
      EXISTS(${this.#sameValue("child", "c", "p")} AND c.state = 'both' AND c.since > p.since))`;
    return skip("means a later row with its key", condition) +
        (this.#isDeclared ? 0 : skip("refers to it", leavesOrphans)) > 0;
  }

  /** Ends the reason for a conflict. */
  get #doubt(): string {
    const { isGuessed, child, parent, parts: [part] } = this.key;
    return isGuessed ? `, if ${child}.${part?.from} refers to ${parent}` : "";
  }

  #sameValue(side: string, own: string, other: string): string {
    const isEqual = allOf(this.#values.map((each) => `${own}.${each} = ${other}.${each}`));
    return `SELECT since FROM ${this.#holders} ${own} WHERE ${own}.side = '${side}' AND ${isEqual}`;
  }

  /** Whether these columns referred to another table before the bad writes. */
  #hasOtherParentTable(): boolean {
    const { lineage, states: { before } } = this.#context;
    const { child, parts } = earlierKey(lineage, this.key);
    const parents = foreignKeysOf(before, child)
      .filter((key) =>
        isSameName(`${key.parts.map(({ from }) => from)}`, `${parts.map(({ from }) => from)}`)
      )
      .flatMap((key) => lineage.earlierTable(key.parent) ?? []);
    return parents.length > 0 && !parents.includes(this.parent.table);
  }
}

/** The condition that the row has this value after the undo. */
function holds(alias: string, change: TableChange | undefined): string {
  const isStaged = change === undefined ? "0" : `${alias}.row IN (SELECT id FROM ${change.stage})`;
  return `(${alias}.state = 'both' OR (${alias}.state = 'old') = (${isStaged}))`;
}

class ReferenceSide implements KeyEnd {
  readonly table: LogicalTable;
  readonly columns: readonly LogicalColumn[];
  readonly #side: "child" | "parent";
  readonly #insert: Statement;

  constructor(side: "child" | "parent", { table, columns }: KeyEnd, insert: Statement) {
    this.table = table;
    this.columns = columns;
    this.#side = side;
    this.#insert = insert;
  }

  readonly onValues: ValueWatch = ({ row, write }, { values, rowid }, changed) => {
    if (this.#side === "child" || this.table.firstBad === undefined) return;
    if (changed !== undefined && !this.columns.some(({ number }) => changed.includes(number))) {
      return;
    }
    this.#write(
      ["past", "both", row, write, null],
      this.#pick({ values, rowid }),
    );
  };

  add({ id, cells, existence, values, rowid, oldRowid, isPresent, replaced }: TrackedRow): void {
    const side = this.#side;
    const all = [existence, ...this.columns.flatMap(({ number }) => cells.get(number) ?? [])];
    const current = this.#pick({ values, rowid });
    const since = Math.max(...all.map((cell) => cell.since), side === "parent" ? replaced.good : 0);
    const bad = all.flatMap(({ undo }) => undo ? [undo.first, undo.last] : []);
    if (side === "parent" && replaced.bad !== undefined) {
      bad.push(replaced.bad);
      this.#write(["past", "both", 0, replaced.bad, null], current);
    }
    if (bad.length === 0) {
      if (isPresent && since > 0) this.#write([side, "both", id, since, null], current);
      return;
    }
    if (isPresent) this.#write([side, "new", id, Math.max(since, ...bad), null], current);
    if (isPresent === (existence.undo !== undefined)) return;
    const old = this.#pick({ values, rowid: oldRowid ?? rowid })
      .map((value, at) =>
        cells.get(this.columns[at]?.number ?? ROWID_NUMBER)?.undo?.before ?? value
      );
    this.#write([side, "old", id, since, Math.min(...bad)], old);
  }

  #pick({ values, rowid }: Pick<TrackedRow, "values" | "rowid">): readonly CellValue[] {
    return this.columns.map(({ number }) => number === ROWID_NUMBER ? rowid : values[number]);
  }

  #write(head: readonly BindValue[], values: readonly CellValue[]): void {
    for (const [at, value] of values.entries()) {
      if (value === undefined || value === STORED_NULL) return;
      bindStored(this.#insert, head.length + at + 1, value);
    }
    this.#insert.bindAll(head);
    this.#insert.run();
  }
}
