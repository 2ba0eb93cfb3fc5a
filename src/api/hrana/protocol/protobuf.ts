/**
 * Hrana's Protobuf encoding (proto/hrana.proto). Requests are decoded to their JSON form, which
 * request.ts validates. Imported only when a client uses Protobuf.
 */
import { Buffer } from "node:buffer";
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import * as wire from "./generated/hrana.ts";
import {
  decodeColumns,
  decodeDescription,
  decodeRow,
  isJson,
  type JsonValue,
} from "../../../command/hrana/result_records.ts";
import { argumentOf } from "../../../command/hrana/peer_json.ts";
import { Real } from "../../../command/value.ts";
import { mapInSlices, whileInSlices } from "../../../base/os/deno_time_slices.ts";
import { type Pipeline, protocolError } from "./request.ts";
import type {
  CursorEntry,
  PipelineResponse,
  StepOutcome,
  StreamResult,
  Success,
} from "./response.ts";
import type { ServerMessage, SocketEncoding } from "./socket_messages.ts";

/** The default decoder would drop a byte order mark from the start of a text value. */
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** How many items of a list are encoded at once. */
const GROUP_ITEMS = 100;

/** A new writer costs more than a short row. This one keeps its largest buffer. */
const SHORT_ROW = { writer: new BinaryWriter(), charactersMax: 16 * 1024 } as const;

const NO_RESULT: wire.StmtResult = wire.StmtResult.decode(new Uint8Array());

/** The body of POST /v3-protobuf/pipeline. @throws {OperatingError} `bad_request` */
export function decodePipeline(body: Uint8Array): Promise<Pipeline> {
  return decoding(async () => {
    const { baton, requests } = wire.PipelineRequest.decode(readerOf(body));
    const read = (bytes: Uint8Array): unknown =>
      requestOf(wire.HttpRequest.decode(readerOf(bytes)));
    return { baton, requests: await mapInSlices(requests, read) };
  });
}

/** The body of POST /v3-protobuf/cursor. @throws {OperatingError} `bad_request` */
export function decodeCursor(body: Uint8Array): Promise<Pipeline> {
  return decoding(async () => {
    const { baton, batch } = wire.CursorRequest.decode(readerOf(body));
    return { baton, requests: [{ type: "cursor", batch: batch && await batchOf(batch) }] };
  });
}

export function encodePipeline({ baton, results }: PipelineResponse): Promise<Uint8Array> {
  return encodeInGroups(results, async (group, at) =>
    wire.PipelineResponse.encode({
      baton: at === 0 ? baton : undefined,
      results: await mapInSlices(group, httpResultOf),
    }));
}

async function httpResultOf(result: StreamResult): Promise<wire.HttpResult> {
  if (result.kind === "error") return { kind: { $case: "error", value: result.error } };
  return { kind: { $case: "ok", value: await responseOf(result) as wire.HttpResponse } };
}

/** Messages that follow each other are one message, whose lists have the items of all. */
async function encodeInGroups<Item>(
  items: readonly Item[],
  encode: (group: readonly Item[], at: number) => BinaryWriter | Promise<BinaryWriter>,
): Promise<Uint8Array> {
  if (items.length <= GROUP_ITEMS) return (await encode(items, 0)).finish();
  const parts: Uint8Array[] = [];
  await whileInSlices(async () => {
    const at = parts.length * GROUP_ITEMS;
    parts.push((await encode(items.slice(at, at + GROUP_ITEMS), at)).finish());
    return at + GROUP_ITEMS < items.length;
  });
  return Buffer.concat(parts);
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
  isProtobuf: true,
  async decode(message): Promise<unknown> {
    if (typeof message === "string") throw protocolError("Protobuf needs binary messages");
    return await decoding(async () => {
      const { kind } = wire.ClientMessage.decode(readerOf(message));
      if (kind?.$case !== "request") return { type: kind?.$case, ...kind?.value };
      return {
        type: "request",
        request_id: kind.value.request_id,
        request: await requestOf(kind.value),
      };
    });
  },
  encode: async (message) => wire.ServerMessage.encode(await serverMessageOf(message)).finish(),
};

async function serverMessageOf(message: ServerMessage): Promise<wire.ServerMessage> {
  if (message.type === "hello_ok") return { kind: { $case: message.type, value: {} } };
  if (message.type === "hello_error") return { kind: { $case: message.type, value: message } };
  const { requestId: request_id, result } = message;
  if (result.kind === "error") {
    return { kind: { $case: "response_error", value: { request_id, error: result.error } } };
  }
  const value = { request_id, ...await responseOf(result) };
  return { kind: { $case: "response_ok", value } } as wire.ServerMessage;
}

function readerOf(bytes: Uint8Array): BinaryReader {
  return new BinaryReader(bytes, (text) => UTF8.decode(text));
}

async function decoding<Message>(read: () => Promise<Message>): Promise<Message> {
  try {
    return await read();
  } catch (error) {
    // The library throws plain errors, and too deep a nesting overflows the stack.
    if (!(error instanceof Error)) throw error;
    throw protocolError(`The message is not valid Protobuf: ${error.message}`);
  }
}

async function requestOf({ kind }: wire.HttpRequest | wire.SocketRequest): Promise<unknown> {
  const { stmt, batch }: { stmt?: wire.Stmt; batch?: Uint8Array } = Object(kind?.value);
  return {
    ...kind?.value,
    type: kind?.$case,
    stmt: stmt && stmtOf(stmt),
    batch: batch && await batchOf(batch),
  };
}

async function batchOf(batch: Uint8Array): Promise<unknown> {
  const steps = await mapInSlices(wire.Batch.decode(readerOf(batch)).steps, (step) => {
    const { condition, stmt } = wire.Step.decode(readerOf(step));
    return { condition: condition && conditionOf(condition), stmt: stmt && stmtOf(stmt) };
  });
  return { steps };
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

async function responseOf(result: StreamResult): Promise<{ readonly kind: unknown }> {
  const as = (value: unknown): { kind: unknown } => ({ kind: { $case: result.kind, value } });
  switch (result.kind) {
    case "execute":
      return as({ result: await encodeResult(result.result) });
    case "batch":
      return as({ result: await encodeInGroups(result.outcomes, encodeSteps) });
    case "describe": {
      const decode = isJson(result.description) ? decodeDescription : descriptionOf;
      return as({ result: decode(result.description) });
    }
    case "get_autocommit":
      return as({ is_autocommit: result.isAutocommit });
    case "fetch_cursor":
      return as({ entries: result.entries.map(entryOf), done: result.isDone });
    default:
      return as({});
  }
}

async function encodeSteps(outcomes: readonly StepOutcome[], first: number): Promise<BinaryWriter> {
  const results: wire.BatchResult_ByStep[] = [];
  const errors: wire.BatchResult_ByStep[] = [];
  await mapInSlices(outcomes, async (outcome, at) => {
    const key = first + at;
    if (outcome?.kind === "ok") results.push({ key, value: await encodeResult(outcome) });
    else if (outcome) errors.push({ key, value: wire.Failure.encode(outcome.error).finish() });
  });
  return wire.BatchResult.encode({ step_results: results, step_errors: errors });
}

function encodeResult(result: Success): Promise<Uint8Array> {
  return encodeInGroups(
    result.rows,
    (rows, at) =>
      wire.StmtResult.encode({ ...at === 0 ? headOf(result) : NO_RESULT, rows: rows.map(rowOf) }),
  );
}

function headOf(result: Success): Omit<wire.StmtResult, "rows"> {
  return {
    cols: columnsOf(result.columns),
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
        kind: {
          $case: entry.kind,
          value: { step: entry.step, cols: columnsOf(entry.columns) },
        },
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

function descriptionOf(base64: string): wire.Description {
  return wire.Description.decode(readerOf(Uint8Array.fromBase64(base64)));
}

function columnsOf(columns: string): wire.Column[] {
  return isJson(columns) ? decodeColumns(columns) : descriptionOf(columns).cols;
}

function rowOf(row: string): Uint8Array {
  if (isJson(row)) {
    const writer = row.length <= SHORT_ROW.charactersMax ? SHORT_ROW.writer : undefined;
    return wire.Row.encode({ values: decodeRow(row).map(valueOf) }, writer).finish();
  }
  // Small buffers share memory, which makes this twice as fast as `Uint8Array.fromBase64`.
  return Buffer.from(row.slice(row.indexOf(" ") + 1), "base64");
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
