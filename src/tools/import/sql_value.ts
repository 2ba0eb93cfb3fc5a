/** SQL values as an export receives them, and as an import reads them back. */
import { blobText, floatText } from "../../base/formats/sql_literals.ts";

/** libSQL's JSON form, which keeps a value's type and all 64 bits. */
export type SqlValue =
  | { readonly type: "null" }
  | { readonly type: "integer" | "text"; readonly value: string }
  | { readonly type: "float"; readonly value: number }
  | { readonly type: "blob"; readonly base64: string };

/** A value other than text, whose type the file states. */
export interface Literal {
  readonly type: "INTEGER" | "REAL" | "BLOB";
  readonly sql: string;
}

/** Text as it is, and any other value as an SQL literal. */
export function valueText(value: SqlValue): string {
  switch (value.type) {
    case "null":
      return "NULL";
    case "integer":
    case "text":
      return value.value;
    case "float":
      return floatText(value.value);
    case "blob":
      return blobText(Uint8Array.from(atob(value.base64), (each) => each.charCodeAt(0)));
  }
}

/** The inverse of `valueText` for numbers and blobs; undefined for any other spelling. */
export function parseLiteral(sql: string): Literal | undefined {
  if (/^(?:0|-?[1-9]\d{0,18})$/.test(sql)) {
    const isInRange = sql.length < 19 || BigInt.asIntN(64, BigInt(sql)) === BigInt(sql);
    return isInRange ? { type: "INTEGER", sql } : undefined;
  }
  if (/^x'[0-9a-f]*'$/.test(sql)) return sql.length % 2 === 1 ? { type: "BLOB", sql } : undefined;
  return floatText(Number(sql)) === sql ? { type: "REAL", sql } : undefined;
}
