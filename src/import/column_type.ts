/** Infers a column's type. A column is numeric only if no value loses anything as a number. */
import type { Row } from "./table_reader.ts";

/** No leading zero or plus sign, and at most 15 digits: other digit strings are identifiers. */
const INTEGER = /^(0|-?[1-9]\d{0,14})$/;

/** An exponent needs a fraction or a sign, because `12E3` is more often a code than a number. */
const DECIMAL = /^-?(0|[1-9]\d{0,14})(?:([.,])(\d+)(?:[eE][+-]?\d\d?)?|[eE][+-]\d\d?)$/;

/** Enough to identify every double. */
const DIGITS_MAX = 17;

/** In `1,234` and `1.234`, the mark may separate thousands or decimals. */
const MAYBE_THOUSANDS = /^-?[1-9]\d{0,2}[.,]\d{3}$/;

export type ColumnType = "INTEGER" | "REAL" | "TEXT";

export class TypeInference {
  readonly #delimiter: string | undefined;
  readonly #marks = new Set<string>();
  #isMarkCertain = false;
  #hasValue = false;
  #hasText = false;
  #hasFraction = false;
  #hasBigInteger = false;

  /** @param delimiter undefined for JSON, whose strings are never numbers. */
  constructor(delimiter: string | undefined) {
    this.#delimiter = delimiter;
  }

  get hasValue(): boolean {
    return this.#hasValue;
  }

  get type(): ColumnType {
    if (!this.#hasValue || this.#hasText || this.#marks.size > 1) return "TEXT";
    if (!this.#hasFraction) return "INTEGER";
    return this.#hasBigInteger || (this.#marks.size > 0 && !this.#isMarkCertain) ? "TEXT" : "REAL";
  }

  add(value: Row["values"][number]): void {
    if (value === null || this.#hasText) return;
    this.#hasValue = true;
    if (typeof value === "bigint") this.#hasBigInteger = true;
    else if (typeof value === "number") this.#hasFraction ||= !Number.isSafeInteger(value);
    else if (this.#delimiter === undefined) this.#hasText = true;
    else this.#addField(value.trim());
  }

  #addField(text: string): void {
    if (INTEGER.test(text)) return;
    const [match, whole = "", mark, fraction = ""] = DECIMAL.exec(text) ?? [];
    if (
      match === undefined || (whole + fraction).replace(/^0+|(?<!0)0+$/g, "").length > DIGITS_MAX
    ) {
      this.#hasText = true;
      return;
    }
    this.#hasFraction = true;
    if (mark === undefined) return;
    this.#marks.add(mark);
    // Spreadsheets write semicolons in the locales where a point separates thousands.
    this.#isMarkCertain ||= !MAYBE_THOUSANDS.test(text) ||
      (mark === "." && this.#delimiter !== ";");
  }
}

/** The SQL spelling of a value of a numeric column; undefined if it is not a number. */
export function numberText(value: string | number | bigint): string | undefined {
  if (typeof value !== "string") return String(value);
  const text = value.trim();
  if (INTEGER.test(text)) return text;
  return DECIMAL.test(text) ? text.replace(",", ".") : undefined;
}
