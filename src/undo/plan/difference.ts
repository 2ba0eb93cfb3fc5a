/** Compares a table before and after the write. */
import { assertDefined } from "../../base/assert.ts";
import { quoteName } from "../../base/quote_name.ts";
import { tokensOf } from "../../sql_text/tokenizer.ts";
import type { Table } from "../../state_machine/backup/table_schema.ts";
import { AFTER, BEFORE, hasRows, isSameName, refusal, type States } from "./states.ts";
import { allOf, collate, type Field, isSame, isUnchanged, TableChange } from "./table_change.ts";
import { type Shape, shapeOf } from "./table_shape.ts";

/** A table's definition in each state that has it. */
export type TableVersions = Readonly<Record<keyof States, Table | undefined>>;

export interface Difference {
  readonly change: TableChange;
  /** The columns that the table had at the write. */
  readonly fields: readonly Field[];
  /** The later change of the schema that prevents an undo. */
  readonly obstacle: string | undefined;
}

/** @returns undefined if no row differs. @throws {OperatingError} a refusal. */
export function findDifference(
  states: States,
  versions: TableVersions,
  number: number,
): Difference | undefined {
  const { now } = states;
  const table = assertDefined(versions.before ?? versions.after, "findDifference: no table");
  const { name } = table;
  const then = shapeOf(versions.before === undefined ? states.after : states.before, table);
  const current = versions.now && shapeOf(now, versions.now);
  const added =
    current?.columns.filter((each) =>
      !then.columns.some((old) => isSameName(old.name, each.name))
    ) ?? [];
  const before = versions.before && `${BEFORE}.${quoteName(name)}`;
  const after = versions.after && `${AFTER}.${quoteName(name)}`;
  // A primary key of a table with rowids may be NULL, in any number of rows.
  const hasNullKey = then.rowid !== undefined &&
    [before, after].some((source) =>
      source &&
      then.key.some((part) =>
        hasRows(now, `SELECT 1 FROM ${source} WHERE ${quoteName(part.name)} IS NULL`)
      )
    );
  const shape = {
    columns: [...then.columns, ...added],
    key: hasNullKey ? [] : then.key,
    rowid: then.rowid,
  };
  if (shape.key.length === 0 && shape.rowid === undefined) {
    throw refusal(`table ${name} has no key, and its columns hide the rowid`);
  }
  const change = new TableChange(now, { name, number }, shape);
  const fields = change.fields.slice(0, then.columns.length);
  now.exec(change.createStage((at) => addedDefinition(added[at - fields.length])));
  now.exec(comparison(change, fields, { before, after }));
  if (!hasRows(now, `SELECT 1 FROM ${change.stage}`)) return undefined;
  now.exec(
    `CREATE TEMP TABLE ${change.skipped} AS SELECT *, '' AS reason FROM ${change.stage} WHERE 0`,
  );
  change.updated = (change.has("update") ? fields : []).filter((field) =>
    hasRows(
      now,
      `SELECT 1 FROM ${change.stage} s WHERE action = 'update' AND NOT ${isUnchanged(field)}`,
    )
  );
  return { change, fields, obstacle: obstacleOf(name, then, current) };
}

/** In a column that was added later, the stage gets the value that older rows have. */
function addedDefinition(column: Shape["columns"][number] | undefined): string {
  if (column === undefined) return "";
  const { type, initial } = column;
  const affinity = /^(?:any)?$/i.test(type) ? "" : quoteName(type);
  // In parentheses, a word or a string in double quotes would be a column.
  return ` ${affinity} DEFAULT ${[...tokensOf(initial)].length === 1 ? initial : `(${initial}\n)`}`;
}

/** The SQL that fills the stage. */
function comparison(
  { stage, key, rowid }: TableChange,
  fields: readonly Field[],
  { before, after }: Readonly<Record<"before" | "after", string | undefined>>,
): string {
  const targets = (side: "old" | "new"): string =>
    [`${side}_rowid`, ...fields.map((field) => field[side])].join();
  const values = (alias: string): string =>
    [
      rowid === undefined ? "NULL" : `${alias}.${rowid}`,
      ...fields.map(({ quoted }) => `${alias}.${quoted}`),
    ].join();
  const sameRowid = rowid === undefined ? "1" : `a.${rowid} = b.${rowid}`;
  const sameKey = key.length === 0
    ? sameRowid
    : allOf(key.map((field) => `a.${field.quoted} = b.${field.quoted}${collate(field)}`));
  const sameValues = allOf([
    sameRowid,
    ...fields.map(({ quoted }) => isSame(`a.${quoted}`, `b.${quoted}`)),
  ]);
  const inserted = `INSERT INTO ${stage}(action, ${targets("new")}) SELECT 'delete', ${
    values("a")
  } FROM ${after} a`;
  if (before === undefined) return inserted;
  if (after === undefined) {
    return `INSERT INTO ${stage}(action, ${targets("old")}) SELECT 'insert', ${
      values("b")
    } FROM ${before} b`;
  }
  const isGone = `a.${rowid ?? key[0]?.quoted} IS NULL`;
  return `INSERT INTO ${stage}(action, ${targets("old")}, ${targets("new")})
    SELECT iif(${isGone}, 'insert', 'update'), ${values("b")}, ${values("a")}
    FROM ${before} b LEFT JOIN ${after} a ON ${sameKey} WHERE ${isGone} OR NOT (${sameValues});
    ${inserted} WHERE NOT EXISTS(SELECT 1 FROM ${before} b WHERE ${sameKey})`;
}

function obstacleOf(table: string, then: Shape, current: Shape | undefined): string | undefined {
  if (current === undefined) return `table ${table} was dropped or renamed later`;
  const lost = then.columns.find(({ name, type }) =>
    !current.columns.some((each) => isSameName(each.name, name) && isSameName(each.type, type))
  );
  if (lost !== undefined) {
    return `column ${lost.name} of table ${table} was dropped, renamed or given another type later`;
  }
  const keyText = ({ key, rowid }: Shape): string => JSON.stringify([key, rowid]);
  return isSameName(keyText(then), keyText(current))
    ? undefined
    : `table ${table} got another key later`;
}
