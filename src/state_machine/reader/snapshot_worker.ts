/**
 * Entry point of a thread that serves read transactions (snapshot_messages.ts). Each has a
 * connection of its own, whose SQLite read transaction stays open between its queries.
 */
import { assertDefined, unreachable } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { TRANSACTION_RESULT_BYTES_MAX } from "../../base/limits.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import type { Library } from "../../sqlite/library.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { fatalReply, readFailure, sqliteFailed } from "../fatal_reply.ts";
import { PROGRESS_STEPS, SNAPSHOT_CONNECTIONS_IDLE_MAX } from "../limits.ts";
import { JsonWriter } from "../results/json_writer.ts";
import type { SqlSession } from "../sql/sql_session.ts";
import { QueryRunner, QueryStopped } from "./query_runner.ts";
import { limitQueryMemory, openReader } from "./reader.ts";
import type { SnapshotReply, SnapshotRequest } from "./snapshot_messages.ts";

interface Reader {
  readonly session: SqlSession;
  readonly runner: QueryRunner;
}

const json = new JsonWriter();
const held = new Map<number, Reader>();
const idle: Reader[] = [];
let file: { readonly library: Library; readonly path: string } | undefined;
/** Set while a query runs. */
let stop: Int32Array | undefined;

function connect(): Reader {
  const { library, path } = assertDefined(file, "snapshot_worker: not open");
  const session = openReader(library, { path });
  const shouldContinue = (): boolean => stop === undefined || Atomics.load(stop, 0) === 0;
  setProgressHandler(session.connection, PROGRESS_STEPS, shouldContinue);
  const onStop = (): never => {
    throw new QueryStopped("the read transaction has ended");
  };
  const runner = new QueryRunner(session, json, {
    onChunk: () => {
      if (json.size <= TRANSACTION_RESULT_BYTES_MAX) return;
      const message = `The response exceeds ${TRANSACTION_RESULT_BYTES_MAX} bytes`;
      throw new OperatingError("too_large", message);
    },
    sentCount: 0,
    stopMessage: onStop,
    onInternalInterrupted: onStop,
    memoryBytes: limitQueryMemory(library),
    nowMs: () => performance.now(),
  });
  return { session, runner };
}

function readerOf(id: number): Reader {
  const known = held.get(id);
  if (known !== undefined) return known;
  const reader = idle.pop() ?? connect();
  held.set(id, reader);
  reader.runner.holdSnapshot();
  return reader;
}

function query(request: SnapshotRequest & { readonly kind: "query" }): SnapshotReply {
  const { body, format, isUnified } = request.query;
  const parsed = parseRequest(body);
  const { session, runner } = readerOf(request.id);
  if (session.connection.isAutocommit) {
    throw new OperatingError("conflict", "an earlier error has ended its snapshot");
  }
  stop = new Int32Array(request.stop);
  if (isUnified && !runner.isRead(parsed)) return { kind: "write" };
  json.clear();
  runner.run(parsed, { format, isTransaction: true });
  return { kind: "answer", results: json.text(), index: runner.stateIndex };
}

function failure(error: unknown): SnapshotReply {
  if (error instanceof OperatingError) {
    return { kind: "failed", code: error.code, message: error.message };
  }
  if (error instanceof QueryStopped) {
    return { kind: "failed", code: "canceled", message: error.message };
  }
  if (!(error instanceof SqliteError)) return { kind: "bug", error: readFailure(error) };
  if (error.isCorruption) throw sqliteFailed("read", error);
  return { kind: "failed", code: "overloaded", message: `Cannot read: ${error.message}` };
}

function release(id: number): void {
  const reader = held.get(id);
  if (reader === undefined) return;
  held.delete(id);
  reader.runner.releaseSnapshot();
  if (idle.length < SNAPSHOT_CONNECTIONS_IDLE_MAX) idle.push(reader);
  else reader.session.connection.close();
}

function handle(request: SnapshotRequest): SnapshotReply | undefined {
  switch (request.kind) {
    case "open":
      file = { library: openLibrary(request.library), path: request.path };
      return { kind: "done" };
    case "query":
      try {
        return query(request);
      } catch (error) {
        return failure(error);
      } finally {
        stop = undefined;
      }
    case "release":
      return void release(request.id);
    case "close":
      for (const { session } of [...held.values(), ...idle]) session.connection.close();
      return { kind: "done" };
    default:
      return unreachable(request);
  }
}

self.onmessage = ({ data }: MessageEvent<SnapshotRequest>) => {
  try {
    const reply = handle(data);
    if (reply !== undefined) self.postMessage(reply);
  } catch (error) {
    self.postMessage(fatalReply(error));
  }
};
