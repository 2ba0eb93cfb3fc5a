/**
 * Applies each batch in one SQLite transaction, together with the state row (one commit per entry,
 * A2).
 *
 * If an entry rolls back the transaction (A4c), the batch restarts from its last commit: the
 * entries before the offender run again and commit, the offender runs alone, and then the rest
 * follow. Batch boundaries therefore never affect the state (batch independence, A1), and such a
 * batch costs twice the work instead of quadratic work.
 *
 * A long write (A4) has a batch of its own, so that no other entry's result waits for its decision
 * and nothing makes it run again. The batch returns early, before or after it.
 *
 * If SQLite raises an unexpected error in a write that runs alone, the batch stops before that write,
 * which is then poison (A4b).
 *
 * An entry that uses temporary objects is the last of its transaction. They are dropped after it
 * (entry isolation, Q6), which is possible only outside one.
 *
 * client_write.ts runs a client's write; file_writer.ts owns the connection and its files.
 */
import { assert, unreachable } from "../../../base/errors/assert.ts";
import { ELAPSED_MS_MAX, KIND, UNIX_MS_MAX } from "../../../command/command_format.ts";
import { applyVersionAt, assertLevelIsKnown } from "../../../command/feature_level.ts";
import { decodeText } from "../../../command/command_decoder.ts";
import { CommandReader } from "../../../command/command_reader.ts";
import {
  DROPPED,
  RESULTS_DROPPED_MESSAGE,
  ResultsBudget,
} from "../../../command/results_budget.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { writeResultBytesMax } from "../../../base/os/deno_memory.ts";
import type { Blocked, Decision, EntryResult, Shortage } from "../../../node/ports/apply.ts";
import { widenJournal } from "../../../sqlite/page_cache.ts";
import { ENTRY_WRITE_BYTES } from "../../shared/determinism/replicated_limits.ts";
import {
  badPageIn,
  DamagedFile,
  openChecked,
  staleFileText,
} from "../../shared/files/file_damage.ts";
import { possibleBugIn } from "../../shared/files/thread_errors.ts";
import type { SharedRetention } from "../../system_tables/cdc_retention.ts";
import type { ApplyBatch } from "../../shared/apply_batch.ts";
import type { CdcStore } from "../../system_tables/cdc_store.ts";
import { ClientWrite, type WriteHost } from "./client_write.ts";
import type { EntryRunner } from "./entry_runner.ts";
import type { InterruptionCause } from "./interruption.ts";
import type { InternalStatement } from "../../sql/sql_session.ts";
import type { DedupStore, OpenSession } from "../../system_tables/dedup_store.ts";
import type { Position, StateRecord, StateWriter } from "../../system_tables/state_record.ts";
import { causeOf } from "./statement_runner.ts";
import type { TemporaryStorage } from "./temporary_storage.ts";
import type { Vacuum } from "./vacuum.ts";
import type { WriterContext } from "./writer_context.ts";

/** If fewer entries were applied than the batch has, the others must be sent again. */
export interface BatchOutcome {
  /** One per applied entry; undefined where no client waits. */
  readonly answers: readonly (EntryResult | undefined)[];
  readonly blocked: Blocked | undefined;
  /** @see ApplyOutcome.awaitedFile */
  readonly awaitedFile?: string | undefined;
  readonly awaitedDatabase?: number | undefined;
  readonly isDiskFull: boolean;
  /** Set if the next entry needs a damaged page of the default database. */
  readonly damage?: string | undefined;
}

/** What a database adopts from the catalog (D9) when a transaction begins. */
export interface SharedState {
  readonly position: Position;
  /**
   * `sessions` and `retention` are absent for the default database, which applies the entries that
   * change them.
   */
  readonly sessions?: readonly OpenSession[];
  readonly retention?: SharedRetention | undefined;
}

/** The services that the batch runner needs from the writer. */
export interface BatchHost extends WriteHost {
  /** Sleeps briefly before a lock is retried. */
  pause(): void;
  /** Whether a damaged page only ends the batch. Otherwise it is thrown. */
  readonly reportsDamage: boolean;
  /** The same for an unexpected error of SQLite in a client's write. */
  readonly reportsFailures: boolean;
}

/**
 * Blocks until the entries up to `index` are durable in the log (D1).
 * @param result the result of the entry at `index`, if only its commit remains.
 */
export type UntilDurable = (index: number, result: EntryResult | undefined) => void;

/**
 * With more dirty bytes than this, the transaction commits before the next entry. Otherwise they
 * would count toward that entry and make it a long write (A4).
 */
const DIRTY_BYTES_MAX = ENTRY_WRITE_BYTES / 4;

const RESULTS_TOO_LARGE: EntryResult = { error: RESULTS_DROPPED_MESSAGE, code: "conflict" };

const EXTENSIONS_FIXED: EntryResult = {
  error: "Cannot change the extensions of a cluster that has had named databases",
  code: "conflict",
};

/** One per writer. */
export class BatchRunner {
  shared: SharedState | undefined;
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #dedup: DedupStore;
  readonly #changes: CdcStore;
  readonly #host: BatchHost;
  readonly #untilDurable: UntilDurable | undefined;
  readonly #vacuum: Vacuum;
  readonly #temporary: TemporaryStorage;
  readonly #stateWriter: StateWriter;
  readonly #begin: InternalStatement;
  readonly #commit: InternalStatement;
  readonly #rollback: InternalStatement;
  readonly #noOperation: InternalStatement;
  readonly #storedIndex: InternalStatement;
  readonly #reader = new CommandReader();
  readonly #write: ClientWrite;
  /** Entries that have failed, or have crashed or hung a process. None runs before its decision. */
  readonly #poison: Set<number>;
  /** The record as it was last committed. */
  #committed: StateRecord;
  #configuration: Uint8Array;
  #members: Uint8Array;
  /** The configuration and member table that the open transaction has written, if any. */
  #nextConfiguration: Uint8Array | undefined;
  #nextMembers: Uint8Array | undefined;
  #mustReload = false;
  /** False if the last transaction has failed to begin, for which no write is to blame. */
  #hasStarted = false;

  constructor(options: {
    readonly context: WriterContext;
    readonly entries: EntryRunner;
    readonly dedup: DedupStore;
    readonly changes: CdcStore;
    readonly host: BatchHost;
    readonly vacuum: Vacuum;
    readonly temporary: TemporaryStorage;
    readonly stateWriter: StateWriter;
    readonly configuration: Uint8Array;
    readonly members: Uint8Array;
    readonly poisonIndexes: readonly number[];
    readonly untilDurable: UntilDurable | undefined;
  }) {
    this.#untilDurable = options.untilDurable;
    this.#poison = new Set(options.poisonIndexes);
    this.#context = options.context;
    this.#entries = options.entries;
    this.#dedup = options.dedup;
    this.#changes = options.changes;
    this.#host = options.host;
    this.#vacuum = options.vacuum;
    this.#temporary = options.temporary;
    this.#stateWriter = options.stateWriter;
    this.#committed = { ...options.context.record };
    this.#configuration = options.configuration;
    this.#members = options.members;
    const { session } = options.context;
    this.#begin = session.own("BEGIN IMMEDIATE");
    this.#commit = session.own("COMMIT");
    this.#rollback = session.own("ROLLBACK");
    this.#noOperation = session.own("SELECT 1 WHERE 0");
    this.#storedIndex = session.ownLazily("SELECT max(applied_index) FROM sqlite_dust_state");
    this.#write = new ClientWrite({ ...options, reader: this.#reader });
  }

  /** The committed state row. */
  get committed(): StateRecord {
    return this.#committed;
  }

  /** The committed Raft configuration. */
  get configuration(): Uint8Array {
    return this.#configuration;
  }

  /** The member table, as committed. A new array whenever it changes. */
  get members(): Uint8Array {
    return this.#members;
  }

  /** Records a decision: the entry will run without limits, or not at all. */
  setDecision(decision: Decision): void {
    this.#write.setDecision(decision);
  }

  markPoison(index: number): void {
    this.#poison.add(index);
  }

  /** Lets a poison entry run once more. It then needs a decision, like a long write. */
  retry(index: number): void {
    this.#poison.delete(index);
    this.#write.markLong(index);
  }

  isLong(index: number): boolean {
    return this.#write.isLong(index);
  }

  /**
   * Applies the entries of a batch before `to`, or a prefix.
   * @param earlier the answers of its first entries, which are applied already.
   * @throws {FatalError} when the node must stop.
   */
  apply(batch: ApplyBatch, earlier: BatchOutcome["answers"], to: number): BatchOutcome {
    const answers = [...earlier];
    let committed = earlier.length;
    const poisonAt = this.#firstPoison(batch, committed, to);
    let end = poisonAt;
    /** The next transaction runs the entries before this position. */
    let target = end;
    const outcome = (stop: Partial<BatchOutcome> = {}): BatchOutcome => ({
      answers: answers.slice(0, committed),
      blocked: undefined,
      isDiskFull: false,
      ...stop,
    });
    while (committed < end) {
      if (committed > 0 && this.#write.isLong(batch.index(0))) return outcome();
      const { at, cause } = this.#transaction(batch, { from: committed, to: target, answers });
      this.#dropTemporaryObjects();
      if (cause === undefined) {
        this.#reader.close();
        committed = at;
        target = end;
        continue;
      }
      const index = batch.index(at);
      if (cause.kind === "full") {
        const isAbortable = this.#write.isLong(index) && this.#context.monitor.isAbortable;
        return outcome(isAbortable ? this.#blocked(batch, at, "disk") : { isDiskFull: true });
      }
      if (cause.kind === "busy") {
        this.#host.pause();
        continue;
      }
      // Only the first entry of a batch may be long, so this entry must be sent again.
      if (at > 0 && (cause.kind === "long" || cause.kind === "oversized")) end = at;
      // Commit the preceding entries first, so that this entry runs alone.
      if (at > committed) {
        target = at;
        continue;
      }
      switch (cause.kind) {
        case "long":
        case "stopped":
          return outcome();
        case "oversized":
          if (at > 0) return outcome();
          if (this.#context.monitor.wasRoomy) return outcome(this.#blocked(batch, at, "memory"));
          this.#write.markLong(index);
          break;
        case "outside": {
          if (this.#write.decisionOn(index) === undefined && this.#vacuum.needsDecision()) {
            const shortage = this.#vacuum.shortage(this.#context.monitor.longMemoryBytes());
            return outcome(this.#blocked(batch, at, shortage));
          }
          const stop = this.#runVacuum(batch, at, answers);
          if (stop?.kind === "damaged") return outcome({ damage: stop.damage });
          if (stop?.kind === "failed") return outcome(failed(index, stop.failure));
          if (stop !== undefined) return outcome({ isDiskFull: stop.kind === "full" });
          committed = at + 1;
          break;
        }
        case "damaged":
          return outcome({ damage: cause.damage });
        case "failed":
          return outcome(failed(index, cause.failure));
        case "load":
          return outcome({ awaitedFile: cause.name });
        case "rolled_back":
          this.#write.learn(index, cause.failure);
          target = at + 1;
          break;
        default:
          unreachable(cause);
      }
    }
    const isBlocked = end === poisonAt && end < to;
    return isBlocked ? outcome(this.#blocked(batch, end, undefined)) : outcome();
  }

  /** The position of the first poison entry without a decision, or else `to`. */
  #firstPoison(batch: ApplyBatch, from: number, to: number): number {
    let end = to;
    for (const index of this.#poison) {
      const at = index - batch.index(0);
      if (at >= from && at < end && this.#write.decisionOn(index) === undefined) end = at;
    }
    return end;
  }

  /** Opens a transaction as if the command were the next entry. It must end with `rollbackUnlogged`. */
  beginUnlogged(payload: Uint8Array, nowMs: number): void {
    this.#start();
    this.#reader.open(payload);
    this.#reader.replay &&= { ...this.#reader.replay, nowMs };
    // The leader will stamp the transaction's entry with the cluster's version.
    this.#reader.applyVersion = applyVersionAt(this.#context.record.featureLevel);
    this.#reader.isZoneUtc = undefined;
    this.#write.begin();
    this.#changes.begin();
  }

  /**
   * Commits a transaction that changes nothing, to force a sync.
   * @returns false if the disk is full.
   */
  touch(): boolean {
    for (;;) {
      try {
        this.#start();
        // SQLite skips writing an unchanged row, and a commit without dirty pages syncs nothing.
        const { record } = this.#context;
        this.#stateWriter.write({ ...record, lastWriteIndex: record.lastWriteIndex + 1 });
        this.#stateWriter.write(record);
        this.#finish();
        return true;
      } catch (error) {
        const cause = causeOf(error);
        this.#undo();
        if (cause.kind === "full") return false;
        assert(cause.kind === "busy", "BatchRunner: sync commit was interrupted");
        this.#host.pause();
      }
    }
  }

  /**
   * Runs entries `[from, to)`, or only up to one that is long or uses temporary objects, and commits.
   * @returns the position after the last committed entry; or the position and the cause of an
   * interruption, in which case everything was rolled back.
   */
  #transaction(
    batch: ApplyBatch,
    run: {
      readonly from: number;
      readonly to: number;
      readonly answers: (EntryResult | undefined)[];
    },
  ): { readonly at: number; readonly cause?: InterruptionCause } {
    let { to } = run;
    let at = run.from;
    const budget = new ResultsBudget(writeResultBytesMax());
    const shown = (answer: EntryResult | undefined): EntryResult | undefined =>
      typeof answer !== "string" || (answer !== DROPPED && budget.take(answer.length))
        ? answer
        : RESULTS_TOO_LARGE;
    for (const answer of run.answers.slice(0, at)) shown(answer);
    try {
      this.#start();
      for (; at < to; at++) {
        run.answers[at] = shown(this.#entry(batch, at));
        if (at === 0 && this.#write.isLong(batch.index(0))) to = 1;
        if (this.#temporary.hasObjects) to = at + 1;
        if (to > at + 1 && this.#context.monitor.dirtyBytes > DIRTY_BYTES_MAX) to = at + 1;
      }
      this.#stateWriter.write(this.#context.record);
      this.#untilDurable?.(batch.index(at - 1), run.answers[at - 1]);
      this.#finish();
      return { at };
    } catch (error) {
      at = Math.min(at, to - 1);
      // An aborted write runs no SQL of its own.
      const isClients = batch.kind(at) === KIND.execute &&
        this.#write.decisionOn(batch.index(at))?.decision !== "abort";
      const cause = isClients && this.failureIn(error) || this.#causeOf(error);
      this.#undo();
      // Wait for the log even after a rollback: the caller may next change the file, as VACUUM
      // does.
      this.#untilDurable?.(batch.index(to - 1), undefined);
      return { at, cause };
    }
  }

  /** Call with the error of a client's SQL. @returns undefined unless a bug can explain it. */
  failureIn(error: unknown): InterruptionCause | undefined {
    const failure = this.#host.reportsFailures && this.#hasStarted && possibleBugIn(error);
    return failure ? { kind: "failed", failure } : undefined;
  }

  #causeOf(error: unknown): InterruptionCause {
    const damage = this.#host.reportsDamage ? badPageIn(error) : undefined;
    return damage === undefined ? causeOf(error) : { kind: "damaged", damage };
  }

  #start(): void {
    this.#hasStarted = false;
    this.#lock();
    if (this.shared?.sessions !== undefined) this.#checkStoredIndex();
    widenJournal(this.#context.session.connection);
    if (this.#mustReload) {
      this.#mustReload = false;
      this.#host.reloadSchema();
    }
    this.#changes.onTransaction();
    if (this.shared !== undefined) this.#adopt(this.shared);
    this.#hasStarted = true;
  }

  #lock(): void {
    try {
      this.#begin.run();
    } catch (error) {
      const { notify, session: { connection: { path } } } = this.#context;
      if (causeOf(error).kind === "busy") notify({ kind: "locked", path });
      throw error;
    }
  }

  #adopt({ position, sessions, retention }: SharedState): void {
    const { record } = this.#context;
    if (sessions !== undefined) this.#dedup.adopt(sessions);
    if (position.appliedIndex > record.appliedIndex) this.#stateWriter.adopt(record, position);
    if (retention !== undefined) this.#changes.adopt(retention, this.#committed.appliedIndex);
  }

  /**
   * Detects that another program has restored a named database's file, before the next commit hides
   * that.
   * @throws {DamagedFile}
   */
  #checkStoredIndex(): void {
    const { path } = this.#context.session.connection;
    const index = openChecked(path, () => this.#storedIndex.number());
    if (index === this.#committed.appliedIndex) return;
    throw new DamagedFile(path, staleFileText(index, this.#committed.appliedIndex));
  }

  #finish(): void {
    this.#commit.run();
    this.#context.recorder?.commit();
    this.#committed = { ...this.#context.record };
    this.#configuration = this.#nextConfiguration ?? this.#configuration;
    this.#nextConfiguration = undefined;
    this.#members = this.#nextMembers ?? this.#members;
    this.#nextMembers = undefined;
  }

  /**
   * Rolls back the transaction of `beginUnlogged`. Reloading the schema is slow, so it is skipped
   * unless the transaction touched the schema.
   */
  rollbackUnlogged(): void {
    const mustReload = this.#mustReload || this.#context.session.schemaTouched;
    this.#undo();
    this.#mustReload = mustReload;
    this.#dropTemporaryObjects();
  }

  #dropTemporaryObjects(): void {
    if (!this.#temporary.hasObjects) return;
    this.#temporary.dropObjects();
    this.#mustReload = true;
  }

  #undo(): void {
    const { session, settings } = this.#context;
    // An aborted statement can leave SQLite's interrupt flag set, and only starting another
    // statement clears it. If SQLite has rolled back by itself, the flag would otherwise fail the
    // next checkpoint.
    (session.connection.isAutocommit ? this.#noOperation : this.#rollback).run();
    this.#context.recorder?.rollback();
    this.#dedup.forget();
    this.#context.record = { ...this.#committed };
    settings.end();
    // A rollback ends the deferral of foreign keys too, but keeps the statements that were compiled
    // while they were deferred.
    this.#context.undeferKeys();
    this.#changes.follow();
    session.schemaTouched = session.createRepeated = false;
    this.#nextConfiguration = undefined;
    this.#nextMembers = undefined;
    this.#mustReload = true;
  }

  /** Runs one entry in the open transaction and advances the record, without committing. */
  #entry(batch: ApplyBatch, at: number): EntryResult | undefined {
    const { record } = this.#context;
    const index = batch.index(at);
    assert(index === record.appliedIndex + 1, "BatchRunner: entries are not in order");
    const configuration = batch.configuration(at);
    const answer = batch.isCommand(at) ? this.#command(batch, at) : undefined;
    if (configuration !== undefined) {
      this.#stateWriter.writeConfiguration(configuration);
      this.#nextConfiguration = configuration.slice();
    }
    const members = batch.members(at);
    if (members !== undefined) this.#writeMembers(members.slice());
    record.appliedIndex = index;
    record.appliedTerm = batch.term(at);
    record.entryChain = batch.chain(at, record.entryChain);
    return batch.format(at) === undefined ? undefined : answer ?? "[]";
  }

  /** Also drops the sessions of removed members, so that their in-flight writes are rejected. */
  #writeMembers(members: Uint8Array): void {
    const gone = this.#stateWriter.writeMembers(members);
    for (const nodeId of gone) this.#dedup.dropSession(nodeId);
    this.#nextMembers = members;
  }

  #command(batch: ApplyBatch, at: number): EntryResult | undefined {
    const reader = batch.open(at, this.#reader);
    const { record } = this.#context;
    const index = batch.index(at);
    record.logClockMs += Math.min(reader.elapsedMs, ELAPSED_MS_MAX);
    if (reader.kind === KIND.keepChanges) this.#changes.keep(reader.deliveredIndex);
    else if (reader.kind === KIND.retainChanges) this.#changes.retain(reader.sinceMs);
    else this.#changes.expire();
    if (reader.kind === KIND.openSession) return this.#dedup.openSession(reader, index);
    if (reader.kind === KIND.setTime) record.lastTimeMs = Math.min(reader.nowMs, UNIX_MS_MAX);
    if (reader.kind === KIND.useExtensions) {
      // Rebuilding an index can fail on the data of any database.
      if (this.shared !== undefined) return EXTENSIONS_FIXED;
      assert(at === batch.count - 1, "BatchRunner: an extensions entry must end its batch");
      record.nextExtensions = decodeText(reader);
      record.lastWriteIndex = index;
    }
    if (reader.kind === KIND.raiseLevel) {
      assertLevelIsKnown(reader.featureLevel, `Cannot apply entry ${index}`);
      record.featureLevel = Math.max(record.featureLevel, reader.featureLevel);
    }
    return reader.kind === KIND.execute
      ? this.#write.run({ index, format: batch.format(at), isFirst: at === 0 })
      : undefined;
  }

  /**
   * Runs VACUUM outside a transaction, then commits the entry's index. After a crash in between, it
   * runs again.
   * @returns why it did not run, if it must be sent again.
   */
  #runVacuum(
    batch: ApplyBatch,
    at: number,
    answers: (EntryResult | undefined)[],
  ): InterruptionCause | undefined {
    const reader = batch.open(at, this.#reader);
    reader.nextStatement();
    const sql = new TextDecoder().decode(batch.bytes.subarray(reader.sqlFrom, reader.sqlTo));
    if (this.#context.rules.isolatesQuotes) this.#context.settings.allowQuotedStrings();
    for (let hasRun = false;;) {
      try {
        const { recorder } = this.#context;
        recorder?.beforeVacuum(batch.index(at));
        const failure = this.#watchedVacuum(batch.index(at), sql);
        hasRun = true;
        if (failure === undefined) recorder?.commit();
        else recorder?.rollback();
        this.#start();
        answers[at] = this.#recordVacuum(batch, at, failure);
        this.#finish();
        this.#mustReload = true;
        return undefined;
      } catch (error) {
        // A VACUUM that has run cannot be aborted.
        const cause = !hasRun && this.failureIn(error) || this.#causeOf(error);
        this.#undo();
        if (["full", "stopped", "damaged", "failed"].includes(cause.kind)) return cause;
        assert(cause.kind === "busy", "BatchRunner: vacuum was interrupted");
        this.#host.pause();
      }
    }
  }

  /** A VACUUM that needed a decision is shown as a long write, and a stopping node interrupts it. */
  #watchedVacuum(index: number, sql: string): string | undefined {
    const { monitor, record } = this.#context;
    // The record adopts the cluster's level only in a transaction.
    const featureLevel = Math.max(record.featureLevel, this.shared?.position.featureLevel ?? 0);
    if (this.#write.decisionOn(index) === undefined) return this.#vacuum.run(sql, featureLevel);
    this.#write.watch({ index, isFirst: true });
    monitor.unwatch();
    try {
      return this.#vacuum.run(sql, featureLevel);
    } finally {
      monitor.end();
    }
  }

  /** Records a VACUUM entry as applied. `failure` is its error message, if it failed. */
  #recordVacuum(
    batch: ApplyBatch,
    at: number,
    failure: string | undefined,
  ): EntryResult | undefined {
    const reader = this.#reader;
    const { record, digest } = this.#context;
    const index = batch.index(at);
    record.logClockMs += Math.min(reader.elapsedMs, ELAPSED_MS_MAX);
    digest.open(record.resultChain, index);
    const answer = this.#entries.vacuumResult(failure, this.#write.formatOf(batch.format(at)));
    record.resultChain = digest.close();
    if (this.#dedup.isDeduplicated(reader)) {
      this.#dedup.find(reader, index);
      this.#dedup.remember(reader, { index, answer });
    }
    record.appliedIndex = index;
    record.appliedTerm = batch.term(at);
    record.lastWriteIndex = index;
    // VACUUM may renumber rows, and it moves the tables to other pages.
    this.#context.written.addSchema();
    if (failure === undefined && this.#context.rules.marksVacuum) this.#changes.recordVacuum(index);
    record.entryChain = batch.chain(at, record.entryChain);
    this.#stateWriter.write(record);
    return batch.format(at) === undefined ? undefined : answer;
  }

  #blocked(
    batch: ApplyBatch,
    at: number,
    shortage: Shortage | undefined,
  ): Pick<BatchOutcome, "blocked"> {
    return { blocked: { state: "blocked", index: logIndex(batch.index(at)), shortage } };
  }
}

function failed(index: number, failure: string): Pick<BatchOutcome, "blocked"> {
  return { blocked: { state: "blocked", index: logIndex(index), shortage: undefined, failure } };
}
