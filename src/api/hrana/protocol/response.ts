/** What a stream answers, and its JSON. Columns and rows are JSON already. */
import { type Eventual, whenKnown } from "../../../base/when_known.ts";
import { joinInSlices } from "../../../base/os/deno_time_slices.ts";
import type { HranaError } from "./errors.ts";

/** A statement's result, as libSQL's server reports it. */
export interface Success {
  readonly kind: "ok";
  readonly columns: string;
  readonly rows: readonly string[];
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

export function pipelineJson({ baton, results }: PipelineResponse): Eventual<string> {
  const head = `"baton":${baton === undefined ? "null" : `"${baton}"`},"base_url":null`;
  return whenKnown(
    joinInSlices(results, streamResultJson),
    (all) => `{${head},"results":[${all}]}`,
  );
}

export function streamResultJson(result: StreamResult): Eventual<string> {
  const type = result.kind === "error" ? "error" : "ok";
  return whenKnown(contentMember(result), (content) => `{"type":"${type}",${content}}`);
}

/** The member `response` or `error`. */
export function contentMember(result: StreamResult): Eventual<string> {
  if (result.kind === "error") return `"error":${JSON.stringify(result.error)}`;
  return whenKnown(
    responseMembers(result),
    (members) => `"response":{"type":"${result.kind}"${members === "" ? "" : ","}${members}}`,
  );
}

/** The members of a response, without its type. */
export function responseMembers(result: StreamResult): Eventual<string> {
  switch (result.kind) {
    case "execute":
      return `"result":${successJson(result.result)}`;
    case "batch": {
      const { outcomes } = result;
      const errors = outcomes.map((each) => each?.kind === "error" ? each.error : null);
      return whenKnown(
        joinInSlices(outcomes, (each) => each?.kind === "ok" ? successJson(each) : "null"),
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

function successJson(result: Success): string {
  const { columns, rows, hasMore } = result;
  const more = hasMore ? ',"has_more":true' : "";
  return `{"cols":${columns},"rows":[${rows.join()}],${changeMembers(result)},${
    costMembers(result)
  }${more}}`;
}

function changeMembers({ changeCount, rowid }: Pick<Success, "changeCount" | "rowid">): string {
  const rowidJson = rowid === undefined ? "null" : `"${rowid}"`;
  return `"affected_row_count":${changeCount},"last_insert_rowid":${rowidJson}`;
}

export function costMembers({ readCount, changeCount, durationMs }: Success): string {
  return `"rows_read":${readCount},"rows_written":${changeCount},"query_duration_ms":${durationMs}`;
}
