/**
 * Runs short reads on the calling thread's own connection, under strict time limits, because its
 * other work waits meanwhile. short_reads.ts decides which reads come here, and when.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import type { Statement } from "../../../command/command.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { encodeExecuteBody } from "../../../command/parsing/execute_body.ts";
import { parseRequest } from "../../../command/parsing/statement_parser.ts";
import type { QueryRequest } from "../../../command/request.ts";
import type { QueryOutcome, ShortReadOutcome } from "../../../node/ports/queries.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { damageIn } from "../../shared/files/file_damage.ts";
import {
  LONG_READS_CACHED_MAX,
  LONG_READS_CACHED_MS,
  SHORT_READ_EXEMPT_CHECKS,
  SHORT_READ_MEMORY_BYTES,
  SHORT_READ_MS_MAX,
  SHORT_READ_SCHEMA_EXEMPT_CHECKS,
  SHORT_READ_SCHEMA_MS_MAX,
  SHORT_READS_MS_EACH,
  SHORT_READS_MS_MAX,
  UNCACHED_READS_MS,
} from "../../shared/limits.ts";
import type { LiveState } from "../storage/live_state.ts";
import { JsonWriter } from "../../results/json_writer.ts";
import type { SqlSession } from "../../sql/sql_session.ts";
import { readFailure } from "../../shared/files/thread_errors.ts";
import { QueryRunner, QueryStopped } from "../../readers/query_runner.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { setUpReader } from "../../readers/reader.ts";

/** A candidate for a short read. */
export interface ShortRead {
  readonly request: QueryRequest;
  /** Whether it may turn out to be a write: `/db/request`. */
  readonly isUnified: boolean;
}

export interface ShortReaderOptions {
  /** Whether a read that needs the disk counts as long. It always does in a named database. */
  readonly isCachedOnly?: boolean;
  readonly live: Pick<LiveState, "library" | "path">;
  readonly gate: ReadGate;
  readonly clock: Clock;
}

/** The results of `dust_cache_miss`. */
const CACHE_MISS = { none: 0, unsupported: 2 } as const;

interface Opened {
  readonly session: SqlSession;
  readonly runner: QueryRunner;
}

const THREAD_JSON = new JsonWriter();

/** One for each connection. */
export class ShortReader {
  readonly connection: Connection;
  readonly #database: number;
  readonly #gate: ReadGate;
  readonly #options: ShortReaderOptions;
  readonly #clock: Clock;
  #session: SqlSession | undefined;
  #opened: Opened | undefined;
  /** Short reads are disabled until this time, because the schema takes too long to load. */
  #disabledUntilMs = -Infinity;
  /** SQL that was too slow, with an expiry time, since the delay may have had another cause. */
  readonly #long = new Map<string, number>();
  /** Deadline of the current work. */
  #untilMs = 0;
  /** Remaining progress polls that ignore the deadline. */
  #freePolls = 0;
  /**
   * Whether SQLite was interrupted. That does not always produce an error: PRAGMA table_list
   * reports zero columns instead.
   */
  #wasInterrupted = false;

  constructor(connection: Connection, database: number, options: ShortReaderOptions) {
    this.connection = connection;
    this.#database = database;
    this.#gate = new ReadGate(options.gate.memory, database);
    this.#options = options;
    this.#clock = options.clock;
    if (this.#takeCacheMiss() === CACHE_MISS.unsupported) this.#disabledUntilMs = Infinity;
  }

  /**
   * Whether the database's file system cannot tell which pages are cached, which disables short
   * reads.
   */
  get isUnsupported(): boolean {
    return this.#disabledUntilMs === Infinity;
  }

  /**
   * Runs reads in one read transaction. The transaction begins after all of the reads have
   * arrived, so it includes every write that was acknowledged before they arrived.
   * @throws {FatalError}
   */
  runAll(reads: readonly ShortRead[]): readonly ShortReadOutcome[] {
    const startMs = this.#clock.monotonicMs();
    if (startMs < this.#disabledUntilMs || this.#gate.isClosed) return [];
    this.#untilMs = startMs + SHORT_READ_SCHEMA_MS_MAX;
    this.#freePolls = SHORT_READ_SCHEMA_EXEMPT_CHECKS;
    try {
      const { runner } = this.#opened ??= this.#setUp();
      return runner.shareSnapshot(() => {
        const endMs = this.#clock.monotonicMs() + turnMsOf(reads.length);
        const outcomes = reads.map((read) => this.#tryToRun(runner, read, endMs));
        this.#untilMs = Infinity;
        return outcomes;
      });
    } catch (error) {
      // Leave any other SQLite error to the reader threads, which also report damage.
      const isLeft = error instanceof QueryStopped || error instanceof SqliteError ||
        this.#isDamage(error);
      if (!isLeft) throw error;
      const miss = this.#takeCacheMiss();
      const pauseMs = miss === CACHE_MISS.none ? LONG_READS_CACHED_MS : UNCACHED_READS_MS;
      this.#disabledUntilMs = miss === CACHE_MISS.unsupported ? Infinity : startMs + pauseMs;
      return [];
    }
  }

  #isDamage(error: unknown): boolean {
    return damageIn(error) !== undefined ||
      this.#database !== DEFAULT_DATABASE && error instanceof SqliteError;
  }

  /** @throws {SqliteError} also if the deadline passes. */
  #setUp(): Opened {
    const { clock } = this.#options;
    const shouldContinue = (): boolean => {
      const isInTime = this.#freePolls-- > 0 || clock.monotonicMs() < this.#untilMs;
      if (!isInTime) this.#wasInterrupted = true;
      return isInTime;
    };
    const session = this.#session ??= setUpReader(this.connection, {
      database: this.#database,
      shouldContinue,
    });
    const passToPool = (): never => {
      // Lift the deadline, so that ending the read transaction is not interrupted.
      this.#untilMs = Infinity;
      throw new QueryStopped("passed to a reader thread");
    };
    const runner = new QueryRunner(session, THREAD_JSON, {
      onChunk: passToPool,
      sentCount: 0,
      stopMessage: passToPool,
      onInternalInterrupted: passToPool,
      onNext: () => {
        if (!shouldContinue()) passToPool();
      },
      onMemoryLimit: passToPool,
      mayPassOn: true,
      memoryBytes: SHORT_READ_MEMORY_BYTES,
      nowMs: () => clock.monotonicMs(),
    });
    return { session, runner };
  }

  #tryToRun(runner: QueryRunner, read: ShortRead, endMs: number): ShortReadOutcome {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= endMs) return undefined;
    try {
      return this.#run(runner, read, nowMs);
    } catch (error) {
      if (this.#isDamage(error)) return undefined;
      return error instanceof OperatingError ? error : requestFailure(readFailure(error));
    }
  }

  #run(
    runner: QueryRunner,
    { request, isUnified }: ShortRead,
    nowMs: number,
  ): QueryOutcome | undefined {
    const { body, transaction, format, timeoutMs } = request;
    const parsed = parseRequest(body);
    const { statements } = parsed;
    if (this.#isLong(statements, nowMs)) return undefined;
    this.#untilMs = nowMs + SHORT_READ_MS_MAX;
    this.#freePolls = SHORT_READ_EXEMPT_CHECKS;
    this.#wasInterrupted = false;
    let isWrite = false;
    let isUncached = false;
    try {
      isWrite = isUnified && !runner.isRead(parsed);
      THREAD_JSON.clear();
      if (!isWrite) runner.run(parsed, { format, isTransaction: transaction });
    } catch (error) {
      // A virtual table may report a page that it could not read as corruption.
      isUncached = this.#takeCacheMiss() !== CACHE_MISS.none;
      if (!(error instanceof QueryStopped) && !isUncached) throw error;
      this.#wasInterrupted = true;
    }
    isUncached ||= this.#takeCacheMiss() !== CACHE_MISS.none;
    if (isUncached || this.#wasInterrupted) {
      this.#remember(statements, nowMs + (isUncached ? UNCACHED_READS_MS : LONG_READS_CACHED_MS));
      return undefined;
    }
    if (isWrite) {
      const payload = encodeExecuteBody({ body: parsed, transaction, rows: true, timeoutMs });
      return { kind: "write", payload: payload ?? new Uint8Array(0) };
    }
    // Index 0 means that the file was locked. A reader thread can wait for the lock.
    if (runner.stateIndex === 0) return undefined;
    runner.countRun(body, isUnified);
    const answer = {
      kind: "answer",
      results: THREAD_JSON.text(),
      index: logIndex(runner.stateIndex),
    } as const;
    return runner.firstError === undefined ? answer : { ...answer, error: runner.firstError };
  }

  #takeCacheMiss(): number {
    const { isCachedOnly = false, live: { library } } = this.#options;
    if (!isCachedOnly) return CACHE_MISS.none;
    return library.symbols.dust_cache_miss?.() ?? CACHE_MISS.unsupported;
  }

  #isLong(statements: readonly Statement[], nowMs: number): boolean {
    return this.#long.size > 0 &&
      statements.some(({ sql }) => (this.#long.get(sql) ?? -Infinity) > nowMs);
  }

  #remember(statements: readonly Statement[], untilMs: number): void {
    if (this.#long.size >= LONG_READS_CACHED_MAX) this.#long.clear();
    for (const { sql } of statements) {
      this.#long.set(sql, untilMs);
      // If it was compiled after the deadline, the cached statement may give a wrong result.
      this.#opened?.session.cache.forget(sql);
    }
  }
}

/** For how long new reads may be started in an event loop turn that has `count` of them. */
function turnMsOf(count: number): number {
  return Math.min(Math.max(SHORT_READ_MS_MAX, count * SHORT_READS_MS_EACH), SHORT_READS_MS_MAX);
}
