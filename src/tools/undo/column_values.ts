/** The values of `--set 'TABLE.COLUMN=EXPR'`, for rows that have none in today's schema. */
import { quoteName } from "../../base/names/quote_name.ts";
import { shellWord } from "../../base/messages/shell_word.ts";
import { tokensOf, unquote } from "../../base/sql_text/tokenizer.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { sqlFailureOf } from "../../sqlite/errors.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import type { Lineage } from "./lineage/lineage.ts";
import type { LogicalColumn } from "./lineage/logical_table.ts";
import { wrongOption } from "./undone_writes.ts";

export interface ColumnValue {
  readonly table: string;
  readonly column: string;
  /** In parentheses. */
  readonly expression: string;
}

/** @returns undefined unless the text has that form, with a single expression. */
export function parseColumnValue(text: string): ColumnValue | undefined {
  const [table, dot, column, equals, ...rest] = tokensOf(text);
  if (!table || dot?.key !== "." || !column || equals?.key !== "=" || rest.length === 0) {
    return undefined;
  }
  let depth = 0;
  for (const { key, kind } of rest) {
    depth += key === "(" ? 1 : key === ")" ? -1 : 0;
    if (depth < 0 || key === ";" || kind === "parameter") return undefined;
  }
  const expression = `(${text.slice(equals.to, rest.at(-1)?.to)})`;
  return depth === 0
    ? { table: unquote(table.text), column: unquote(column.text), expression }
    : undefined;
}

/** The option that gives this column a value, for a message. */
export function setOption(table: string, column: string): string {
  const names = [table, column].map((name) => /^[a-z_]\w*$/i.test(name) ? name : quoteName(name));
  return `--set ${shellWord(`${names.join(".")}=EXPR`)}`;
}

export class ColumnValues {
  readonly #now: Connection;
  readonly #byColumn = new Map<LogicalColumn, ColumnValue>();
  readonly #unused: Set<ColumnValue>;

  /** @throws {OperatingError} */
  constructor(now: Connection, lineage: Lineage, given: readonly ColumnValue[]) {
    this.#now = now;
    this.#unused = new Set(given);
    for (const value of given) {
      const name = `${value.table}.${value.column}`;
      const column = lineage.table(value.table)?.column(value.column);
      if (column === undefined) throw wrongOption(`--set names ${name}, which is no column today`);
      if (this.#byColumn.has(column)) throw wrongOption(`--set names ${name} twice`);
      this.#byColumn.set(column, value);
    }
  }

  /** The column's expression, if it has one. @param from the row that it reads. @throws {OperatingError} */
  take(column: LogicalColumn, from: string): string | undefined {
    const value = this.#byColumn.get(column);
    if (value === undefined) return undefined;
    this.#unused.delete(value);
    // A misspelled name in double quotes would become a string. WHERE rules out aggregates.
    setSwitches(this.#now, { doubleQuotedStringsInDml: false });
    const failure = sqlFailureOf(() =>
      this.#now.prepare(`SELECT 1 FROM ${from} WHERE ${value.expression}`).finalize()
    );
    setSwitches(this.#now, { doubleQuotedStringsInDml: true });
    if (failure === undefined) return value.expression;
    throw wrongOption(`--set for ${value.table}.${value.column}: ${failure.message}`);
  }

  get notes(): readonly string[] {
    return [...this.#unused].map(({ table, column }) =>
      `Warning: no row gets the value of --set for ${table}.${column}.`
    );
  }
}
