/**
 * The JSON in which Dust 0.3.0 and earlier pass on Hrana statements and their results. It remains
 * in two places: between nodes, and in the stored results of forwarded writes (X1), which are hashed.
 */
import { connectionText, parseConnection } from "../connection_state.ts";
import type { ParsedRequest } from "../request.ts";
import { realJson, type Value } from "../value.ts";
import {
  decodeRecords,
  type JsonValue,
  type Results,
  type StatementResult,
} from "./result_records.ts";
import { readStatements } from "./statements.ts";

/** The body of a forwarded read. */
export function encodeReleasedRequest({ statements: parsed, connection }: ParsedRequest): string {
  const statements = parsed.map(({ sql, positional, named }) => ({
    sql,
    args: positional.map(argumentOf),
    named_args: named.map(({ name, value }) => ({ name: `:${name}`, value: argumentOf(value) })),
  }));
  const body = connection && { connection: connectionText(connection), statements };
  return JSON.stringify(body ?? statements);
}

/** @throws {OperatingError} `bad_request` or `too_large`. */
export function decodeReleasedRequest(text: string): ParsedRequest {
  const body = JSON.parse(text);
  return {
    kind: "parsed",
    statements: readStatements(body.statements ?? body),
    connection: body.connection === undefined ? undefined : parseConnection(body.connection),
  };
}

/** A value in Hrana's JSON, in a form that `JSON.stringify` keeps. */
export function argumentOf(value: Value): unknown {
  if (value === null) return { type: "null" };
  if (typeof value === "string") return { type: "text", value };
  if (typeof value !== "object") return { type: "integer", value: String(value) };
  if (value instanceof Uint8Array) return { type: "blob", base64: value.toBase64() };
  const real = value.value;
  if (Object.is(real, -0)) return { type: "float", value: "-0" };
  return { type: "float", value: Number.isFinite(real) ? real : String(real) };
}

/**
 * Decodes the complete results of a request that may have been forwarded. Only the text tells their
 * form: a released leader ignores the request for records, and does not say so.
 */
export function decodeResults(text: string): Results {
  if (text.endsWith("\n")) return decodeRecords(text);
  return releasedResults(JSON.parse(text));
}

/** Converts some or all elements of the released form. */
export function releasedResults(elements: readonly ReturnType<typeof JSON.parse>[]): Results {
  const statements: StatementResult[] = [];
  for (const element of elements) {
    const { connection, cols = [], rows = [] } = element;
    if (connection !== undefined) return { statements, connection: parseConnection(connection) };
    statements.push({
      columns: JSON.stringify(cols),
      rows: rows.map(encodeRow),
      changeCount: element.affected_row_count ?? 0,
      lastInsertRowid: element.last_insert_rowid ?? "0",
      description: element.params && JSON.stringify(element),
      error: element.error_v2,
      isComplete: true,
    });
  }
  return { statements, connection: undefined };
}

/** Undoes `JSON.parse`. */
export function encodeRow(row: readonly JsonValue[]): string {
  const values = row.map((each) =>
    each.type === "float"
      ? `{"type":"float","value":${realJson(each.value)}}`
      : JSON.stringify(each)
  );
  return `[${values.join()}]`;
}
