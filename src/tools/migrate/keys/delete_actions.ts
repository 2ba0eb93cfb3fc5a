/** The ON DELETE actions of a schema, and counts of the rows that they can change. */
import { quoteName } from "../../../base/names/quote_name.ts";
import { unquote } from "../../../base/sql_text/tokenizer.ts";
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import type { MigrationStream } from "../migration_stream.ts";

export interface DeleteAction {
  readonly child: string;
  readonly parent: string;
  /** What it does to rows, in words: "deleted", or "set a to NULL in". */
  readonly effect: string;
  /** The columns that the action sets; empty if it deletes rows. */
  readonly columns: readonly string[];
  /** SQL that is true for a row in which they are set. */
  readonly isSet: string;
}

export interface RowCounts {
  /** The rows that the action can still change. */
  readonly intact: number;
  readonly set: number;
}

const KEY_COLUMNS = `SELECT s.name, k.id, k.[table], k.on_delete, c.name,
    iif(k.on_delete = 'SET DEFAULT', ifnull(c.dflt_value, 'NULL'), 'NULL')
  FROM sqlite_schema s, pragma_foreign_key_list(s.name, 'main') k, pragma_table_xinfo(s.name, 'main') c
  WHERE s.type = 'table' AND k.on_delete GLOB '[CS]*' AND c.name = k.[from]`;

/** SQLite takes a name as a default for text. */
const NAME = /^["`[]|^(?!(?:NULL|TRUE|FALSE)$)[a-z_\P{ASCII}][\w$\P{ASCII}]*$/iu;

/** @throws {ClientError} */
export async function readDeleteActions(stream: MigrationStream): Promise<DeleteAction[]> {
  const keys = Map.groupBy(await stream.run(KEY_COLUMNS), ([child, id]) => `${id} ${child}`);
  return Array.from(keys.values(), (rows) => {
    const [child = "", , parent = "", action] = rows[0] ?? [];
    if (action === "CASCADE") return { child, parent, effect: "deleted", columns: [], isSet: "0" };
    const columns = rows.map((row) => row[4] ?? "");
    const isSet = rows.map(([, , , , column = "", value = ""]) =>
      `${quoteName(column)} IS (${NAME.test(value) ? textLiteral(unquote(value)) : value}\n)`
    ).join(" AND ");
    const effect = `set ${columns.join(", ")} to ${
      action === "SET NULL" ? "NULL" : "the default"
    } in`;
    return { child, parent, effect, columns, isSet };
  });
}

/** @param table the present name of the action's child. @throws {ClientError} */
export async function countRows(
  stream: MigrationStream,
  { columns, isSet }: DeleteAction,
  table: string,
): Promise<RowCounts> {
  // A lone count(*) does not decode the rows.
  const counts = columns.length === 0 ? "count(*)" : `count(*), count(*) FILTER (WHERE ${isSet})`;
  const [[all, set = 0] = []] = await stream.run(`SELECT ${counts} FROM main.${quoteName(table)}`);
  return { intact: Number(all) - Number(set), set: Number(set) };
}

/** Whether the table exists, and has the action's columns. @throws {ClientError} */
export async function canCount(
  stream: MigrationStream,
  { columns }: Pick<DeleteAction, "columns">,
  table: string,
): Promise<boolean> {
  const rows = await stream.run(
    `SELECT name FROM pragma_table_xinfo(${textLiteral(table)}, 'main')`,
  );
  const names = rows.flat().map((name) => name.toLowerCase());
  return names.length > 0 && columns.every((name) => names.includes(name.toLowerCase()));
}
