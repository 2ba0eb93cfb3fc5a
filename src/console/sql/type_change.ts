/** Finds input that SQLite would store as another type than the user expects, such as `12,75`. */
import { SQLITE_NUMBER } from "../../tools/import/column_type.ts";
import { hasNumericAffinity } from "../../tools/import/import_script.ts";
import { type Column, inputLiteral } from "./table_sql.ts";
import { NULL, type Value } from "./values.ts";

/** A column such as DECIMAL has integers and real numbers side by side, as "a number". */
type Kind = "text" | "a blob" | "an integer" | "a real number" | "a number";

/** What a declared type promises, in the order of SQLite's rules. DATE or UUID promise nothing. */
const DECLARED: readonly (readonly [RegExp, Kind])[] = [
  [/INT/i, "an integer"],
  [/CHAR|CLOB|TEXT/i, "text"],
  [/BLOB/i, "a blob"],
  [/REAL|FLOA|DOUB/i, "a real number"],
  [/NUM|DEC|BOOL|MONEY/i, "a number"],
];

const KINDS = {
  text: "text",
  blob: "a blob",
  integer: "an integer",
  float: "a real number",
} as const;

/**
 * Compares with the cell's old value, or without one with the column's type.
 * @returns what the user must agree to; undefined if the type stays.
 */
export function typeChangeOf(input: string, column: Column, old: Value = NULL): string | undefined {
  const declared = DECLARED.find(([pattern]) => pattern.test(column.type))?.[1];
  const isMixed = hasNumericAffinity(column) && (declared ?? "a number") === "a number";
  const widened = (kind: Kind): Kind =>
    isMixed && (kind === "an integer" || kind === "a real number") ? "a number" : kind;
  const expected = old.type === "null" ? declared : widened(KINDS[old.type]);
  const stored = widened(storedKind(input, inputLiteral(input, column, old), { column, declared }));
  if (expected === undefined || stored === expected) return undefined;
  return `Store the value of ${column.name} as ${stored}, not as ${expected}`;
}

/** Applies the column's affinity. */
function storedKind(
  input: string,
  literal: string,
  { column, declared }: { readonly column: Column; readonly declared: Kind | undefined },
): Kind {
  if (/^x/i.test(literal)) return "a blob";
  const isConverted = hasNumericAffinity(column);
  const isNumber = isConverted ? SQLITE_NUMBER.test(input) : literal === input;
  if (!isNumber) return "text";
  if (declared === "a real number") return declared;
  const isInteger = /[.e]/i.test(input)
    ? isConverted && Number.isInteger(Number(input)) && Math.abs(Number(input)) < 2 ** 63
    : BigInt.asIntN(64, BigInt(input)) === BigInt(input);
  return isInteger ? "an integer" : "a real number";
}
