/**
 * Queued writes: requests that are acknowledged before they are written, and batched into few log
 * entries. The queue is in memory only, so a write that the client did not wait for is lost if the
 * process is killed. A clean stop flushes the queue.
 *
 * Each database has a queue of its own (write_queues.ts).
 *
 * Invariants: sequence numbers increase with each request, and batches run one at a time, in
 * order. Every accepted request settles: it is written, or rejected in every attempt, or
 * its outcome is unknown, in which case a retry could write it twice. Every request that
 * fails, even by an SQL error, is reported and counted.
 */
import { assert } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { PATTERNS } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import { STATEMENTS_MAX } from "../../../command/limits.ts";
import { type BodyText, decodeBody } from "../../../command/request.ts";
import { parseStatements } from "../../../command/parsing/statement_parser.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { CounterName, Counters } from "../shared/counters.ts";
import type { DatabasePort } from "../shared/database_port.ts";
import {
  QUEUE_BATCH_BYTES_MAX,
  QUEUE_BYTES_MAX,
  QUEUE_RETRY_DELAY_MS,
  QUEUED_REQUEST_BYTES_MAX,
} from "../limits.ts";
import { BatchRefusal, errorsIn } from "./queue_results.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";
import { findStatement } from "../../../base/sql_text/statements.ts";
import { tokensOf } from "../../../base/sql_text/tokenizer.ts";

/** How the queue batches requests; rqlited's `-write-queue-*` flags. */
export interface WriteQueueSettings {
  /** Requests that the queue holds. As many again may wait for a slot; further ones get 503. */
  readonly capacity: number;
  /** Requests in one log entry. */
  readonly batchSize: number;
  /**
   * How long a batch's first request waits for more, while no client waits for the queue.
   * Milliseconds; 0 waits for a full batch.
   */
  readonly timeoutMs: number;
  /** Further attempts for a batch that is known not to be written. */
  readonly retriesMax: number;
  /** Whether a batch is one transaction. */
  readonly transaction: boolean;
}

/** A request in the queue. */
export interface QueuedWrite {
  readonly sequenceNumber: bigint;
  /** When it entered the queue, on the monotonic clock. Milliseconds. */
  readonly addedMs: number;
  /** The JSON array of statements without its brackets; empty for a flush request. */
  readonly statements: string;
  readonly statementCount: number;
  /** The number of non-empty statements, each of which produces a result. */
  readonly resultCount: number;
  /** Whether it needs its own log entry. */
  readonly needsOwnEntry: boolean;
  /** Whether that entry is a transaction. Another request with `transaction` has BEGIN and COMMIT instead. */
  readonly isTransaction: boolean;
  /**
   * The client's `Authorization`. Only requests with the same value share a log entry, because the
   * leader checks credentials once per entry.
   */
  readonly credentials: string | undefined;
  readonly database: NamedDatabase | undefined;
  /** Settles with the batch. A rejection is handled even if no client waits for it. */
  readonly done: PromiseWithResolvers<void>;
}

type QueuedContent = Pick<
  QueuedWrite,
  "statements" | "statementCount" | "resultCount" | "needsOwnEntry" | "isTransaction"
>;

/** Accepted requests for one database that were not written in full, or whose outcome is unknown. */
export interface QueueFailure {
  readonly database: string;
  readonly count: number;
  /** The number and the error of the first of these requests. */
  readonly sequenceNumber: bigint;
  readonly error: string;
}

/** Error codes that guarantee nothing was written, so a retry is safe. */
const SAFE_TO_RETRY: ReadonlySet<string> = new Set([
  "not_leader",
  "not_ready",
  "overloaded",
  "disk_full",
  "timeout",
]);

/** The counter for a failed attempt to write a batch, by error code. */
const FAILED_ATTEMPT_COUNTERS: { readonly [Code in OperatingError["code"]]?: CounterName } = {
  not_leader: "queued_executions_no_leader",
  outcome_unknown: "queued_executions_leadership_lost",
};

/**
 * Statements that need their own log entry, because their transaction or their setting would extend to
 * other clients' writes. VACUUM only works alone.
 */
const NEEDS_OWN_ENTRY: ReadonlySet<string> = new Set([
  "BEGIN",
  "SAVEPOINT",
  "COMMIT",
  "END",
  "ROLLBACK",
  "PRAGMA",
  "VACUUM",
]);

/** SQL that may share a temporary object or a counter with the other statements of its entry. */
const ENTRY_STATE = /\b(?:temp|temporary|last_insert_rowid|(?:total_)?changes)\b/i;

/** What the queues of all databases on a node have in common. */
export interface SharedQueueState {
  lastSequenceNumber: bigint;
  /** Set while a batch waits for space on the leader, which a follower cannot otherwise see. */
  spaceRefusal: OperatingError | undefined;
}

export interface WriteQueueOptions {
  readonly database: DatabasePort;
  readonly clock: Clock;
  readonly settings: WriteQueueSettings;
  readonly counters: Counters;
  readonly onFailure: (failure: QueueFailure) => void;
}

export interface QueueRequest {
  readonly text: BodyText;
  readonly wait: boolean;
  readonly transaction?: boolean;
  readonly timeoutMs: number;
  readonly database?: NamedDatabase | undefined;
  readonly credentials?: string | undefined;
}

/** The write queue of one database. */
export class WriteQueue {
  readonly #database: DatabasePort;
  readonly #clock: Clock;
  readonly #settings: WriteQueueSettings;
  readonly #counters: Counters;
  readonly #onFailure: (failure: QueueFailure) => void;
  /** The requests that have left the queue, and have not settled. */
  #writing: readonly QueuedWrite[] = [];
  readonly #shared: SharedQueueState;
  #queue: QueuedWrite[] = [];
  /** Total length of the queued statements, including requests with a reserved slot. */
  #characters = 0;
  /** Requests waiting for a slot, oldest first, with the length of each. */
  readonly #blocked = new Map<() => void, number>();
  /** Slots granted to blocked requests that have not filled them yet. */
  #reserved = 0;
  #timer: Timer | undefined;
  #running = false;
  /** Accepted requests that have not settled, plus those that have failed during the shutdown. */
  #unwrittenCount = 0;
  /** The number of the newest request whose client waits for it. */
  #awaitedNumber = 0n;
  #isStopping = false;
  #onIdle: (() => void) | undefined;

  constructor(options: WriteQueueOptions, shared: SharedQueueState) {
    this.#database = options.database;
    this.#clock = options.clock;
    this.#settings = options.settings;
    this.#counters = options.counters;
    this.#onFailure = options.onFailure;
    this.#shared = shared;
  }

  /** From now on no batch waits for more requests. */
  onShutdown(): void {
    this.#isStopping = true;
    this.#schedule();
  }

  /** Waits until the queue is empty. @returns the number of requests that may not be written. */
  async flush(timeoutMs: number): Promise<number> {
    this.onShutdown();
    if (!this.#running) return this.#unwrittenCount;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.startTimer(timeoutMs, resolve);
    this.#onIdle = resolve;
    await promise;
    timer.cancel();
    this.#report(
      [...this.#writing, ...this.#queue],
      "the node is stopping; their outcome is unknown",
    );
    return this.#unwrittenCount;
  }

  /** The number of the oldest request that has not settled. */
  get oldestNumber(): bigint | undefined {
    return (this.#writing[0] ?? this.#queue[0])?.sequenceNumber;
  }

  /**
   * Enqueues a request, waiting for a free slot if necessary. With `wait`, a body of `[]` or `null`
   * is a flush request: it writes nothing, but `written` reports when earlier requests are done.
   * @throws {OperatingError} `bad_request` and others for an invalid body; `too_large`;
   *   `overloaded` if no slot frees up within `timeoutMs`, or too many are waiting for one;
   *   the error of a database that is full or blocked.
   */
  async submit(request: QueueRequest): Promise<QueuedWrite> {
    if (request.text.length > QUEUED_REQUEST_BYTES_MAX) {
      throw new OperatingError(
        "too_large",
        `Cannot queue request: its body is over ${QUEUED_REQUEST_BYTES_MAX} bytes`,
      );
    }
    if (this.#isFull) this.#assertMayWait();
    const text = decodeBody(request.text).trim();
    const isFlush = request.wait && /^(null|\[\s*\])$/.test(text);
    // The parsed statements are not retained, because they take many times the size of the text.
    const sql = isFlush ? [] : parseStatements({ kind: "json", text }).map(({ sql }) => sql);
    const content = this.#contentOf(isFlush ? "" : text.slice(1, -1), sql, request);
    const check = isFlush
      ? undefined
      : this.#shared.spaceRefusal ?? this.#database.writeRefusal(request.database, sql);
    const refusal = check instanceof Promise ? await check : check;
    if (refusal !== undefined) throw refusal;
    const characters = content.statements.length;
    if (this.#isFull) {
      this.#assertMayWait();
      await this.#waitForSlot({ characters, timeoutMs: request.timeoutMs });
      this.#reserved--;
    } else this.#characters += characters;
    const done = Promise.withResolvers<void>();
    // A failure that no client waits for must not become an unhandled rejection. `#settle` reports it.
    runInBackground(done.promise, requestFailure);
    const queued = {
      sequenceNumber: ++this.#shared.lastSequenceNumber,
      addedMs: this.#clock.monotonicMs(),
      ...content,
      credentials: request.credentials,
      database: request.database,
      done,
    };
    this.#queue.push(queued);
    if (request.wait) this.#awaitedNumber = queued.sequenceNumber;
    this.#unwrittenCount++;
    this.#counters.add("queued_executions_num_stmts_rx", content.statementCount);
    EXPVAR.queue.objects_rx += content.statementCount;
    this.#schedule();
    return queued;
  }

  #contentOf(statements: string, all: readonly string[], request: QueueRequest): QueuedContent {
    const [statementCount, resultCount] = [all.length, all.filter((sql) => sql !== "").length];
    const needsOwnEntry = all.some((sql) =>
      findStatement(sql, NEEDS_OWN_ENTRY) !== undefined || usesEntryState(sql)
    );
    const content = {
      statements,
      statementCount,
      resultCount,
      needsOwnEntry,
      isTransaction: false,
    };
    if (request.transaction !== true || resultCount === 0 || this.#settings.transaction) {
      return content;
    }
    if (needsOwnEntry) return { ...content, isTransaction: true };
    return {
      ...content,
      statements: `"BEGIN",${statements},"COMMIT"`,
      resultCount: resultCount + 2,
    };
  }

  get #isFull(): boolean {
    return this.#queue.length + this.#reserved >= this.#settings.capacity ||
      this.#characters >= QUEUE_BYTES_MAX;
  }

  /**
   * Called before the request is parsed, to shed load cheaply.
   * @throws {OperatingError} `overloaded` if too much is already waiting for a slot.
   */
  #assertMayWait(): void {
    const characters = this.#blocked.values().reduce((sum, each) => sum + each, 0);
    const isFull = this.#blocked.size >= this.#settings.capacity || characters >= QUEUE_BYTES_MAX;
    if (isFull) throw this.#overloaded();
  }

  #overloaded(): OperatingError {
    const message = `Write queue is full: ${this.#queue.length} requests are waiting`;
    return new OperatingError("overloaded", message);
  }

  /** Resolves once a slot is reserved. @throws {OperatingError} `overloaded` */
  async #waitForSlot(
    { characters, timeoutMs }: { readonly characters: number; readonly timeoutMs: number },
  ): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const timer = this.#clock.startTimer(timeoutMs, () => {
      this.#blocked.delete(resolve);
      reject(this.#overloaded());
    });
    this.#blocked.set(resolve, characters);
    await promise;
    timer.cancel();
  }

  #grantSlots(): void {
    for (const [resolve, characters] of this.#blocked) {
      if (this.#isFull) return;
      this.#blocked.delete(resolve);
      this.#reserved++;
      this.#characters += characters;
      resolve();
    }
  }

  #schedule(): void {
    const [first] = this.#queue;
    if (this.#running) return;
    if (first === undefined) return this.#onIdle?.();
    const { batchSize, timeoutMs } = this.#settings;
    const isFull = this.#queue.length >= batchSize || this.#characters >= QUEUE_BATCH_BYTES_MAX;
    if (isFull || this.#isStopping || first.sequenceNumber <= this.#awaitedNumber) {
      this.#timer?.cancel();
      this.#timer = undefined;
      this.#start();
    } else if (this.#timer === undefined && timeoutMs > 0) {
      const waitedMs = this.#clock.monotonicMs() - first.addedMs;
      this.#timer = this.#clock.startTimer(Math.max(timeoutMs - waitedMs, 0), () => {
        EXPVAR.queue.num_timeout += 1;
        this.#timer = undefined;
        this.#start();
      });
    }
  }

  #start(): void {
    assert(!this.#running, "WriteQueue: a batch is already running");
    this.#running = true;
    runInBackground(this.#run(this.#takeBatch()), requestFailure);
  }

  #takeBatch(): readonly QueuedWrite[] {
    let count = 0;
    let characters = 0;
    let statements = 0;
    const { credentials } = this.#queue[0] ?? {};
    for (const queued of this.#queue) {
      if (
        count > 0 &&
        (queued.needsOwnEntry || queued.credentials !== credentials)
      ) break;
      characters += queued.statements.length;
      statements += Math.max(queued.statementCount, queued.resultCount);
      const fits = count < this.#settings.batchSize && characters <= QUEUE_BATCH_BYTES_MAX &&
        statements <= STATEMENTS_MAX;
      if (count > 0 && !fits) break;
      count++;
      if (queued.needsOwnEntry) break;
    }
    const batch = this.#queue.splice(0, count);
    for (const queued of batch) {
      this.#characters -= queued.statements.length;
      EXPVAR.queue.objects_tx += queued.statementCount;
    }
    this.#grantSlots();
    return batch;
  }

  async #run(batch: readonly QueuedWrite[]): Promise<void> {
    this.#writing = batch;
    await this.#settle(batch);
    this.#running = false;
    this.#schedule();
  }

  async #settle(batch: readonly QueuedWrite[]): Promise<void> {
    const outcome = await this.#write(batch);
    this.#shared.spaceRefusal = undefined;
    const [failure, errors] = outcome instanceof OperatingError
      ? [outcome, batch.map(() => outcome.message)]
      : [undefined, outcome];
    if (failure instanceof BatchRefusal && batch.length > 1 && !this.#settings.transaction) {
      for (const queued of batch) await this.#settle([queued]);
      return;
    }
    this.#writing = this.#writing.slice(batch.length);
    const error = errors.find((each) => each !== undefined);
    if (error !== undefined) this.#report(batch.filter((_, at) => errors[at] !== undefined), error);
    for (const [at, { done, statementCount }] of batch.entries()) {
      if (failure === undefined || !this.#isStopping) this.#unwrittenCount--;
      if (errors[at] === undefined) this.#counters.add("queued_executions_ok");
      if (failure === undefined) {
        this.#counters.add("queued_executions_num_stmts_tx", statementCount);
      }
      const error = errors[at];
      if (error === undefined) done.resolve();
      else done.reject(failure ?? new OperatingError("internal", error));
    }
  }

  #report(failed: readonly QueuedWrite[], error: string): void {
    const writes = failed.filter(({ statementCount }) => statementCount > 0);
    if (writes[0] === undefined) return;
    const { database, sequenceNumber } = writes[0];
    this.#counters.add("queued_executions_failed", writes.length);
    this.#onFailure({
      database: database?.name ?? DEFAULT_NAME,
      count: writes.length,
      sequenceNumber,
      error,
    });
  }

  /** @returns each request's SQL error, if any, or the error of the whole batch in its last attempt. */
  async #write(
    batch: readonly QueuedWrite[],
  ): Promise<readonly (string | undefined)[] | OperatingError> {
    const transaction = this.#settings.transaction || batch[0]?.isTransaction === true;
    const statements = batch.map((queued) => queued.statements).filter((text) => text !== "");
    if (statements.length === 0) return [];
    const text = `[${statements.join()}]`;
    const { credentials, database } = batch[0] ?? {};
    for (let attempt = 1;; attempt++) {
      try {
        const { results } = await this.#database.execute({
          body: { kind: "json", text },
          isAcknowledged: true,
          transaction,
          format: 0,
          timeoutMs: 0,
          ...(credentials === undefined ? {} : { credentials }),
          ...(database === undefined ? {} : { database: database.id }),
        });
        const json = typeof results === "string" ? results : await new Response(results).text();
        return errorsIn(json, { counts: batch.map(({ resultCount }) => resultCount), transaction });
      } catch (thrown) {
        const error = requestFailure(thrown);
        this.#counters.add(
          FAILED_ATTEMPT_COUNTERS[error.code] ?? "queued_executions_unknown_error",
        );
        // A retry would hold up the DELETE that could bring the database below its quota.
        if (PATTERNS.overQuota.test(error.message)) {
          return new BatchRefusal(error.code, error.message);
        }
        this.#shared.spaceRefusal = error.code === "disk_full" ? error : undefined;
        if (!SAFE_TO_RETRY.has(error.code) || attempt > this.#settings.retriesMax) return error;
      }
      await this.#clock.sleep(QUEUE_RETRY_DELAY_MS);
    }
  }
}

/** The words are common in data too, and as names of columns. */
function usesEntryState(sql: string): boolean {
  if (!ENTRY_STATE.test(sql)) return false;
  let before = "";
  for (const { key } of tokensOf(sql)) {
    if (before === "CREATE" && key.startsWith("TEMP") || before === "TEMP" && key === ".") {
      return true;
    }
    if (key === "(" && /^(?:LAST_INSERT_ROWID|(?:TOTAL_)?CHANGES)$/.test(before)) return true;
    before = key;
  }
  return false;
}
