/**
 * The response to a pipeline that one node has passed on to another, in the form of every release:
 * the baton, a line break and the results in JSON; or else an error in JSON.
 */
import { encodeRow } from "../../../command/hrana/peer_json.ts";
import { joinInSlices, mapInSlices } from "../../../base/os/deno_time_slices.ts";
import type { HranaError } from "../protocol/errors.ts";
import { parseInSlices } from "../../../base/os/deno_large_json.ts";
import {
  type CursorEntry,
  failure,
  type PipelineResponse,
  type StepOutcome,
  type StreamResult,
  streamResultJson,
  type Success,
} from "../protocol/response.ts";

/** It comes from this cluster, so it is not validated. */
type Json = ReturnType<typeof JSON.parse>;

export async function encodeRelayed(response: PipelineResponse | HranaError): Promise<string> {
  if ("code" in response) return JSON.stringify(response);
  return `${response.baton ?? ""}\n[${await joinInSlices(
    response.results,
    (each) => streamResultJson(each),
  )}]`;
}

export async function decodeRelayed(text: string): Promise<PipelineResponse | HranaError> {
  const [baton, results] = text.split("\n");
  if (results === undefined) return JSON.parse(text);
  return {
    baton: baton || undefined,
    results: await mapInSlices(await parseInSlices(results), streamResultOf),
  };
}

async function streamResultOf({ response, error }: Json): Promise<StreamResult> {
  if (error !== undefined) return failure(error);
  const { type: kind, result } = response;
  switch (kind) {
    case "execute":
      return { kind, result: await successOf(result) };
    case "batch": {
      const outcomes = await mapInSlices<Json, StepOutcome>(result.step_results, (each, at) => {
        if (each !== null) return successOf(each);
        return result.step_errors[at] === null ? undefined : failure(result.step_errors[at]);
      });
      return { kind, outcomes };
    }
    case "describe":
      return { kind, description: JSON.stringify(result) };
    case "get_autocommit":
      return { kind, isAutocommit: response.is_autocommit };
    case "cursor":
      return { kind, entries: await mapInSlices(response.entries, entryOf) };
    default:
      return { kind };
  }
}

async function successOf(result: Json): Promise<Success> {
  return {
    kind: "ok",
    columns: JSON.stringify(result.cols),
    rows: await mapInSlices(result.rows, encodeRow),
    changeCount: result.affected_row_count,
    rowid: result.last_insert_rowid ?? undefined,
    readCount: result.rows_read,
    durationMs: result.query_duration_ms,
    hasMore: result.has_more,
  };
}

function entryOf({ type: kind, ...entry }: Json): CursorEntry {
  if (kind === "step_begin") return { kind, step: entry.step, columns: JSON.stringify(entry.cols) };
  if (kind === "row") return { kind, row: encodeRow(entry.row) };
  if (kind !== "step_end") return { kind, ...entry };
  return {
    kind,
    changeCount: entry.affected_row_count,
    rowid: entry.last_insert_rowid ?? undefined,
  };
}
