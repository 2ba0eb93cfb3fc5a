/**
 * This node's part of the crash-loop breaker (A4b): finds the entry that crashes it.
 *
 * After a crash, the entries that were running are suspects and run one at a time. A suspect that
 * crashes `CRASHES_MAX` processes in a row alone, or hangs one, is poison: the node does not run it again,
 * and waits for the cluster's decision (node/upkeep/runaway/crash_loop_breaker.ts). An orderly exit for
 * another reason, such as SIGTERM or a failed disk, does not count as a crash.
 *
 * An entry in which SQLite raises an unexpected error is poison at once, and the process goes on.
 */
import { EXIT_BUG } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type Term } from "../../../base/names/ids.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import type { CrashRecordsPort, PoisonState } from "../../../node/ports/crash_records.ts";
import type { LogEntry } from "../../../node/ports/log.ts";
import { bootId, onProcessExit } from "../../../base/os/deno_process.ts";
import type { Logger } from "../../../base/telemetry/logger.ts";
import {
  CRASHES_MAX,
  type PoisonEntries,
  readPoisonEntries,
  writePoisonEntries,
} from "./poison_file.ts";
import {
  NO_RUN,
  type ProcessNotes,
  ProgressFile,
  type WriterProgress,
} from "../../channels/progress_file.ts";

/** How much of an entry's SQL is logged. Parameters never are. */
const LOGGED_SQL_LENGTH_MAX = 500;

export interface CrashRecordsOptions {
  readonly dataDirectory: string;
  /** The last index of the log. After a reboot, any entry up to it may have been applied. */
  readonly lastIndex: number;
  /** The entry that the operator wants aborted (`--abort-entry`); 0 for none. */
  readonly abortIndex: number;
  readonly logger: Logger;
}

/** One per state machine, on the main thread. */
export class CrashRecords implements CrashRecordsPort, Disposable {
  readonly #options: CrashRecordsOptions;
  readonly #file: ProgressFile;
  readonly #exitListener: Disposable;
  #poison: PoisonEntries;
  #notes: ProcessNotes;
  #isEntryAtFault = false;
  #failed: { readonly index: number; readonly failure: string } | undefined;
  /** The last write of the poison file. Each waits for the one before. */
  #saved: Promise<void> = Promise.resolve();
  /** The SQL of the poison entry that apply has stopped at. */
  #blocked: {
    readonly index: number;
    readonly statement: string;
    readonly database: string | undefined;
  } | undefined;

  /** Use `CrashRecords.open`. */
  constructor(
    options: CrashRecordsOptions,
    found: { file: ProgressFile; poison: PoisonEntries; notes: ProcessNotes },
  ) {
    this.#options = options;
    this.#file = found.file;
    this.#poison = found.poison;
    this.#notes = found.notes;
    this.#exitListener = onProcessExit((status) => {
      if (!this.#isEntryAtFault && status !== EXIT_BUG) this.#note({ isExcused: true });
    });
  }

  /**
   * Evaluates how the previous process exited. If this one crashes meanwhile, the next start
   * reaches the same result.
   */
  static async open(options: CrashRecordsOptions): Promise<CrashRecords> {
    const { dataDirectory, lastIndex, logger } = options;
    const file = new ProgressFile(dataDirectory, { create: true });
    const previous = readOfThisBoot(file) ?? unknownPast(lastIndex);
    const notes = nextNotes(previous);
    const { suspects, crashCount } = notes;
    if (hasCrashed(previous)) {
      const { first, last } = suspects;
      logger.warn("Previous process crashed or was killed while applying writes", { first, last });
    }
    const poison = readPoisonEntries(dataDirectory);
    if (crashCount >= CRASHES_MAX && !poison.has(suspects.first)) {
      poison.set(suspects.first, suspects.first > previous.appliedMax ? "unapplied" : "uncertain");
    }
    await writePoisonEntries(dataDirectory, poison);
    file.reset(previous.appliedMax, notes);
    return new CrashRecords(options, { file, poison, notes });
  }

  get poisonIndexes(): readonly LogIndex[] {
    return [...this.#poison.keys()].map(logIndex);
  }

  get ledTerms(): readonly number[] {
    return this.#notes.ledTerms;
  }

  isSuspect(index: LogIndex): boolean {
    const { first, last } = this.#notes.suspects;
    return index >= first && index <= last;
  }

  poisonState(index: LogIndex): PoisonState | undefined {
    return this.#poison.get(index);
  }

  failureOf(index: number): string | undefined {
    return this.#failed?.index === index ? this.#failed.failure : undefined;
  }

  isAbortForced(index: LogIndex): boolean {
    return index === this.#options.abortIndex && this.#poison.has(index);
  }

  /**
   * Whether this node's crash records allow aborting the entry. The other voters are consulted too.
   */
  mayAbort(index: LogIndex): boolean {
    return this.poisonState(index) === "unapplied" || this.isAbortForced(index);
  }

  async onLeading(term: Term): Promise<void> {
    if (this.ledTerms.includes(term)) return;
    this.#notes = { ...this.#notes, ledTerms: [...this.ledTerms, term] };
    await this.#file.writeLedTerms(this.#notes);
  }

  /** The process is about to exit because of the entries that are running. */
  onWriterFailed(): void {
    this.#isEntryAtFault = true;
  }

  /** The process is about to exit because the writer hangs in this entry. */
  onWriterHung(index: number): void {
    this.#note({ hungIndex: index });
  }

  /** Makes the entry poison. No other member learns of that before it is durable. */
  async onFailed(index: number, failure: string): Promise<void> {
    const appliedMax = this.#file.read()?.appliedMax ?? Infinity;
    const state = index > appliedMax ? "unapplied" : "uncertain";
    await this.#save((entries) => entries.set(index, state));
    this.#failed = { index, failure };
  }

  /** Apply has stopped at `entry`, which may be poison. */
  onBlocked({ index, payload }: LogEntry, database?: string): void {
    if (!this.#poison.has(index) || this.#blocked?.index === index) return;
    this.#blocked = { index, statement: sqlOf(payload), database };
    const error = this.failureOf(index);
    const what = error === undefined
      ? "A write hung or repeatedly crashed this node"
      : "SQLite failed in a write";
    const text = `${what}; waiting for the cluster's decision`;
    this.#options.logger.error(text, { ...this.#blocked, error });
  }

  /**
   * Resets the crash count once the suspects are applied. A replay may be killed at the same slow
   * entry again, and that must not count as a second crash in a row.
   */
  onApplied(index: number): void {
    const { crashCount, suspects } = this.#notes;
    if (crashCount > 0 && index >= suspects.last) this.#note({ crashCount: 0 });
  }

  onAborted(index: number): void {
    if (this.#blocked?.index !== index) return;
    this.#options.logger.error(
      `Aborted ${this.#describe(index, "hung or crashed")}`,
      this.#blocked,
    );
  }

  onUndecided(index: LogIndex, reason: string): void {
    const text =
      `Cannot abort ${this.#describe(index, "crashes")}: it may have been acknowledged. ` +
      "Remove the cause, such as too little memory, or accept the loss of the write by " +
      `starting the nodes with --abort-entry=${index}`;
    this.#options.logger.error(text, { ...this.#blocked, index, reason });
  }

  async forget(index: LogIndex): Promise<void> {
    if (this.isSuspect(index)) this.#note({ suspects: NO_RUN, crashCount: 0 });
    await this.#save((entries) => entries.delete(index));
  }

  [Symbol.dispose](): void {
    this.#exitListener[Symbol.dispose]();
    this.#file[Symbol.dispose]();
  }

  #describe(index: number, verb: string): string {
    return this.failureOf(index) === undefined
      ? `a write that ${verb} nodes`
      : "a write in which SQLite failed";
  }

  /** Changes the poison file, and then the entries in memory. */
  #save(change: (entries: PoisonEntries) => unknown): Promise<void> {
    return this.#saved = this.#saved.then(async () => {
      const entries = new Map(this.#poison);
      change(entries);
      await writePoisonEntries(this.#options.dataDirectory, entries);
      this.#poison = entries;
    });
  }

  #note(change: Partial<ProcessNotes>): void {
    this.#notes = { ...this.#notes, ...change };
    this.#file.writeNotes(this.#notes);
  }
}

/** The last entry in which the previous process may have run out of memory, or 0. Only reads. */
export function findOutOfMemoryIndex(dataDirectory: string): number {
  using file = new ProgressFile(dataDirectory, { create: false });
  const past = readOfThisBoot(file);
  if (past === undefined || !hasCrashed(past)) return 0;
  const { suspects, crashCount } = nextNotes(past);
  return suspects.isLarge || crashCount >= CRASHES_MAX ? suspects.last : 0;
}

/** No entry above this index has been applied; undefined after a reboot. Only reads. */
export function findAppliedMax(dataDirectory: string): number | undefined {
  using file = new ProgressFile(dataDirectory, { create: false });
  return readOfThisBoot(file)?.appliedMax;
}

type Past = WriterProgress & ProcessNotes;

function readOfThisBoot(file: ProgressFile): Past | undefined {
  const past = file.read();
  return past?.bootId === bootId() ? past : undefined;
}

function unknownPast(lastIndex: number): Past {
  return {
    appliedMax: lastIndex,
    running: NO_RUN,
    bootId: bootId(),
    isExcused: false,
    hungIndex: 0,
    suspects: NO_RUN,
    crashCount: 0,
    ledTerms: [],
  };
}

function hasCrashed({ running, isExcused }: Past): boolean {
  return running.first !== 0 && !isExcused;
}

function nextNotes(past: Past): ProcessNotes {
  const { running, hungIndex, suspects, crashCount } = past;
  const notes = { ...past, isExcused: false, hungIndex: 0 };
  if (hungIndex !== 0) {
    const hung = { first: hungIndex, last: hungIndex, isLarge: false };
    return { ...notes, suspects: hung, crashCount: CRASHES_MAX };
  }
  if (!hasCrashed(past)) return notes;
  if (running.first !== running.last) return { ...notes, suspects: running, crashCount: 0 };
  const isAgain = suspects.first === running.first && suspects.last === running.last;
  return { ...notes, suspects: running, crashCount: isAgain ? crashCount + 1 : 1 };
}

function sqlOf(payload: Uint8Array): string {
  const command = decodeCommand(payload);
  const statements = command.kind === "execute" ? command.statements : [];
  const sql = statements.slice(0, LOGGED_SQL_LENGTH_MAX)
    .map((statement) => statement.sql.slice(0, LOGGED_SQL_LENGTH_MAX + 1)).join("; ");
  return sql.length > LOGGED_SQL_LENGTH_MAX ? `${sql.slice(0, LOGGED_SQL_LENGTH_MAX)}...` : sql;
}
