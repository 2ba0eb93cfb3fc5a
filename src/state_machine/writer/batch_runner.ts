/**
 * Applies batches: one batch, one SQLite transaction, with the state row in it (rules A1, A2, A4c).
 *
 * When an entry ends the transaction, the batch starts over from its last commit: entries before the
 * offender are run again and committed, the offender runs alone, then the rest. So a batch's
 * boundaries never show in the state, and a hostile batch costs twice, not the square.
 * Not here: a client's write (client_write.ts), the connection and its files (writer.ts).
 */
import { assert, unreachable } from "../../base/assert.ts";
import { ELAPSED_MS_MAX, KIND } from "../../command/command_format.ts";
import { assertLevelIsKnown } from "../../command/feature_level.ts";
import { decodeText } from "../../command/command_decoder.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { NO_RESULTS_ROOM, ResultsRoom } from "../../command/results_budget.ts";
import type { EntryResult } from "../../node/ports.ts";
import type { ApplyBatch } from "./apply_batch.ts";
import type { ChangeKeeper } from "../system_tables/cdc_store.ts";
import {
  ClientWrite,
  undecodable,
  UNIX_MS_MAX,
  type Verdict,
  type WriteHost,
} from "./client_write.ts";
import type { EntryRunner } from "./entry_runner.ts";
import type { InterruptionCause } from "./interruption.ts";
import type { OwnStatement } from "../sql/sql_session.ts";
import type { RetryLedger } from "../system_tables/dedup_store.ts";
import type { StateRecord, StateWriter } from "../system_tables/state_record.ts";
import { causeOf } from "./statement_runner.ts";
import type { RunMode } from "../runaway/step_budget.ts";
import type { TrialOptions, TrialOutcome, Vacuum } from "./vacuum.ts";
import type { WriterContext } from "./writer_context.ts";

/** An entry that has used up its steps, and waits for the log's word on it. */
export interface ParkedEntry {
  readonly index: number;
  readonly timeoutMs: number;
}

/** What came of a batch. */
export interface BatchOutcome {
  /** Aligned with the entries that were applied; undefined where nobody waits. */
  readonly answers: readonly (EntryResult | undefined)[];
  readonly parked: ParkedEntry | undefined;
  readonly isDiskFull: boolean;
}

/** What the runner asks of the writer. */
export interface BatchHost extends WriteHost {
  /** Waits a little before a lock is tried again. */
  pause(): void;
}

const UNSHOWN: EntryResult = { error: NO_RESULTS_ROOM, code: "conflict" };

/** See the file's header. One per writer. */
export class BatchRunner {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #retries: RetryLedger;
  readonly #changes: ChangeKeeper;
  readonly #host: BatchHost;
  readonly #vacuum: Vacuum;
  readonly #stateWriter: StateWriter;
  readonly #begin: OwnStatement;
  readonly #commit: OwnStatement;
  readonly #rollback: OwnStatement;
  readonly #noOperation: OwnStatement;
  readonly #reader = new CommandReader();
  readonly #write: ClientWrite;
  /** The record as it was last committed. */
  #committed: StateRecord;
  #configuration: Uint8Array;
  #members: Uint8Array;
  /** Written in the open transaction. */
  #nextConfiguration: Uint8Array | undefined;
  #nextMembers: Uint8Array | undefined;
  #mustReload = false;

  constructor(options: {
    readonly context: WriterContext;
    readonly entries: EntryRunner;
    readonly retries: RetryLedger;
    readonly changes: ChangeKeeper;
    readonly host: BatchHost;
    readonly vacuum: Vacuum;
    readonly stateWriter: StateWriter;
    readonly configuration: Uint8Array;
    readonly members: Uint8Array;
  }) {
    this.#context = options.context;
    this.#entries = options.entries;
    this.#retries = options.retries;
    this.#changes = options.changes;
    this.#host = options.host;
    this.#vacuum = options.vacuum;
    this.#stateWriter = options.stateWriter;
    this.#committed = { ...options.context.record };
    this.#configuration = options.configuration;
    this.#members = options.members;
    const { session } = options.context;
    this.#begin = session.own("BEGIN IMMEDIATE");
    this.#commit = session.own("COMMIT");
    this.#rollback = session.own("ROLLBACK");
    this.#noOperation = session.own("SELECT 1 WHERE 0");
    this.#write = new ClientWrite({ ...options, reader: this.#reader });
  }

  /** What the state row says. */
  get committed(): StateRecord {
    return this.#committed;
  }

  /** The engine's configuration, as committed. */
  get configuration(): Uint8Array {
    return this.#configuration;
  }

  /** The member table, as committed. A new array whenever it changes. */
  get members(): Uint8Array {
    return this.#members;
  }

  /** From now on the entry is run without limits, or not at all. */
  setVerdict(verdict: Verdict): void {
    this.#write.setVerdict(verdict);
  }

  /** Applies all entries of a batch, or a prefix. @throws {FatalError} when the node must stop. */
  apply(batch: ApplyBatch): BatchOutcome {
    const answers: (EntryResult | undefined)[] = new Array(batch.count);
    let committed = 0;
    /** Entries up to here are run before the next commit. */
    let target = batch.count;
    const outcome = (stop: Partial<BatchOutcome> = {}): BatchOutcome => ({
      answers: answers.slice(0, committed),
      parked: undefined,
      isDiskFull: false,
      ...stop,
    });
    while (committed < batch.count) {
      const stop = this.#transaction(batch, { from: committed, to: target, answers });
      if (stop === undefined) {
        committed = target;
        target = batch.count;
        continue;
      }
      const { at, cause } = stop;
      if (cause.kind === "full") return outcome({ isDiskFull: true });
      if (cause.kind === "busy") {
        this.#host.pause();
        continue;
      }
      // What stands before the entry is committed first, so that the entry is by itself.
      if (at > committed) {
        target = at;
        continue;
      }
      switch (cause.kind) {
        case "exhausted":
        case "oversized":
          return outcome({ parked: this.#parked(batch, at) });
        case "outside":
          if (this.#write.verdictOn(batch.index(at)) === undefined && this.#vacuum.needsVerdict()) {
            return outcome({ parked: this.#parked(batch, at) });
          }
          if (!this.#runVacuum(batch, at, answers)) return outcome({ isDiskFull: true });
          committed = at + 1;
          break;
        case "rolled_back":
          this.#write.learn(batch.index(at), cause.failure);
          target = at + 1;
          break;
        default:
          unreachable(cause);
      }
    }
    return outcome();
  }

  /** Runs the next entry up to the hard limit and rolls it back. @returns whether it came to its end. */
  try(batch: ApplyBatch, at: number, { memoryBytes }: TrialOptions): TrialOutcome {
    this.#context.budget.trialMemoryBytes = memoryBytes;
    for (;;) {
      let cause: InterruptionCause | undefined;
      try {
        this.#start();
        this.#entry(batch, at, "trial");
      } catch (error) {
        cause = causeOf(error);
      }
      this.#undo();
      if (cause === undefined) return "ended";
      switch (cause.kind) {
        case "outside":
          return this.#vacuum.judge({ memoryBytes });
        case "exhausted":
          return "endless";
        case "oversized":
          return "oversized";
        case "full":
          return this.#context.budget.wasFarPast ? "full" : "full_early";
        case "rolled_back":
          this.#write.learn(batch.index(at), cause.failure);
          break;
        case "busy":
          this.#host.pause();
          break;
        default:
          unreachable(cause);
      }
    }
  }

  /** Runs `work` at the head of a command, as if it stood behind all entries, and undoes what it does. */
  rehearse<Result>(payload: Uint8Array, work: (command: CommandReader) => Result): Result {
    try {
      this.#start();
      this.#reader.open(payload);
      this.#write.begin();
      this.#changes.begin();
      return work(this.#reader);
    } finally {
      this.#undo();
    }
  }

  /**
   * Commits a transaction that changes nothing, for the sake of its being synced.
   * @returns false when there was no room for it.
   */
  touch(): boolean {
    for (;;) {
      try {
        this.#start();
        // A row that is written as it was is not written at all, and a commit without pages syncs nothing.
        const { record } = this.#context;
        this.#stateWriter.write({ ...record, lastWriteIndex: record.lastWriteIndex + 1 });
        this.#stateWriter.write(record);
        this.#finish();
        return true;
      } catch (error) {
        const cause = causeOf(error);
        this.#undo();
        if (cause.kind === "full") return false;
        assert(cause.kind === "busy", "BatchRunner: a touch was interrupted");
        this.#host.pause();
      }
    }
  }

  /** Runs entries `[from, to)` and commits. @returns what stopped it; then nothing of it remains. */
  #transaction(
    batch: ApplyBatch,
    run: {
      readonly from: number;
      readonly to: number;
      readonly answers: (EntryResult | undefined)[];
    },
  ): { readonly at: number; readonly cause: InterruptionCause } | undefined {
    let at = run.from;
    const room = new ResultsRoom();
    const shown = (answer: EntryResult | undefined): EntryResult | undefined =>
      typeof answer !== "string" || room.take(answer.length) ? answer : UNSHOWN;
    for (const answer of run.answers.slice(0, at)) shown(answer);
    try {
      this.#start();
      for (; at < run.to; at++) run.answers[at] = shown(this.#entry(batch, at, "apply"));
      this.#stateWriter.write(this.#context.record);
      this.#finish();
      return undefined;
    } catch (error) {
      const cause = causeOf(error);
      this.#undo();
      return { at: Math.min(at, run.to - 1), cause };
    }
  }

  #start(): void {
    this.#begin.run();
    if (this.#mustReload) {
      this.#mustReload = false;
      this.#host.reloadSchema();
    }
  }

  #finish(): void {
    this.#commit.run();
    this.#committed = { ...this.#context.record };
    this.#configuration = this.#nextConfiguration ?? this.#configuration;
    this.#nextConfiguration = undefined;
    this.#members = this.#nextMembers ?? this.#members;
    this.#nextMembers = undefined;
  }

  #undo(): void {
    const { session } = this.#context;
    // An aborted statement can leave SQLite's interrupt flag set, and only the start of another statement clears it. Where
    // SQLite has rolled back by itself, the flag would otherwise fail the next checkpoint.
    (session.connection.isAutocommit ? this.#noOperation : this.#rollback).run();
    this.#retries.forget();
    const { foreignKeys } = this.#context.record;
    this.#context.record = { ...this.#committed };
    if (foreignKeys !== this.#committed.foreignKeys) {
      this.#context.setForeignKeys({ isOn: this.#committed.foreignKeys });
    }
    this.#changes.follow();
    session.schemaTouched = false;
    this.#nextConfiguration = undefined;
    this.#nextMembers = undefined;
    this.#mustReload = true;
  }

  /** One entry, in the open transaction. The record moves on; nothing is committed. */
  #entry(batch: ApplyBatch, at: number, mode: RunMode): EntryResult | undefined {
    const { record } = this.#context;
    const index = batch.index(at);
    assert(index === record.appliedIndex + 1, "BatchRunner: entries are not in order");
    const configuration = batch.configuration(at);
    const answer = batch.isCommand(at) ? this.#command(batch, at, mode) : undefined;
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

  /** Whoever is gone takes its session along: what it has under way is refused from here on. */
  #writeMembers(members: Uint8Array): void {
    const gone = this.#stateWriter.writeMembers(members);
    for (const nodeId of gone) this.#retries.dropSession(nodeId);
    this.#nextMembers = members;
  }

  /** The reader at the head of an entry's command. @throws {FatalError} when this build cannot read it. */
  #open(batch: ApplyBatch, at: number): CommandReader {
    try {
      this.#reader.open(batch.bytes, { from: batch.from(at), to: batch.to(at) });
    } catch (error) {
      throw undecodable(batch.index(at), error);
    }
    return this.#reader;
  }

  #command(batch: ApplyBatch, at: number, mode: RunMode): EntryResult | undefined {
    const reader = this.#open(batch, at);
    const { record } = this.#context;
    const index = batch.index(at);
    record.logClockMs += Math.min(reader.elapsedMs, ELAPSED_MS_MAX);
    if (reader.kind === KIND.keepChanges) this.#changes.keep(reader.deliveredIndex);
    else this.#changes.expire();
    if (reader.kind === KIND.openSession) return this.#retries.openSession(reader, index);
    if (reader.kind === KIND.setTime) record.lastTimeMs = Math.min(reader.nowMs, UNIX_MS_MAX);
    if (reader.kind === KIND.useExtensions) {
      assert(at === batch.count - 1, "BatchRunner: what follows has other extensions");
      record.nextExtensions = decodeText(reader);
      record.lastWriteIndex = index;
    }
    if (reader.kind === KIND.raiseLevel) {
      assertLevelIsKnown(reader.featureLevel, `Cannot apply entry ${index}`);
      record.featureLevel = Math.max(record.featureLevel, reader.featureLevel);
    }
    return reader.kind === KIND.execute
      ? this.#write.run({ index, format: batch.format(at), mode })
      : undefined;
  }

  /**
   * The entry's statement outside, its index behind it: a crash in between vacuums twice.
   * @returns false when there is no room; then it is to be done again.
   */
  #runVacuum(batch: ApplyBatch, at: number, answers: (EntryResult | undefined)[]): boolean {
    const reader = this.#open(batch, at);
    reader.nextStatement();
    const sql = new TextDecoder().decode(batch.bytes.subarray(reader.sqlFrom, reader.sqlTo));
    for (;;) {
      try {
        const failure = this.#vacuum.run(sql);
        this.#start();
        answers[at] = this.#vacuumed(batch, at, failure);
        this.#finish();
        this.#mustReload = true;
        return true;
      } catch (error) {
        const cause = causeOf(error);
        this.#undo();
        if (cause.kind === "full") return false;
        assert(cause.kind === "busy", "BatchRunner: vacuum was interrupted");
        this.#host.pause();
      }
    }
  }

  /** Writes down that an entry was a VACUUM. `failure` is its error's text. */
  #vacuumed(
    batch: ApplyBatch,
    at: number,
    failure: string | undefined,
  ): EntryResult | undefined {
    const reader = this.#reader;
    const { record, digest } = this.#context;
    const index = batch.index(at);
    record.logClockMs += Math.min(reader.elapsedMs, ELAPSED_MS_MAX);
    digest.open(record.resultChain, index);
    const answer = this.#entries.answerVacuum(failure, this.#write.formatOf(batch.format(at)));
    record.resultChain = digest.close();
    if (this.#retries.isNamed(reader)) {
      this.#retries.find(reader);
      this.#retries.remember(reader, { index, answer });
    }
    record.appliedIndex = index;
    record.appliedTerm = batch.term(at);
    record.lastWriteIndex = index;
    record.entryChain = batch.chain(at, record.entryChain);
    this.#stateWriter.write(record);
    return batch.format(at) === undefined ? undefined : answer;
  }

  #parked(batch: ApplyBatch, at: number): ParkedEntry {
    return { index: batch.index(at), timeoutMs: this.#open(batch, at).timeoutMs };
  }
}
