/**
 * How apply versions 1 to 7 encode the values that rqlite's conversions lose. The results of their
 * deduplicated writes are stored and hashed, so a replay must give the same bytes (F3).
 */
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import { UnencodableValueError } from "../sql/statement_error.ts";
import { ColumnKind, type PlannedColumn } from "./column_plan.ts";
import type { JsonWriter } from "./json_writer.ts";
import { integerAsTime, isInSeconds, textAsTime } from "./wire_time.ts";

const YEAR_ONE = "0001-01-01T00:00:00Z";

/** @returns false, and writes nothing, for a value that all versions encode alike. */
export function maybeWriteLossy(
  writer: JsonWriter,
  statement: Statement,
  { index, kind, isTextLike }: PlannedColumn,
): boolean {
  const type = statement.columnType(index);
  if (type === ValueType.INTEGER && kind !== ColumnKind.plain) {
    const value = statement.columnReal(index);
    if (kind === ColumnKind.boolean) writer.raw(value > 0 ? "true" : "false");
    else writer.string(timeOf(value));
  } else if (type === ValueType.TEXT && kind === ColumnKind.time) {
    writer.string(textAsTime(statement.columnText(index)) ?? YEAR_ONE);
  } else if (type === ValueType.TEXT) writer.columnText(statement, index);
  else if (type === ValueType.BLOB && isTextLike) writer.columnText(statement, index);
  else return false;
  return true;
}

function timeOf(value: number): string {
  const time = integerAsTime(value);
  if (time !== undefined || !isInSeconds(value)) return time ?? YEAR_ONE;
  throw new UnencodableValueError("Time.MarshalText: year outside of range [0,9999]");
}
