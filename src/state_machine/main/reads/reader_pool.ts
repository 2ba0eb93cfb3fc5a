/**
 * Dispatches queries to reader threads in batches and returns their results.
 *
 * Threads start on demand. A thread that stays on one query for a while is considered blocked: the
 * queries behind that one are reassigned to another thread, an extra one if necessary, and the
 * first result to arrive wins. Queues are bounded, and a query is rejected immediately when they
 * are full.
 *
 * The last thread that the limit allows is the express thread. It serves short queries while long
 * ones occupy all other threads. A query that turns out to be long is preempted there and restarts
 * on another thread when one is free.
 *
 * With named databases, one more thread is reserved for those that have no long query. It takes over
 * their queries when they have waited, and is preempted like the express thread.
 *
 * The queries of a read transaction cannot move, so the threads that hold snapshots run nothing else.
 */
import { assert } from "../../../base/errors/assert.ts";
import {
  countLarge,
  hasRoom,
  hasRoomForThread,
  scaledLimit,
  threadsAffordable,
} from "../../../base/os/deno_memory_budget.ts";
import { IdleLimit } from "../../../base/os/idle_limit.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { InFlightMap } from "../../../base/collections/in_flight_map.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { unpackError } from "../../../base/errors/packed_error.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import {
  bodyLength,
  type ChangesRequest,
  type LargeBody,
  type QueryRequest,
  type RequestBody,
} from "../../../command/request.ts";
import type { QueryOutcome, SnapshotQuery } from "../../../node/ports/queries.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import { countGarbage } from "../../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import {
  EXPRESS_ALL_MS_MAX,
  EXPRESS_MS_MAX,
  QUERIES_WAITING_MAX,
  QUERY_BATCH_CHARACTERS_MAX,
  QUERY_BATCH_COUNT_MAX,
  QUERY_WAIT_MS_MAX,
  READER_BATCHES_IN_FLIGHT_MAX,
  READER_BLOCKED_MS,
  READERS_EXTRA_MAX,
  READS_FINISH_MS_MAX,
  RESERVED_MS_MAX,
  SNAPSHOT_THREADS_MAX,
  STREAM_AHEAD_AT_ONCE_BYTES,
  STREAM_AHEAD_BYTES_MAX,
  STREAM_QUEUED_BYTES_MAX,
  STREAM_YIELD_MS,
  STREAM_YIELD_READING_MS,
  WAL_GATE_MS_MAX,
} from "../../shared/limits.ts";
import { countByDatabase, preferLeastServed } from "./fair_share.ts";
import { PendingQuery } from "./pending_query.ts";
import { QueryBatchSizer } from "./query_batching.ts";
import {
  creditsOf,
  deadlineExceeded,
  FORMAT_SHIFT,
  QUERY_FLAG,
  type ReaderResults,
  type ResultPiece,
  STOP,
} from "../../channels/reader_messages.ts";
import { type ReaderSetup, ReaderThread } from "./reader_thread.ts";

const CLOSE_POLL_MS = 2;
const TICKET_MAX = 0x7fff_ffff;

export interface ReaderPoolOptions {
  readonly setup: ReaderSetup;
  /** Number of threads under normal load; at least 1. */
  readonly readers: number;
  readonly clock: Clock;
  readonly onDamage?: (damage: FileDamage) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One instance per state machine, on the main thread. */
export class ReaderPool {
  readonly #options: ReaderPoolOptions;
  readonly #threads: ReaderThread[] = [];
  readonly #holders: ReaderThread[] = [];
  /** The thread that is reserved for databases without a long query; at most one. */
  readonly #idleLimit = new IdleLimit();
  readonly #reserved: ReaderThread[] = [];
  #hasNamed = false;
  readonly #batchSizer = new QueryBatchSizer();
  readonly #waiting: PendingQuery[] = [];
  /** Waiting queries that must not run on the express thread. */
  readonly #long: PendingQuery[] = [];
  /** All unsettled queries by ticket. A streaming query stays until its last chunk. */
  readonly #byTicket = new InFlightMap<PendingQuery>();
  readonly #byId = new InFlightMap<PendingQuery>();
  /** The thread that each query was last assigned to. Waiting queries have no entry. */
  readonly #owners = new InFlightMap<ReaderThread>();
  /**
   * The thread on which a query was preempted. Its replies for that query are ignored, even after
   * the query has restarted elsewhere.
   */
  readonly #preemptedOn = new InFlightMap<ReaderThread>();
  readonly #deadlines = new InFlightMap<Timer>();
  /** Pending stop requests (ticket to reason), for queries that may not be running yet. */
  readonly #stops = new Map<number, number>();
  /**
   * An extra thread, created lazily, that encodes write bodies: long queries may occupy all others.
   */
  #encoders: ReaderPool | undefined;
  /** Streams with unconsumed data, including those of finished queries, and their total bytes. */
  readonly #bufferedStreams = new InFlightMap<PendingQuery>();
  #queuedBytes = 0;
  #nextTicket = 1;
  #isFlushing = false;
  #isClosed = false;
  #timer: Timer | undefined;

  constructor(options: ReaderPoolOptions) {
    assert(options.readers >= 1, "ReaderPool: no readers");
    this.#options = options;
  }

  /** Number of threads that have opened their connection. */
  get readers(): number {
    return this.#threads.filter(({ isOpen }) => isOpen).length;
  }

  /** Number of unfinished queries. */
  get inFlight(): number {
    return this.#byTicket.size;
  }

  /** Runs a read; on `/db/request` it may turn out to be a write. */
  query(
    request: QueryRequest,
    options: { readonly unified: boolean },
    file?: DatabaseFile,
  ): Promise<QueryOutcome> {
    let flags = request.format << FORMAT_SHIFT;
    if (request.transaction) flags |= QUERY_FLAG.transaction;
    if (options.unified) flags |= QUERY_FLAG.unified;
    const { id, timeoutMs, body } = request;
    return this.#add({ id, flags, timeoutMs, file, body });
  }

  /**
   * Chooses the thread that holds a new snapshot. Starts another one if long queries occupy all
   * existing holders.
   */
  chooseHolder(): ReaderThread {
    const holders = this.#holders;
    const isFull = holders.length >= SNAPSHOT_THREADS_MAX;
    return holders.find(({ blockedMs }) => blockedMs === 0) ??
      (isFull ? holders[this.#nextTicket % holders.length] : undefined) ??
      this.#startThread(holders);
  }

  /** Runs a query in a read transaction. The result is never streamed. */
  querySnapshot(
    { body, format, isUnified }: SnapshotQuery,
    { snapshot, holder, file }: {
      readonly file: DatabaseFile | undefined;
      readonly snapshot: number;
      readonly holder: ReaderThread;
    },
  ): Promise<QueryOutcome> {
    const flags = format << FORMAT_SHIFT | QUERY_FLAG.transaction |
      (isUnified ? QUERY_FLAG.unified : 0);
    return this.#add({ id: undefined, flags, timeoutMs: 0, snapshot, file, body }, holder);
  }

  /** Ends a read transaction, and stops its running query. */
  releaseSnapshot(snapshot: number, holder: ReaderThread): void {
    const running = holder.batches.flat().find((query) => query.snapshot === snapshot);
    if (running !== undefined) this.#stop(running, STOP.canceled);
    holder.release(snapshot);
  }

  /** Reads change events (readers/cdc_reader.ts). */
  changes(request: ChangesRequest, file?: DatabaseFile): Promise<QueryOutcome> {
    const body = { kind: "json", text: JSON.stringify(request) } as const;
    return this.#add({ id: undefined, flags: QUERY_FLAG.changes, timeoutMs: 0, file, body });
  }

  /** Encodes a request body as the payload of a log entry; undefined if there is nothing to run. */
  async encode(options: LargeBody): Promise<Uint8Array | undefined> {
    let flags: number = QUERY_FLAG.encode;
    if (options.transaction) flags |= QUERY_FLAG.transaction;
    if (options.rows) flags |= QUERY_FLAG.rows;
    const { timeoutMs } = options;
    this.#assertOpen();
    this.#encoders ??= new ReaderPool({ ...this.#options, readers: 1 });
    const query = { id: undefined, flags, timeoutMs, body: options.body };
    const outcome = await this.#encoders.#add(query);
    assert(outcome.kind === "write", "ReaderPool: encoding returned a query result");
    return outcome.payload.length === 0 ? undefined : outcome.payload;
  }

  /** Cancels a query whose client has disconnected. Unknown ids are ignored. */
  cancel(id: number): void {
    const query = this.#byId.get(id);
    if (query !== undefined) this.#stop(query, STOP.canceled);
  }

  /** Interrupts the reads that have blocked a WAL checkpoint for too long (WAL size limit, D3). */
  interruptOldest(database: number): void {
    for (const thread of this.#pooled) {
      const query = this.#byTicket.get(thread.currentTicket);
      if (query === undefined || (query.file?.id ?? DEFAULT_DATABASE) !== database) continue;
      if (thread.blockedMs >= WAL_GATE_MS_MAX) {
        this.#stop(query, STOP.blocksCheckpoint);
      }
    }
  }

  /** Fails the queries of a database that was dropped, and closes its connections. */
  forget(database: number, error: OperatingError): void {
    this.#fail(
      this.#byTicket.items().filter(({ file }) => file?.id === database),
      error,
    );
    for (const thread of [...this.#pooled, ...this.#holders]) thread.forget(database);
  }

  /** Waits up to READS_FINISH_MS_MAX for all queries to finish. The caller must add no new ones. */
  async finish(): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + READS_FINISH_MS_MAX;
    while (this.inFlight + (this.#encoders?.inFlight ?? 0) > 0 && clock.monotonicMs() < untilMs) {
      await clock.sleep(CLOSE_POLL_MS);
    }
  }

  /** Fails the queries in flight without waiting for their threads. */
  failAll(error: OperatingError): void {
    this.#fail(this.#byTicket.items(), error);
  }

  #fail(queries: Iterable<PendingQuery>, error: OperatingError): void {
    for (const query of queries) {
      // Fail it before stopping it, so that the client gets a retryable error, not `canceled`.
      query.fail(error);
      this.#stop(query, STOP.canceled);
    }
  }

  /** Aborts the queries in flight and closes all connections. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.failAll(new OperatingError("not_ready", "store not open"));
    this.#threads.push(...this.#holders.splice(0), ...this.#reserved.splice(0));
    // A connection cannot be interrupted once it is told to close (Q12), so stop all queries first.
    while (this.#threads.some(({ batches }) => batches.length > 0)) {
      for (const thread of this.#threads) thread.stop(thread.currentTicket, STOP.canceled);
      await this.#options.clock.sleep(CLOSE_POLL_MS);
    }
    await Promise.all([this.#encoders?.close(), ...this.#threads.map((thread) => thread.close())]);
    this.#threads.length = 0;
  }

  #add(options: {
    readonly id: number | undefined;
    readonly flags: number;
    readonly timeoutMs: number;
    readonly snapshot?: number;
    readonly file?: DatabaseFile | undefined;
    readonly body: RequestBody;
  }, holder?: ReaderThread): Promise<QueryOutcome> {
    this.#assertOpen();
    if (this.#waiting.length + this.#long.length >= QUERIES_WAITING_MAX) {
      throw new OperatingError("overloaded", "Query rejected: too many queries are waiting");
    }
    const ticket = this.#nextTicket;
    this.#nextTicket = ticket === TICKET_MAX ? 1 : ticket + 1;
    const isEncoding = (options.flags & QUERY_FLAG.encode) !== 0;
    const addedMs = this.#options.clock.monotonicMs();
    const query = new PendingQuery({ ticket, addedMs, ...options });
    this.#hasNamed ||= query.file !== undefined;
    this.#byTicket.set(ticket, query);
    if (query.id !== undefined) this.#byId.set(query.id, query);
    if (query.timeoutMs > 0 && !isEncoding) {
      const timer = this.#options.clock.startTimer(
        query.timeoutMs,
        () => this.#stop(query, STOP.timeout),
      );
      this.#deadlines.set(ticket, timer);
    }
    if (holder === undefined) this.#waiting.push(query);
    else this.#dispatch(holder, [query]);
    this.#flushSoon();
    return query.outcome;
  }

  /** Whether any query is waiting for a thread. */
  get #hasWaiting(): boolean {
    return this.#waiting.length + this.#long.length > 0;
  }

  /** All threads but those for read transactions. */
  get #pooled(): readonly ReaderThread[] {
    return [...this.#threads, ...this.#reserved];
  }

  /** The long queries that currently block a thread. */
  get #blocking(): readonly PendingQuery[] {
    return this.#pooled.flatMap(({ blockedMs, currentTicket }) =>
      blockedMs > 0 && this.#byTicket.get(currentTicket) || []
    );
  }

  #assertOpen(): void {
    if (this.#isClosed) throw new OperatingError("not_ready", "store not open");
  }

  /** Batches the queries that arrive in one turn of the event loop. */
  #flushSoon(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    queueMicrotask(() => {
      this.#isFlushing = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#isClosed) return;
    // Backpressure: more results would use more memory, and nothing else limits slow clients.
    if (!this.#isBufferFull()) this.#dispatchAll();
    if (this.#byTicket.size > 0) this.#startTimer();
  }

  #dispatchAll(): void {
    if (this.#reserved.length > 0) {
      const running = countByDatabase(this.#blocking);
      for (const queue of [this.#waiting, this.#long]) preferLeastServed(queue, running);
    }
    this.#beginLong();
    for (let first = this.#waiting[0]; first !== undefined; first = this.#waiting[0]) {
      const thread = this.#choose(first);
      if (thread === undefined) return;
      if (first.needsIdleReader && this.#isExpress(thread)) {
        // It could not be preempted, because its body is transferred to the thread.
        this.#waiting.shift();
        this.#long.push(first);
      } else this.#dispatch(thread, this.#takeBatch(thread));
    }
  }

  #beginLong(): void {
    for (let query = this.#long[0]; query !== undefined; query = this.#long[0]) {
      const thread =
        this.#threads.find((each) => each.batches.length === 0 && !this.#isExpress(each)) ??
          (this.#mayStartThread(this.#threadsMax - 1)
            ? this.#startThread(this.#threads)
            : undefined);
      if (thread === undefined) return;
      this.#long.shift();
      this.#dispatch(thread, [query]);
    }
  }

  /**
   * Gives the reserved thread the oldest query that is delayed by the long queries of other
   * databases.
   */
  #useReserved(): void {
    const blocking = this.#hasNamed && !this.#isClosed ? this.#blocking : [];
    if (blocking.length === 0 || this.#isBufferFull()) return;
    const thread = this.#reserved[0] ?? this.#startThread(this.#reserved);
    const [long, nowMs] = [
      countByDatabase([...blocking, ...this.#long]),
      this.#options.clock.monotonicMs(),
    ];
    if (thread.batches.length === 0) thread.idleSinceMs = nowMs;
    const query = this.#byTicket.items().find((
      { ticket, file, addedMs, snapshot, needsIdleReader, isStreaming },
    ) =>
      !long.has(file?.id) && nowMs - addedMs >= READER_BLOCKED_MS && snapshot === 0 &&
      !needsIdleReader && !isStreaming &&
      this.#owners.get(ticket)?.currentTicket !== ticket && !this.#preemptedOn.has(ticket) &&
      !this.#stops.has(ticket)
    );
    if (query === undefined) return;
    if (thread.batches.length === 0) {
      this.#leaveQueue(query);
      this.#dispatch(thread, [query]);
    } else if (thread.blockedMs >= RESERVED_MS_MAX) this.#preemptCurrent(thread);
  }

  #dispatch(thread: ReaderThread, batch: readonly PendingQuery[]): void {
    for (const { ticket } of batch) this.#owners.set(ticket, thread);
    thread.post(batch);
  }

  get #threadsMax(): number {
    return this.#options.readers + Math.min(threadsAffordable(), READERS_EXTRA_MAX);
  }

  /** Threads tend to start just when long queries have used up the memory. */
  #mayStartThread(countMax: number): boolean {
    const { length } = this.#threads;
    return length < countMax && (length === 0 || hasRoomForThread());
  }

  #isExpress(thread: ReaderThread): boolean {
    const isFull = this.#threads.length === this.#threadsMax;
    return isFull && this.#threads.at(-1) === thread;
  }

  /** Preempts a long query. It restarts on another thread. */
  #preempt(thread: ReaderThread, query: PendingQuery): void {
    const { ticket } = query;
    this.#owners.delete(ticket);
    // It may have been requeued before this thread reached it.
    this.#leaveQueue(query);
    this.#preemptedOn.set(ticket, thread);
    this.#long.push(query);
    thread.stop(ticket, STOP.canceled);
  }

  /** Picks the least busy thread that is not blocked, or starts one if the limit allows. */
  #choose(query: PendingQuery): ReaderThread | undefined {
    let best: ReaderThread | undefined;
    for (const thread of this.#threads) {
      if (thread.blockedMs > 0) continue;
      if (best === undefined || thread.batches.length < best.batches.length) best = thread;
    }
    if (best !== undefined && best.batches.length === 0) return best;
    const countMax = best === undefined ? this.#threadsMax : this.#options.readers;
    if (this.#mayStartThread(countMax)) return this.#startThread(this.#threads);
    const isEnough = !query.needsIdleReader &&
      this.#waiting.length >= this.#batchSizer.batchSizeMin;
    const batchesMax = isEnough ? READER_BATCHES_IN_FLIGHT_MAX : 1;
    return best !== undefined && best.batches.length < batchesMax ? best : undefined;
  }

  #startThread(group: ReaderThread[]): ReaderThread {
    const { setup, onFatal } = this.#options;
    const thread: ReaderThread = new ReaderThread(setup, {
      onResults: (results) => this.#onResults(thread, results),
      onPiece: (piece) => this.#onPiece(thread, piece),
      onWrite: ({ ticket, payload }) => this.#takeFrom(thread, ticket)?.write(payload),
      onRecords: ({ ticket, records, index }) =>
        this.#takeFrom(thread, ticket)?.records(records, index),
      onError: ({ ticket, message }) => this.#byTicket.get(ticket)?.setError(message),
      onDamage: (damage) => this.#options.onDamage?.(damage),
      onFailure: ({ ticket, error }) => {
        const failure = requestFailure(unpackError(error));
        this.#takeFrom(thread, ticket)?.fail(failure);
      },
    }, onFatal);
    group.push(thread);
    return thread;
  }

  #takeBatch(thread: ReaderThread): PendingQuery[] {
    // No batches on the express thread: it would start the queries behind a preempted one in vain.
    const countMax = this.#isExpress(thread) ? 1 : QUERY_BATCH_COUNT_MAX;
    let characters = 0;
    let count = 0;
    // Give each thread an even share, so that a burst does not queue up behind one of them.
    const even = Math.ceil(this.#waiting.length / this.#options.readers);
    const share = Math.max(even, this.#batchSizer.batchSizeMin);
    for (const { body, needsIdleReader } of this.#waiting) {
      if (needsIdleReader && count > 0) break;
      characters += bodyLength(body);
      if (count > 0 && characters > QUERY_BATCH_CHARACTERS_MAX) break;
      if (++count >= Math.min(share, countMax) || needsIdleReader) break;
    }
    return this.#waiting.splice(0, count);
  }

  #onResults(thread: ReaderThread, reply: ReaderResults): void {
    const { tickets, lengths, indexes, text, batchMs } = reply;
    let at = 0;
    for (let index = 0; index < tickets.length; index++) {
      const end = at + (lengths[index] ?? 0);
      const query = this.#takeFrom(thread, tickets[index] ?? 0);
      query?.answer(text.substring(at, end), indexes[index] ?? 0);
      at = end;
    }
    if (batchMs === undefined) return;
    this.#batchSizer.recordBatch(batchMs, thread.batches.shift()?.length ?? 0);
    if (thread.batches.length === 0) thread.idleSinceMs = this.#options.clock.monotonicMs();
    if (thread === this.#reserved[0]) this.#useReserved();
    if (this.#hasWaiting) this.#flushSoon();
  }

  #onPiece(thread: ReaderThread, reply: ResultPiece): void {
    countGarbage(reply.bytes.length);
    // A piece that waits for its client survives minor collections.
    countLarge(reply.bytes.length);
    const { ticket, bytes, index, isLast } = reply;
    const query = this.#byTicket.get(ticket);
    // Two threads may be running the query. Only the one whose chunk arrived first continues.
    if (query === undefined || this.#isSuperseded(thread, ticket)) {
      thread.stop(ticket, STOP.canceled);
      return;
    }
    const isLong = !isLast && !query.isStreaming && !this.#preemptedOn.has(ticket);
    if (isLong && this.#isExpress(thread)) return this.#preempt(thread, query);
    this.#leaveQueue(query);
    this.#owners.set(ticket, thread);
    query.piece(bytes, {
      index,
      isLast,
      host: {
        onQueued: (queuedBytes) => {
          this.#queuedBytes += queuedBytes;
          if (query.bufferedBytes > 0) this.#bufferedStreams.set(ticket, query);
          else this.#bufferedStreams.delete(ticket);
        },
        onConsumed: (credits) => {
          query.consumedMs = this.#options.clock.monotonicMs();
          // After the last chunk the thread runs another query, which has its own credits.
          if (this.#byTicket.has(ticket)) thread.addCredits(credits);
        },
        onCanceled: () => {
          // If the last chunk has arrived, a stop request would never be removed.
          if (this.#byTicket.has(ticket)) this.#stop(query, STOP.canceled);
        },
      },
    });
    if (isLast) this.#take(ticket);
  }

  /**
   * Whether to ignore this thread's replies for a query: it was preempted here, or another thread
   * began to stream its result first.
   */
  #isSuperseded(thread: ReaderThread, ticket: number): boolean {
    const isStreaming = this.#byTicket.get(ticket)?.isStreaming === true;
    return this.#preemptedOn.get(ticket) === thread ||
      (isStreaming && this.#owners.get(ticket) !== thread);
  }

  /** Removes a query that `thread` has finished, unless that thread's reply must be ignored. */
  #takeFrom(thread: ReaderThread, ticket: number): PendingQuery | undefined {
    return this.#isSuperseded(thread, ticket) ? undefined : this.#take(ticket);
  }

  /** Removes all bookkeeping of a query that is being settled. */
  #take(ticket: number): PendingQuery | undefined {
    const query = this.#byTicket.get(ticket);
    if (query === undefined) return undefined;
    this.#leaveQueue(query);
    this.#byTicket.delete(ticket);
    this.#owners.delete(ticket);
    this.#preemptedOn.delete(ticket);
    this.#stops.delete(ticket);
    if (query.id !== undefined) this.#byId.delete(query.id);
    const deadline = this.#deadlines.get(ticket);
    if (deadline !== undefined) {
      deadline.cancel();
      this.#deadlines.delete(ticket);
    }
    return query;
  }

  /**
   * Removes a requeued query from the queues. Its original thread may reach it after all, and then
   * no other thread should start it.
   */
  #leaveQueue(query: PendingQuery): void {
    if (this.#owners.has(query.ticket)) return;
    for (const queue of [this.#waiting, this.#long]) {
      const at = queue.indexOf(query);
      if (at >= 0) queue.splice(at, 1);
    }
  }

  /** Stops a query: immediately if it is waiting or running, otherwise when a thread reaches it. */
  #stop(query: PendingQuery, reason: number): void {
    const { ticket } = query;
    if (!this.#owners.has(ticket)) {
      this.#take(ticket)?.fail(stopError(reason));
      return;
    }
    this.#stops.set(ticket, reason);
    this.#owners.get(ticket)?.stop(ticket, reason);
    this.#startTimer();
  }

  #startTimer(): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#options.clock.startTimer(READER_BLOCKED_MS, () => {
      this.#timer = undefined;
      this.#poll();
    });
  }

  /**
   * Periodic check while there is work or a second thread. It detects blocked threads, repeats stop
   * requests and enforces the queue limits.
   */
  #poll(): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const thread of [...this.#pooled, ...this.#holders]) {
      this.#stopOn(thread);
      thread.poll(READER_BLOCKED_MS);
    }
    for (const thread of this.#threads) {
      if (thread.blockedMs > 0) this.#requeueBlocked(thread);
      const count = this.#waiting.length;
      const shareMs = Math.min(EXPRESS_MS_MAX, EXPRESS_ALL_MS_MAX / count);
      if (count > 0 && thread.blockedMs >= shareMs && this.#isExpress(thread)) {
        this.#preemptCurrent(thread);
      }
    }
    this.#useReserved();
    this.#rejectOverdue(nowMs);
    if (this.#hasWaiting) this.#sendAhead();
    this.#abortLargestStream(nowMs);
    this.#retire(nowMs);
    if (this.#hasWaiting) this.#flush();
    if (this.#byTicket.size > 0 || this.#pooled.length > 1) this.#startTimer();
  }

  /** Preempts the thread's query, which has run too long while others are waiting. */
  #preemptCurrent(thread: ReaderThread): void {
    const query = this.#byTicket.get(thread.currentTicket);
    const isOver = query === undefined || query.isStreaming || this.#stops.has(query.ticket);
    if (isOver || this.#preemptedOn.has(query.ticket)) return;
    this.#preempt(thread, query);
  }

  /**
   * Repeats the interrupt until the query ends, because one that arrives between statements is
   * lost.
   */
  #stopOn(thread: ReaderThread): void {
    const ticket = thread.currentTicket;
    if (ticket === 0) return;
    const isWanted = this.#byTicket.has(ticket) && !this.#isSuperseded(thread, ticket);
    const reason = isWanted ? this.#stops.get(ticket) : STOP.canceled;
    if (reason !== undefined) thread.stop(ticket, reason);
  }

  /** Requeues the queries that are behind a long query, so that another thread can run them. */
  #requeueBlocked(thread: ReaderThread): void {
    const current = thread.currentTicket;
    if (current === 0) return;
    for (const query of thread.batches.flat()) {
      const { ticket } = query;
      const isAssignedHere = this.#byTicket.has(ticket) && this.#owners.get(ticket) === thread;
      const hasBegun = ticket === current || query.isStreaming;
      if (!isAssignedHere || hasBegun || query.needsIdleReader) continue;
      const reason = this.#stops.get(ticket);
      if (reason === undefined) {
        this.#owners.delete(ticket);
        this.#waiting.push(query);
      } else {
        // Fail it now: the thread may not reach it for a long time.
        this.#take(ticket)?.fail(stopError(reason));
      }
    }
  }

  /**
   * Grants extra credits to threads that are waiting for slow clients. Such clients could occupy
   * all threads; buffering their results frees the threads sooner.
   */
  #sendAhead(): void {
    for (const thread of this.#pooled) {
      if (this.#queuedBytes >= scaledLimit(STREAM_AHEAD_BYTES_MAX)) return;
      const pieceBytes = this.#byTicket.get(thread.currentTicket)?.pieceBytes ?? 0;
      if (pieceBytes === 0 || !thread.isOutOfCredit) continue;
      const pieces = Math.ceil(STREAM_AHEAD_AT_ONCE_BYTES / pieceBytes);
      thread.addCredits(pieces * creditsOf(pieceBytes));
    }
  }

  /** Whether unread results keep further queries waiting. A small node goes on while it has room for as much again. */
  #isBufferFull(): boolean {
    if (this.#queuedBytes < scaledLimit(STREAM_QUEUED_BYTES_MAX)) return false;
    return this.#queuedBytes >= STREAM_QUEUED_BYTES_MAX || !hasRoom(this.#queuedBytes);
  }

  /**
   * Aborts the stream with the most unconsumed bytes when the buffer limit keeps queries waiting.
   * Otherwise a few clients that read nothing could block all other reads.
   */
  #abortLargestStream(nowMs: number): void {
    const first = this.#waiting[0] ?? this.#long[0];
    if (first === undefined || nowMs - first.addedMs < STREAM_YIELD_MS) return;
    if (!this.#isBufferFull()) return;
    let largest: PendingQuery | undefined;
    for (const query of this.#bufferedStreams.items()) {
      if (query.bufferedBytes > (largest?.bufferedBytes ?? 0)) largest = query;
    }
    if (largest === undefined) return;
    const isReading = nowMs - largest.consumedMs < STREAM_YIELD_MS;
    if (isReading && nowMs - first.addedMs < STREAM_YIELD_READING_MS) return;
    const message =
      "Response aborted: the client is reading too slowly and other queries are waiting";
    largest.fail(new OperatingError("overloaded", message));
    if (this.#byTicket.has(largest.ticket)) this.#stop(largest, STOP.canceled);
  }

  /**
   * Rejects queries that have waited too long, since long queries may occupy all threads
   * indefinitely. A query with its own timeout waits until that expires.
   */
  #rejectOverdue(nowMs: number): void {
    const late = [...this.#waiting, ...this.#long].filter(({ ticket, addedMs }) =>
      nowMs - addedMs >= QUERY_WAIT_MS_MAX && !this.#deadlines.has(ticket)
    );
    for (const { ticket } of late) {
      const message = "Query rejected: it waited too long for a reader thread";
      this.#take(ticket)?.fail(new OperatingError("overloaded", message));
    }
  }

  /** Ends an idle thread. The last one stays, since a start takes 0.1 s. */
  #retire(nowMs: number): void {
    if (this.#hasWaiting) return;
    const group = this.#threads.length > 1 ? this.#threads : this.#reserved;
    const index = group.findIndex(({ idleSinceMs }) =>
      idleSinceMs !== undefined && nowMs - idleSinceMs > this.#idleLimit.ms
    );
    if (index < 0) return;
    this.#idleLimit.onReached();
    group.splice(index, 1)[0]?.close().then(undefined, this.#options.onFatal);
  }
}

function stopError(reason: number): OperatingError {
  return reason === STOP.timeout
    ? deadlineExceeded()
    : new OperatingError("canceled", "context canceled");
}
