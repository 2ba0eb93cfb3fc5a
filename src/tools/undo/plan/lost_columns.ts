/** Adds the columns again that bad writes have dropped. Their values return as updates. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { quoteName } from "../../../base/names/quote_name.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { sqlFailureOf } from "../../../sqlite/errors.ts";
import { columnsOf, moduleOf } from "../../../state_machine/shared/schema/table_schema.ts";
import { findColumn } from "../../../state_machine/sql/alter_column_syntax.ts";
import { setOption } from "../column_values.ts";
import type { LogicalColumn, LogicalTable } from "../lineage/logical_table.ts";
import { refusal, wrongOption } from "../undone_writes.ts";
import type { PlanContext } from "./plan_context.ts";
import { countOf } from "./states.ts";
import { findChange, type TableChange } from "./table_change.ts";

export interface AddedColumn {
  readonly table: LogicalTable;
  readonly column: LogicalColumn;
  /** The ALTER TABLE, which has run on the local copy. */
  readonly sql: string;
  /** Whether it was NOT NULL, and now has no default for later rows. */
  readonly needsValues: boolean;
}

/** @throws {OperatingError} a refusal. */
export function addLostColumns(context: PlanContext): readonly AddedColumn[] {
  const { lineage, isChosen } = context;
  return lineage.tables.filter((table) => lineage.table(table.name) === table && isChosen(table))
    .flatMap((table) => table.lostColumns.map((column) => addColumn(context, table, column)));
}

function addColumn(
  { states: { now }, notes }: PlanContext,
  table: LogicalTable,
  column: LogicalColumn,
): AddedColumn {
  const fullName = `${table.name}.${column.name}`;
  if (table.column(column.name) !== column) {
    throw refusal(`the name of column ${fullName} is in use again`);
  }
  const { object } = assertDefined(column.dropped, "addColumn: not dropped").layout.version;
  if (moduleOf(object) !== undefined) throw refusal(`it dropped ${fullName} from a virtual table`);
  using old = Connection.open(now.library, { path: ":memory:", mode: "create" });
  old.exec(object.sql);
  const columns = columnsOf(old, object.name);
  const position = columns.findIndex(({ name }) => name === column.name);
  const { type, initial, isRequired } = assertDefined(columns[position], "addColumn: no column");
  const { text, words } = findColumn(object.sql, position);
  const reference = referenceOf(old, object.name, column.name);
  const collation = words.includes("COLLATE")
    ? ` COLLATE ${words[words.indexOf("COLLATE") + 1]}`
    : "";
  const bare = `${quoteName(column.name)} ${type}${collation}${reference}`;
  const hasDefault = !/^null$/i.test(initial);
  // The deployed application no longer gives the column a value, and its inserts must go on.
  const whole = isRequired && !hasDefault
    ? []
    : [words.includes("REFERENCES") ? text : text + reference];
  const alter = (definition: string): string =>
    `ALTER TABLE main.${quoteName(table.name)} ADD COLUMN ${definition};\n`;
  const definition = whole.find((each) => sqlFailureOf(() => now.exec(alter(each))) === undefined);
  if (definition === undefined) {
    now.exec(alter(bare));
    notes.add(
      `Warning: ${fullName} returns without a default, NOT NULL, UNIQUE or CHECK. It was: ${text}`,
    );
  }
  return {
    table,
    column,
    sql: alter(definition ?? bare),
    needsValues: isRequired && definition === undefined,
  };
}

/** ORMs declare a foreign key after the columns. */
function referenceOf(old: Connection, table: string, column: string): string {
  const keys = Map.groupBy(old.query(`PRAGMA foreign_key_list(${quoteName(table)})`), ([id]) => id);
  const [[, , parent, , to, onUpdate, onDelete] = []] =
    keys.values().find((parts) => parts.length === 1 && parts[0]?.[3] === column) ?? [];
  if (parent === undefined) return "";
  const target = quoteName(String(parent)) + (to === null ? "" : `(${quoteName(String(to))})`);
  return ` REFERENCES ${target} ON UPDATE ${onUpdate} ON DELETE ${onDelete}`;
}

/**
 * The SQL that gives a required column a value in the rows that were inserted without it.
 * @throws {OperatingError} if there are such rows, and no `--set`.
 */
export function fillLaterRows(
  { states: { now }, values }: PlanContext,
  { table, column, needsValues }: AddedColumn,
  changes: readonly TableChange[],
): string {
  if (!needsValues) return "";
  const [target, name] = [`main.${quoteName(table.name)}`, quoteName(column.name)];
  const given = values.take(column, target);
  if (given !== undefined) {
    return `UPDATE ${target} SET ${name} = ${given} WHERE ${name} IS NULL;\n`;
  }
  const change = findChange(changes, table.name);
  const old = change?.fields.find((field) => field.name === column.name)?.old;
  const older = change === undefined ? 0 : countOf(
    now,
    [change.stage, change.skipped].map((rows) =>
      `SELECT 1 FROM ${rows} s WHERE (action = 'delete' OR action = 'update' AND ${old} NOT NULL) AND ${
        change.exists("new")
      }`
    ).join(" UNION ALL "),
  );
  if (countOf(now, `SELECT 1 FROM ${target}`) <= older) return "";
  throw wrongOption(
    `later rows have no value for the required column ${table.name}.${column.name}; give one, or NULL, with ${
      setOption(table.name, column.name)
    }`,
  );
}
