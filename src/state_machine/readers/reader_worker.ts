/**
 * Entry point of a reader thread. It receives batches of queries and returns their results
 * (reader_messages.ts).
 *
 * The thread runs one query at a time to completion. For a streamed result it sleeps until the
 * client has consumed what was sent, because the connection's read transaction belongs to that
 * query alone. The main thread stops a query by writing its ticket to shared memory and then
 * calling `sqlite3_interrupt`, so that stale interrupts (Q12) can be recognized.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import { countLarge, QueryMemory } from "../../base/os/deno_memory_budget.ts";
import { runInBackground } from "../../base/async/background.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { packError } from "../../base/errors/packed_error.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import {
  type BodyText,
  type ChangesRequest,
  decodeBody,
  type ParsedRequest,
  type RequestBody,
} from "../../command/request.ts";
import { serveThread } from "../../base/os/deno_worker_thread.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { shareStatementCounters } from "../../base/telemetry/statement_counters.ts";
import type { DatabaseFile } from "../shared/files/catalog_paths.ts";
import { CACHE_TICK_MS, ConnectionCache } from "../shared/connections/connection_cache.ts";
import { damageIn, openChecked } from "../shared/files/file_damage.ts";
import {
  PROGRESS_STEPS,
  READ_GATE_MS_MAX,
  SNAPSHOT_CONNECTIONS_IDLE_MAX,
  STREAM_BYTES_MIN,
  STREAM_CHUNKS_IN_FLIGHT_MAX,
  STREAM_STALL_MS_MAX,
  STREAM_YIELD_MS,
  TRANSFERRED_BYTES_MIN,
} from "../shared/limits.ts";
import { JsonWriter } from "../results/json_writer.ts";
import { excessMessage, takeRecords } from "../results/transaction_result.ts";
import { asFatal, readFailure } from "../shared/files/thread_errors.ts";
import { IdleReaders, type Reader } from "./idle_readers.ts";
import { ReaderCache } from "./reader_cache.ts";
import { type QueryHost, QueryRunner, QueryStopped } from "./query_runner.ts";
import { ReadGate } from "../shared/connections/read_gate.ts";
import {
  connectReader,
  limitQueryMemory,
  openReader,
  queryBytesMax,
  readerBytes,
  setUpReader,
} from "./reader.ts";
import {
  CELL,
  creditsOf,
  deadlineExceeded,
  FORMAT_SHIFT,
  QUERY_FIELDS,
  QUERY_FLAG,
  type QueryFields,
  type ReaderListener,
  type ReaderService,
  STOP,
} from "../channels/reader_messages.ts";

const CREDIT_POLL_MS = 1000;

/** The thread's state after the `open` request. */
interface Opened {
  /** The connection to the default database. The main thread can interrupt it. */
  readonly connection: Connection;
  readonly pageCache: ReaderCache;
  /** Set up at the first query of the default database, which fails if the schema is damaged. */
  reader: Reader | undefined;
  readonly connect: (file?: DatabaseFile) => Reader;
  readonly cached: ConnectionCache<Reader>;
  readonly cells: Int32Array<SharedArrayBuffer>;
  readonly gate: ReadGate;
}

/** Collects results until the end of their batch. */
class ResultBatch {
  #tickets: number[] = [];
  #lengths: number[] = [];
  #indexes: number[] = [];
  #parts: string[] = [];

  add(ticket: number, text: string, index: number): void {
    this.#tickets.push(ticket);
    this.#lengths.push(text.length);
    this.#indexes.push(index);
    this.#parts.push(text);
  }

  /** Sends the collected results. `batchMs`, the batch's duration, is given only at its end. */
  flush(batchMs?: number): void {
    if (this.#tickets.length === 0 && batchMs === undefined) return;
    main.notify("onResults", {
      tickets: this.#tickets,
      lengths: this.#lengths,
      indexes: this.#indexes,
      text: this.#parts.join(""),
      batchMs,
    });
    this.#tickets = [];
    this.#lengths = [];
    this.#indexes = [];
    this.#parts = [];
  }
}

const json = new JsonWriter();
const memoryBytes = queryBytesMax();
const memory = new QueryMemory(
  memoryBytes,
  () => Atomics.load(require().cells, CELL.stopped) !== ticket,
);
const results = new ResultBatch();
let opened: Opened | undefined;
/** The connections of read transactions, by snapshot. */
const held = new Map<number, Reader>();
const idle = new IdleReaders();
let cacheTimer: ReturnType<typeof setTimeout> | undefined;
let ticket = 0;
let snapshot = 0;
let format = 0;
let file: DatabaseFile | undefined;
/** The reader of the current query. */
let current: Reader | undefined;
/** Number of chunks sent for the current query. */
let sentCount = 0;
/**
 * Imported lazily: few nodes filter change events, and it loads slower than everything else here.
 */
let filters: typeof import("../../command/table_filter.ts") | undefined;

const host: QueryHost = {
  onChunk(): void {
    if (isStreamed(STREAM_BYTES_MIN)) return sendPiece({ isLast: false });
    const message = excessMessage(json, format);
    if (message !== undefined) throw new OperatingError("too_large", message);
  },
  get sentCount(): number {
    return sentCount;
  },
  stopMessage,
  onMemoryLimit: () => memory.assertGranted(),
  onInternalInterrupted: () => {
    // A progress handler would interrupt every retry too.
    if (current !== opened?.reader && stopMessage() !== undefined) throw deadlineExceeded();
  },
  memoryBytes,
  nowMs: () => performance.now(),
};

function isStreamed(bytesMin: number): boolean {
  return snapshot === 0 && (sentCount > 0 || json.size >= bytesMin);
}

function stopMessage(): string | undefined {
  const { cells } = require();
  if (Atomics.load(cells, CELL.stopped) !== ticket) return undefined;
  switch (Atomics.load(cells, CELL.stopReason)) {
    case STOP.timeout:
      return "query timeout";
    case STOP.blocksCheckpoint:
      return "query interrupted: it held up the write-ahead log";
    default:
      throw new QueryStopped("canceled");
  }
}

/**
 * Sends the output so far, after waiting for credits if necessary.
 * @throws {QueryStopped}
 */
function sendPiece(options: { readonly isLast: boolean }): void {
  const { cells } = require();
  const { runner } = current ?? defaultReader();
  if (sentCount === 0) results.flush();
  sentCount++;
  memory.onUsed();
  let credits = Atomics.load(cells, CELL.credits);
  for (let readMs = performance.now(); credits <= 0;) {
    // A client that still reads gets the reason for a stop after its last row.
    const stallMsMax = stopMessage() === undefined ? STREAM_STALL_MS_MAX : STREAM_YIELD_MS;
    if (performance.now() - readMs >= stallMsMax) {
      throw new QueryStopped("the client stopped reading the response");
    }
    Atomics.wait(cells, CELL.credits, credits, CREDIT_POLL_MS);
    const before = credits;
    credits = Atomics.load(cells, CELL.credits);
    // Consuming part of a large chunk also counts as progress.
    if (credits !== before) readMs = performance.now();
  }
  const bytes = json.take();
  Atomics.sub(cells, CELL.credits, creditsOf(bytes.length));
  const { isLast } = options;
  main.notify("onPiece", { ticket, bytes, index: runner.stateIndex, isLast }, [bytes.buffer]);
}

function open(request: Parameters<ReaderService["open"]>[0]): bigint {
  shareStatementCounters(request.counters);
  const library = openLibrary(request.library);
  const gate = new ReadGate(request.gate);
  const connect = (named?: DatabaseFile): Reader => {
    const { id: database, path } = named ?? { id: DEFAULT_DATABASE, path: request.path };
    const session = openReader(library, { path, gate, database });
    return { database, path: named?.path, session, runner: new QueryRunner(session, json, host) };
  };
  const cells = new Int32Array(request.cells);
  const cached = new ConnectionCache<Reader>({
    budget: request.budget,
    sizeOf: ({ session }) => readerBytes(session.connection),
    close: ({ session }) => session.connection.close(),
  });
  const connection = connectReader(library, { path: request.path, gate });
  limitQueryMemory(library, (bytes) => memory.grant(bytes));
  const pageCache = new ReaderCache(connection);
  opened = { connection, pageCache, reader: undefined, connect, cached, cells, gate };
  return connection.address;
}

function defaultReader(): Reader {
  const state = require();
  if (state.reader !== undefined) return state.reader;
  const session = setUpReader(state.connection, {});
  const runner = new QueryRunner(session, json, host);
  return state.reader = { database: DEFAULT_DATABASE, path: undefined, session, runner };
}

function readerOfQuery(): Reader {
  if (snapshot !== 0) return heldReader();
  if (file === undefined) return defaultReader();
  const { cached } = require();
  const reader = cached.use(file.id);
  if (reader?.path === file.path) return reader;
  cached.close(file.id);
  cacheTimer ??= setTimeout(trimCaches, CACHE_TICK_MS);
  return cached.add(file.id, connectStoppable);
}

function trimCaches(): void {
  const { cached, pageCache } = require();
  pageCache.tick();
  cached.tick();
  while (cached.closeSurplus());
  const hasMore = cached.size > 0 || pageCache.isLarge;
  cacheTimer = hasMore ? setTimeout(trimCaches, CACHE_TICK_MS) : undefined;
}

function forget(database: number): void {
  idle.close(database);
  require().cached.close(database);
}

/** The connection of the current query's read transaction. */
function heldReader(): Reader {
  const known = held.get(snapshot);
  if (known?.session.connection.isAutocommit === true) {
    throw new OperatingError("conflict", "an earlier error has ended its snapshot");
  }
  if (known !== undefined) return known;
  const reader = idle.take(file?.path) ?? connectStoppable();
  held.set(snapshot, reader);
  reader.runner.holdSnapshot();
  return reader;
}

/**
 * Opens a connection whose progress handler polls the shared memory for a stop request, because the
 * main thread can interrupt only the thread's first connection.
 */
function connectStoppable(): Reader {
  const { cells, connect } = require();
  const reader = file === undefined ? connect() : openChecked(file.path, () => connect(file));
  const shouldContinue = (): boolean =>
    cells[CELL.current] === 0 || Atomics.load(cells, CELL.stopped) !== ticket;
  setProgressHandler(reader.session.connection, PROGRESS_STEPS, shouldContinue);
  return reader;
}

function release(number: number): void {
  const reader = held.get(number);
  if (reader === undefined) return;
  held.delete(number);
  reader.runner.releaseSnapshot();
  idle.put(reader, SNAPSHOT_CONNECTIONS_IDLE_MAX);
}

function close(): void {
  clearTimeout(cacheTimer);
  opened?.connection.close();
  for (const reader of held.values()) reader.session.connection.close();
  idle.close();
  opened?.cached.closeAll();
}

function run(list: readonly QueryFields[number][]): void {
  const { cells } = require();
  const startedMs = performance.now();
  for (let at = 0; at < list.length; at += QUERY_FIELDS) {
    const [number, flags, timeoutMs, within, named, body] = list.slice(at, at + QUERY_FIELDS) as [
      ...QueryFields,
    ];
    file = named;
    ticket = number;
    snapshot = within;
    format = flags >> FORMAT_SHIFT;
    sentCount = 0;
    json.clear();
    Atomics.store(cells, CELL.credits, STREAM_CHUNKS_IN_FLIGHT_MAX);
    try {
      const isStopped = Atomics.load(cells, CELL.stopped) === ticket;
      if (!isStopped) handleQuery({ flags, timeoutMs, body: takeBody(body, flags), startedMs });
      else if (Atomics.load(cells, CELL.stopReason) === STOP.timeout) throw deadlineExceeded();
    } catch (error) {
      fail(error);
    } finally {
      Atomics.store(cells, CELL.current, 0);
      memory.end();
    }
  }
  results.flush(performance.now() - startedMs);
}

function handleQuery(query: {
  readonly flags: number;
  readonly timeoutMs: number;
  readonly body: RequestBody;
  /** Start time of its batch. */
  readonly startedMs: number;
}): void {
  const { flags, timeoutMs, body, startedMs } = query;
  const { cells, gate: first, pageCache } = require();
  const gate = file === undefined ? first : new ReadGate(first.memory, file.id);
  const { runner } = current = readerOfQuery();
  if ((flags & QUERY_FLAG.changes) !== 0 && body.kind === "json") {
    const request: ChangesRequest = JSON.parse(decodeBody(body.text));
    const isWanted = tablePredicate(request.kind === undefined ? request.tableFilter : "");
    gate.pass(READ_GATE_MS_MAX);
    // Publish the ticket so that queries behind it get reassigned: a large entry takes a second.
    Atomics.store(cells, CELL.current, ticket);
    runner.changes(request, isWanted);
    return replyResult(runner);
  }
  const transaction = (flags & QUERY_FLAG.transaction) !== 0;
  const rows = (flags & QUERY_FLAG.rows) !== 0;
  if ((flags & QUERY_FLAG.encode) !== 0) {
    return replyWrite(encodeExecuteBody({ body, transaction, rows, timeoutMs }));
  }
  const parsed = parseRequest(body);
  const isUnified = (flags & QUERY_FLAG.unified) !== 0;
  if (isUnified && !runner.isRead(parsed)) {
    return replyWrite(encodeExecuteBody({ body: parsed, transaction, rows: true, timeoutMs }));
  }
  // The wait limit applies to the whole batch, not to each query: the writer may be busy with a
  // long entry. A snapshot has passed the gate before, and may be what keeps it closed.
  if (snapshot === 0) gate.pass(Math.max(startedMs + READ_GATE_MS_MAX - performance.now(), 0));
  Atomics.store(cells, CELL.current, ticket);
  runner.run(parsed, { format, isTransaction: transaction });
  if (snapshot === 0) runner.countRun(body, isUnified);
  if (snapshot === 0 && file === undefined) pageCache.onQuery(runner.stateIndex);
  if (pageCache.isLarge) cacheTimer ??= setTimeout(trimCaches, CACHE_TICK_MS);
  if (runner.firstError !== undefined) {
    main.notify("onError", { ticket, message: runner.firstError });
  }
  replyResult(runner);
}

/**
 * Returns the predicate for a table filter.
 * @throws {OperatingError} while the filter module is loading; the change feed then retries.
 */
function tablePredicate(tableFilter: string): (table: string) => boolean {
  if (tableFilter === "") return () => true;
  if (filters !== undefined) return filters.tableFilter(tableFilter);
  const loading = import("../../command/table_filter.ts").then((module) => filters = module);
  runInBackground(loading, (error) => main.reportFatal(error));
  throw new OperatingError(
    "not_ready",
    "Cannot read change events yet: the table filter is loading",
  );
}

function replyResult({ stateIndex }: QueryRunner): void {
  if (isStreamed(TRANSFERRED_BYTES_MIN)) return sendPiece({ isLast: true });
  const records = takeRecords(json);
  if (typeof records === "string") results.add(ticket, records, stateIndex);
  else main.notify("onRecords", { ticket, records, index: stateIndex }, [records.buffer]);
}

/**
 * Decodes a body and frees its bytes immediately, because the parser needs as much memory again.
 */
function takeBody(body: BodyText | ParsedRequest, flags: number): RequestBody {
  if (typeof body === "object" && "statements" in body) return body;
  const text = decodeBody(body);
  if (typeof body !== "string") body.buffer.transfer(0);
  countLarge(text.length);
  return { kind: (flags & QUERY_FLAG.isSql) === 0 ? "json" : "sql", text };
}

/**
 * A payload in the encoder's shared buffer is copied. A large one has its own and is transferred.
 */
function replyWrite(payload: Uint8Array<ArrayBuffer> = new Uint8Array(0)): void {
  const isOwn = payload.byteLength === payload.buffer.byteLength;
  const bytes = isOwn ? payload : payload.slice();
  main.notify("onWrite", { ticket, payload: bytes }, [bytes.buffer]);
}

function fail(caught: unknown): void {
  const cause = damageIn(caught);
  if (cause !== undefined) {
    const damaged = file ?? { id: DEFAULT_DATABASE, path: require().connection.path };
    main.notify("onDamage", { ...damaged, cause, hasFailedRequest: true });
    forget(damaged.id);
  }
  const error = cause !== undefined
    ? new OperatingError(
      "quarantined",
      `Cannot read: the database is damaged on this node (${cause})`,
    )
    : caught instanceof QueryStopped
    ? new OperatingError("canceled", caught.message)
    // Opening a connection fails when the process is out of descriptors.
    : (snapshot !== 0 || file !== undefined) && caught instanceof SqliteError
    ? new OperatingError("overloaded", `Cannot read: ${caught.message}`)
    : readFailure(caught);
  main.notify("onFailure", { ticket, error: packError(error) });
}

function require(): Opened {
  if (opened === undefined) throw new AssertionError("reader_worker: not open");
  return opened;
}

const service: ReaderService = {
  open,
  run,
  release,
  forget,
  close,
};
const main = serveThread<ReaderListener>({ service, explain: asFatal });
