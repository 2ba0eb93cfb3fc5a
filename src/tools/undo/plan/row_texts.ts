/** Staged rows as SQL: for the script, and for people. */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { literalOf } from "../../../state_machine/shared/schema/sql_literal.ts";
import { type Action, ACTIONS, type Field, type TableChange } from "./table_change.ts";

/** SQLite needs many times a statement's length to compile it. */
const STATEMENT_LENGTH = 64 * 1024;

export interface RowText {
  /** The statement that shows what the undo of this row does. */
  readonly sql: string;
  /** Its conflict; "" for none. */
  readonly reason: string;
}

/** A row of a stage, or of a query over one. */
export interface StagedRow extends Pick<RowText, "reason"> {
  readonly action: string;
  /** The value of a column, as SQL. */
  readonly literal: (column: string) => string;
}

/** The statements that create and fill the stage, with the values that the script needs. */
export function* stageStatements(now: Connection, change: TableChange): Generator<string> {
  yield change.createStage();
  for (const action of ACTIONS) {
    const columns = ["action", ...neededColumns(change, action)];
    const head = `INSERT INTO ${change.stage}(${columns}) VALUES\n`;
    using rows = now.prepare(`SELECT ${columns} FROM ${change.stage} WHERE action = '${action}'`);
    let values = "";
    while (rows.step()) {
      values += `${values === "" ? "" : ",\n"}(${columns.map((_, at) => literalOf(rows, at))})`;
      if (values.length < STATEMENT_LENGTH) continue;
      yield `${head}${values};\n`;
      values = "";
    }
    if (values !== "") yield `${head}${values};\n`;
  }
}

function neededColumns(
  { fields, key, updated, rowid }: TableChange,
  action: Action,
): readonly string[] {
  const sides = { insert: ["old"], update: ["old", "new"], delete: ["new"] } as const;
  const needed = action === "update" && key.length > 0
    ? [...new Set([...key, ...updated])]
    : fields;
  return sides[action].flatMap((side) => [
    ...rowid === undefined ? [] : [`${side}_rowid`],
    ...needed.map((field) => field[side]),
  ]);
}

export function* rowTexts(
  now: Connection,
  change: TableChange,
  source: string,
): Generator<RowText> {
  for (const row of stagedRows(now, `SELECT * FROM ${source}`)) {
    const where = conditionOf(change, row) + (change.key.length > 0 ? "" : " LIMIT 1");
    yield { sql: statementOf(change, row, where), reason: row.reason };
  }
}

/** Each is valid until the next. */
export function* stagedRows(now: Connection, select: string): Generator<StagedRow> {
  using rows = now.prepare(select);
  const positions = new Map(rows.columnNames().map((name, at) => [name, at]));
  const at = (column: string): number => positions.get(column) ?? -1;
  while (rows.step()) {
    yield {
      action: rows.columnText(at("action")),
      reason: positions.has("reason") ? rows.columnText(at("reason")) : "",
      literal: (column) => literalOf(rows, at(column)),
    };
  }
}

/** The condition for the row to update or delete. Without a key, other rows may meet it too. */
export function conditionOf({ fields, key }: TableChange, { literal }: StagedRow): string {
  const [known, operator] = key.length > 0 ? [key, "="] : [fields, "IS"];
  return known.map((field) => `${field.quoted} ${operator} ${literal(field.new)}`).join(" AND ");
}

export function statementOf(
  change: TableChange,
  { action, literal: valueOf }: StagedRow,
  where: string,
): string {
  const { fields, key, rowid } = change;
  const table = quoteName(change.name);
  if (action === "insert") {
    const columns = change.isRowidKey && change.rowidField
      ? [change.rowidField, ...fields]
      : fields;
    const list = (textOf: (field: Field) => string): string => columns.map(textOf).join(", ");
    return `INSERT INTO ${table}(${list(({ quoted }) => quoted)}) VALUES(${
      list(({ old }) => valueOf(old))
    });`;
  }
  if (action === "delete") return `DELETE FROM ${table} WHERE ${where};`;
  const values = fields.filter((field) => valueOf(field.old) !== valueOf(field.new))
    .map(({ quoted, old }) => `${quoted} = ${valueOf(old)}`);
  return `UPDATE ${table} SET ${
    values.join(", ") ||
    (rowid ? `${rowid} = ${valueOf("old_rowid")}` : `${key[0]?.quoted} = ${key[0]?.quoted}`)
  } WHERE ${where};`;
}
