/** SQL values in libSQL's JSON form, which keeps their types and all 64 bits, and their texts. */
import { quoteText } from "./statements.ts";

export type Value =
  | { readonly type: "null" }
  | { readonly type: "integer" | "text"; readonly value: string }
  | { readonly type: "float"; readonly value: number }
  | { readonly type: "blob"; readonly base64: string };

export interface Rows {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Value[])[];
}

export const NULL: Value = { type: "null" };

/** Spreadsheets run a cell as a formula if it begins with one of these. */
const FORMULA = /^\s*[=+\-@]|^[\t\r]/;

/** Text as it is, and any other value as an SQL literal. */
export function textOf(value: Value = NULL): string {
  switch (value.type) {
    case "null":
      return "NULL";
    case "integer":
    case "text":
      return value.value;
    case "float":
      return floatText(value.value);
    case "blob":
      return `x'${atob(value.base64).replace(/[^]/g, hexOf)}'`;
  }
}

export function literalOf(value: Value = NULL): string {
  return value.type === "text" ? quoteText(value.value) : textOf(value);
}

/** With a byte order mark, without which Excel does not read UTF-8. NULL is an empty field. */
export function toCsv({ columns, rows }: Rows): string {
  const quote = (text: string): string =>
    `"${FORMULA.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
  const field = (value: Value): string =>
    value.type === "null" ? "" : value.type === "text" ? quote(value.value) : textOf(value);
  const lines = [columns.map(quote), ...rows.map((row) => row.map(field))];
  return `\ufeff${lines.map((line) => `${line.join()}\r\n`).join("")}`;
}

/** An array of objects. Blobs are in base64, and a repeated column name gets a number. */
export function toJson({ columns, rows }: Rows): string {
  const taken = new Set<string>();
  const keys = columns.map((name) => {
    let key = name;
    for (let count = 2; taken.has(key); count++) key = `${name}:${count}`;
    taken.add(key);
    return JSON.stringify(key);
  });
  const objects = rows.map((row) => `{${row.map((each, at) => `${keys[at]}:${jsonOf(each)}`)}}`);
  return `[\n${objects.join(",\n")}\n]\n`;
}

function jsonOf(value: Value): string {
  if (value.type === "null") return "null";
  if (value.type === "blob") return JSON.stringify(value.base64.padEnd(paddedLength(value), "="));
  return value.type === "text" ? JSON.stringify(value.value) : textOf(value);
}

function paddedLength({ base64 }: { readonly base64: string }): number {
  return Math.ceil(base64.length / 4) * 4;
}

function floatText(number: number): string {
  if (!Number.isFinite(number)) return number < 0 ? "-9e999" : "9e999";
  return /[.e]/.test(String(number)) ? String(number) : `${number}.0`;
}

function hexOf(character: string): string {
  return character.charCodeAt(0).toString(16).padStart(2, "0");
}
