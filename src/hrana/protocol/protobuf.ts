/**
 * Hrana's Protobuf encoding (proto/hrana.proto). Requests are decoded to their JSON form, which
 * request.ts validates. Imported only when a client uses Protobuf.
 */
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import * as wire from "./generated/hrana.ts";
import { argumentOf, type JsonValue } from "../../command/hrana/released_forms.ts";
import { Real } from "../../command/value.ts";
import { type Pipeline, protocolError } from "./request.ts";
import type { CursorEntry, PipelineResponse, StreamResult, Success } from "./response.ts";
import type { ServerMessage, SocketEncoding } from "./socket_messages.ts";

/** The default decoder would drop a byte order mark from the start of a text value. */
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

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
  const encoded = results.map((result): wire.HttpResult => {
    if (result.kind === "error") return { kind: { $case: "error", value: result.error } };
    return { kind: { $case: "ok", value: responseOf(result) as wire.HttpResponse } };
  });
  return wire.PipelineResponse.encode({ baton, results: encoded }).finish();
}

/** The first message of a cursor's response, prefixed with its length. */
export function encodeCursorHead(baton: string | undefined): Uint8Array {
  return wire.PipelineResponse.encode({ baton, results: [] }, new BinaryWriter().fork()).join()
    .finish();
}

/** Each entry as a message that is prefixed with its length. */
export function encodeCursorEntries(entries: readonly CursorEntry[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const entry of entries) wire.CursorEntry.encode(entryOf(entry), writer.fork()).join();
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
  encode: (message) => wire.ServerMessage.encode(serverMessageOf(message)).finish(),
};

function serverMessageOf(message: ServerMessage): wire.ServerMessage {
  if (message.type === "hello_ok") return { kind: { $case: message.type, value: {} } };
  if (message.type === "hello_error") return { kind: { $case: message.type, value: message } };
  const { requestId: request_id, result } = message;
  if (result.kind === "error") {
    return { kind: { $case: "response_error", value: { request_id, error: result.error } } };
  }
  const value = { request_id, ...responseOf(result) };
  return { kind: { $case: "response_ok", value } } as wire.ServerMessage;
}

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
    args: stmt.args.map(wireArgument),
    named_args: stmt.named_args.map(({ name, value }) => ({ name, value: wireArgument(value) })),
  };
}

function wireArgument({ kind }: wire.Value = {}): unknown {
  if (kind?.$case === "blob") return argumentOf(kind.value);
  if (kind?.$case !== "float") return { type: kind?.$case, value: kind?.value };
  // SQLite binds NaN as NULL.
  return argumentOf(Number.isNaN(kind.value) ? null : new Real(kind.value));
}

/** Parses JSON, and leaves out what is null, as Protobuf does. */
function parse(text: string): ReturnType<typeof JSON.parse> {
  return JSON.parse(text, (_, value) => value ?? undefined);
}

function responseOf(result: StreamResult): { readonly kind: unknown } {
  const as = (value: unknown): { kind: unknown } => ({ kind: { $case: result.kind, value } });
  switch (result.kind) {
    case "execute":
      return as({ result: resultOf(result.result) });
    case "batch": {
      const { outcomes } = result;
      const results = outcomes.map((each) => each?.kind === "ok" ? resultOf(each) : undefined);
      const errors = outcomes.map((each) => each?.kind === "error" ? each.error : undefined);
      return as({ result: { step_results: byStep(results), step_errors: byStep(errors) } });
    }
    case "describe":
      return as({ result: parse(result.description) });
    case "get_autocommit":
      return as({ is_autocommit: result.isAutocommit });
    case "fetch_cursor":
      return as({ entries: result.entries.map(entryOf), done: result.isDone });
    default:
      return as({});
  }
}

function byStep<Item>(items: readonly (Item | undefined)[]): Record<number, Item> {
  return Object.fromEntries(items.flatMap((item, at) => item === undefined ? [] : [[at, item]]));
}

function resultOf(result: Success): wire.StmtResult {
  return {
    cols: parse(result.columns),
    rows: result.rows.map(rowOf),
    affected_row_count: String(result.changeCount),
    last_insert_rowid: result.rowid,
    rows_read: String(result.readCount),
    rows_written: String(result.changeCount),
    query_duration_ms: result.durationMs,
  };
}

function entryOf(entry: CursorEntry): wire.CursorEntry {
  switch (entry.kind) {
    case "step_begin":
      return {
        kind: { $case: entry.kind, value: { step: entry.step, cols: parse(entry.columns) } },
      };
    case "step_end": {
      const value = {
        affected_row_count: String(entry.changeCount),
        last_insert_rowid: entry.rowid,
      };
      return { kind: { $case: entry.kind, value } };
    }
    case "step_error":
      return { kind: { $case: entry.kind, value: entry } };
    case "row":
      return { kind: { $case: entry.kind, value: rowOf(entry.row) } };
    case "error":
      return { kind: { $case: entry.kind, value: entry.error } };
  }
}

function rowOf(row: string): wire.Row {
  return { values: JSON.parse(row).map(valueOf) };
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
