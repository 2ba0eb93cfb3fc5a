/**
 * Formats a query result in the shell's output modes. `column` and `box` are tables for people:
 * cells with line breaks span several lines, and other control characters are escaped so that data
 * cannot control the terminal. `csv`, `line` and `json` are for programs; `json` is lossless.
 */
import stringWidth from "string-width";
import { escapeLineBreaks } from "../../base/formats/json_lines.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import {
  elementsOf,
  formatExactJson,
  type Json,
  memberOf,
  plainText,
} from "../../tools/client/exact_json.ts";

/** The output formats of `.mode`. */
export const RESULT_MODES = ["box", "column", "csv", "json", "line"] as const;

export type ResultMode = typeof RESULT_MODES[number];

export interface ResultTable {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Json[])[];
}

/** The settings of `.headers` and `.nullvalue`. */
export interface TableStyle {
  readonly headers: boolean;
  /** Undefined for the mode's default. */
  readonly nullValue: string | undefined;
}

/** Each rule has its left, inner and right joint. */
const BORDERS = {
  column: { across: "-", down: "|", top: "+++", middle: "+++", bottom: "+++", nullValue: "<nil>" },
  box: { across: "─", down: "│", top: "┌┬┐", middle: "├┼┤", bottom: "└┴┘", nullValue: "NULL" },
} as const;

/** Extracts `columns` and `values` from a result. Returns undefined if it is not a query result. */
export function tableOf(result: Json): ResultTable | undefined {
  const columns = memberOf(result, "columns");
  if (columns === undefined) return undefined;
  return {
    columns: elementsOf(columns).map(plainText),
    rows: elementsOf(memberOf(result, "values")).map(elementsOf),
  };
}

/** Returns newline-terminated lines. Tables and `csv` have a header even without rows. */
export function formatTable(
  table: ResultTable,
  mode: ResultMode,
  style: TableStyle = { headers: true, nullValue: undefined },
): string {
  switch (mode) {
    case "box":
    case "column":
      return gridText(table, BORDERS[mode], style);
    case "csv":
      return csvText(table, style);
    case "line":
      return lineText(table, style);
    case "json":
      return jsonText(table);
  }
}

function gridText(
  { columns, rows }: ResultTable,
  border: typeof BORDERS[keyof typeof BORDERS],
  { headers, nullValue = border.nullValue }: TableStyle,
): string {
  const cellLines = (value: Json): readonly string[] =>
    valueText(value, nullValue).split("\n").map(escapeControls);
  const header = headers ? [columns.map(cellLines)] : [];
  const body = rows.map((row) => columns.map((_, at) => cellLines(row[at] ?? null)));
  const widths = columns.map((_, at) =>
    [...header, ...body].flatMap((row) => row[at] ?? []).reduce(
      (width, line) => Math.max(width, stringWidth(line)),
      0,
    )
  );
  const rule = ([left, inner, right]: string): string =>
    `${left}${widths.map((width) => border.across.repeat(width + 2)).join(inner)}${right}\n`;
  const text = (row: readonly (readonly string[])[]): string => {
    const height = Math.max(1, ...row.map((cell) => cell.length));
    return Array.from({ length: height }, (_, line) =>
      `${border.down}${
        widths.map((width, at) => {
          const part = row[at]?.[line] ?? "";
          return ` ${part}${" ".repeat(width - stringWidth(part))} `;
        }).join(border.down)
      }${border.down}\n`).join("");
  };
  const sections = [header, body].filter((section) => section.length > 0)
    .map((section) => section.map(text).join(""));
  if (sections.length === 0) return "";
  return rule(border.top) + sections.join(rule(border.middle)) + rule(border.bottom);
}

/** RFC 4180, except that lines end with LF. Text that equals a chosen `nullValue` is quoted. */
function csvText({ columns, rows }: ResultTable, { headers, nullValue }: TableStyle): string {
  const field = (value: Json): string => {
    const text = valueText(value, nullValue);
    const isQuoted = /[",\n\r]/.test(text) || (value !== null && text === nullValue);
    return isQuoted ? `"${text.replaceAll('"', '""')}"` : text;
  };
  return (headers ? [columns, ...rows] : rows).map((row) => `${row.map(field).join(",")}\n`).join(
    "",
  );
}

function lineText({ columns, rows }: ResultTable, { nullValue }: TableStyle): string {
  const width = Math.max(0, ...columns.map((name) => stringWidth(name)));
  const record = (row: readonly Json[]): string =>
    columns.map((name, at) =>
      `${" ".repeat(width - stringWidth(name))}${escapeControls(name)} = ${
        escapeControls(valueText(row[at] ?? null, nullValue))
      }\n`
    ).join("");
  return rows.map(record).join("\n");
}

/** An array of objects, one per line. */
function jsonText({ columns, rows }: ResultTable): string {
  const record = (row: readonly Json[]): string => {
    const members = columns.map((name, at) =>
      `${JSON.stringify(name)}:${formatExactJson(row[at] ?? null)}`
    );
    return escapeLineBreaks(`{${members.join(",")}}`);
  };
  return rows.length === 0 ? "[]\n" : `[${rows.map(record).join(",\n ")}]\n`;
}

function valueText(value: Json, nullValue = "NULL"): string {
  return value === null ? nullValue : plainText(value);
}
