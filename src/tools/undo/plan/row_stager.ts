/** Puts recorded rows into the stage of today's table, and gives values to the columns that they lack. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { quoteName } from "../../../base/names/quote_name.ts";
import { tokensOf, unquote } from "../../../base/sql_text/tokenizer.ts";
import { bindStored } from "../../../sqlite/hooks/change_records.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import { type Shape, shapeOf } from "../../../state_machine/shared/schema/table_shape.ts";
import { setOption } from "../column_values.ts";
import type { LogicalColumn, LogicalTable } from "../lineage/logical_table.ts";
import type { CellValue } from "../rows/cell_history.ts";
import type { TrackedRow } from "../rows/row_history.ts";
import type { MergeRules, RowReversal } from "../rows/row_reversal.ts";
import { wrongOption } from "../undone_writes.ts";
import type { PlanContext } from "./plan_context.ts";
import { affinityOf, TableChange } from "./table_change.ts";

/** The parameters 1 to 4 are the id, the two rowids and the conflict. */
const FIRST_VALUE = 5;

export class RowStager {
  readonly change: TableChange;
  readonly #context: PlanContext;
  readonly #table: LogicalTable;
  readonly #shape: Shape;
  /** For each field. */
  readonly #columns: readonly LogicalColumn[];
  /** By the form of their rows. */
  readonly #statements = new Map<string, Statement>();
  readonly #addWrong: Statement;
  readonly #updated = new Set<LogicalColumn>();

  constructor(
    context: PlanContext,
    table: LogicalTable,
    { hasNullKey }: { readonly hasNullKey: boolean },
  ) {
    const { now } = context.states;
    this.#context = context;
    this.#table = table;
    const shape = this.#shape = shapeOf(now, table.last.version.object);
    this.#columns = shape.columns.map(({ name }) =>
      assertDefined(table.column(name), "RowStager: unknown column")
    );
    this.change = new TableChange(
      now,
      { name: table.name, number: table.id },
      hasNullKey ? { ...shape, key: [] } : shape,
    );
    // The stage converts each value as today's table would.
    now.exec(
      this.change.createStage((at) => affinityOf(shape.columns[at]?.type ?? "")) +
        this.change.createSkipped() +
        `CREATE TEMP TABLE ${this.change.wrongValues}(id INT, field INT, value, PRIMARY KEY(id, field))`,
    );
    this.#addWrong = now.prepare(`INSERT INTO ${this.change.wrongValues} VALUES(?, ?, ?)`);
  }

  /** @throws {OperatingError} if the row needs `--set`. */
  add(row: TrackedRow, reversal: RowReversal): void {
    const { action, reason, old, new: current } = reversal;
    let form = `${action} ${reason === undefined} ${row.layout.generation} `;
    for (const column of this.#table.columns) {
      const { number } = column;
      form += (old[number] === undefined ? 0 : 1) + (current[number] === undefined ? 0 : 2) +
        (missedConversion(row, column) ? 4 : 0);
    }
    const statement = this.#statements.getOrInsertComputed(
      form,
      () => this.#prepare(row, reversal),
    );
    const bind = (index: number, value: CellValue): void => {
      if (value !== undefined && index <= statement.parameterCount) {
        bindStored(statement, index, value);
      }
    };
    statement.bindInteger(1, row.id);
    if (this.change.rowid !== undefined) {
      if (action !== "delete") bind(2, row.oldRowid ?? row.rowid);
      if (action !== "insert") bind(3, row.rowid);
    }
    if (reason !== undefined) statement.bindText(4, reason);
    for (const column of this.#table.columns) {
      bind(parameterOf(column, "old"), old[column.number]);
      bind(parameterOf(column, "new"), current[column.number]);
      if (action === "update" && old[column.number] !== current[column.number]) {
        this.#updated.add(column);
      }
    }
    statement.run();
    if (reason !== undefined) this.#noteWrongValues(row, reversal);
  }

  #noteWrongValues({ id }: TrackedRow, { wrong }: RowReversal): void {
    for (const [at, { number }] of this.#columns.entries()) {
      const value = wrong[number];
      if (value === undefined) continue;
      this.#addWrong.bindInteger(1, id);
      this.#addWrong.bindInteger(2, at);
      bindStored(this.#addWrong, 3, value);
      this.#addWrong.run();
    }
  }

  /** @param keys the script must have all columns of these, if it updates one. */
  finish(keys: MergeRules["keys"]): void {
    for (const statement of [...this.#statements.values(), this.#addWrong]) statement.finalize();
    const updated = [
      ...this.#updated,
      ...keys.filter((key) => key.some((each) => this.#updated.has(each))).flat(),
    ];
    this.change.updated = this.change.fields.filter(({ name }) =>
      updated.some((each) => each === this.#table.column(name))
    );
  }

  #prepare(row: TrackedRow, reversal: RowReversal): Statement {
    const { action, reason } = reversal;
    const { values, from } = action === "insert"
      ? this.#lostRow(row, reversal)
      : this.#presentRow(reversal);
    const [target, end] = reason === undefined
      ? [this.change.stage, ""]
      : [this.change.skipped, ", ?4"];
    return this.#context.states.now.prepare(
      `INSERT INTO ${target} SELECT ?1, '${action}', ?2, ?3, ${values}${end} FROM ${from}`,
    );
  }

  /** The table has the values of the columns that were added after the row's last event. */
  #presentRow(
    reversal: RowReversal,
  ): { readonly values: readonly string[]; readonly from: string } {
    const { table, fields } = this.change;
    const valueOf = (column: LogicalColumn, side: "old" | "new"): string =>
      reversal[side][column.number] === undefined
        ? `t.${quoteName(column.name)}`
        : `?${parameterOf(column, side)}`;
    const known = this.#columns.map((column, at) =>
      `?${parameterOf(column, "new")} AS ${fields[at]?.new}`
    );
    return {
      values: this.#columns.flatMap((
        column,
      ) => [
        reversal.action === "delete" ? "NULL" : valueOf(column, "old"),
        valueOf(column, "new"),
      ]),
      from: `(SELECT ?3 AS new_rowid, ${known}) s LEFT JOIN ${table} t ON ${
        this.change.matches("new")
      }`,
    };
  }

  /** An expression of `--set` sees the row's values under today's names, and those of dropped columns. */
  #lostRow(
    row: TrackedRow,
    { old }: RowReversal,
  ): { readonly values: readonly string[]; readonly from: string } {
    const known = [...new Set([...this.#columns, ...this.#table.columns])].filter(({ number }) =>
      old[number] !== undefined
    );
    const items = known.map((column) =>
      `?${parameterOf(column, "old")} AS ${quoteName(column.name)}`
    );
    const from = `(SELECT ${items}) AS ${quoteName(this.#table.name)}`;
    for (const { name } of known.filter((each) => !this.#columns.includes(each))) {
      this.#context.notes.add(
        `${this.#table.name}.${name} was dropped later, so the rows return without it.`,
      );
    }
    const values = this.#columns.map((column) =>
      known.includes(column)
        ? this.#knownValue(column, { from, row })
        : this.#missingValue(column, from)
    );
    const { fields, recorded } = this.change;
    this.change.recorded = recorded.filter((field) =>
      values[fields.indexOf(field)]?.startsWith("?")
    );
    return { values: values.map((value) => `${value}, NULL`), from };
  }

  #knownValue(
    column: LogicalColumn,
    { from, row }: { readonly from: string; readonly row: TrackedRow },
  ): string {
    const { name, last, firstBad = 0 } = this.#table;
    const isOutdated = missedConversion(row, column) ||
      column.computedIn.some((generation) =>
        generation > row.layout.generation && !this.#table.isBadGeneration(generation)
      );
    // Where some rows may need --set, those that have the right value keep it.
    const isPartial = column.created >= firstBad || column.computedIn.length > 0 ||
      column.converted > 0 || column.dropped !== undefined;
    const given = isOutdated || !isPartial ? this.#context.values.take(column, from) : undefined;
    if (given !== undefined && last.key.includes(column)) {
      throw wrongOption(`--set cannot change ${name}.${column.name}, which is part of the key`);
    }
    if (given !== undefined || !isOutdated) return given ?? `?${parameterOf(column, "old")}`;
    throw wrongOption(
      `a later write has converted ${name}.${column.name} since; convert the old values with ${
        setOption(name, column.name)
      }`,
    );
  }

  #missingValue(column: LogicalColumn, from: string): string {
    const given = this.#context.values.take(column, from);
    if (given !== undefined) return given;
    const { name, last } = this.#table;
    const { initial = "NULL", isRequired } = this.#shape.columns[this.#columns.indexOf(column)] ??
      {};
    const option = setOption(name, column.name);
    if (/^null$/i.test(initial) && (isRequired || last.key.includes(column))) {
      throw wrongOption(
        `the rows are older than the required column ${name}.${column.name}; give its values with ${option}`,
      );
    }
    this.#context.notes.add(
      `Warning: the rows are older than the column ${name}.${column.name}, and get its default, ${initial}. For other values, add ${option}`,
    );
    return defaultExpression(initial);
  }
}

/** Whether the row was missing when a good write converted the column. */
function missedConversion({ existence }: TrackedRow, { converted }: LogicalColumn): boolean {
  return converted > (existence.undo?.last ?? Infinity);
}

function parameterOf({ number }: LogicalColumn, side: "old" | "new"): number {
  return FIRST_VALUE + 2 * number + (side === "old" ? 0 : 1);
}

/** After DEFAULT, a name is a string. */
function defaultExpression(initial: string): string {
  const [first, second] = tokensOf(initial);
  const isName = first?.kind === "quoted_name" ||
    first?.kind === "word" &&
      !/^(?:NULL|TRUE|FALSE|CURRENT_(?:DATE|TIME|TIMESTAMP))$/.test(first.key);
  return isName && second === undefined ? textLiteral(unquote(initial)) : `(${initial}\n)`;
}
