/**
 * A file's read-write connection, and everything that makes it deterministic: a clock that is fixed
 * during an entry, randomness seeded from the entry, the authorizer's allow-list, and fixed limits.
 *
 * It is independent of threads and messages, so tests can use it directly. Other modules decide
 * where the file is and when it is copied. All file access goes through SQLite (SQLite owns its
 * files, S1).
 */
import { assert } from "../../base/errors/assert.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { encodeMemberTable } from "../../command/member_table.ts";
import type { Decision } from "../../node/ports/apply.ts";
import type { WrittenTables } from "../../node/ports/named_databases.ts";
import type { PageCounts } from "../../node/ports/queries.ts";
import type { StepOutcome, TransactionStep } from "../../node/ports/step.ts";
import { freeBytesOf } from "../../base/os/files/deno_disk_space.ts";
import { parentPath } from "../../base/os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { ClockVfs } from "../../sqlite/hooks/clock_vfs.ts";
import { FootprintRecorder } from "../../sqlite/hooks/footprint.ts";
import { SharedClock } from "../../sqlite/hooks/shared_clock.ts";
import type { Library } from "../../sqlite/library.ts";
import { hasPageCounts, resizeCache } from "../../sqlite/page_cache.ts";
import { supportsChecksums } from "../../sqlite/page_checksums.ts";
import { setLimits, setLookaside, setSwitches } from "../../sqlite/settings.ts";
import { setAutomaticCheckpoint } from "../../sqlite/wal.ts";
import {
  installDeterministicMath,
  installWriterFunctions,
} from "../shared/determinism/deterministic_functions.ts";
import { RandomSource } from "../shared/determinism/random_source.ts";
import { SQL_LIMITS } from "../shared/determinism/replicated_limits.ts";
import {
  BUSY_PAUSE_MS,
  BUSY_TIMEOUT_MS,
  WRITER_CACHE_KIB,
  WRITER_SLOT_BYTES,
  WRITER_SLOTS,
} from "../shared/limits.ts";
import type { Recording } from "../catalog/catalog.ts";
import { ChangeRecorder } from "./entries/change_recorder.ts";
import { type Supervisor, UNSUPERVISED } from "../channels/supervisor.ts";
import type { WriterHeartbeat } from "../channels/watchdog.ts";
import { WriteMonitor } from "./entries/write_monitor.ts";
import { installLocalFunctions } from "./entries/local_functions.ts";
import { SqlSession } from "../sql/sql_session.ts";
import { CdcStore } from "../system_tables/cdc_store.ts";
import { DedupStore } from "../system_tables/dedup_store.ts";
import { readState, type StateRecord, StateWriter } from "../system_tables/state_record.ts";
import {
  type BatchHost,
  type BatchOutcome,
  BatchRunner,
  type SharedState,
  type UntilDurable,
} from "./entries/batch_runner.ts";
import { EntryRunner } from "./entries/entry_runner.ts";
import { Savepoints } from "./entries/savepoints.ts";
import { StatementRunner } from "./entries/statement_runner.ts";
import { Vacuum } from "./entries/vacuum.ts";
import { BASE_CACHE_BYTES } from "../shared/connections/cache_size.ts";
import { type TemporaryFolder, TemporaryStorage } from "./entries/temporary_storage.ts";
import type { ApplyBatch } from "../shared/apply_batch.ts";
import { OpenTransaction } from "./open_transaction.ts";
import { SerialOrder } from "./entries/serial_order.ts";
import { WriterContext } from "./entries/writer_context.ts";
import type { WriterNotice } from "../channels/writer_notice.ts";
import type { Synchronous } from "../channels/writer_messages.ts";

export interface FileWriterOptions {
  readonly library: Library;
  /** The live file, which must exist and contain the system tables. */
  readonly path: string;
  /** The id of a named database. */
  readonly database?: number;
  readonly synchronous: Synchronous;
  /** For sorts and journals that exceed the cache. Without it they stay in memory (Q14). */
  readonly temporaryFolder?: TemporaryFolder;
  /** A monotonic clock in milliseconds. */
  readonly nowMs: () => number;
  /** Blocks the thread. */
  readonly sleepMs: (durationMs: number) => void;
  /** Delivers the decisions on long writes (A4). Without one, they all run to their end. */
  readonly supervisor?: Supervisor | undefined;
  /** @see UntilDurable. Without it, every entry counts as durable. */
  readonly untilDurable?: UntilDurable | undefined;
  /** Receives heartbeats for the crash-loop breaker (A4b). Undefined if there is no watchdog. */
  readonly watch?: WriterHeartbeat | undefined;
  /** Entries that crashed or hung earlier processes. None is applied before its decision. */
  readonly poisonIndexes?: readonly number[] | undefined;
  /** Set if `path` is the staged file of this name, so that its entry can be applied (S6). */
  readonly loadedFile?: string;
  /** @see BatchHost.reportsDamage */
  readonly reportsDamage?: boolean;
  /** @see BatchHost.reportsFailures */
  readonly reportsFailures?: boolean;
  /** Set in the replay of a history, if it needs the changed rows. */
  readonly recording?: Recording | undefined;
  readonly onNotice?: (notice: WriterNotice) => void;
  /** Overrides `ENTRY_MEMORY_BYTES`, for tests. */
  readonly entryMemoryBytes?: number;
  /** Free space for the database and its WAL. Defaults to that of the file system. */
  readonly freeBytes?: () => number;
  /** If false, it needs less memory, and more time to compile a large statement. */
  readonly hasLookaside?: boolean;
  /** Overrides the size of the statement cache, on which no result may depend. */
  readonly statementsCachedMax?: number;
}

const CLOCK = new SharedClock();

export class FileWriter implements Disposable {
  readonly connection: Connection;
  readonly clusterId: Uint8Array;
  readonly database: number;
  readonly #clock: ClockVfs;
  readonly #random = new RandomSource();
  readonly #session: SqlSession;
  readonly #context: WriterContext;
  readonly #dedup: DedupStore;
  readonly #changes: CdcStore;
  readonly #batches: BatchRunner;
  readonly #transaction: OpenTransaction;
  readonly #sleepMs: (durationMs: number) => void;
  #timeMs = 0;
  #synchronous: Synchronous;

  /**
   * Opens the live file.
   * @throws {FatalError} if it has no valid state row.
   * @throws {SqliteError} if it cannot be opened.
   */
  constructor(options: FileWriterOptions) {
    this.#sleepMs = options.sleepMs;
    this.#synchronous = options.synchronous;
    const { library, path } = options;
    using clock = CLOCK.hold(library);
    using opening = new DisposableStack();
    this.#clock = clock.vfs;
    this.connection = opening.use(
      CLOCK.keepFor(
        Connection.open(library, { path, mode: "readwrite", vfs: clock.vfs.name, noFollow: true }),
      ),
    );
    this.#takeClock();
    configureWriter(this.connection, options);
    const { record, identity } = readState(this.connection);
    this.clusterId = identity.clusterId;
    // Extensions rarely mark their functions and tables as innocuous, which triggers would require.
    const trustedSchema = record.extensions !== NO_EXTENSIONS;
    setSwitches(this.connection, { trustedSchema });
    installDeterministicMath(this.connection);
    installWriterFunctions(this.connection, this.#random);
    const { supervisor = UNSUPERVISED, poisonIndexes = [] } = options;
    const freeBytes = options.freeBytes ?? (() => freeBytesOf(parentPath(options.path)));
    this.#session = new SqlSession(this.connection, {
      isWriter: true,
      database: options.database,
      statementsCachedMax: options.statementsCachedMax,
    });
    this.database = this.#session.database;
    installLocalFunctions(this.#session);
    const temporary = new TemporaryStorage(this.#session, options.temporaryFolder);
    this.#context = new WriterContext({
      session: this.#session,
      random: this.#random,
      order: new SerialOrder(new FootprintRecorder(options.library), this.#clock),
      savepoints: new Savepoints(this.#session),
      monitor: new WriteMonitor(this.connection, { ...options, supervisor, freeBytes, temporary }),
      nowMs: options.nowMs,
      notify: (notice) => options.onNotice?.(notice),
      record,
      recorder: options.recording && new ChangeRecorder(this.#session, options.recording),
    });
    const statements = new StatementRunner(this.#context);
    const entries = new EntryRunner(this.#context, statements);
    this.#dedup = new DedupStore(this.#context);
    this.#changes = new CdcStore(this.#context);
    this.#batches = new BatchRunner({
      context: this.#context,
      entries,
      dedup: this.#dedup,
      changes: this.#changes,
      host: this.#host(options),
      vacuum: new Vacuum(this.#session, { freeBytes, temporary }),
      temporary,
      stateWriter: new StateWriter(this.#session),
      configuration: identity.configuration,
      members: encodeMemberTable(identity.members),
      untilDurable: options.untilDurable,
      poisonIndexes,
    });
    this.#transaction = new OpenTransaction(this.#context, entries, this.#batches);
    opening.move();
  }

  /** The committed Raft configuration. A new array whenever it changes. */
  get configuration(): Uint8Array {
    return this.#batches.configuration;
  }

  /** The member table, encoded, as committed. A new array whenever it changes. */
  get members(): Uint8Array {
    return this.#batches.members;
  }

  /** The committed state row. */
  get record(): StateRecord {
    return this.#batches.committed;
  }

  /** Call before the first entry that follows one of another database. */
  follow(shared: SharedState): void {
    const { monitor } = this.#context;
    this.#batches.shared = shared;
    if (monitor.sharesThread) return;
    monitor.sharesThread = true;
    if (this.isInTransaction) monitor.endStep();
  }

  /** What counts toward a quota. With change events or request ids, a DELETE would free nothing. */
  quotaBytes(): number {
    const { total, free, bytesEach } = this.pageCounts();
    return Math.max(
      0,
      (total - free) * bytesEach - this.#changes.sizeBytes - this.#dedup.recentIdBytes,
    );
  }

  /** What the first catalog takes from the default database. */
  sharedState(): Required<Pick<SharedState, "sessions" | "retention">> {
    return { sessions: this.#dedup.sessions(), retention: this.#changes.sharedRetention() };
  }

  /** @see BatchRunner.apply */
  apply(batch: ApplyBatch, earlier: BatchOutcome["answers"] = [], to = batch.count): BatchOutcome {
    this.#transaction.rollback();
    this.#takeClock();
    return this.#batches.apply(batch, earlier, to);
  }

  /** Whether the entry has been a long write (A4) here. */
  isLong(index: number): boolean {
    return this.#batches.isLong(index);
  }

  /** The tables that may have been written since the last call. */
  takeWritten(): WrittenTables {
    return this.#context.written.take();
  }

  /** Keeps the entry from running before its decision (A4b). */
  markPoison(index: number): void {
    this.#batches.markPoison(index);
  }

  /** @see BatchRunner.retry */
  retry(index: number): void {
    this.#batches.retry(index);
  }

  /** @see OpenTransaction.run */
  runStep(step: TransactionStep, stepMsMax = Infinity): StepOutcome {
    this.#context.monitor.stepMsMax = stepMsMax;
    this.#takeClock();
    return this.#transaction.run(step);
  }

  /** Rolls back the interactive transaction `id`, or by default whichever is open. */
  rollback(id?: number): void {
    this.#transaction.rollback(id);
  }

  /** Whether an interactive transaction is open, which rules out checkpoints. */
  get isInTransaction(): boolean {
    return this.#transaction.isOpen;
  }

  /** @see BatchRunner.setDecision */
  setDecision(decision: Decision): void {
    this.#batches.setDecision(decision);
  }

  /**
   * Makes all commits durable, regardless of checkpoints and readers: a commit with
   * `synchronous=FULL` syncs all earlier WAL frames (durable applied index, D3).
   * @returns the durable index, or undefined if the disk is full.
   */
  sync(): number | undefined {
    this.#transaction.rollback();
    this.#setSynchronous("full");
    try {
      return this.#batches.touch() ? this.record.appliedIndex : undefined;
    } finally {
      this.#setSynchronous(this.#synchronous);
    }
  }

  /** Includes the changes of an open interactive transaction. */
  pageCounts(): PageCounts {
    const read = (pragma: string): number =>
      Number(this.trusted(() => this.connection.query(`PRAGMA main.${pragma}`))[0]?.[0]);
    return {
      total: read("page_count"),
      free: read("freelist_count"),
      bytesEach: read("page_size"),
    };
  }

  /** @returns the size in use. */
  resizeCache(sizeBytes: number): number {
    if (!hasPageCounts(this.connection.library)) return BASE_CACHE_BYTES;
    resizeCache(this.connection, sizeBytes);
    return sizeBytes;
  }

  /** Runs `work` with the authorizer bypassed. */
  trusted<Result>(work: () => Result): Result {
    return this.#session.trusted(work);
  }

  /** Closes the connection. Idempotent. */
  [Symbol.dispose](): void {
    this.#transaction.rollback();
    this.connection.close();
  }

  /** Another writer of the thread may have run since this one's last statement. */
  #takeClock(): void {
    this.#clock.reportTo(this.connection);
    this.#clock.setTimeMs(this.#timeMs);
  }

  #setSynchronous(mode: Synchronous): void {
    this.#session.trusted(() => this.connection.exec(`PRAGMA synchronous=${mode}`));
  }

  #host(options: FileWriterOptions): BatchHost {
    const { loadedFile, reportsDamage = false, reportsFailures = false } = options;
    return {
      loadedFile,
      reportsDamage,
      reportsFailures,
      beginEntry: ({ nowMs, seed }) => {
        this.#clock.setTimeMs(nowMs);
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
  { synchronous, hasLookaside = true }: Pick<FileWriterOptions, "synchronous" | "hasLookaside">,
): void {
  setLookaside(connection, {
    slotBytes: WRITER_SLOT_BYTES,
    slotCount: hasLookaside ? WRITER_SLOTS : 0,
  });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  const [[mode] = []] = connection.query("PRAGMA journal_mode=WAL");
  assert(mode === "wal", "FileWriter: the file is not in WAL mode");
  connection.exec(`PRAGMA synchronous=${synchronous}; PRAGMA cache_size=-${WRITER_CACHE_KIB}`);
  setAutomaticCheckpoint(connection, 0);
  if (!supportsChecksums(connection.library)) {
    // Writing the header turns off the checksums (S7), which this library would leave stale.
    connection.exec(`PRAGMA user_version=${connection.query("PRAGMA user_version")[0]?.[0]}`);
  }
  setLimits(connection, SQL_LIMITS);
  setSwitches(connection, {
    defensive: true,
    noCheckpointOnClose: true,
    // A query plan must not depend on the values that were bound when it was compiled.
    queryPlannerStability: true,
    doubleQuotedStringsInDml: true,
    doubleQuotedStringsInDdl: true,
    loadExtension: false,
    fts3Tokenizer: false,
  });
}
