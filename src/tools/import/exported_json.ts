/**
 * Writes JSON objects that keep each value's type, and reads them back. A real has a fraction or an
 * exponent, and a blob has the form that sqlite-utils uses.
 *
 * In other programs' files `1.0` is just a number, so an export must be recognized. Its signature
 * is whitespace, which other readers ignore: an object has one space, after its opening brace.
 */
import { escapeLineBreaks } from "../../base/formats/json_lines.ts";
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import { type Literal, parseLiteral, type SqlValue, valueText } from "./sql_value.ts";
import { type Cell, type TableWriter, uniqueNames } from "./table_reader.ts";

const BLOB_START = '{"$base64":true,"encoded":';

export function jsonWriter(
  names: readonly string[],
  { isArray }: { readonly isArray: boolean },
): TableWriter {
  const keys = uniqueNames(names).map((name) => JSON.stringify(name));
  const object = (values: readonly SqlValue[]): string =>
    escapeLineBreaks(`{ ${values.map((value, at) => `${keys[at]}:${jsonOf(value)}`).join(",")}}`);
  if (!isArray) return { start: "", row: (values) => `${object(values)}\n`, end: "" };
  return {
    start: "[",
    row: (values, index) => `${index === 0 ? "" : ","}\n${object(values)}`,
    end: "\n]\n",
  };
}

/**
 * The members of an object, in their order, which `JSON.parse` changes for keys such as "1".
 * @returns undefined if an export would not have written `text`.
 */
export function exportedMembers(text: string): (readonly [string, Cell])[] | undefined {
  if (!text.startsWith('{ "')) return undefined;
  const members: (readonly [string, Cell])[] = [];
  for (let at = 2; text[at] === '"';) {
    const colon = stringEnd(text, at);
    if (text[colon] !== ":") return undefined;
    const end = valueEnd(text, colon + 1);
    const key = parseString(text.slice(at, colon));
    const value = parseValue(text.slice(colon + 1, end));
    if (key === undefined || value === undefined) return undefined;
    members.push([key, value]);
    if (text[end] !== ",") return text.slice(end).trimEnd() === "}" ? members : undefined;
    at = end + 1;
  }
  return undefined;
}

/** undefined unless `json` is a blob, without whitespace. */
export function parseBlob(json: string): Literal | undefined {
  if (!json.startsWith(BLOB_START)) return undefined;
  const base64 = /^"([A-Za-z0-9+/]*={0,2})"\}$/.exec(json.slice(BLOB_START.length))?.[1];
  if (base64 === undefined || base64.length % 4 !== 0) return undefined;
  return { type: "BLOB", sql: valueText({ type: "blob", base64 }) };
}

function jsonOf(value: SqlValue): string {
  if (value.type === "null") return "null";
  if (value.type === "text") return JSON.stringify(value.value);
  if (value.type !== "blob") return valueText(value);
  return `${BLOB_START}"${value.base64.padEnd(Math.ceil(value.base64.length / 4) * 4, "=")}"}`;
}

function parseValue(json: string): Cell | undefined {
  if (json === "null") return null;
  if (json.startsWith('"')) return parseString(json);
  if (json.startsWith("{")) return parseBlob(json);
  return json.startsWith("x") ? undefined : parseLiteral(json);
}

function parseString(json: string): string | undefined {
  const text: string | undefined = unlessInvalidJson(json);
  return text?.isWellFormed() ? text : undefined;
}

function valueEnd(text: string, from: number): number {
  if (text[from] === '"') return stringEnd(text, from);
  if (text[from] === "{") return text.indexOf("}", from) + 1;
  let at = from;
  while (at < text.length && text[at] !== "," && text[at] !== "}") at++;
  return at;
}

/** The position after the string that opens at `from`. */
function stringEnd(text: string, from: number): number {
  let at = from + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}
