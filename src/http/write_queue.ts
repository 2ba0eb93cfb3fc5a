/**
 * Queued writes: requests that are answered before they are written, put together into few log
 * entries. Memory only: what was queued and not waited for is lost when the process ends.
 *
 * Invariants: sequence numbers grow by one per request, and batches run one at a time in their order.
 * Every request accepted ends: written, or refused QUEUE_ATTEMPTS_MAX times, or in an unknown state,
 * after which trying again could write it twice.
 */
import { assert } from "../base/assert.ts";
import { runInBackground } from "../base/background.ts";
import { OperatingError } from "../base/errors.ts";
import { STATEMENTS_MAX } from "../command/limits.ts";
import { type Answer, type BodyText, decodeBody } from "../command/request.ts";
import { parseStatements } from "../command/parsing/statement_parser.ts";
import type { Clock, Timer } from "../os/clock.ts";
import type { Counters } from "./counters.ts";
import type { DatabasePort } from "./database_port.ts";
import type { FactTree } from "../telemetry/status_tree.ts";
import {
  QUEUE_ATTEMPTS_MAX,
  QUEUE_BATCH_BYTES_MAX,
  QUEUE_BYTES_MAX,
  QUEUE_RETRY_DELAY_MS,
  QUEUED_REQUEST_BYTES_MAX,
} from "./limits.ts";
import { formatDuration } from "../base/duration.ts";

/** How the queue gathers requests; rqlited's `-write-queue-*` flags. */
export interface WriteQueueSettings {
  /** Requests that may wait in the queue, and again as many for a place in it; then 503. */
  readonly capacity: number;
  /** Requests in one log entry. */
  readonly batchSize: number;
  /** How long the first request of a batch waits for others. Milliseconds; 0 for until the batch is full. */
  readonly timeoutMs: number;
  /** Whether a batch is one transaction. */
  readonly transaction: boolean;
}

/** A request in the queue. */
export interface QueuedWrite {
  readonly sequenceNumber: bigint;
  /** When it got its place, on the monotonic clock. Milliseconds. */
  readonly addedMs: number;
  /** The statements between the brackets of their array; empty for a mere marker. */
  readonly statements: string;
  readonly statementCount: number;
  /** Statements that have a result: the others are empty. */
  readonly resultCount: number;
  /** Whether it has to be an entry of its own. */
  readonly isAlone: boolean;
  /** The client's `Authorization`. Requests share a log entry only if theirs is the same: the leader checks it once. */
  readonly credentials: string | undefined;
  /** Settles with the batch. Its rejection is handled whether or not somebody waits. */
  readonly done: PromiseWithResolvers<void>;
}

/** The failures after which nothing has happened, so that trying again is safe. */
const SAFE_TO_RETRY: ReadonlySet<string> = new Set([
  "not_leader",
  "not_ready",
  "overloaded",
  "disk_full",
  "timeout",
]);

/**
 * Statements that need a log entry of their own. A transaction that a client leaves open is rolled back at the end of
 * the entry, which must not hold writes of others; VACUUM works only alone.
 */
const STANDS_ALONE = /\b(?:begin|savepoint|vacuum)\b/i;

/** What is known of a marker. */
const NO_STATEMENTS: Pick<QueuedWrite, "statementCount" | "resultCount" | "isAlone"> = {
  statementCount: 0,
  resultCount: 0,
  isAlone: false,
};

/** The answer of a voided entry (rule A4) has at most so many characters. */
const VOIDED_LENGTH_MAX = 1024;

/** The queue of one node. */
export class WriteQueue {
  readonly #database: DatabasePort;
  readonly #clock: Clock;
  readonly #settings: WriteQueueSettings;
  readonly #counters: Counters;
  readonly #crash: (error: unknown) => void;
  #queue: QueuedWrite[] = [];
  /** Characters of their statements, and of those that have a place reserved. */
  #characters = 0;
  /** Requests that wait for a place, oldest first, and the characters of each. */
  readonly #blocked = new Map<() => void, number>();
  /** Places that were given to blocked requests which have not taken them yet. */
  #reserved = 0;
  #nextSequenceNumber: bigint;
  #lastWritten = 0n;
  #timer: Timer | undefined;
  #running = false;

  constructor(options: {
    readonly database: DatabasePort;
    readonly clock: Clock;
    readonly settings: WriteQueueSettings;
    readonly counters: Counters;
    /** Takes what is no OperatingError. */
    readonly crash: (error: unknown) => void;
  }) {
    this.#database = options.database;
    this.#clock = options.clock;
    this.#settings = options.settings;
    this.#counters = options.counters;
    this.#crash = options.crash;
    this.#nextSequenceNumber = BigInt(this.#clock.wallMs()) * 1_000_000n;
  }

  /** What /status shows of it. */
  facts(): FactTree {
    return {
      batch_size: this.#settings.batchSize,
      max_size: this.#settings.capacity,
      sequence_number: this.#lastWritten,
      timeout: formatDuration(this.#settings.timeoutMs),
    };
  }

  /**
   * Accepts a request, once there is a place. With `wait`, `[]` and `null` are markers: nothing to
   * write, but `written` says when all before them is.
   * @throws {OperatingError} `bad_request` and others for a body that could not be written;
   *   `too_large`; `overloaded` when no place comes free within `timeoutMs`, or too many wait for one.
   */
  async submit(request: {
    readonly text: BodyText;
    readonly wait: boolean;
    readonly timeoutMs: number;
    readonly credentials?: string | undefined;
  }): Promise<QueuedWrite> {
    if (request.text.length > QUEUED_REQUEST_BYTES_MAX) {
      throw new OperatingError(
        "too_large",
        `Cannot queue request: its body is over ${QUEUED_REQUEST_BYTES_MAX} bytes`,
      );
    }
    if (this.#isFull) this.#assertMayWait();
    const text = decodeBody(request.text).trim();
    const isMarker = request.wait && /^(null|\[\s*\])$/.test(text);
    const facts = isMarker ? NO_STATEMENTS : factsOf(text);
    const characters = isMarker ? 0 : text.length - 2;
    if (this.#isFull) {
      await this.#waitForPlace({ characters, timeoutMs: request.timeoutMs });
      this.#reserved--;
    } else this.#characters += characters;
    const done = Promise.withResolvers<void>();
    // A failure that nobody waits for must not count as an unhandled rejection.
    runInBackground(done.promise, () => this.#counters.add("queued_executions_failed"));
    const queued = {
      sequenceNumber: ++this.#nextSequenceNumber,
      addedMs: this.#clock.monotonicMs(),
      statements: isMarker ? "" : text.slice(1, -1),
      ...facts,
      credentials: request.credentials,
      done,
    };
    this.#queue.push(queued);
    this.#schedule();
    return queued;
  }

  get #isFull(): boolean {
    return this.#queue.length + this.#reserved >= this.#settings.capacity ||
      this.#characters >= QUEUE_BYTES_MAX;
  }

  /** Before anything is done about the request. @throws {OperatingError} `overloaded` when too much waits for a place already. */
  #assertMayWait(): void {
    const characters = this.#blocked.values().reduce((sum, each) => sum + each, 0);
    const isFull = this.#blocked.size >= this.#settings.capacity || characters >= QUEUE_BYTES_MAX;
    if (isFull) throw this.#overloaded();
  }

  #overloaded(): OperatingError {
    const message = `Cannot queue request: ${this.#queue.length} are waiting`;
    return new OperatingError("overloaded", message);
  }

  /** Resolves with a place reserved. @throws {OperatingError} `overloaded` */
  async #waitForPlace(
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

  #givePlaces(): void {
    for (const [resolve, characters] of this.#blocked) {
      if (this.#isFull) return;
      this.#blocked.delete(resolve);
      this.#reserved++;
      this.#characters += characters;
      resolve();
    }
  }

  /** Waits for a request. @returns false when `timeoutMs` passes before. @throws what its batch threw. */
  async written(queued: QueuedWrite, options: { readonly timeoutMs: number }): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<"late">();
    const timer = this.#clock.startTimer(options.timeoutMs, () => resolve("late"));
    try {
      return await Promise.race([queued.done.promise, promise]) !== "late";
    } finally {
      timer.cancel();
    }
  }

  #schedule(): void {
    const [first] = this.#queue;
    if (this.#running || first === undefined) return;
    const { batchSize, timeoutMs } = this.#settings;
    if (this.#queue.length >= batchSize || this.#characters >= QUEUE_BATCH_BYTES_MAX) {
      this.#timer?.cancel();
      this.#timer = undefined;
      this.#start();
    } else if (this.#timer === undefined && timeoutMs > 0) {
      const waitedMs = this.#clock.monotonicMs() - first.addedMs;
      this.#timer = this.#clock.startTimer(Math.max(timeoutMs - waitedMs, 0), () => {
        this.#timer = undefined;
        this.#start();
      });
    }
  }

  #start(): void {
    assert(!this.#running, "WriteQueue: a batch is running already");
    this.#running = true;
    runInBackground(this.#run(this.#takeBatch()), this.#crash);
  }

  #takeBatch(): readonly QueuedWrite[] {
    let count = 0;
    let characters = 0;
    let statements = 0;
    const credentials = this.#queue[0]?.credentials;
    for (const queued of this.#queue) {
      if (count > 0 && (queued.isAlone || queued.credentials !== credentials)) break;
      characters += queued.statements.length;
      statements += queued.statementCount;
      const fits = count < this.#settings.batchSize && characters <= QUEUE_BATCH_BYTES_MAX &&
        statements <= STATEMENTS_MAX;
      if (count > 0 && !fits) break;
      count++;
      if (queued.isAlone) break;
    }
    const batch = this.#queue.splice(0, count);
    for (const queued of batch) this.#characters -= queued.statements.length;
    this.#givePlaces();
    return batch;
  }

  async #run(batch: readonly QueuedWrite[]): Promise<void> {
    await this.#settle(batch);
    this.#running = false;
    this.#schedule();
  }

  async #settle(batch: readonly QueuedWrite[]): Promise<void> {
    const failure = await this.#write(batch);
    if (failure === "voided") {
      for (const queued of batch) await this.#settle([queued]);
      return;
    }
    for (const { done, sequenceNumber } of batch) {
      this.#lastWritten = sequenceNumber;
      if (failure === undefined) {
        this.#counters.add("queued_executions_ok");
        done.resolve();
      } else {
        done.reject(failure);
      }
    }
  }

  /**
   * @returns the failure that ended the last attempt, or undefined when all is written. `voided`: nothing of several
   *   requests is written, because one has a statement without end (rule A4), and it is not known which.
   */
  async #write(batch: readonly QueuedWrite[]): Promise<OperatingError | "voided" | undefined> {
    const statements = batch.map((queued) => queued.statements).filter((text) => text !== "");
    if (statements.length === 0) return undefined;
    const text = `[${statements.join()}]`;
    const credentials = batch[0]?.credentials;
    for (let attempt = 1;; attempt++) {
      try {
        const answer = await this.#database.execute({
          body: { kind: "json", text },
          isPromised: true,
          transaction: this.#settings.transaction,
          format: 0,
          timeoutMs: 0,
          ...(credentials === undefined ? {} : { credentials }),
        });
        const mayBeOthers = batch.length > 1 && !this.#settings.transaction;
        return mayBeOthers && isVoided(batch, answer) ? "voided" : undefined;
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        if (!SAFE_TO_RETRY.has(error.code) || attempt === QUEUE_ATTEMPTS_MAX) return error;
      }
      await this.#clock.sleep(QUEUE_RETRY_DELAY_MS);
    }
  }
}

/** Checks a request. The parsed statements take many times its size, so none outlives this. @throws {OperatingError} */
function factsOf(text: string): typeof NO_STATEMENTS {
  const parsed = parseStatements({ kind: "json", text });
  return {
    statementCount: parsed.length,
    resultCount: parsed.filter(({ sql }) => sql !== "").length,
    isAlone: parsed.some(({ sql }) => STANDS_ALONE.test(sql)),
  };
}

/** Whether the entry was voided: then there is a single error instead of a result for each statement. */
function isVoided(batch: readonly QueuedWrite[], { results }: Answer): boolean {
  const resultCount = batch.reduce((count, queued) => count + queued.resultCount, 0);
  if (resultCount < 2 || typeof results !== "string") return false;
  if (results.length > VOIDED_LENGTH_MAX || !results.startsWith('[{"error":')) return false;
  return JSON.parse(results).length === 1;
}
