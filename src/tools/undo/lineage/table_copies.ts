/** Follows columns through the statements that copy a table, also by way of a third or temporary one. */
import { isSameName } from "../../../base/names/same_name.ts";
import type { CopyStatement } from "./copy_statement.ts";

export interface ColumnOrigin {
  /** The id of the column that the value comes from. */
  readonly column: number;
  /** Whether an expression has changed it on the way. */
  readonly isComputed: boolean;
}

/** How a table got rows from another. */
export interface TableCopy {
  /** The first write that has done so. */
  readonly write: number;
  readonly statements: ReadonlySet<string>;
  /** By the id of the receiving column. */
  readonly columns: ReadonlyMap<number, ColumnOrigin>;
}

/** A table at one end of a copy. */
export interface CopyEnd {
  readonly id: number;
  /** What `SELECT *` gives, and what an INSERT without a list fills. */
  readonly shown: readonly string[];
  readonly columnId: (name: string) => number | undefined;
  /** By the id of the table that the rows came from. */
  readonly copies: Map<number, TableCopy>;
}

/** Adds to `target.copies`. A target without `shown` takes the statement's names. @returns the filled columns. */
export function noteCopy(
  statement: CopyStatement & { readonly sql: string; readonly write: number },
  source: CopyEnd,
  target: CopyEnd,
): readonly string[] {
  const items = statement.items.flatMap((item) =>
    item === "*" ? source.shown.map((name) => ({ name, column: name, mentions: [name] })) : [item]
  );
  const names = statement.columns ??
    (target.shown.length > 0
      ? target.shown.filter((name) => target.columnId(name) !== undefined)
      : items.map(({ name }) => name));
  const direct = new Map<number, ColumnOrigin>();
  for (const [at, { column: plain, mentions }] of items.entries()) {
    const name = names[at] ?? "";
    const from = plain ?? mentions.find((each) => isSameName(each, name)) ?? "";
    // A column that is copied twice lives on under its own name.
    const isSecond = !isSameName(from, name) &&
      items.some((each, other) =>
        isSameName(each.column ?? "", from) && isSameName(names[other] ?? "", from)
      );
    const [id, column] = [target.columnId(name), source.columnId(from)];
    if (id === undefined || column === undefined || isSecond) continue;
    direct.set(id, { column, isComputed: plain === undefined });
  }
  const add = (origin: number, columns: TableCopy["columns"]): void => {
    const { write = statement.write, statements = [] } = target.copies.get(origin) ?? {};
    const all = [...statements, statement.sql].slice(0, STATEMENTS_MAX);
    target.copies.set(origin, { write, columns, statements: new Set(all) });
  };
  for (const [origin, earlier] of source.copies) add(origin, composed(earlier.columns, direct));
  add(source.id, direct);
  return names;
}

/** An application may run any number of such statements. The rows of further ones count as new. */
const STATEMENTS_MAX = 100;

function composed(first: TableCopy["columns"], second: TableCopy["columns"]): TableCopy["columns"] {
  return new Map(
    second.entries().flatMap(([id, { column, isComputed }]) => {
      const origin = first.get(column);
      return origin
        ? [[id, { ...origin, isComputed: isComputed || origin.isComputed }] as const]
        : [];
    }),
  );
}
