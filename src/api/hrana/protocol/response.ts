/** What a stream answers, and its JSON. Columns and rows are JSON already. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { type Eventual, whenKnown } from "../../../base/async/when_known.ts";
import { joinInSlices } from "../../../base/os/deno_time_slices.ts";
import type { HranaError } from "./errors.ts";

/** A statement's result, as libSQL's server reports it. */
export interface Success {
  readonly kind: "ok";
  readonly columns: string;
  readonly rows: readonly string[];
  /** In place of `rows`: their JSON in pieces, with a comma after each row. @see Caller.takesRowBytes */
  readonly rowBytes?: readonly Uint8Array[];
  readonly changeCount: number;
  /** In decimal digits. */
  readonly rowid: string | undefined;
  readonly readCount: number;
  readonly durationMs: number;
  /** @see Stmt.paged */
  readonly hasMore?: true | undefined;
}

export interface Failure {
  readonly kind: "error";
  readonly error: HranaError;
}

export type Outcome = Success | Failure;

/** Undefined if the step was skipped. */
export type StepOutcome = Outcome | undefined;

export type CursorEntry =
  | { readonly kind: "step_begin"; readonly step: number; readonly columns: string }
  | { readonly kind: "row"; readonly row: string }
  | { readonly kind: "step_end" } & Pick<Success, "changeCount" | "rowid">
  | { readonly kind: "step_error"; readonly step: number; readonly error: HranaError }
  | Failure;

/** The answer to one request. Unless that has failed, `kind` is its type. */
export type StreamResult =
  | { readonly kind: "execute"; readonly result: Success }
  | { readonly kind: "batch"; readonly outcomes: readonly StepOutcome[] }
  | { readonly kind: "describe"; readonly description: string }
  | { readonly kind: "get_autocommit"; readonly isAutocommit: boolean }
  | { readonly kind: "cursor"; readonly entries: readonly CursorEntry[] }
  | {
    readonly kind: "fetch_cursor";
    readonly entries: readonly CursorEntry[];
    readonly isDone: boolean;
  }
  | { readonly kind: "sequence" | "store_sql" | "close_sql" | "close" }
  | { readonly kind: "open_stream" | "close_stream" | "open_cursor" | "close_cursor" }
  | Failure;

export interface PipelineResponse {
  /** Undefined if the stream is closed. */
  readonly baton: string | undefined;
  readonly results: readonly StreamResult[];
}

export function failure(error: HranaError): Failure {
  return { kind: "error", error };
}

export type JsonPart = string | Uint8Array;

/** The rows of each result that has `APART` in their place, in order. */
export type Apart = (readonly JsonPart[])[];

/** Stands in a text for rows that are kept apart. JSON has no such character. */
const APART = "\0";
/** More rows are kept apart, in groups of this size. */
const GROUP_ROWS = 256;
const LONG_ROW_CHARACTERS = 64 * 1024;

/** The response's JSON. Large results are parts of their own, because one long string costs several copies. */
export function pipelineParts({ baton, results }: PipelineResponse): Eventual<readonly JsonPart[]> {
  const head = `"baton":${baton === undefined ? "null" : `"${baton}"`},"base_url":null`;
  const apart: Apart = [];
  return whenKnown(
    joinInSlices(results, (result) => streamResultJson(result, apart)),
    (all) => withRows(`{${head},"results":[${all}]}`, apart),
  );
}

/** Puts the rows that were kept apart in their places. */
export function withRows(text: string, apart: Apart): readonly JsonPart[] {
  if (apart.length === 0) return [text];
  return text.split(APART).flatMap((between, at) => [between, ...apart[at] ?? []]);
}

export function streamResultJson(result: StreamResult, apart?: Apart): Eventual<string> {
  const type = result.kind === "error" ? "error" : "ok";
  return whenKnown(contentMember(result, apart), (content) => `{"type":"${type}",${content}}`);
}

/** The member `response` or `error`. */
export function contentMember(result: StreamResult, apart?: Apart): Eventual<string> {
  if (result.kind === "error") return `"error":${JSON.stringify(result.error)}`;
  return whenKnown(
    responseMembers(result, apart),
    (members) => `"response":{"type":"${result.kind}"${members === "" ? "" : ","}${members}}`,
  );
}

/** The members of a response, without its type. */
export function responseMembers(result: StreamResult, apart?: Apart): Eventual<string> {
  switch (result.kind) {
    case "execute":
      return `"result":${successJson(result.result, apart)}`;
    case "batch": {
      const { outcomes } = result;
      const errors = outcomes.map((each) => each?.kind === "error" ? each.error : null);
      return whenKnown(
        joinInSlices(outcomes, (each) => each?.kind === "ok" ? successJson(each, apart) : "null"),
        (all) => `"result":{"step_results":[${all}],"step_errors":${JSON.stringify(errors)}}`,
      );
    }
    case "describe":
      return `"result":${result.description}`;
    case "get_autocommit":
      return `"is_autocommit":${result.isAutocommit}`;
    case "cursor":
      return whenKnown(joinInSlices(result.entries, entryJson), (all) => `"entries":[${all}]`);
    case "fetch_cursor":
      return `"entries":[${result.entries.map(entryJson).join()}],"done":${result.isDone}`;
    default:
      return "";
  }
}

export function entryJson(entry: CursorEntry): string {
  switch (entry.kind) {
    case "step_begin":
      return `{"type":"step_begin","step":${entry.step},"cols":${entry.columns}}`;
    case "row":
      return `{"type":"row","row":${entry.row}}`;
    case "step_end":
      return `{"type":"step_end",${changeMembers(entry)}}`;
    default: {
      const { kind: type, ...members } = entry;
      return JSON.stringify({ type, ...members });
    }
  }
}

function successJson(result: Success, apart: Apart | undefined): string {
  const { columns, rows, rowBytes, hasMore } = result;
  const isApart = rowBytes !== undefined ||
    apart !== undefined && (rows.length > GROUP_ROWS || rows.some(isLong));
  if (isApart) assertDefined(apart, "successJson: rows as bytes").push(rowParts(result));
  const more = hasMore ? ',"has_more":true' : "";
  return `{"cols":${columns},"rows":[${isApart ? APART : rows.join()}],${changeMembers(result)},${
    costMembers(result)
  }${more}}`;
}

/** The rows, with commas between them. */
export function rowParts({ rows, rowBytes }: Success): readonly JsonPart[] {
  const last = rowBytes?.at(-1);
  if (rowBytes !== undefined && last !== undefined) return rowBytes.with(-1, last.subarray(0, -1));
  if (rows.every(isLong)) return rows.flatMap((row, at) => at === 0 ? row : [",", row]);
  return Array.from(
    { length: Math.ceil(rows.length / GROUP_ROWS) },
    (_, at) => (at === 0 ? "" : ",") + rows.slice(at * GROUP_ROWS, (at + 1) * GROUP_ROWS).join(),
  );
}

function isLong(row: string): boolean {
  return row.length > LONG_ROW_CHARACTERS;
}

function changeMembers({ changeCount, rowid }: Pick<Success, "changeCount" | "rowid">): string {
  const rowidJson = rowid === undefined ? "null" : `"${rowid}"`;
  return `"affected_row_count":${changeCount},"last_insert_rowid":${rowidJson}`;
}

export function costMembers({ readCount, changeCount, durationMs }: Success): string {
  return `"rows_read":${readCount},"rows_written":${changeCount},"query_duration_ms":${durationMs}`;
}
