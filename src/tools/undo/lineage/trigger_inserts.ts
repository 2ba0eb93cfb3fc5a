/** Parses the INSERT statements with which a trigger fills another table. */
import { isSameName } from "../../../base/names/same_name.ts";
import { DML_KEYWORDS } from "../../../state_machine/sql/sql_keyword.ts";
import { nameIn, type Part, partsOf, splitAtCommas } from "./sql_parts.ts";

export interface TriggerInsert {
  /** Whether an INSERT fires the trigger. */
  readonly isOnInsert: boolean;
  /** Undefined if it names none. */
  readonly columns: readonly string[] | undefined;
  /** For each column. */
  readonly values: readonly InsertedValue[];
}

export interface InsertedValue {
  /** Undefined unless the trigger's row, as `new`, is all that it reads. */
  readonly sql: string | undefined;
  /** Set if the value is this column of the trigger's row. */
  readonly column: string | undefined;
}

/** These keywords end the items of a SELECT. */
const CLAUSES: ReadonlySet<string> = new Set(["FROM", "WHERE", "GROUP", "ORDER", "LIMIT", "UNION"]);

/** Common functions that depend on nothing but their arguments, and NULL. */
const PURE = /^(?:COALESCE|IFNULL|LOWER|UPPER|TRIM|REPLACE|CONCAT|CONCAT_WS|JSON_EXTRACT|NULL)$/i;

export function insertsInto(table: string, trigger: string): readonly TriggerInsert[] {
  const parts = partsOf(trigger);
  const isOnInsert = parts.find(({ key }) => DML_KEYWORDS.has(key))?.key === "INSERT";
  const source = nameIn(parts[parts.findIndex(({ key }) => key === "ON") + 1]);
  return parts.flatMap(({ key }, at) => {
    if (key !== "INTO" || !isSameName(nameIn(parts[at + 1]), table)) return [];
    const statement = parts.slice(
      at + 2,
      parts.findIndex(({ key }, end) => end > at && key === ";"),
    );
    const list = statement[0]?.key === "(" ? statement[0] : undefined;
    const columns = list && splitAtCommas(list.inner).map(([name]) => nameIn(name));
    return [{ isOnInsert, columns, values: valuesOf(statement.slice(list ? 1 : 0), source) }];
  });
}

function valuesOf([verb, ...rest]: readonly Part[], source: string): readonly InsertedValue[] {
  if (verb?.key !== "VALUES" && verb?.key !== "SELECT") return [];
  const end = rest.findIndex(({ key }) => CLAUSES.has(key));
  const items = verb.key === "VALUES" ? rest[0]?.inner ?? [] : end < 0 ? rest : rest.slice(0, end);
  // A trigger may also read its row back from its table.
  const [from, table, next] = end < 0 ? [] : rest.slice(end);
  const isReadBack = from?.key === "FROM" && isSameName(nameIn(table), source) &&
    next?.key === "WHERE";
  return splitAtCommas(items).map((item) => {
    const [first, dot, last] = item;
    const isColumn = item.length === 3 && isNew(first) && dot?.key === "." ||
      item.length === 1 && isReadBack && isName(first);
    return {
      sql: item.length > 0 && isPure(item, { isReadBack }) ? textOf(item) : undefined,
      column: isColumn ? nameIn(last ?? first) : undefined,
    };
  });
}

function isPure(parts: readonly Part[], options: { readonly isReadBack: boolean }): boolean {
  return parts.every((part, at) => {
    if (!isName(part)) return isPure(part.inner, options);
    if (parts[at + 1]?.key === ".") return isNew(part);
    return parts[at - 1]?.key === "." || PURE.test(part.text) ||
      options.isReadBack && parts[at + 1]?.key !== "(";
  });
}

function isName(part: Part | undefined): boolean {
  return part?.kind === "word" || part?.kind === "quoted_name";
}

function isNew(part: Part | undefined): boolean {
  return isSameName(nameIn(part), "new");
}

function textOf(parts: readonly Part[]): string {
  return parts.map(({ key, text, inner }) => key === "(" ? `(${textOf(inner)})` : text).join(" ");
}
