/**
 * A client's write in the batch's open transaction: whether it runs at all (rules X1, X2, A4), and what surrounds its
 * statements (rule Q6).
 *
 * What an earlier try has found out about it is kept here: the batch starts over, and then the statement is known to fail.
 * Not here: the statements (entry_runner.ts), transactions and what ends them (batch_runner.ts).
 */
import { FatalError, isCode, messageOf } from "../../base/errors.ts";
import type { CommandReader } from "../../command/command_reader.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import type { EntryResult } from "../../node/ports.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { ChangeKeeper } from "../system_tables/cdc_store.ts";
import type { EntryRunner } from "./entry_runner.ts";
import { Interruption, type KnownFailure, WHOLE_ENTRY } from "./interruption.ts";
import { errorResult } from "../results/result_encoder.ts";
import type { RetryLedger } from "../system_tables/dedup_store.ts";
import type { OwnStatement } from "../sql/sql_session.ts";
import { codeOf } from "../sql/statement_error.ts";
import { isOutOfMemory } from "./statement_runner.ts";
import type { RunMode } from "../runaway/step_budget.ts";
import type { WriterContext } from "./writer_context.ts";

/** The log's word on an entry that used up its steps. */
export interface Verdict {
  readonly index: number;
  readonly verdict: "run" | "void";
  readonly reason: string;
}

/** What a write asks of the writer. */
export interface WriteHost {
  /** Sets time and seed for an entry; both are known from its command. */
  beginEntry(entry: { readonly nowMs: number; readonly seed: readonly [number, number] }): void;
  /** Forgets what is cached of the schema (rule Q5). Within a transaction. */
  reloadSchema(): void;
}

/** An entry with a client's command. */
export interface WriteEntry {
  readonly index: number;
  /** Undefined when nobody here waits for the answer. */
  readonly format: ResultFormat | undefined;
  readonly mode: RunMode;
}

const NO_FAILURES: readonly KnownFailure[] = [];
/** The end of SQLite's calendar, year 9999. */
export const UNIX_MS_MAX = 253_402_300_799_999;

/** See the file's header. One per writer; its reader stands at the head of the command. */
export class ClientWrite {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #retries: RetryLedger;
  readonly #changes: ChangeKeeper;
  readonly #host: WriteHost;
  readonly #reader: CommandReader;
  readonly #resetChanges: OwnStatement;
  #verdict: Verdict | undefined;
  /** Learned about the entry at `#knownIndex` by earlier tries. */
  #failures: KnownFailure[] = [];
  #knownIndex = 0;

  constructor(options: {
    readonly context: WriterContext;
    readonly entries: EntryRunner;
    readonly retries: RetryLedger;
    readonly changes: ChangeKeeper;
    readonly host: WriteHost;
    readonly reader: CommandReader;
  }) {
    this.#context = options.context;
    this.#entries = options.entries;
    this.#retries = options.retries;
    this.#changes = options.changes;
    this.#host = options.host;
    this.#reader = options.reader;
    const { session } = options.context;
    this.#resetChanges = session.own("DELETE FROM sqlite_dust_state WHERE 0");
  }

  /** From now on the entry is run without limits, or not at all. */
  setVerdict(verdict: Verdict): void {
    this.#verdict = verdict;
  }

  /** The log's word on an entry, if there is one. */
  verdictOn(index: number): Verdict | undefined {
    return this.#verdict?.index === index ? this.#verdict : undefined;
  }

  /** The next try of the entry knows of this. */
  learn(index: number, failure: KnownFailure): void {
    if (this.#knownIndex !== index) this.#failures = [];
    this.#knownIndex = index;
    this.#failures.push(failure);
  }

  #learned(index: number): readonly KnownFailure[] {
    return this.#knownIndex === index ? this.#failures : NO_FAILURES;
  }

  /**
   * Runs a client's command, unless it has a name and was run before (rules X1, X2).
   * @throws {Interruption} when the batch has to start over.
   */
  run(entry: WriteEntry): EntryResult {
    const reader = this.#reader;
    const context = this.#context;
    const { digest, record } = context;
    const { index } = entry;
    this.begin();
    digest.open(record.resultChain, index);
    const isNamed = this.#retries.isNamed(reader);
    context.isNamed = isNamed || reader.replay !== undefined;
    const known = isNamed ? this.#retries.find(reader) : undefined;
    if (known !== undefined) {
      digest.notRun(JSON.stringify(known));
      record.resultChain = digest.close();
      return known;
    }
    const answer = this.#complete(entry);
    record.resultChain = digest.close();
    if (isNamed) this.#retries.remember(reader, { index, answer });
    return answer;
  }

  /**
   * Runs a command and what belongs to none of its statements: full-text indexes write their rows when a savepoint
   * begins or ends. Where they cannot, it is the entry that fails, on every replica, and not the node.
   */
  #complete(entry: WriteEntry): EntryResult {
    const { index } = entry;
    try {
      const answer = this.#execute(entry);
      this.#close(index);
      return answer;
    } catch (error) {
      const isResult = error instanceof SqliteError && error.class === "result";
      if (!isResult || this.#wholeFailure(index) !== undefined) throw error;
      const { message } = error;
      const code = codeOf(error);
      const failure = { statement: WHOLE_ENTRY, message, code, lastInsertRowid: 0, changes: 0 };
      throw new Interruption({ kind: "rolled_back", failure });
    }
  }

  /** Why nothing of an entry can stay, as an earlier try has found. */
  #wholeFailure(index: number): string | undefined {
    return this.#learned(index).find(({ statement }) => statement === WHOLE_ENTRY)?.message;
  }

  /** Runs a command, unless the log or an earlier try says that it never happened. */
  #execute(entry: WriteEntry): EntryResult {
    const context = this.#context;
    const { digest } = context;
    const { index, mode } = entry;
    const verdict = this.verdictOn(index);
    const reason = verdict?.verdict === "void" ? verdict.reason : this.#wholeFailure(index);
    if (reason !== undefined) {
      digest.voided(reason);
      // Nobody knows which of its statements it was: the answer is one error.
      return `[${errorResult(reason, this.formatOf(entry.format) ?? 0, { isQuery: false })}]`;
    }
    context.budget.open({
      index,
      mode: verdict === undefined ? mode : "unlimited",
      softLimitSteps: context.record.softLimitSteps,
      timeoutMs: this.#reader.timeoutMs,
    });
    const bulky = { kind: mode === "trial" ? "full" : "exhausted" } as const;
    try {
      this.#changes.begin();
      const answer = this.#statements(entry);
      this.#changes.end(index);
      if (context.budget.isBulky) throw new Interruption(bulky);
      return answer;
    } catch (error) {
      // SQLite says so of bounds of its own as well. Where it is this node that has no memory, the verdict is to run it.
      const isOversized = context.budget.isOversized ||
        (verdict === undefined && isOutOfMemory(error));
      if (isOversized) throw new Interruption({ kind: "oversized" });
      // Where the disk is full, too: whoever has room for it waits for the same verdict.
      throw context.budget.isBulky ? new Interruption(bulky) : error;
    } finally {
      context.budget.leave();
    }
  }

  #statements({ index, format }: WriteEntry): EntryResult {
    const options = { format: this.formatOf(format), failures: this.#learned(index) };
    try {
      return this.#entries.run(this.#reader, options);
    } catch (error) {
      throw isCode(error, "bad_request") ? undecodable(index, error) : error;
    }
  }

  /** A named command is answered everywhere alike, since the answer is kept: without how long it took. */
  formatOf(wanted: ResultFormat | undefined): ResultFormat | undefined {
    const reader = this.#reader;
    return this.#retries.isNamed(reader) ? reader.retryFormat & ~FORMAT.timings : wanted;
  }

  /** Nothing of the entries before may show in this one (rule Q6). */
  begin(): void {
    const context = this.#context;
    const reader = this.#reader;
    const { record } = context;
    context.hasWritten = false;
    context.resultBytes = 0;
    context.session.connection.setLastInsertRowid(0);
    this.#resetChanges.run();
    context.setAnalysisLimit(0);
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
    if (isChanged || context.hasWritten || session.schemaTouched) {
      context.record.lastWriteIndex = index;
      // FTS keeps new rows in memory until a savepoint or the commit. Here, or in some later entry of
      // the batch, whose counters it would change: then the batch's boundaries would show (rule A1).
      context.savepoints.open("flush");
      context.savepoints.release("flush");
    }
    context.undeferKeys();
    if (session.schemaTouched) {
      session.schemaTouched = false;
      this.#host.reloadSchema();
    }
  }
}

/** This build cannot read the entry, and must not guess. */
export function undecodable(index: number, cause: unknown): FatalError {
  const reason = messageOf(cause);
  return new FatalError(65, `Cannot apply entry ${index}: ${reason}`, { cause });
}
