/**
 * Converts between Hrana's Protobuf encoding (proto/hrana.proto) and its JSON form, in which Dust
 * runs requests and produces results. Imported only when a client uses Protobuf.
 */
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import * as wire from "./generated/hrana.ts";
import type { PipelineResponse } from "./pipeline_relay.ts";
import { type Pipeline, protocolError } from "./request.ts";
import type { SocketEncoding } from "./socket_messages.ts";

/** The default decoder would drop a byte order mark from the start of a text value. */
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** The JSON forms of results. They come from this cluster, so they are not validated. */
export type JsonValue =
  | { readonly type: "null" }
  | { readonly type: "integer" | "text"; readonly value: string }
  | { readonly type: "float"; readonly value: number }
  | { readonly type: "blob"; readonly base64: string };

interface JsonResult {
  readonly cols: wire.Column[];
  readonly rows: readonly (readonly JsonValue[])[];
  readonly affected_row_count: number;
  readonly last_insert_rowid?: string;
  /** A node of Dust 0.2.0 sends none of these. */
  readonly rows_read?: number;
  readonly rows_written?: number;
  readonly query_duration_ms?: number;
}

type JsonEntry =
  | { readonly type: "step_begin" } & wire.CursorEntry_Begin
  | { readonly type: "step_end" } & Pick<JsonResult, "affected_row_count" | "last_insert_rowid">
  | { readonly type: "step_error" } & wire.CursorEntry_Failed
  | { readonly type: "row"; readonly row: readonly JsonValue[] }
  | { readonly type: "error"; readonly error: wire.Failure };

type JsonResponse =
  | { readonly type: "execute"; readonly result: JsonResult }
  | {
    readonly type: "batch";
    readonly result: {
      readonly step_results: readonly (JsonResult | undefined)[];
      readonly step_errors: readonly (wire.Failure | undefined)[];
    };
  }
  | { readonly type: "fetch_cursor"; readonly entries: readonly JsonEntry[] }
  | { readonly type: "any other, whose members need no conversion" };

/** The body of POST /v3-protobuf/pipeline. @throws {OperatingError} `bad_request` */
export function decodePipeline(body: Uint8Array): Pipeline {
  return decode(body, (reader) => {
    const { baton, requests } = wire.PipelineRequest.decode(reader);
    return { baton, requests: requests.map(requestOf) };
  });
}

/** The body of POST /v3-protobuf/cursor. @throws {OperatingError} `bad_request` */
export function decodeCursor(body: Uint8Array): Pipeline {
  return decode(body, (reader) => {
    const { baton, batch } = wire.CursorRequest.decode(reader);
    return { baton, requests: [{ type: "cursor", batch: batch && batchOf(batch) }] };
  });
}

export function encodePipeline({ baton, results }: PipelineResponse): Uint8Array {
  const encoded = results.map((text): wire.HttpResult => {
    const { response, error } = parse(text);
    if (error !== undefined) return { kind: { $case: "error", value: error } };
    return { kind: { $case: "ok", value: responseOf(response) as wire.HttpResponse } };
  });
  return wire.PipelineResponse.encode({ baton, results: encoded }).finish();
}

/** The first message of a cursor's response, prefixed with its length. */
export function encodeCursorHead(baton: string | undefined): Uint8Array {
  return wire.PipelineResponse.encode({ baton, results: [] }, new BinaryWriter().fork()).join()
    .finish();
}

/** Each entry as a message that is prefixed with its length. */
export function encodeCursorEntries(entries: readonly string[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const entry of entries) wire.CursorEntry.encode(entryOf(parse(entry)), writer.fork()).join();
  return writer.finish();
}

/** The subprotocol hrana3-protobuf. */
export const PROTOBUF_ENCODING: SocketEncoding = {
  decode(message): unknown {
    if (typeof message === "string") throw protocolError("Protobuf needs binary messages");
    return decode(message, (reader) => {
      const { kind } = wire.ClientMessage.decode(reader);
      if (kind?.$case !== "request") return { type: kind?.$case, ...kind?.value };
      return { type: "request", request_id: kind.value.request_id, request: requestOf(kind.value) };
    });
  },
  encode(text): Uint8Array {
    const { type, response, ...members } = parse(text);
    const value = response === undefined ? members : { ...members, ...responseOf(response) };
    return wire.ServerMessage.encode({ kind: { $case: type, value } }).finish();
  },
};

function decode<Message>(bytes: Uint8Array, read: (reader: BinaryReader) => Message): Message {
  try {
    return read(new BinaryReader(bytes, (text) => UTF8.decode(text)));
  } catch (error) {
    // The library throws plain errors, and too deep a nesting overflows the stack.
    if (!(error instanceof Error)) throw error;
    throw protocolError(`The message is not valid Protobuf: ${error.message}`);
  }
}

function requestOf({ kind }: wire.HttpRequest | wire.SocketRequest): unknown {
  const { stmt, batch }: { stmt?: wire.Stmt; batch?: wire.Batch } = Object(kind?.value);
  return {
    ...kind?.value,
    type: kind?.$case,
    stmt: stmt && stmtOf(stmt),
    batch: batch && batchOf(batch),
  };
}

function batchOf({ steps }: wire.Batch): unknown {
  return {
    steps: steps.map(({ condition, stmt }) => ({
      condition: condition && conditionOf(condition),
      stmt: stmt && stmtOf(stmt),
    })),
  };
}

function conditionOf({ kind }: wire.Condition): unknown {
  switch (kind?.$case) {
    case "ok":
    case "error":
      return { type: kind.$case, step: kind.value };
    case "not":
      return { type: kind.$case, cond: conditionOf(kind.value) };
    case "and":
    case "or":
      return { type: kind.$case, conds: kind.value.conds.map(conditionOf) };
    default:
      return { type: kind?.$case };
  }
}

function stmtOf(stmt: wire.Stmt): unknown {
  return {
    ...stmt,
    args: stmt.args.map(argumentOf),
    named_args: stmt.named_args.map(({ name, value }) => ({ name, value: argumentOf(value) })),
  };
}

function argumentOf({ kind }: wire.Value = {}): unknown {
  if (kind?.$case === "blob") return { type: "blob", base64: kind.value.toBase64() };
  if (kind?.$case !== "float") return { type: kind?.$case, value: kind?.value };
  const { value } = kind;
  // SQLite binds NaN as NULL.
  if (Number.isNaN(value)) return { type: "null" };
  // JSON.stringify would lose these, so command/parsing/hrana_statements.ts reads them as strings.
  if (Object.is(value, -0)) return { type: "float", value: "-0" };
  return { type: "float", value: Number.isFinite(value) ? value : String(value) };
}

/** Parses JSON, and leaves out what is null, as Protobuf does. */
function parse(text: string): ReturnType<typeof JSON.parse> {
  const parsed = JSON.parse(text);
  dropNulls(parsed);
  return parsed;
}

function dropNulls(value: Record<string, unknown>): void {
  for (const [name, member] of Object.entries(value)) {
    if (member === null) value[name] = undefined;
    // Rows contain no JSON null, and are most of a result.
    else if (typeof member === "object" && name !== "rows" && name !== "row") {
      dropNulls(Object(member));
    }
  }
}

function responseOf(response: JsonResponse): { readonly kind: unknown } {
  const as = (value: unknown): { kind: unknown } => ({ kind: { $case: response.type, value } });
  switch (response.type) {
    case "execute":
      return as({ result: resultOf(response.result) });
    case "batch": {
      const { step_results: results, step_errors: errors } = response.result;
      const result: wire.BatchResult = {
        step_results: byStep(results.map((each) => each && resultOf(each))),
        step_errors: byStep(errors),
      };
      return as({ result });
    }
    case "fetch_cursor":
      return as({ ...response, entries: response.entries.map(entryOf) });
    default:
      return as(response);
  }
}

function byStep<Item>(items: readonly (Item | undefined)[]): Record<number, Item> {
  return Object.fromEntries(items.flatMap((item, at) => item === undefined ? [] : [[at, item]]));
}

function resultOf(result: JsonResult): wire.StmtResult {
  const { rows, rows_read = 0, rows_written = 0, query_duration_ms = 0 } = result;
  return {
    ...result,
    rows: rows.map(rowOf),
    affected_row_count: String(result.affected_row_count),
    rows_read: String(rows_read),
    rows_written: String(rows_written),
    query_duration_ms,
  };
}

function entryOf(entry: JsonEntry): wire.CursorEntry {
  switch (entry.type) {
    case "step_begin":
      return { kind: { $case: entry.type, value: entry } };
    case "step_end": {
      const value = { ...entry, affected_row_count: String(entry.affected_row_count) };
      return { kind: { $case: entry.type, value } };
    }
    case "step_error":
      return { kind: { $case: entry.type, value: entry } };
    case "row":
      return { kind: { $case: entry.type, value: rowOf(entry.row) } };
    case "error":
      return { kind: { $case: entry.type, value: entry.error } };
  }
}

function rowOf(row: readonly JsonValue[]): wire.Row {
  return { values: row.map(valueOf) };
}

function valueOf(value: JsonValue): wire.Value {
  switch (value.type) {
    case "null":
      return { kind: { $case: "null", value: {} } };
    case "blob":
      return { kind: { $case: "blob", value: Uint8Array.fromBase64(value.base64) } };
    case "float":
      return { kind: { $case: "float", value: value.value } };
    default:
      return { kind: { $case: value.type, value: value.value } };
  }
}
