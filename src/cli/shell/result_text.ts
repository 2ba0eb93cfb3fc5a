/**
 * Formats a query result in the shell's four output modes. `column` is a human-readable table:
 * cells with line breaks span several lines, and other control characters are escaped so that data
 * cannot control the terminal. `csv`, `line` and `json` are for programs; `json` is lossless.
 */
import { escapeControls } from "../../telemetry/log_text.ts";
import {
  elementsOf,
  formatExactJson,
  type Json,
  memberOf,
  plainText,
} from "../client/exact_json.ts";

/** The output formats of `.mode`. */
export const RESULT_MODES = ["column", "csv", "json", "line"] as const;

export type ResultMode = typeof RESULT_MODES[number];

export interface ResultTable {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Json[])[];
}

/** Extracts `columns` and `values` from a result. Returns undefined if it is not a query result. */
export function tableOf(result: Json): ResultTable | undefined {
  const columns = memberOf(result, "columns");
  if (columns === undefined) return undefined;
  return {
    columns: elementsOf(columns).map(plainText),
    rows: elementsOf(memberOf(result, "values")).map(elementsOf),
  };
}

/** Returns newline-terminated lines. `column` and `csv` print the header even without rows. */
export function formatTable(table: ResultTable, mode: ResultMode): string {
  switch (mode) {
    case "column":
      return columnText(table);
    case "csv":
      return csvText(table);
    case "line":
      return lineText(table);
    case "json":
      return jsonText(table);
  }
}

function columnText({ columns, rows }: ResultTable): string {
  const header = columns.map((name) => cellLines(name));
  const body = rows.map((row) => columns.map((_, at) => cellLines(row[at] ?? null)));
  const widths = columns.map((_, at) =>
    [header, ...body].reduce((width, row) => Math.max(width, ...(row[at] ?? []).map(widthOf)), 0)
  );
  const rule = `+${widths.map((width) => "-".repeat(width + 2)).join("+")}+\n`;
  const text = (row: readonly (readonly string[])[]): string => {
    const height = Math.max(1, ...row.map((cell) => cell.length));
    return Array.from({ length: height }, (_, line) =>
      `|${
        widths.map((width, at) => {
          const part = row[at]?.[line] ?? "";
          return ` ${part}${" ".repeat(width - widthOf(part))} `;
        }).join("|")
      }|\n`).join("");
  };
  return rule + text(header) + rule + body.map(text).join("") + (rows.length > 0 ? rule : "");
}

function cellLines(value: Json): readonly string[] {
  return (value === null ? "<nil>" : plainText(value)).split("\n").map(escapeControls);
}

/** Approximate display width: East Asian characters and emoji take two terminal columns. */
function widthOf(text: string): number {
  let width = 0;
  for (const character of text) {
    const point = character.codePointAt(0) ?? 0;
    const isWide = (point >= 0x1100 && point <= 0x115f) || (point >= 0x2e80 && point <= 0xa4cf) ||
      (point >= 0xac00 && point <= 0xd7a3) || (point >= 0xf900 && point <= 0xfaff) ||
      (point >= 0xfe30 && point <= 0xfe6f) || (point >= 0xff00 && point <= 0xff60) ||
      (point >= 0x1f300 && point <= 0x1faff) || (point >= 0x20000 && point <= 0x3fffd);
    width += isWide ? 2 : 1;
  }
  return width;
}

/** RFC 4180, except that lines end with LF instead of CRLF. */
function csvText({ columns, rows }: ResultTable): string {
  const field = (text: string): string =>
    /[",\n\r]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  const lines = [columns, ...rows.map((row) => row.map(valueText))];
  return lines.map((line) => `${line.map(field).join(",")}\n`).join("");
}

function lineText({ columns, rows }: ResultTable): string {
  const width = Math.max(0, ...columns.map(widthOf));
  const record = (row: readonly Json[]): string =>
    columns.map((name, at) =>
      `${" ".repeat(width - widthOf(name))}${escapeControls(name)} = ${
        escapeControls(valueText(row[at] ?? null))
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
    return `{${members.join(",")}}`;
  };
  return rows.length === 0 ? "[]\n" : `[${rows.map(record).join(",\n ")}]\n`;
}

function valueText(value: Json): string {
  return value === null ? "NULL" : plainText(value);
}
