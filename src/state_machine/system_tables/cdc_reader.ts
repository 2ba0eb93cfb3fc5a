/**
 * Encodes stored change events (cdc_store.ts) in rqlite's JSON format: one object per entry, with
 * one event per row. Runs on a reader thread as an internal query.
 */
import type { ChangesRequest } from "../../command/request.ts";
import {
  type ChangedValue,
  readChanges,
  type RowChange,
} from "../../sqlite/hooks/change_capture.ts";
import { CHANGE_KIND } from "./cdc_store.ts";
import type { JsonWriter } from "../results/json_writer.ts";
import { CHANGES_READ_BYTES } from "../limits.ts";
import { CHANGES_BYTES_MAX, ENTRY_CHANGES_BYTES_MAX } from "../determinism/replicated_limits.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";

const COMMA = 0x2c;
const COLON = 0x3a;
const MIB = 1024 * 1024;

const TOO_MANY = `the changes of this entry are missing: it is a load, or they have over ${
  ENTRY_CHANGES_BYTES_MAX / MIB
} MiB`;
const DROPPED = "changes up to this index are missing: they were not delivered in time, or over " +
  `${CHANGES_BYTES_MAX / MIB} MiB were waiting`;

/** One per reader. */
export class CdcReader {
  readonly #kept: InternalStatement;

  constructor(session: SqlSession) {
    this.#kept = session.own(`SELECT raft_index, kind, time_ms, content FROM sqlite_dust_change
      WHERE raft_index > ?1 AND total_bytes - size_bytes < ?2 +
        (SELECT total_bytes - size_bytes FROM sqlite_dust_change WHERE raft_index > ?1
          ORDER BY raft_index LIMIT 1)
      ORDER BY raft_index LIMIT ?3`);
  }

  /**
   * Writes comma-separated objects, skipping entries that have no matching events.
   * @returns the index of the last entry examined, or `afterIndex` if there was none.
   * @throws {SqliteError}
   */
  write(
    json: JsonWriter,
    request: ChangesRequest,
    isWanted: (table: string) => boolean,
  ): number {
    const { afterIndex, countMax } = request;
    let last = afterIndex;
    for (const row of this.#kept.rows(afterIndex, CHANGES_READ_BYTES, countMax)) {
      const [index, kind, timeMs, content] = row;
      last = Number(index);
      const start = json.size;
      if (start > 0) json.byte(COMMA);
      json.raw(`{"index":${last},"commit_timestamp":${Number(timeMs) * 1000},"events":[`);
      const eventsFrom = json.size;
      if (kind === CHANGE_KIND.tooMany) json.raw(`{"error":"${TOO_MANY}"}`);
      else if (kind === CHANGE_KIND.dropped) json.raw(`{"error":"${DROPPED}"}`);
      else if (content instanceof Uint8Array) {
        for (const change of readChanges(content)) {
          if (!isWanted(change.table)) continue;
          if (json.size > eventsFrom) json.byte(COMMA);
          writeEvent(json, change, request);
        }
      }
      if (json.size > eventsFrom) json.raw("]}");
      else json.truncate(start);
    }
    return last;
  }
}

function writeEvent(
  json: JsonWriter,
  { operation, table, oldRowid, newRowid, columns }: RowChange,
  { rowIdsOnly }: ChangesRequest,
): void {
  json.raw(`{"op":"${operation}","table":`);
  json.string(table);
  if (newRowid !== undefined && operation !== "DELETE") json.raw(`,"new_row_id":${newRowid}`);
  if (oldRowid !== undefined && operation !== "INSERT") json.raw(`,"old_row_id":${oldRowid}`);
  for (const side of rowIdsOnly ? [] : ["before", "after"] as const) {
    if (columns[0]?.[side] === undefined) continue;
    json.raw(`,"${side}":{`);
    columns.forEach((column, at) => {
      if (at > 0) json.byte(COMMA);
      json.string(column.name);
      json.byte(COLON);
      writeValue(json, column[side]);
    });
    json.raw("}");
  }
  json.raw("}");
}

function writeValue(json: JsonWriter, value: ChangedValue | undefined): void {
  switch (value?.type) {
    case "integer":
      return json.raw(String(value.value));
    case "real":
      // rqlite encodes infinities as strings here, unlike in query results.
      return Number.isFinite(value.value) ? json.real(value.value) : json.string(`${value.value}`);
    case "text":
      return json.textBytes(value.bytes);
    case "blob":
      return json.raw(`"${value.bytes.toBase64()}"`);
    default:
      return json.raw("null");
  }
}
