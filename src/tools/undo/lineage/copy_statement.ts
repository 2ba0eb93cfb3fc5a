/** Parses the INSERT ... SELECT or CREATE TABLE ... AS SELECT with which a rebuild copies a table. */
import { isSameName } from "../../../base/names/same_name.ts";
import { nameIn, namesIn, type Part, partsOf, splitAtCommas, withoutSchema } from "./sql_parts.ts";

export interface CopyStatement {
  readonly target: string;
  /** Undefined if it names none. */
  readonly columns: readonly string[] | undefined;
  /** The first table after FROM. */
  readonly source: string;
  readonly items: readonly (SelectItem | "*")[];
}

export interface SelectItem {
  /** The name of the result column. */
  readonly name: string;
  /** Set if the value is that of this column of the source, unless that is NULL. */
  readonly column: string | undefined;
  /** All names in its expression. */
  readonly mentions: readonly string[];
}

/** @returns undefined for any other statement. */
export function parseCopy(sql: string): CopyStatement | undefined {
  const parts = partsOf(sql);
  const find = (from: number, ...keys: readonly string[]): number =>
    parts.findIndex(({ key }, at) =>
      at > from && keys.includes(key) && parts[at - 1]?.key !== "DISTINCT"
    );
  const intoAt = find(-1, "INTO", "TABLE");
  const selectAt = find(intoAt, "SELECT");
  const fromAt = find(selectAt, "FROM");
  if (intoAt < 0 || selectAt < 0 || fromAt < 0) return undefined;
  const head = parts.slice(intoAt + (parts[intoAt + 3]?.key === "EXISTS" ? 4 : 1), selectAt);
  const [target, list] = withoutSchema(head);
  const [source, ...after] = withoutSchema(parts.slice(fromAt + 1));
  if (target === undefined || source === undefined) return undefined;
  const aliases = [source, after[after[0]?.key === "AS" ? 1 : 0]].map(nameIn);
  const items = parts.slice(selectAt + 1, fromAt).filter(({ key }) =>
    key !== "DISTINCT" && key !== "ALL"
  );
  return {
    target: nameIn(target),
    columns: list?.key === "("
      ? splitAtCommas(list.inner).map(([name]) => nameIn(name))
      : undefined,
    source: nameIn(source),
    items: splitAtCommas(items).map((item) => itemOf(item, aliases)),
  };
}

function itemOf(parts: readonly Part[], aliases: readonly string[]): SelectItem | "*" {
  if (parts.at(-1)?.key === "*") return "*";
  const value = parts.at(-2)?.key === "AS" ? parts.slice(0, -2) : parts;
  return { name: nameIn(parts.at(-1)), column: columnIn(value, aliases), mentions: namesIn(value) };
}

function columnIn(parts: readonly Part[], aliases: readonly string[]): string | undefined {
  const [first, second, third] = parts;
  if (parts.length === 1) {
    return first?.key === "(" ? columnIn(first.inner, aliases) : namesIn(parts)[0];
  }
  if (parts.length === 2 && ["COALESCE", "IFNULL"].includes(first?.key ?? "")) {
    return columnIn(splitAtCommas(second?.inner ?? [])[0] ?? [], aliases);
  }
  const isOwn = aliases.some((alias) => isSameName(alias, nameIn(first)));
  return parts.length === 3 && second?.key === "." && isOwn ? nameIn(third) : undefined;
}
