/** Parses the UPDATE with which a migration converts a column in all rows. */
import { isSameName } from "../../../base/names/same_name.ts";
import { nameIn, namesIn, partsOf, splitAtCommas } from "./sql_parts.ts";

/** The columns that get a value computed from their own, as in `SET price = 100 * price`. */
export function convertedColumns(sql: string): readonly string[] {
  const parts = partsOf(sql);
  const keys = parts.map(({ key }) => key);
  const whereAt = keys.includes("WHERE") ? keys.indexOf("WHERE") : keys.length;
  const isForAll = /^(?:|\S+ IS NOT NULL(?: ;)?)$/.test(keys.slice(whereAt + 1).join(" "));
  if (keys[0] !== "UPDATE" || !isForAll) return [];
  return splitAtCommas(parts.slice(keys.indexOf("SET") + 1, whereAt)).flatMap(([name, ...value]) =>
    namesIn(value).some((each) => isSameName(each, nameIn(name))) ? [nameIn(name)] : []
  );
}
