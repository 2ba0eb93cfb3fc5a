/**
 * One live query, shared by all its subscribers. It runs again after writes to the tables it reads,
 * and as time passes if it may read the clock.
 */
import { isCode, OperatingError } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { Statement } from "../../command/command.ts";
import type { LiveSubscription, Message } from "../../command/subscription.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import { RESULT_BYTES_MAX, TIME_INTERVAL_MS } from "./limits.ts";
import type { LocalDatabase } from "./local_database.ts";
import { dependenciesOf } from "./query_tables.ts";
import type { Job, RunQueue } from "./run_queue.ts";
import { type Cursor, Waiters } from "./subscriber.ts";

const KEEP_ALIVE: Message = { lines: "" };

export interface LiveQueryOptions {
  readonly request: LiveSubscription;
  readonly statement: Statement;
  readonly database: LocalDatabase;
  readonly queue: RunQueue;
  readonly clock: Clock;
  /** Accounts for a change in the size of the result. @throws {OperatingError} if it cannot grow. */
  readonly reserve: (length: number) => void;
  /** Called when it has failed, or the last subscriber has left. */
  readonly onUnused: () => void;
}

export class LiveQuery implements Job {
  readonly #options: LiveQueryOptions;
  readonly #waiters = new Waiters();
  #unwatch: () => void = () => {};
  #needsTables = true;
  #hasTime = false;
  /** Set between the runs of a query that `#hasTime`. */
  #timer: Timer | undefined;
  /** Whether the result may have changed since the start of the last run. */
  #isStale = true;
  #isRunning = false;
  /** The latest results, the last entry that they are known to reflect, and their message. */
  #results = "";
  #index = -1;
  #message: Message | undefined;
  #failure: OperatingError | undefined;
  #cursorCount = 0;
  isSlow = false;

  constructor(options: LiveQueryOptions) {
    this.#options = options;
    options.queue.add(this);
  }

  /** @param firstIndex the entry that the first result must reflect, which this node has applied. */
  open(firstIndex: number): Cursor {
    this.#cursorCount += 1;
    let sent: Message | undefined;
    let lastWake: (() => void) | undefined;
    return {
      poll: (wake) => {
        if (this.#failure !== undefined) throw this.#failure;
        const isCurrent = !this.#isStale && !this.#isRunning;
        const index = isCurrent ? Math.max(this.#index, firstIndex) : this.#index;
        if (sent === this.#message || index < firstIndex) return this.#waiters.add(lastWake = wake);
        const isFirst = sent === undefined;
        sent = this.#message;
        return isFirst ? messageOf(this.#results, index) : sent;
      },
      heartbeat: () => KEEP_ALIVE,
      close: () => {
        this.#waiters.delete(lastWake);
        if (--this.#cursorCount === 0) this.#end(new OperatingError("canceled", "No subscriber"));
      },
    };
  }

  async run(): Promise<boolean> {
    if (this.#failure !== undefined) return true;
    this.#isRunning = true;
    this.#timer?.cancel();
    try {
      await this.#refresh();
      return true;
    } catch (error) {
      this.#isStale = true;
      if (isCode(error, "overloaded") || isCode(error, "not_ready")) return false;
      this.#end(error instanceof OperatingError ? error : requestFailure(error));
      return true;
    } finally {
      this.#isRunning = false;
      if (this.#failure === undefined) this.#scheduleRun();
    }
  }

  #scheduleRun(): void {
    const { queue, clock } = this.#options;
    if (this.#isStale) return queue.add(this);
    if (this.#hasTime) this.#timer = clock.startTimer(TIME_INTERVAL_MS, () => this.#onStale());
  }

  #onStale(): void {
    this.#isStale = true;
    if (!this.#isRunning) this.#options.queue.add(this);
  }

  async #refresh(): Promise<void> {
    const { request, database, reserve } = this.#options;
    if (this.#needsTables) await this.#findTables();
    this.#isStale = this.#needsTables;
    const startIndex = database.appliedIndex;
    const { text, index, error } = await database.query(request, RESULT_BYTES_MAX);
    if (this.#failure !== undefined) return;
    const isFirst = this.#message === undefined;
    const isChanged = text !== this.#results;
    this.#index = Math.max(this.#index, startIndex, index);
    // A later error is sent as a result, because a table may be missing only during a migration.
    if (isFirst && error !== undefined) {
      throw new OperatingError("bad_request", `Cannot run the live query: ${error}`);
    }
    if (isChanged) {
      reserve(text.length - this.#results.length);
      this.#results = text;
      this.#message = messageOf(text, this.#index);
    }
    // Also for an unchanged result, because a new subscriber waits for the index.
    this.#waiters.wakeAll();
  }

  async #findTables(): Promise<void> {
    const { statement, database } = this.#options;
    this.#watch([]);
    this.#needsTables = false;
    try {
      const { tables, hasTime } = await dependenciesOf(statement, database);
      this.#hasTime = hasTime;
      this.#watch(tables);
    } catch (error) {
      this.#needsTables = true;
      throw error;
    }
  }

  #watch(tables: readonly string[] | undefined): void {
    this.#unwatch();
    if (this.#failure !== undefined) return;
    this.#unwatch = this.#options.database.watch(tables, ({ isSchema }) => {
      this.#needsTables ||= isSchema;
      this.#onStale();
    });
  }

  #end(failure: OperatingError): void {
    if (this.#failure !== undefined) return;
    this.#failure = failure;
    this.#timer?.cancel();
    this.#unwatch();
    this.#options.reserve(-this.#results.length);
    this.#options.onUnused();
    this.#waiters.wakeAll();
  }
}

function messageOf(results: string, index: number): Message {
  return { lines: `{"index":${index},"results":${results}}` };
}
