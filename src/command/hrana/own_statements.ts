/** Statements that the node runs for itself. They travel as a libSQL client's do: parsed, with typed results. */
import type { Statement } from "../command.ts";
import type { ParsedRequest } from "../request.ts";
import { decodeRecords, decodeRow, type JsonValue, RECORDS_FORMAT } from "./result_records.ts";

/** Integers are numbers, because these statements read only the schema and counts. */
export type OwnValue = string | number | Uint8Array | null;

export interface OwnResult {
  readonly values: readonly (readonly OwnValue[])[];
  readonly error: string | undefined;
}

/** The other fields of a read. No client can cancel it, because their ids start at 1. */
export const OWN_READ = {
  id: 0,
  transaction: false,
  timeoutMs: 0,
  level: "weak",
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: 0,
} as const;

/** The body and the result format of their request. */
export function ownRequest(
  list: readonly (string | Statement)[],
): { readonly body: ParsedRequest; readonly format: number } {
  const statements = list.map((sql) =>
    typeof sql === "string" ? { sql, positional: [], named: [] } : sql
  );
  return { body: { kind: "parsed", statements, connection: undefined }, format: RECORDS_FORMAT };
}

export function ownResults(records: string): readonly OwnResult[] {
  return decodeRecords(records).statements.map(({ rows, error }) => ({
    values: rows.map((row) => decodeRow(row).map(valueOf)),
    error: error?.message,
  }));
}

function valueOf(value: JsonValue): OwnValue {
  if (value.type === "null") return null;
  if (value.type === "blob") return Uint8Array.fromBase64(value.base64);
  return value.type === "integer" ? Number(value.value) : value.value;
}
