/**
 * Entry point of a thread that serves read transactions (read_snapshots.ts). Each has a
 * connection of its own, whose SQLite read transaction stays open between its queries.
 */
import { assertDefined } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { TRANSACTION_RESULT_BYTES_MAX } from "../../base/limits.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import type { SnapshotAnswer, SnapshotQuery } from "../../node/ports.ts";
import { serveThread } from "../../os/deno_worker_thread.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { PROGRESS_STEPS, SNAPSHOT_CONNECTIONS_IDLE_MAX } from "../limits.ts";
import { JsonWriter } from "../results/json_writer.ts";
import type { SqlSession } from "../sql/sql_session.ts";
import { asFatal, readFailure } from "../thread_errors.ts";
import { QueryRunner, QueryStopped } from "./query_runner.ts";
import { limitQueryMemory, openReader } from "./reader.ts";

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

interface QueryCall {
  /** The snapshot is taken by the first query with this id. */
  readonly id: number;
  readonly query: SnapshotQuery;
  /** One Int32. The main thread sets it to 1 to stop the query. */
  readonly stop: SharedArrayBuffer;
}

function query(request: QueryCall): SnapshotAnswer {
  try {
    return runQuery(request);
  } catch (error) {
    throw failure(error);
  } finally {
    stop = undefined;
  }
}

function runQuery(request: QueryCall): SnapshotAnswer {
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

function failure(error: unknown): unknown {
  if (error instanceof QueryStopped) return new OperatingError("canceled", error.message);
  if (!(error instanceof SqliteError) || error.isCorruption) return readFailure(error);
  return new OperatingError("overloaded", `Cannot read: ${error.message}`);
}

function release(id: number): void {
  const reader = held.get(id);
  if (reader === undefined) return;
  held.delete(id);
  reader.runner.releaseSnapshot();
  if (idle.length < SNAPSHOT_CONNECTIONS_IDLE_MAX) idle.push(reader);
  else reader.session.connection.close();
}

function open(request: { readonly library: LibraryLocation; readonly path: string }): void {
  file = { library: openLibrary(request.library), path: request.path };
}

function close(_: undefined): void {
  for (const { session } of [...held.values(), ...idle]) session.connection.close();
}

const service = { open, query, release, close };
export type SnapshotService = typeof service;

serveThread({ service, explain: asFatal });
