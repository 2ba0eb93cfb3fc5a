/**
 * Encodes statement results as JSON, byte for byte as rqlite's API specifies, except where that
 * would lose a value.
 *
 * Each result is one object; the caller frames them (`framingOf`). A result that fails halfway is
 * discarded with `JsonWriter.truncate` and replaced by its error. If part of it has already been
 * sent, `endWithError` closes it instead.
 *
 * Column names and types are in column_plan.ts, and the encoding of values is in json_writer.ts.
 */
import { type ConnectionState, connectionText } from "../../command/connection_state.ts";
import { RECORD } from "../../command/hrana/result_records.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";
import {
  ColumnKind,
  type ColumnPlan,
  columnPlan,
  headBytes,
  isSystemSchemaRow,
  type PlannedColumn,
} from "./column_plan.ts";
import {
  type Changes,
  hranaChanges,
  hranaColumns,
  hranaHead,
  hranaTail,
  isProtobuf,
  isRecords,
  NO_CHANGES,
  writeHranaValue,
} from "./hrana_result.ts";
import { jsonString } from "./json_text.ts";
import { isColumnUtf8, JsonConstant, type JsonWriter } from "./json_writer.ts";
import { STREAM_CHUNK_BYTES } from "../shared/limits.ts";
import { ERROR_LENGTH_MAX } from "../shared/determinism/replicated_limits.ts";
import { maybeWriteLossy } from "./lossy_values.ts";
import { protobufRow } from "./protobuf_result.ts";
import { integerAsTime, textAsTime } from "./wire_time.ts";

const COMMA = 0x2c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

const UTF8 = new TextEncoder();
const VALUES = UTF8.encode(',"values":[');
const NULL = new JsonConstant("null");
const ROWS = UTF8.encode('"rows":[');

/** What stands before, between and after the results of a request. Rows have the same separator. */
interface Framing {
  readonly open: string;
  readonly separator: string;
  readonly close: string;
}

const ARRAY: Framing = { open: "[", separator: ",", close: "]" };
const LINES: Framing = { open: "", separator: "\n", close: "\n" };

export function framingOf(format: ResultFormat): Framing {
  return isRecords(format) ? LINES : ARRAY;
}

export function joinResults(results: readonly string[], format: ResultFormat): string {
  const { open, separator, close } = framingOf(format);
  if (results.length <= 1) return open + (results[0] ?? "") + close;
  // A frame around the joined text would cost another copy of it.
  const framed = results.with(0, open + results[0]);
  framed[framed.length - 1] += close;
  return framed.join(separator);
}

/** Follows the statements' results, if they have changed the connection (F4). */
export function connectionResult(state: ConnectionState, format: ResultFormat): string {
  const text = connectionText(state);
  return isRecords(format) ? RECORD.connection + text : `{"connection":"${text}"}`;
}

/** The counters of an execute-type result. A counter of 0 is omitted. */
export interface Counters {
  readonly lastInsertId: number | bigint;
  readonly rowsAffected: number;
}

export const NO_COUNTERS: Counters = { lastInsertId: 0, rowsAffected: 0 };

/** An execute-type result. `seconds` is undefined without `FORMAT.timings`. */
export function executeResult(
  counters: Counters,
  format: ResultFormat,
  seconds?: number,
): string {
  const { lastInsertId, rowsAffected } = counters;
  if ((format & ~FORMAT.bothErrors) === 0 && lastInsertId !== 0 && rowsAffected !== 0) {
    return `{"last_insert_id":${lastInsertId},"rows_affected":${rowsAffected}}`;
  }
  const members: string[] = [];
  if (lastInsertId !== 0) members.push(`"last_insert_id":${lastInsertId}`);
  if (rowsAffected !== 0) members.push(`"rows_affected":${rowsAffected}`);
  if (seconds !== undefined) members.push(timeMember(seconds));
  if ((format & FORMAT.associative) !== 0) members.push('"rows":null');
  return `{${members.join(",")}}`;
}

/** The result of a failed statement. `code` is SQLite's extended error code, if any (`codeOf`). */
export function errorResult(
  message: string,
  format: ResultFormat,
  options: { readonly isQuery: boolean; readonly code?: number | undefined },
): string {
  const error = errorMember(message, format, options.code);
  if (isRecords(format)) return error;
  return options.isQuery && (format & FORMAT.associative) !== 0
    ? `{"rows":[],${error}}`
    : `{${error}}`;
}

/** Truncates the message: escaping can make it six times as long, beyond V8's string size limit. */
function errorMember(message: string, format: ResultFormat, code: number | undefined): string {
  const text = jsonString(message.substring(0, ERROR_LENGTH_MAX));
  if ((format & (FORMAT.errorCodes | FORMAT.bothErrors)) === 0) return `"error":${text}`;
  const first = (format & FORMAT.bothErrors) === 0 ? "" : `"error":${text},`;
  const codes = code === undefined
    ? ""
    : `,"sqlite":{"code":${code & 0xff},"extended_code":${code}}`;
  return `${first}${isRecords(format) ? RECORD.error : '"error_v2":'}{"message":${text}${codes}}`;
}

/** A query-type result without columns. */
export function emptyResult(format: ResultFormat): string {
  if ((format & FORMAT.hrana) !== 0) return hranaChanges(NO_CHANGES, format);
  return (format & FORMAT.associative) !== 0 ? '{"rows":[]}' : "{}";
}

function timeMember(seconds: number): string {
  return `"time":${Number(seconds.toFixed(9))}`;
}

/** Callbacks for `writeRows`. */
export interface RowSink {
  /**
   * Called when the output exceeds `STREAM_CHUNK_BYTES`, possibly within a row. It may send the
   * output and clear the writer.
   */
  readonly onChunk?: () => void;
  /** Called for every row, including hidden ones. It may read the row. */
  readonly onRow?: () => void;
  /** Present with `FORMAT.timings`: seconds since the statement began. */
  readonly elapsedSeconds?: () => number;
  /** For `FORMAT.hrana`: returns the statement's change counts at its end. Absent for a read. */
  readonly changes?: () => Changes;
}

/**
 * Runs a statement to completion and writes its rows as one result.
 * @returns their number.
 * @throws {SqliteError} like `Statement.step`.
 * @throws {UnencodableValueError} for a value that cannot be encoded.
 */
export function writeRows(
  writer: JsonWriter,
  statement: Statement,
  options: { readonly format: ResultFormat; readonly sink: RowSink },
): number {
  const { format, sink } = options;
  const isStepped = statement.step();
  const plan = columnPlan(statement, format);
  const hasRow = isStepped && skipHiddenRows(statement, plan, sink);
  if ((format & FORMAT.hrana) !== 0) {
    writer.rawBytes(
      plan.head ?? UTF8.encode(hranaHead(hranaColumns(statement, plan.names, format), format)),
    );
    const count = hasRow ? allRows(writer, statement, { plan, sink }) : 0;
    writer.raw(hranaTail(sink.changes?.() ?? NO_CHANGES, format));
    return count;
  }
  const isAssociative = (format & FORMAT.associative) !== 0;
  writer.rawBytes(headBytes(plan, statement, { hasRow }));
  if (isAssociative) writer.rawBytes(ROWS);
  else if (hasRow) writer.rawBytes(VALUES);
  const count = hasRow ? allRows(writer, statement, { plan, sink }) : 0;
  if (isAssociative || hasRow) writer.byte(CLOSE_BRACKET);
  const seconds = sink.elapsedSeconds?.();
  if (seconds !== undefined) {
    const isFirst = !isAssociative && plan.names.length === 0;
    writer.raw((isFirst ? "" : ",") + timeMember(seconds));
  }
  writer.byte(CLOSE_BRACE);
  return count;
}

/** Ends a result of which some rows have already been sent. `code` is as for `errorResult`. */
export function endWithError(
  writer: JsonWriter,
  message: string,
  { format, code }: { readonly format: ResultFormat; readonly code: number | undefined },
): void {
  const error = errorMember(message, format, code);
  writer.raw(isRecords(format) ? `\n${error}` : `],${error}}`);
}

/**
 * Skips hidden rows, starting at the current one.
 * @returns false if no visible row is left.
 */
function skipHiddenRows(statement: Statement, plan: ColumnPlan, sink: RowSink): boolean {
  for (;;) {
    sink.onRow?.();
    if (!isSystemSchemaRow(plan, statement)) return true;
    if (!statement.step()) return false;
  }
}

function allRows(
  writer: JsonWriter,
  statement: Statement,
  options: { readonly plan: ColumnPlan; readonly sink: RowSink },
): number {
  const { plan, sink } = options;
  const { onChunk } = sink;
  const separator = framingOf(plan.format).separator.charCodeAt(0);
  let isVerified = false;
  const onPiece = (): void => {
    if (onChunk === undefined || writer.size < STREAM_CHUNK_BYTES) return;
    // Part of a large row may be sent only when the rest of it is known not to fail.
    if (!isVerified) assertReadable(statement, plan);
    isVerified = true;
    onChunk();
  };
  for (let count = 1;; count++) {
    const from = writer.size;
    isVerified = false;
    try {
      if (count > 1) writer.byte(separator);
      oneRow(writer, statement, { plan, onPiece });
    } catch (error) {
      // Earlier rows may have been sent. Discard the partial row, so that the error can follow
      // them.
      writer.truncate(from);
      throw error;
    }
    if (!statement.step() || !skipHiddenRows(statement, plan, sink)) return count;
    if (writer.size >= STREAM_CHUNK_BYTES) onChunk?.();
  }
}

/**
 * Checks that SQLite has the memory to return every value of the current row.
 * @throws like `writeRows`.
 */
function assertReadable(statement: Statement, { columns }: ColumnPlan): void {
  for (const { index } of columns) {
    const type = statement.columnType(index);
    if (type === ValueType.TEXT || type === ValueType.BLOB) {
      statement.columnBytes(index, { from: 0, sizeBytesMax: 1 });
    }
  }
}

function oneRow(
  writer: JsonWriter,
  statement: Statement,
  options: { readonly plan: ColumnPlan; readonly onPiece: () => void },
): void {
  const { plan, onPiece } = options;
  const { columns } = plan;
  const record = isProtobuf(plan.format) ? protobufRow(statement, columns.length) : undefined;
  if (record !== undefined) return writer.raw(record);
  const isAssociative = (plan.format & FORMAT.associative) !== 0;
  const { format } = plan;
  const isHrana = (plan.format & FORMAT.hrana) !== 0;
  const isLossy = (plan.format & FORMAT.lossy) !== 0;
  writer.byte(isAssociative ? OPEN_BRACE : OPEN_BRACKET);
  for (let at = 0; at < columns.length; at++) {
    const column = columns[at] as PlannedColumn;
    if (column.key !== undefined) writer.constant(column.key);
    else if (at > 0) writer.byte(COMMA);
    if (isHrana) writeHranaValue(writer, statement, { column: column.index, isLossy, onPiece });
    else if (isLossy && maybeWriteLossy(writer, statement, column)) continue;
    else writeValue(writer, statement, { column, format, onPiece });
  }
  writer.byte(isAssociative ? CLOSE_BRACE : CLOSE_BRACKET);
}

function writeValue(
  writer: JsonWriter,
  statement: Statement,
  options: {
    readonly column: PlannedColumn;
    readonly format: ResultFormat;
    /** Called after each chunk of a long value. It may send the output. */
    readonly onPiece: () => void;
  },
): void {
  const { column: { index, kind, isTextLike }, format, onPiece } = options;
  switch (statement.columnType(index)) {
    case ValueType.INTEGER:
      return writeInteger(writer, statement, options.column);
    case ValueType.REAL: {
      const value = statement.columnReal(index);
      const isNumber = Number.isFinite(value) || (format & FORMAT.infiniteNumbers) !== 0;
      return isNumber ? writer.real(value) : writer.raw(`"${value}"`);
    }
    case ValueType.TEXT: {
      const time = kind === ColumnKind.time ? textAsTime(statement.columnText(index)) : undefined;
      if (time !== undefined) return writer.raw(`"${time}"`);
      if (writer.maybeColumnText(statement, index, onPiece)) return;
      break;
    }
    case ValueType.BLOB:
      if (!isTextLike || !isColumnUtf8(statement, index)) break;
      return writer.columnText(statement, index, onPiece);
    default:
      return writer.constant(NULL);
  }
  if ((format & FORMAT.blobArray) !== 0) writer.columnByteList(statement, index, onPiece);
  else writer.columnBase64(statement, index, onPiece);
}

function writeInteger(writer: JsonWriter, statement: Statement, column: PlannedColumn): void {
  const { index, kind } = column;
  const value = statement.columnInteger(index);
  if (kind === ColumnKind.boolean && (value === 0 || value === 1)) {
    return writer.raw(value === 1 ? "true" : "false");
  }
  const time = kind === ColumnKind.time ? integerAsTime(Number(value)) : undefined;
  if (time !== undefined) writer.raw(`"${time}"`);
  else writer.integer(value);
}
