/**
 * The only read-write connection and what keeps it deterministic (architecture, section 6): the clock
 * that stands still within an entry, chance from the entry's seed, the allow-list, fixed limits.
 *
 * Knows nothing of threads or messages, so that tests run it as it is. Where its file lies and when
 * it is copied is decided elsewhere; nothing here opens files but through SQLite (rule S1).
 */
import { assert } from "../../base/assert.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { encodeMemberTable } from "../../command/member_table.ts";
import type { SpeculationOutcome } from "../../node/ports.ts";
import { freeBytesOf } from "../../os/files/deno_disk_space.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ClockVfs } from "../../sqlite/hooks/clock_vfs.ts";
import type { Library } from "../../sqlite/library.ts";
import { setLimits, setLookaside, setSwitches } from "../../sqlite/settings.ts";
import { setAutomaticCheckpoint } from "../../sqlite/wal.ts";
import type { ApplyBatch } from "./apply_batch.ts";
import { type BatchHost, type BatchOutcome, BatchRunner } from "./batch_runner.ts";
import type { Verdict } from "./client_write.ts";
import type { EntryWatch } from "../runaway/watchdog.ts";
import { ChangeKeeper } from "../system_tables/cdc_store.ts";
import { EntryRunner } from "./entry_runner.ts";
import { freezeArithmetic, freezeChance } from "../determinism/deterministic_functions.ts";
import {
  BUSY_PAUSE_MS,
  BUSY_TIMEOUT_MS,
  WRITER_CACHE_KIB,
  WRITER_SLOT_BYTES,
  WRITER_SLOTS,
} from "../limits.ts";
import { SQL_LIMITS } from "../determinism/replicated_limits.ts";
import { RandomSource } from "../determinism/random_source.ts";
import { RetryLedger } from "../system_tables/dedup_store.ts";
import { Savepoints } from "./savepoints.ts";
import { type SpeculationRequest, Speculator } from "./speculator.ts";
import { SqlSession } from "../sql/sql_session.ts";
import { readState, type StateRecord, StateWriter } from "../system_tables/state_record.ts";
import { StatementRunner } from "./statement_runner.ts";
import { StepBudget } from "../runaway/step_budget.ts";
import { type TrialOptions, type TrialOutcome, Vacuum } from "./vacuum.ts";
import { WriterContext } from "./writer_context.ts";

/** How commits reach the disk: `off` where the file need not survive a power cut. */
export type Synchronous = "off" | "normal" | "full";

/** What the writer needs to know. */
export interface WriterOptions {
  readonly library: Library;
  /** The live file, which exists and holds a state. */
  readonly path: string;
  readonly synchronous: Synchronous;
  /** Where sorts that are too large for the cache go; undefined: they stay in memory (rule Q14). */
  readonly sortFolder?: string;
  /** A monotonic clock in milliseconds. */
  readonly nowMs: () => number;
  /** Blocks the thread for so long. */
  readonly sleepMs: (durationMs: number) => void;
  /** Where to show that entries get on (rule A4b); undefined where nobody looks. */
  readonly watch?: EntryWatch | undefined;
  /** Entries that crashed or hung earlier processes: none is applied before its verdict. */
  readonly poisonIndexes?: readonly number[] | undefined;
  /** What an entry may take without a verdict, for tests; ENTRY_MEMORY_BYTES otherwise. */
  readonly entryMemoryBytes?: number;
  /** Room for the file and its `-wal`; that of the file system unless told. */
  readonly freeBytes?: () => number;
  /** How many prepared statements are kept, which no result may depend on; undefined for the usual. */
  readonly statementsCachedMax?: number;
}

/** The name of the clock's VFS must be free in the whole process. */
let clockCount = 0;

/** See the file's header. */
export class Writer implements Disposable {
  readonly connection: Connection;
  readonly clusterId: Uint8Array;
  readonly #clock: ClockVfs;
  readonly #random = new RandomSource();
  readonly #session: SqlSession;
  readonly #context: WriterContext;
  readonly #batches: BatchRunner;
  readonly #speculator: Speculator;
  readonly #sleepMs: (durationMs: number) => void;
  #timeMs = -1;
  #synchronous: Synchronous;

  /** @throws {FatalError} when the file holds no state. @throws {SqliteError} when it cannot be opened. */
  constructor(options: WriterOptions) {
    this.#sleepMs = options.sleepMs;
    this.#synchronous = options.synchronous;
    this.#clock = new ClockVfs(options.library, `dust-clock-${++clockCount}`);
    this.connection = Connection.open(options.library, {
      path: options.path,
      mode: "readwrite",
      vfs: this.#clock.name,
      noFollow: true,
    });
    this.#clock.reportTo(this.connection);
    this.#clock.setTimeMs(0);
    configureWriter(this.connection, options);
    const { record, identity } = readState(this.connection);
    this.clusterId = identity.clusterId;
    // Functions and tables of extensions rarely say that a schema may use them: no trigger could.
    const trustedSchema = record.extensions !== NO_EXTENSIONS;
    setSwitches(this.connection, { foreignKeys: record.foreignKeys, trustedSchema });
    freezeArithmetic(this.connection);
    freezeChance(this.connection, {
      random: this.#random,
      totalChanges: () => this.connection.totalChanges - this.#context.totalChangesBefore,
    });
    const freeBytes = options.freeBytes ?? (() => freeBytesOf(parentPath(options.path)));
    this.#session = new SqlSession(this.connection, {
      isWriter: true,
      statementsCachedMax: options.statementsCachedMax,
    });
    this.#context = new WriterContext({
      session: this.#session,
      savepoints: new Savepoints(this.#session),
      budget: new StepBudget(this.connection, { ...options, freeBytes }),
      nowMs: options.nowMs,
      record,
    });
    const statements = new StatementRunner(this.#context);
    const entries = new EntryRunner(this.#context, statements);
    this.#batches = new BatchRunner({
      context: this.#context,
      entries,
      retries: new RetryLedger(this.#context),
      changes: new ChangeKeeper(this.#context),
      host: this.#host(),
      vacuum: new Vacuum(this.#session, { freeBytes }),
      stateWriter: new StateWriter(this.#session),
      configuration: identity.configuration,
      members: encodeMemberTable(identity.members),
    });
    this.#speculator = new Speculator(this.#context, entries, this.#batches);
  }

  /** The engine's configuration, as committed. A new array whenever it changes. */
  get configuration(): Uint8Array {
    return this.#batches.configuration;
  }

  /** The member table, encoded, as committed. A new array whenever it changes. */
  get members(): Uint8Array {
    return this.#batches.members;
  }

  /** As committed. */
  get record(): StateRecord {
    return this.#batches.committed;
  }

  /** Applies a batch that begins behind the applied index. @throws {FatalError} */
  apply(batch: ApplyBatch): BatchOutcome {
    return this.#batches.apply(batch);
  }

  /** @see BatchRunner.try */
  try(batch: ApplyBatch, at: number, options: TrialOptions): TrialOutcome {
    return this.#batches.try(batch, at, options);
  }

  /** @see Speculator.run */
  speculate(request: SpeculationRequest): SpeculationOutcome {
    return this.#speculator.run(request);
  }

  /** @see BatchRunner.setVerdict */
  setVerdict(verdict: Verdict): void {
    this.#batches.setVerdict(verdict);
  }

  /**
   * Makes all that is committed durable, whatever checkpoints and readers do: a commit under FULL syncs
   * all earlier frames of the `-wal` (rule D3).
   * @returns the index that is durable now; undefined when the disk is full.
   */
  sync(): number | undefined {
    this.#setSynchronous("full");
    try {
      return this.#batches.touch() ? this.record.appliedIndex : undefined;
    } finally {
      this.#setSynchronous(this.#synchronous);
    }
  }

  /** Runs statements that the authorizer would refuse to a client. */
  trusted<Result>(work: () => Result): Result {
    return this.#session.trusted(work);
  }

  /** Closes the connection. Again is allowed. */
  [Symbol.dispose](): void {
    this.connection.close();
    this.#clock.unregister();
  }

  #setSynchronous(mode: Synchronous): void {
    this.#session.trusted(() => this.connection.exec(`PRAGMA synchronous=${mode}`));
  }

  #host(): BatchHost {
    return {
      beginEntry: ({ nowMs, seed }) => {
        if (nowMs !== this.#timeMs) this.#clock.setTimeMs(nowMs);
        this.#timeMs = nowMs;
        this.#random.seed(seed[0], seed[1]);
      },
      reloadSchema: () => this.#session.reloadSchema(),
      pause: () => this.#sleepMs(BUSY_PAUSE_MS),
    };
  }
}

function configureWriter(
  connection: Connection,
  { synchronous, sortFolder }: Pick<WriterOptions, "synchronous" | "sortFolder">,
): void {
  setLookaside(connection, { slotBytes: WRITER_SLOT_BYTES, slotCount: WRITER_SLOTS });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  const [[mode] = []] = connection.query("PRAGMA journal_mode=WAL");
  assert(mode === "wal", "Writer: the file is not in WAL mode");
  connection.exec(`PRAGMA synchronous=${synchronous};
    PRAGMA cache_size=-${WRITER_CACHE_KIB}; PRAGMA temp_store=MEMORY`);
  if (sortFolder !== undefined) {
    const folder = sortFolder.replaceAll("'", "''");
    connection.exec(`PRAGMA temp_store_directory='${folder}'; PRAGMA temp_store=FILE`);
  }
  setAutomaticCheckpoint(connection, 0);
  setLimits(connection, SQL_LIMITS);
  setSwitches(connection, {
    defensive: true,
    noCheckpointOnClose: true,
    // A plan must not follow the values that happened to be bound when it was made.
    queryPlannerStability: true,
    doubleQuotedStringsInDml: true,
    doubleQuotedStringsInDdl: true,
    loadExtension: false,
    fts3Tokenizer: false,
  });
}
