/**
 * Enforces the limits on runaway writes (A4), measured in steps of SQLite's virtual machine.
 *
 * Step counts differ between replicas, so exceeding the soft limit is never a result: the entry is
 * rolled back and waits for a run/abort decision in the log. In the leader's dry run the client's
 * timeout also applies, but only once the entry is so far past the soft limit that no replica can
 * have stayed below it. SQLite's memory use is limited in the same way, and so are the bytes
 * written, because another replica may lack the disk space.
 */
import { assert } from "../../base/assert.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { counterIncrease, readCounter } from "../../sqlite/settings.ts";
import type { Library } from "../../sqlite/library.ts";
import { hasHitMemoryLimit, setMemoryLimit } from "../../sqlite/memory_limit.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { type Statement, StatementStatus } from "../../sqlite/statement.ts";
import type { WriterHeartbeat } from "./watchdog.ts";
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
  dry_run: ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR,
  unlimited: Infinity,
} as const;

/**
 * A normal apply, a dry run before a decision, or a run without limits after the decision `run`.
 */
export type RunMode = "apply" | "dry_run" | "unlimited";

/** One per writer. */
export class StepBudget {
  readonly #nowMs: () => number;
  #limit = Infinity;
  #deadlineMs = Infinity;
  /** The deadline applies only after this many steps. */
  #deadlineSteps = 0;
  /** Steps of the entry's finished statements. */
  #steps = 0;
  /** Steps of the running statement, as counted by the progress handler. */
  #running = 0;
  #isExhausted = false;

  readonly #watch: WriterHeartbeat | undefined;
  readonly #poisonIndexes: readonly number[];
  readonly #connection: Connection;
  readonly #library: Library;
  /** The connection's count of pages written when the entry began. */
  #pagesBefore = 0;
  #writeLimitBytes = Infinity;
  readonly #freeBytes: () => number;
  readonly #entryMemoryBytes: number;
  /**
   * Memory limit for a dry run. Ignored if it is below the minimum at which an entry may be
   * aborted.
   */
  dryRunMemoryBytes = 0;

  constructor(connection: Connection, options: {
    /** A monotonic clock, read only in dry runs. */
    readonly nowMs: () => number;
    /** Receives heartbeats for the watchdog. */
    readonly watch?: WriterHeartbeat | undefined;
    /** Entries that crashed or hung earlier processes. */
    readonly poisonIndexes?: readonly number[] | undefined;
    /** Free space for the database and its WAL, read only in dry runs. */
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
    setProgressHandler(connection, PROGRESS_STEPS, () => this.#onProgress());
  }

  /**
   * Begins an entry. A `timeoutMs` of 0 means no timeout.
   * @throws {Interruption} for a poison entry, which waits for its decision without running.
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
    setMemoryLimit(this.#library, this.#memoryLimitOf(mode), { stackBytes: STACK_BYTES[mode] });
    this.#pagesBefore = readCounter(this.#connection, "cacheWriteCount");
    this.#writeLimitBytes = this.#writeLimitOf(mode);
    const byTimeout = timeoutMs === 0
      ? Infinity
      : Math.max(timeoutMs * STEPS_PER_TIMEOUT_MS, TIMEOUT_STEPS_MIN);
    const withoutDecision = Math.min(softLimitSteps, byTimeout);
    this.#limit = mode === "apply"
      ? withoutDecision
      : mode === "dry_run"
      ? softLimitSteps * HARD_LIMIT_FACTOR
      : Infinity;
    this.#deadlineSteps = withoutDecision * HARD_LIMIT_FACTOR;
    this.#deadlineMs = mode === "dry_run" && timeoutMs > 0 ? this.#nowMs() + timeoutMs : Infinity;
    this.#steps = 0;
    this.#running = 0;
    this.#isExhausted = false;
  }

  /** Ends the entry, complete or not. Internal statements between entries have no limits. */
  leave(): void {
    this.#watch?.enter(0);
    setMemoryLimit(this.#library, Infinity);
    this.#limit = Infinity;
    this.#writeLimitBytes = Infinity;
    this.#deadlineMs = Infinity;
    this.#isExhausted = false;
  }

  /**
   * A dry run leaves some space for the log, or for the process if the database is in memory. Its
   * limit is never so low that a replica could have written that much without a decision.
   */
  #writeLimitOf(mode: RunMode): number {
    if (mode === "apply") return ENTRY_WRITE_BYTES;
    if (mode === "unlimited") return Infinity;
    return Math.max(this.#freeBytes() - FREE_BYTES_MIN, ENTRY_WRITE_BYTES * ENTRY_WRITE_FACTOR);
  }

  #memoryLimitOf(mode: RunMode): number {
    if (mode === "apply") return this.#entryMemoryBytes;
    if (mode === "unlimited") return Infinity;
    return Math.max(this.dryRunMemoryBytes, this.#entryMemoryBytes * ENTRY_MEMORY_FACTOR);
  }

  /** Adds the steps of a finished statement, whether it succeeded or failed. */
  close(statement: Statement): void {
    this.#watch?.beat();
    this.#steps += Math.max(this.#running, statement.status(StatementStatus.VM_STEP, RESET));
    this.#running = 0;
    if (this.#steps > this.#limit) this.#isExhausted = true;
  }

  /**
   * Charges for work that takes time but no VM steps.
   * @throws {Interruption} when the budget is used up.
   */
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
   * Whether an allocation by SQLite has hit the memory limit since the entry began. If so, the
   * outcome must not become a result, whether or not SQLite reported an error.
   */
  get isOversized(): boolean {
    return hasHitMemoryLimit(this.#library);
  }

  /** Whether the entry has written enough to need a decision or, in a dry run, to fill the disk. */
  get isOverWriteLimit(): boolean {
    return this.#writtenBytes > this.#writeLimitBytes;
  }

  /**
   * Whether the last entry was so far past a limit that no replica can have applied it without a
   * decision.
   */
  get wasAbortable(): boolean {
    return this.#steps + this.#running > this.#deadlineSteps ||
      this.#writtenBytes > ENTRY_WRITE_BYTES * ENTRY_WRITE_FACTOR;
  }

  get #writtenBytes(): number {
    const now = readCounter(this.#connection, "cacheWriteCount");
    return counterIncrease({ before: this.#pagesBefore, now }) * PAGE_BYTES;
  }

  #isLate(): boolean {
    return this.#deadlineMs !== Infinity && this.#steps + this.#running > this.#deadlineSteps &&
      this.#nowMs() >= this.#deadlineMs;
  }

  #onProgress(): boolean {
    this.#watch?.beat();
    this.#running += PROGRESS_STEPS;
    assert(this.#running > 0, "StepBudget: count overflow");
    if (this.#steps + this.#running > this.#limit || this.isOverWriteLimit) {
      this.#isExhausted = true;
    }
    return !this.isExhausted;
  }
}
