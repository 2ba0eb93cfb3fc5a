/**
 * Runs a client's write in the batch's open transaction. Decides whether it runs at all
 * (deduplication, X1 to X3; long writes, A4), and resets the connection around it (entry
 * isolation, Q6).
 *
 * Failures found by an earlier attempt are remembered here, so that after the batch restarts the
 * statement is known to fail. entry_runner.ts runs the statements; batch_runner.ts manages
 * transactions and rollbacks.
 */
import { isCode } from "../../../base/errors/errors.ts";
import { writeResultBytesMax } from "../../../base/os/deno_memory.ts";
import type { CommandReader } from "../../../command/command_reader.ts";
import { FORMAT, type ResultFormat } from "../../../command/request.ts";
import { DROPPED } from "../../../command/results_budget.ts";
import type { Decision, EntryResult } from "../../../node/ports/apply.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import type { CdcStore } from "../../system_tables/cdc_store.ts";
import { undecodable } from "../../shared/apply_batch.ts";
import type { EntryRunner } from "./entry_runner.ts";
import { Interruption, type KnownFailure, WHOLE_ENTRY } from "./interruption.ts";
import { errorResult, joinResults } from "../../results/result_encoder.ts";
import type { DedupStore } from "../../system_tables/dedup_store.ts";
import type { InternalStatement } from "../../sql/sql_session.ts";
import { codeOf } from "../../sql/statement_error.ts";
import { isOutOfMemory } from "./statement_runner.ts";
import type { RunMode } from "./write_monitor.ts";
import { applyRulesOf } from "../../shared/determinism/apply_rules.ts";
import type { WriterContext } from "./writer_context.ts";
import { UNIX_MS_MAX } from "../../../command/command_format.ts";

/** The services that a write needs from the writer. */
export interface WriteHost {
  /** Set if the writer's file is the staged file of this name (loads, S6). */
  readonly loadedFile: string | undefined;
  /** Sets the clock and the random seed from the entry's command. */
  beginEntry(entry: { readonly nowMs: number; readonly seed: readonly [number, number] }): void;
  /** Forces a schema reload (Q5). Must be called inside a transaction. */
  reloadSchema(): void;
}

/** An entry with a client's command. */
export interface WriteEntry {
  readonly index: number;
  /** Undefined when no client of this node waits for the result. */
  readonly format: ResultFormat | undefined;
  /** Whether it is the first entry of its batch. Only then may it be long. */
  readonly isFirst: boolean;
}

const NO_FAILURES: readonly KnownFailure[] = [];

/** One per writer. Its reader must be positioned at the start of the command. */
export class ClientWrite {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #dedup: DedupStore;
  readonly #changes: CdcStore;
  readonly #host: WriteHost;
  readonly #reader: CommandReader;
  readonly #resetChanges: InternalStatement;
  #decision: Decision | undefined;
  /**
   * The index of the last long write. The entry stays long, even if a later attempt does less work.
   */
  #longIndex = 0;
  /** Failures that earlier attempts found in the entry at `#knownIndex`. */
  #failures: KnownFailure[] = [];
  #knownIndex = 0;

  constructor(options: {
    readonly context: WriterContext;
    readonly entries: EntryRunner;
    readonly dedup: DedupStore;
    readonly changes: CdcStore;
    readonly host: WriteHost;
    readonly reader: CommandReader;
  }) {
    this.#context = options.context;
    this.#entries = options.entries;
    this.#dedup = options.dedup;
    this.#changes = options.changes;
    this.#host = options.host;
    this.#reader = options.reader;
    const { session } = options.context;
    this.#resetChanges = session.own("DELETE FROM sqlite_dust_state WHERE 0");
  }

  /** Records a decision: the entry will run without limits, or not at all. */
  setDecision(decision: Decision): void {
    this.#decision = decision;
  }

  decisionOn(index: number): Decision | undefined {
    return this.#decision?.index === index ? this.#decision : undefined;
  }

  isLong(index: number): boolean {
    return this.#longIndex === index;
  }

  /** Makes the entry's next attempt a long write from its start, with more memory. */
  markLong(index: number): void {
    this.#longIndex = index;
  }

  /** Starts to monitor the entry at which the reader is positioned. */
  watch({ index, isFirst }: Pick<WriteEntry, "index" | "isFirst">): void {
    const { monitor, rules, record } = this.#context;
    const { timeoutMs } = this.#reader;
    const thresholds = rules.longWrite(timeoutMs, record.softLimitSteps);
    monitor.begin({ index, mode: this.#modeOf({ index, isFirst }), thresholds, timeoutMs });
  }

  #modeOf({ index, isFirst }: Pick<WriteEntry, "index" | "isFirst">): RunMode {
    if (!isFirst) return "short";
    if (this.decisionOn(index) !== undefined) return "decided";
    return this.isLong(index) ? "roomy" : "first";
  }

  /** Records a failure for the entry's next attempt. */
  learn(index: number, failure: KnownFailure): void {
    if (this.#knownIndex !== index) this.#failures = [];
    this.#knownIndex = index;
    this.#failures.push(failure);
  }

  #knownFailures(index: number): readonly KnownFailure[] {
    return this.#knownIndex === index ? this.#failures : NO_FAILURES;
  }

  /**
   * Runs a client's command, unless it is a duplicate (deduplication, X1 to X3).
   * @throws {Interruption} when the batch must restart.
   */
  run(entry: WriteEntry): EntryResult {
    const reader = this.#reader;
    const context = this.#context;
    const { digest, record } = context;
    const { index } = entry;
    this.begin();
    context.recorder?.beginWrite(index);
    digest.open(record.resultChain, index);
    const isDeduplicated = this.#dedup.isDeduplicated(reader);
    context.isDeduplicated = isDeduplicated || reader.replay !== undefined;
    const known = isDeduplicated ? this.#dedup.find(reader, index) : undefined;
    if (known !== undefined) {
      context.settings.end();
      digest.notRun(JSON.stringify(known));
      record.resultChain = digest.close();
      return known;
    }
    const answer = reader.loadedFile === undefined
      ? this.#complete(entry)
      : this.#load(index, reader.loadedFile);
    record.resultChain = digest.close();
    const stored = context.isDroppable ? DROPPED : answer;
    if (isDeduplicated) this.#dedup.remember(reader, { index, answer: stored });
    return answer;
  }

  /**
   * Runs a command and the work that belongs to no single statement: full-text indexes flush their
   * rows when a savepoint begins or ends. If that fails, the entry fails on every replica, and the
   * node keeps running.
   */
  #complete(entry: WriteEntry): EntryResult {
    const { index } = entry;
    try {
      const answer = this.#execute(entry);
      this.#close(index);
      return answer;
    } catch (error) {
      if (!isResultError(error) || this.#wholeFailure(index) !== undefined) throw error;
      const { message } = error;
      const code = codeOf(error);
      const failure = { statement: WHOLE_ENTRY, message, code, lastInsertRowid: 0, changes: 0 };
      throw new Interruption({ kind: "rolled_back", failure });
    }
  }

  /**
   * Applies a load (S6), which runs no SQL. Either the writer's file already is the loaded file, or
   * the batch is interrupted so that the file can be replaced.
   */
  #load(index: number, name: string): EntryResult {
    const { record, digest, settings } = this.#context;
    settings.end();
    if (record.lastWriteIndex > (this.#reader.lastWriteIndexMax ?? Infinity)) {
      return { error: "Cannot load: the database was changed meanwhile", code: "conflict" };
    }
    if (name !== this.#host.loadedFile) throw new Interruption({ kind: "load", name });
    record.lastWriteIndex = index;
    digest.end();
    this.#changes.recordLoad(index);
    return "[]";
  }

  /** The error that fails the whole entry, if an earlier attempt found one. */
  #wholeFailure(index: number): string | undefined {
    return this.#knownFailures(index).find(({ statement }) => statement === WHOLE_ENTRY)?.message;
  }

  /** Runs a command, unless it was aborted or an earlier attempt failed as a whole. */
  #execute(entry: WriteEntry): EntryResult {
    const context = this.#context;
    const { digest, monitor } = context;
    const { index } = entry;
    const decision = this.decisionOn(index);
    const reason = decision?.decision === "abort" ? decision.reason : this.#wholeFailure(index);
    if (reason !== undefined) {
      digest.aborted(reason);
      // The error cannot be attributed to one statement, so the result is a single error.
      const format = this.formatOf(entry.format) ?? 0;
      return joinResults([errorResult(reason, format, { isQuery: false })], format);
    }
    this.watch(entry);
    try {
      this.#changes.begin();
      const answer =
        context.order.maybeBeginEntry(index, this.#reader, context.record.lastWriteIndex)
          ? this.#recorded(entry)
          : this.#statements(entry);
      this.#changes.end(index);
      monitor.finish();
      return answer;
    } catch (error) {
      monitor.onError();
      // SQLite also reports NOMEM for its own internal limits. If only this node is short of
      // memory, the decision will be to run the entry.
      if (decision === undefined && isOutOfMemory(error)) {
        throw new Interruption({ kind: "oversized" });
      }
      // The next attempt records such a failure without running, so it needs the decision now.
      if (failsWholeEntry(error)) monitor.finish();
      throw error;
    } finally {
      if (monitor.isLong) this.#longIndex = index;
      monitor.end();
    }
  }

  /**
   * Runs the statements, and records them in the serial order, because they may overtake a
   * concurrent transaction (F6).
   */
  #recorded(entry: WriteEntry): EntryResult {
    const context = this.#context;
    let effect: "none" | "rows" | "unknown" = "unknown";
    try {
      const answer = this.#statements(entry);
      if (typeof answer !== "string") effect = "none";
      else if (!context.hasWritten && !context.session.schemaTouched) effect = "rows";
      return answer;
    } finally {
      context.order.endEntry(entry.index, this.#reader, effect);
    }
  }

  #statements({ index, format }: WriteEntry): EntryResult {
    const options = {
      // The client of an interactive transaction has its results already.
      format: this.#reader.replay === undefined ? this.formatOf(format) : undefined,
      failures: this.#knownFailures(index),
      // Without a client, only results that can be stored are needed.
      sizeMax: format === undefined ? 0 : writeResultBytesMax(),
    };
    try {
      const { rowidRuns } = this.#reader;
      if (rowidRuns.length === 0) return this.#entries.run(this.#reader, options);
      return this.#context.rowids.follow(rowidRuns, () => this.#entries.run(this.#reader, options));
    } catch (error) {
      throw isCode(error, "bad_request") ? undecodable(index, error) : error;
    } finally {
      this.#context.publishCosts();
    }
  }

  /**
   * A deduplicated command's result is stored, so every replica encodes it in the same format,
   * without timings.
   */
  formatOf(wanted: ResultFormat | undefined): ResultFormat | undefined {
    const reader = this.#reader;
    if (!this.#dedup.isDeduplicated(reader)) return wanted;
    const unknown = applyRulesOf(reader.applyVersion).hasBothErrors ? 0 : FORMAT.bothErrors;
    return reader.dedupFormat & ~(FORMAT.timings | unknown);
  }

  /** Resets the connection so that nothing leaks from earlier entries (entry isolation, Q6). */
  begin(): void {
    const context = this.#context;
    const reader = this.#reader;
    const { record } = context;
    context.rules = applyRulesOf(reader.applyVersion);
    context.hasWritten = false;
    context.resultBytes = 0;
    context.isDroppable = false;
    context.session.useApplyVersion(reader.applyVersion);
    this.#resetChanges.run();
    // An interactive transaction must give the same results whatever was inserted before it.
    context.sharesRowid = context.rules.sharesRowid === true && reader.connection === undefined &&
      reader.replay === undefined;
    context.settings.begin(reader.connection, context.sharesRowid ? record.lastInsertId : 0);
    context.settings.applyForeignKeys(record);
    context.settings.useZone({ isUtc: context.rules.checksZone !== true || reader.isZoneUtc });
    context.totalChangesBefore = context.session.connection.totalChanges;
    if (reader.nowMs > record.lastTimeMs) {
      record.lastTimeMs = Math.min(reader.nowMs, UNIX_MS_MAX);
    }
    const { nowMs, seed } = reader.replay ?? {
      nowMs: record.lastTimeMs,
      seed: [reader.seedLow, reader.seedHigh] as const,
    };
    this.#host.beginEntry({ nowMs, seed });
  }

  #close(index: number): void {
    const context = this.#context;
    const { session } = context;
    const isChanged = session.connection.totalChanges !== context.totalChangesBefore;
    if (isChanged || context.hasWritten || session.schemaTouched || session.createRepeated) {
      context.record.lastWriteIndex = index;
      // FTS buffers new rows until a savepoint or commit. Flush them now, or they would change the
      // counters of a later entry in the batch and break batch independence (A1).
      context.savepoints.open("flush");
      context.savepoints.release("flush");
    }
    context.undeferKeys();
    context.settings.end();
    session.createRepeated = false;
    if (session.schemaTouched) {
      session.schemaTouched = false;
      context.written.addSchema();
      this.#host.reloadSchema();
    }
  }
}

function isResultError(error: unknown): error is SqliteError {
  return error instanceof SqliteError && error.class === "result";
}

function failsWholeEntry(error: unknown): boolean {
  if (!(error instanceof Interruption)) return isResultError(error);
  return error.reason.kind === "rolled_back" && error.reason.failure.statement === WHOLE_ENTRY;
}
