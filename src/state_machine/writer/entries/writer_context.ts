/**
 * State shared by the parts of the writer while they apply entries. One per writer, used on one
 * thread. Invariant: `record` is what the state row will contain when the open transaction commits.
 */
import { APPLY_VERSION_FIRST } from "../../../command/command_format.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import type { StatementRun } from "../../../base/telemetry/statement_costs.ts";
import { statementCosts } from "../../../base/telemetry/statement_counters.ts";
import { type ApplyRules, applyRulesOf } from "../../shared/determinism/apply_rules.ts";
import type { RandomSource } from "../../shared/determinism/random_source.ts";
import { ResultDigest } from "./result_digest.ts";
import type { ChangeRecorder } from "./change_recorder.ts";
import { JsonWriter } from "../../results/json_writer.ts";
import type { WriteMonitor } from "./write_monitor.ts";
import { ConnectionSettings } from "../../sql/connection_settings.ts";
import { shapeOfStatement, type SqlSession } from "../../sql/sql_session.ts";
import { ReshapedTables } from "../../system_tables/reshaped_tables.ts";
import type { StateRecord } from "../../system_tables/state_record.ts";
import type { Savepoints } from "./savepoints.ts";
import { WrittenTableSet } from "../../channels/written_tables.ts";
import { Rowids } from "./rowids.ts";
import type { SerialOrder } from "./serial_order.ts";
import type { WriterNotice } from "../../channels/writer_notice.ts";

/**
 * All writers of the thread share this buffer, because each result is complete before the next
 * statement runs.
 */
const THREAD_JSON = new JsonWriter();

export class WriterContext {
  readonly session: SqlSession;
  readonly settings: ConnectionSettings;
  readonly random: RandomSource;
  readonly rowids: Rowids;
  readonly order: SerialOrder;
  readonly savepoints: Savepoints;
  readonly monitor: WriteMonitor;
  readonly digest = new ResultDigest();
  readonly json = THREAD_JSON;
  readonly written = new WrittenTableSet();
  readonly reshaped: ReshapedTables;
  readonly recorder: ChangeRecorder | undefined;
  /** A monotonic clock in milliseconds, for `timings` and statement costs only. */
  readonly nowMs: () => number;
  readonly notify: (notice: WriterNotice) => void;
  record: StateRecord;
  /** The rules of the current entry's apply version (F3). */
  rules: ApplyRules = applyRulesOf(APPLY_VERSION_FIRST);
  /**
   * Whether the current entry changed anything that its count of changed rows does not show. Must
   * not depend on whether an error occurred at compile time or at run time, which depends on the
   * statement cache.
   */
  hasWritten = false;
  /** Whether the current entry's `last_insert_rowid()` began as `record.lastInsertId`, and not as 0. */
  sharesRowid = false;
  /** The connection's count of changed rows when the entry began, for entry isolation (Q6). */
  totalChangesBefore = 0;
  /** Total size of the values in the rows that the current entry has returned. */
  resultBytes = 0;
  /** Whether some node may have dropped the current entry's results. No node then stores them. */
  isDroppable = false;
  /**
   * Whether the current entry's result becomes part of the replicated database. If so, it must not
   * depend on the connection's history.
   */
  isDeduplicated = false;
  /**
   * Whether foreign keys were deferred. That must end with the current transaction or entry (entry
   * isolation, Q6).
   */
  hasDeferredKeys = false;

  /** Whether an interactive transaction is running statements, which run again as its entry. */
  isTentative = false;
  #runs: { -readonly [Key in keyof StatementRun]-?: StatementRun[Key] } | undefined;

  constructor(options: {
    readonly session: SqlSession;
    readonly random: RandomSource;
    readonly order: SerialOrder;
    readonly savepoints: Savepoints;
    readonly monitor: WriteMonitor;
    readonly nowMs: () => number;
    readonly notify: WriterContext["notify"];
    readonly record: StateRecord;
    readonly recorder: ChangeRecorder | undefined;
  }) {
    this.session = options.session;
    this.settings = new ConnectionSettings(options.session);
    this.rowids = new Rowids(options.session.connection);
    this.order = options.order;
    this.random = options.random;
    this.savepoints = options.savepoints;
    this.monitor = options.monitor;
    this.nowMs = options.nowMs;
    this.notify = options.notify;
    this.record = options.record;
    this.reshaped = new ReshapedTables(options.session);
    this.recorder = options.recorder;
  }

  /** Repeated runs are summed until `publishCosts`, because atomic operations cost as much as a small INSERT. */
  addCost(statement: Statement, run: { readonly startedMs: number; readonly rows: number }): void {
    const shape = shapeOfStatement(statement, this.session.info(statement));
    if (shape !== this.#runs?.shape) this.publishCosts();
    const runs = this.#runs ??= { shape, calls: 0, durationMs: 0, worstMs: 0, rows: 0 };
    const durationMs = this.nowMs() - run.startedMs;
    runs.calls += 1;
    runs.durationMs += durationMs;
    runs.worstMs = Math.max(runs.worstMs, durationMs);
    runs.rows += run.rows;
  }

  publishCosts(): void {
    const { database } = this.session;
    if (this.#runs !== undefined) statementCosts(database).add(this.#runs, database);
    this.#runs = undefined;
  }

  /** Keeps the connection's `last_insert_rowid()` for later results. */
  rememberRowid(): void {
    const rowid = this.session.connection.lastInsertRowid;
    if (rowid !== 0 || this.sharesRowid || this.settings.rowid.hasValue) {
      this.record.lastInsertId = rowid;
    }
  }

  /** Changes the replicated setting and applies it to the connection. */
  setForeignKeys(options: { readonly isOn: boolean }): void {
    this.record.foreignKeys = options.isOn;
    this.hasWritten = true;
    this.settings.applyForeignKeys(this.record);
  }

  /** Defers foreign keys until the current transaction or entry ends. */
  deferKeys(): void {
    this.hasDeferredKeys = true;
    const { session } = this;
    session.trusted(() => session.connection.exec("PRAGMA defer_foreign_keys=ON"));
  }

  /** Stops deferring foreign keys, as SQLite does at the end of a transaction. */
  undeferKeys(): void {
    if (!this.hasDeferredKeys) return;
    this.hasDeferredKeys = false;
    const { session } = this;
    session.trusted(() => session.connection.exec("PRAGMA defer_foreign_keys=OFF"));
  }
}
