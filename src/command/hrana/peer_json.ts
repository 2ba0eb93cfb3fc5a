/** The JSON in which nodes pass on Hrana statements and values. */
import { connectionText, parseConnection } from "../connection_state.ts";
import type { ParsedRequest } from "../request.ts";
import { isHexText, realJson, textOfHex, type Value } from "../value.ts";
import type { JsonValue } from "./result_records.ts";
import { readStatements } from "./statements.ts";

/** The body of a forwarded read. */
export function encodeForwardedRead({ statements: parsed, connection }: ParsedRequest): string {
  const statements = parsed.map(({ sql, positional, named }) => ({
    sql,
    args: positional.map(argumentOf),
    named_args: named.map(({ name, value }) => ({ name: `:${name}`, value: argumentOf(value) })),
  }));
  const body = connection && { connection: connectionText(connection), statements };
  return JSON.stringify(body ?? statements);
}

/** @throws {OperatingError} `bad_request` or `too_large`. */
export function decodeForwardedRead(text: string): ParsedRequest {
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
  if (isHexText(value)) return { type: "text", value: textOfHex(value) };
  const real = value.value;
  if (Object.is(real, -0)) return { type: "float", value: "-0" };
  return { type: "float", value: Number.isFinite(real) ? real : String(real) };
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
