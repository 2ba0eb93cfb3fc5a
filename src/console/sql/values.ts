/** SQL values in libSQL's JSON form, which keeps their types and all 64 bits, and their texts. */
import { quoteText } from "../../base/formats/sql_literals.ts";
import { type SqlValue, valueText } from "../../tools/import/sql_value.ts";

export type Value = SqlValue;

export interface Rows {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Value[])[];
}

export const NULL: Value = { type: "null" };

/** Text as it is, and any other value as an SQL literal. */
export function textOf(value: Value = NULL): string {
  return valueText(value);
}

export function literalOf(value: Value = NULL): string {
  return value.type === "text" ? quoteText(value.value) : textOf(value);
}
