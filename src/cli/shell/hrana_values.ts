/**
 * Converts a Hrana result to the form of /db/request, so that a row prints the same inside and
 * outside a transaction. The rules for declared types are those of state_machine/results/column_plan.ts.
 */
import { Buffer, isUtf8 } from "node:buffer";
import { integerAsTime, textAsTime } from "../../state_machine/results/wire_time.ts";
import {
  elementsOf,
  type Json,
  JsonNumber,
  memberOf,
  plainText,
} from "../../tools/client/exact_json.ts";

const TIME_TYPE = /^(?:date|datetime|timestamp)$/;
const TEXT_TYPE =
  /^(?:text$|json$|$|varchar|varying character|nchar|native character|nvarchar|clob)/;

/** @param result Hrana's StmtResult. */
export function fromHranaResult(result: Json | undefined): Record<string, Json> {
  const columns = elementsOf(memberOf(result, "cols"));
  if (columns.length === 0) {
    return { rows_affected: memberOf(result, "affected_row_count") ?? "0" };
  }
  const types = columns.map((each) => plainText(memberOf(each, "decltype") ?? "").toLowerCase());
  return {
    columns: columns.map((each) => memberOf(each, "name") ?? ""),
    values: elementsOf(memberOf(result, "rows")).map((row) =>
      elementsOf(row).map((cell, at) => fromHranaValue(cell, types[at] ?? ""))
    ),
  };
}

function fromHranaValue(cell: Json, declaredType: string): Json {
  const value = memberOf(cell, "value") ?? null;
  const text = plainText(value);
  switch (memberOf(cell, "type")) {
    case "integer": {
      if (declaredType === "boolean" && (text === "0" || text === "1")) return text === "1";
      const time = TIME_TYPE.test(declaredType) ? integerAsTime(Number(text)) : undefined;
      return time ?? new JsonNumber(text);
    }
    case "float":
      return Math.abs(Number(text)) === Infinity ? String(Number(text)) : value;
    case "text":
      return TIME_TYPE.test(declaredType) ? textAsTime(text) ?? text : text;
    case "blob": {
      const bytes = Buffer.from(plainText(memberOf(cell, "base64")), "base64");
      return bytes.toString(TEXT_TYPE.test(declaredType) && isUtf8(bytes) ? "utf8" : "base64");
    }
    default:
      return value;
  }
}
