/**
 * How long an entry may run (rule A4), counted in steps of SQLite's virtual machine. The count is not
 * the same on every replica, so passing the soft limit is never a result: the entry is rolled back and
 * waits for the log's verdict. While the leader tries such an entry, the clock counts too, but not before
 * the entry is so far past that limit that no replica can have stayed below it. So it is with the memory that
 * SQLite takes meanwhile, and with what is written: another replica's disk may have no room for it.
 */
import { assert } from "../../base/assert.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { growthOf, readCounter } from "../../sqlite/settings.ts";
import type { Library } from "../../sqlite/library.ts";
import { fenceMemory, hasMetFence } from "../../sqlite/memory_fence.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { type Statement, StatementStatus } from "../../sqlite/statement.ts";
import type { EntryWatch } from "./watchdog.ts";
import { Interruption } from "../writer/interruption.ts";
import { FREE_BYTES_MIN, PROGRESS_STEPS } from "../limits.ts";
import {
  ENTRY_MEMORY_BYTES,
  ENTRY_MEMORY_FACTOR,
  ENTRY_STACK_BYTES,
  ENTRY_STACK_FACTOR,
  ENTRY_WRITE_BYTES,
  ENTRY_WRITE_FACTOR,
  HARD_LIMIT_FACTOR,
  STEPS_PER_TIMEOUT_MS,
  TIMEOUT_STEPS_MIN,
} from "../determinism/replicated_limits.ts";

const RESET = { reset: true } as const;
const PAGE_BYTES = 4096;
const STACK_BYTES = {
  apply: ENTRY_STACK_BYTES,
  trial: ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR,
  unlimited: Infinity,
} as const;

/** How an entry is run: as the log has it, as a trial before a verdict, or after the verdict `run`. */
export type RunMode = "apply" | "trial" | "unlimited";

/** See the file's header. One per writer. */
export class StepBudget {
  readonly #nowMs: () => number;
  #limit = Infinity;
  #deadlineMs = Infinity;
  /** Steps up to which the deadline does not count. */
  #deadlineSteps = 0;
  /** Steps of the entry's finished statements. */
  #steps = 0;
  /** Steps of the running statement that the handler has seen. */
  #running = 0;
  #isExhausted = false;

  readonly #watch: EntryWatch | undefined;
  readonly #poisonIndexes: readonly number[];
  readonly #connection: Connection;
  readonly #library: Library;
  /** The connection's count of pages written when the entry began. */
  #pagesBefore = 0;
  #writeLimitBytes = Infinity;
  readonly #freeBytes: () => number;
  readonly #entryMemoryBytes: number;
  /** What a trial may take, if that is more than a replica goes without a verdict for. */
  trialMemoryBytes = 0;

  constructor(connection: Connection, options: {
    /** A monotonic clock; only trials read it. */
    readonly nowMs: () => number;
    /** Where to show that an entry gets on. */
    readonly watch?: EntryWatch | undefined;
    /** Entries that crashed or hung earlier processes. */
    readonly poisonIndexes?: readonly number[] | undefined;
    /** Room for the file and its `-wal`; only trials ask. */
    readonly freeBytes?: (() => number) | undefined;
    /** For tests. */
    readonly entryMemoryBytes?: number | undefined;
  }) {
    this.#nowMs = options.nowMs;
    this.#watch = options.watch;
    this.#poisonIndexes = options.poisonIndexes ?? [];
    this.#freeBytes = options.freeBytes ?? (() => Infinity);
    this.#connection = connection;
    this.#library = connection.library;
    this.#entryMemoryBytes = options.entryMemoryBytes ?? ENTRY_MEMORY_BYTES;
    setProgressHandler(connection, PROGRESS_STEPS, () => this.#goOn());
  }

  /**
   * Begins an entry. `timeoutMs` 0 is none.
   * @throws {Interruption} for a poison entry: it waits for its verdict without running.
   */
  open(options: {
    readonly index: number;
    readonly mode: RunMode;
    readonly softLimitSteps: number;
    readonly timeoutMs: number;
  }): void {
    const { index, mode, softLimitSteps, timeoutMs } = options;
    if (mode === "apply" && this.#poisonIndexes.includes(index)) {
      throw new Interruption({ kind: "exhausted" });
    }
    this.#watch?.enter(index);
    fenceMemory(this.#library, this.#memoryLimitOf(mode), { stackBytes: STACK_BYTES[mode] });
    this.#pagesBefore = readCounter(this.#connection, "cacheWriteCount");
    this.#writeLimitBytes = this.#writeLimitOf(mode);
    const byTimeout = timeoutMs === 0
      ? Infinity
      : Math.max(timeoutMs * STEPS_PER_TIMEOUT_MS, TIMEOUT_STEPS_MIN);
    const withoutVerdict = Math.min(softLimitSteps, byTimeout);
    this.#limit = mode === "apply"
      ? withoutVerdict
      : mode === "trial"
      ? softLimitSteps * HARD_LIMIT_FACTOR
      : Infinity;
    this.#deadlineSteps = withoutVerdict * HARD_LIMIT_FACTOR;
    this.#deadlineMs = mode === "trial" && timeoutMs > 0 ? this.#nowMs() + timeoutMs : Infinity;
    this.#steps = 0;
    this.#running = 0;
    this.#isExhausted = false;
  }

  /** Ends the entry, or what was left of it. Statements of our own between entries have no limit. */
  leave(): void {
    this.#watch?.enter(0);
    fenceMemory(this.#library, Infinity);
    this.#limit = Infinity;
    this.#writeLimitBytes = Infinity;
    this.#deadlineMs = Infinity;
    this.#isExhausted = false;
  }

  /**
   * A trial leaves some room, since others need it, too: the log, or the process where the file is in memory. But none ends
   * for what a replica may have written without a verdict.
   */
  #writeLimitOf(mode: RunMode): number {
    if (mode === "apply") return ENTRY_WRITE_BYTES;
    if (mode === "unlimited") return Infinity;
    return Math.max(this.#freeBytes() - FREE_BYTES_MIN, ENTRY_WRITE_BYTES * ENTRY_WRITE_FACTOR);
  }

  #memoryLimitOf(mode: RunMode): number {
    if (mode === "apply") return this.#entryMemoryBytes;
    if (mode === "unlimited") return Infinity;
    return Math.max(this.trialMemoryBytes, this.#entryMemoryBytes * ENTRY_MEMORY_FACTOR);
  }

  /** Counts a statement that has ended, however it did. */
  close(statement: Statement): void {
    this.#watch?.beat();
    this.#steps += Math.max(this.#running, statement.status(StatementStatus.VM_STEP, RESET));
    this.#running = 0;
    if (this.#steps > this.#limit) this.#isExhausted = true;
  }

  /** Counts what costs time and takes SQLite no steps. @throws {Interruption} when they are used up. */
  spend(steps: number): void {
    this.#watch?.beat();
    this.#steps += steps;
    if (this.#steps > this.#limit) this.#isExhausted = true;
    if (this.isExhausted) throw new Interruption({ kind: "exhausted" });
  }

  /** Whether the entry has used up its steps or its time. */
  get isExhausted(): boolean {
    return this.#isExhausted || this.#isLate();
  }

  /**
   * Whether SQLite was refused memory since the entry began. Whatever it has made of that, an error or nothing, is
   * nobody's result.
   */
  get isOversized(): boolean {
    return hasMetFence(this.#library);
  }

  /** Whether the entry has written so much that it needs a verdict, or in a trial that there is no room for it. */
  get isBulky(): boolean {
    return this.#writtenBytes > this.#writeLimitBytes;
  }

  /** Whether the last entry was so far past a limit that no replica has run it without a verdict. */
  get wasFarPast(): boolean {
    return this.#steps + this.#running > this.#deadlineSteps ||
      this.#writtenBytes > ENTRY_WRITE_BYTES * ENTRY_WRITE_FACTOR;
  }

  get #writtenBytes(): number {
    const now = readCounter(this.#connection, "cacheWriteCount");
    return growthOf({ before: this.#pagesBefore, now }) * PAGE_BYTES;
  }

  #isLate(): boolean {
    return this.#deadlineMs !== Infinity && this.#steps + this.#running > this.#deadlineSteps &&
      this.#nowMs() >= this.#deadlineMs;
  }

  #goOn(): boolean {
    this.#watch?.beat();
    this.#running += PROGRESS_STEPS;
    assert(this.#running > 0, "StepBudget: count overflow");
    if (this.#steps + this.#running > this.#limit || this.isBulky) this.#isExhausted = true;
    return !this.isExhausted;
  }
}
