/**
 * Encodes stored change events (cdc_store.ts) in rqlite's JSON format: one object per entry, with
 * one event per row. Runs on a reader thread as an internal query.
 */
import type { DeliveryRequest, StreamRequest } from "../../command/request.ts";
import { SUCCESSOR_MARK } from "../../command/subscription.ts";
import {
  type ChangedValue,
  readChanges,
  type RowChange,
} from "../../sqlite/hooks/change_capture.ts";
import { RetentionRow } from "../system_tables/cdc_retention.ts";
import { CHANGE_KIND, SUCCESSOR_ROW } from "../system_tables/cdc_store.ts";
import { decodeReshaped } from "../system_tables/reshaped_tables.ts";
import type { JsonWriter } from "../results/json_writer.ts";
import { CHANGES_READ_BYTES } from "../shared/limits.ts";
import {
  CHANGES_BYTES_MAX,
  ENTRY_CHANGES_BYTES_MAX,
} from "../shared/determinism/replicated_limits.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";

const LINE_FEED = 0x0a;
const COMMA = 0x2c;
const COLON = 0x3a;
const MIB = 1024 * 1024;

const TOO_MANY = `the changes of this entry are missing: it is a load, or they have over ${
  ENTRY_CHANGES_BYTES_MAX / MIB
} MiB`;
const DROPPED =
  "changes up to this index are missing: they were not captured, not delivered in time, or over " +
  `${CHANGES_BYTES_MAX / MIB} MiB were waiting`;

const NEW_CLUSTER =
  "changes may be missing or undone: this cluster was recovered or restored from another, " +
  "whose later indexes it uses again";

const VACUUM = "VACUUM may have renumbered rows: read the tables again";

const RESHAPED =
  "a change of the schema has dropped, renamed, altered or filled this table without events: read it again";

const LOST = `the changes of this entry are missing: they have over ${
  ENTRY_CHANGES_BYTES_MAX / MIB
} MiB`;

/** The event that each kind of row adds for the CDC endpoint, and for subscribers. */
const DELIVERY_MARKS: Marks = new Map([
  [CHANGE_KIND.tooMany, `{"error":"${TOO_MANY}"}`],
  [CHANGE_KIND.load, `{"error":"${TOO_MANY}"}`],
  [CHANGE_KIND.dropped, `{"error":"${DROPPED}"}`],
  [CHANGE_KIND.newCluster, `{"error":"${NEW_CLUSTER}"}`],
  [CHANGE_KIND.vacuum, `{"error":"${VACUUM}"}`],
]);
const STREAM_MARKS: Marks = new Map([
  [CHANGE_KIND.tooMany, `{"op":"LOST","error":"${LOST}"}`],
  [CHANGE_KIND.load, '{"op":"LOAD"}'],
  // Reuse LOAD, because existing subscribers already read the tables again after that event.
  [CHANGE_KIND.vacuum, '{"op":"LOAD","cause":"VACUUM"}'],
  [CHANGE_KIND.schema, '{"op":"SCHEMA"}'],
  [CHANGE_KIND.reshape, '{"op":"SCHEMA"}'],
]);

const STREAM_ENTRIES_MAX = 10_000;

type Marks = ReadonlyMap<unknown, string>;

interface Selection {
  readonly afterIndex: number;
  readonly untilIndex: number;
  readonly countMax: number;
  readonly isWanted: (table: string) => boolean;
  readonly rowIdsOnly: boolean;
  readonly timestampUnit?: DeliveryRequest["timestampUnit"];
  readonly marks: Marks;
  /** The byte between two entries. */
  readonly separator: number;
}

/** One per reader. Its methods need a read transaction, and throw `SqliteError`. */
export class CdcReader {
  readonly #kept: InternalStatement;
  readonly #next: InternalStatement;
  readonly #retention: RetentionRow;

  constructor(session: SqlSession) {
    this.#kept = session.own(`SELECT raft_index, kind, time_ms, content FROM sqlite_dust_change
      WHERE raft_index > ?1 AND raft_index <= ?4 AND total_bytes - size_bytes < ?2 +
        (SELECT total_bytes - size_bytes FROM sqlite_dust_change WHERE raft_index > ?1
          ORDER BY raft_index LIMIT 1)
      ORDER BY raft_index LIMIT ?3`);
    this.#next = session.own(
      "SELECT raft_index, kind FROM sqlite_dust_change WHERE raft_index > ? ORDER BY raft_index LIMIT 1",
    );
    this.#retention = new RetentionRow(session);
  }

  /**
   * Writes comma-separated objects, skipping entries that have no matching events.
   * @returns the index of the last entry examined, or `afterIndex` if there was none.
   */
  writeDelivery(
    json: JsonWriter,
    request: DeliveryRequest,
    isWanted: (table: string) => boolean,
  ): number {
    const retention = this.#retention.read();
    if (retention?.deliveredIndex === null) return request.afterIndex;
    return this.#write(json, {
      ...{ ...request, isWanted, marks: DELIVERY_MARKS, separator: COMMA },
      afterIndex: Math.max(request.afterIndex, retention?.deliveredIndex ?? 0),
      untilIndex: Number.MAX_SAFE_INTEGER,
    });
  }

  /**
   * Writes the index after which events are kept, or `null` if none are kept for subscribers, and
   * `SUCCESSOR_MARK` if it applies. Unless the request is for earlier events, a line follows for each
   * entry that has matching events.
   * @returns the index up to which the lines are complete.
   */
  writeStream(json: JsonWriter, request: StreamRequest, stateIndex: number): number {
    const { afterIndex, tables } = request;
    const retention = this.#retention.read();
    const [[first, kind] = []] = this.#next.rows(0);
    const dropped = kind === CHANGE_KIND.dropped ? Number(first) : 0;
    // A named database gets its retention, and a new index, only when it is written.
    const idleIndex = request.database === undefined ? undefined : stateIndex;
    const keptAfter = retention === undefined ? idleIndex : Math.max(retention.keptAfter, dropped);
    json.raw(String(keptAfter ?? null));
    if (this.#next.rows(SUCCESSOR_ROW - 1)[0]?.[0] === SUCCESSOR_ROW) json.raw(SUCCESSOR_MARK);
    if (keptAfter === undefined || afterIndex < keptAfter) return afterIndex;
    const untilIndex = request.isApplied === true
      ? request.untilIndex
      : Math.min(request.untilIndex, stateIndex);
    const last = this.#write(json, {
      ...{ afterIndex, untilIndex, countMax: STREAM_ENTRIES_MAX, rowIdsOnly: false },
      ...{ marks: STREAM_MARKS, separator: LINE_FEED },
      isWanted: (table) => tables.length === 0 || tables.includes(table.toLowerCase()),
    });
    const [[next = Infinity] = []] = this.#next.rows(last);
    return Math.max(afterIndex, Math.min(Number(next) - 1, untilIndex));
  }

  #write(json: JsonWriter, selection: Selection): number {
    const { afterIndex, untilIndex, countMax, isWanted, marks, separator } = selection;
    // Bound the index, or the query would scan all later rows only to find that they exceed the
    // size limit.
    const indexMax = Math.min(
      untilIndex,
      Number(this.#next.rows(afterIndex)[0]?.[0] ?? 0) + Math.max(countMax, STREAM_ENTRIES_MAX),
    );
    const unitsPerMs = selection.timestampUnit === "ms" ? 1 : 1000;
    let last = afterIndex;
    for (const row of this.#kept.rows(afterIndex, CHANGES_READ_BYTES, countMax, indexMax)) {
      const [index, kind, timeMs, content] = row;
      last = Number(index);
      const start = json.size;
      if (start > 0) json.byte(separator);
      json.raw(`{"index":${last},"commit_timestamp":${Number(timeMs) * unitsPerMs},"events":[`);
      const eventsFrom = json.size;
      const bytes = content instanceof Uint8Array ? content : new Uint8Array(0);
      const { names, changes } = kind === CHANGE_KIND.reshape
        ? decodeReshaped(bytes)
        : { names: [], changes: bytes };
      for (const change of readChanges(changes)) {
        if (!isWanted(change.table)) continue;
        if (json.size > eventsFrom) json.byte(COMMA);
        writeEvent(json, change, selection);
      }
      const mark = marks.get(kind) ?? reshapeEvents(names.filter(isWanted));
      if (mark !== undefined) json.raw(json.size > eventsFrom ? `,${mark}` : mark);
      if (json.size > eventsFrom) json.raw("]}");
      else json.truncate(start);
    }
    return last;
  }
}

/**
 * The events for tables whose rows a schema change has affected. The CDC endpoint gets no event for
 * other schema changes.
 */
function reshapeEvents(tables: readonly string[]): string | undefined {
  if (tables.length === 0) return undefined;
  return tables.map((table) => JSON.stringify({ table, error: RESHAPED })).join();
}

function writeEvent(
  json: JsonWriter,
  { operation, table, oldRowid, newRowid, columns }: RowChange,
  { rowIdsOnly }: Selection,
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
