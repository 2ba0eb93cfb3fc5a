/**
 * Watches the running write, on the writer thread (long writes, A4).
 *
 * Most writes end below the thresholds of apply_rules.ts and simply commit. One that passes a
 * threshold is long: it keeps running, but is reported to the main thread, and its transaction
 * stays open until the log has a decision on it. Steps, time and memory differ between replicas, so
 * nothing that is measured here ever becomes a result.
 *
 * Caches differ too, and a small one writes a page many times. A write is therefore long by an upper
 * bound of the pages that it has changed, and abortable by a lower bound.
 */
import { TRANSACTION_BUDGET } from "../../../command/limits.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { setProgressHandler } from "../../../sqlite/hooks/progress_handler.ts";
import { hasHitMemoryLimit, setMemoryLimit } from "../../../sqlite/memory_limit.ts";
import { countPages, exemptCache, hasPageCounts } from "../../../sqlite/page_cache.ts";
import { counterIncrease, readCounter } from "../../../sqlite/settings.ts";
import { type Statement, StatementStatus } from "../../../sqlite/statement.ts";
import type { LongWriteThresholds } from "../../shared/determinism/apply_rules.ts";
import {
  ENTRY_MEMORY_BYTES,
  ENTRY_MEMORY_FACTOR,
  ENTRY_STACK_BYTES,
  ENTRY_STACK_FACTOR,
  ENTRY_WRITE_BYTES,
  ENTRY_WRITE_FACTOR,
} from "../../shared/determinism/replicated_limits.ts";
import { FREE_BYTES_MIN, PROGRESS_STEPS } from "../../shared/limits.ts";
import { Interruption } from "./interruption.ts";
import type { TemporaryStorage } from "./temporary_storage.ts";
import type { Supervisor } from "../../channels/supervisor.ts";
import { NO_ENTRY, type WriterHeartbeat } from "../../channels/watchdog.ts";

const RESET = { reset: true } as const;
const PAGE_BYTES = 4096;
const ABORT_WRITE_BYTES = ENTRY_WRITE_BYTES * ENTRY_WRITE_FACTOR;

/**
 * For EXPECT_LONG_MS after a long write, more are expected. A write that is not the first of its
 * batch then counts as long after EXPECTED_LONG_MS.
 */
const EXPECT_LONG_MS = 2_000;
const EXPECTED_LONG_MS = 2;

/** How often a long write checks the space left for its temporary files. */
const SPACE_CHECK_MS = 10;

/** How long one wait for a decision lasts before the watchdog gets a heartbeat. */
const WAIT_SLICE_MS = 500;

/**
 *   first     the first entry of its batch, which may go on as a long write
 *   short     interrupted as soon as it is long: it follows other entries
 *   roomy     long from its start, with the higher memory limits
 *   decided   the log says that it runs, so it has no limits
 */
export type RunMode = "first" | "short" | "roomy" | "decided";

export interface WatchedWrite {
  readonly index: number;
  readonly mode: RunMode;
  readonly thresholds: LongWriteThresholds;
  /** The client's `db_timeout`; 0 for none. */
  readonly timeoutMs: number;
}

/** An interactive transaction has the limits of a long write, but is not reported. */
const TRANSACTION: WatchedWrite = {
  index: NO_ENTRY,
  mode: "roomy",
  thresholds: { decision: { steps: 0, ms: 0 }, abort: { steps: 0, cpuMs: 0 } },
  timeoutMs: 0,
};

/** A concurrent transaction (F6) is interrupted when it exceeds its budget. */
const CONCURRENT: WatchedWrite = {
  ...TRANSACTION,
  mode: "short",
  thresholds: { ...TRANSACTION.thresholds, decision: TRANSACTION_BUDGET },
};

/**
 * How long transactions reuse their memory and disk limits, because computing them reads several
 * files.
 */
const TRANSACTION_LIMITS_MS = 1_000;

export interface WriteMonitorOptions {
  /** A monotonic clock. */
  readonly nowMs: () => number;
  readonly supervisor: Supervisor;
  /** Receives heartbeats for the watchdog. */
  readonly watch?: WriterHeartbeat | undefined;
  /** Free space for the database and its WAL. Read only during a long write. */
  readonly freeBytes: () => number;
  readonly temporary: Pick<TemporaryStorage, "freeBytes">;
  /** For tests. */
  readonly entryMemoryBytes?: number | undefined;
}

/** What is known of a write once it is long. */
interface Long {
  readonly cpuBeforeMs: number;
  /** Free space is checked again once the write has written this many bytes. */
  uncheckedBytes: number;
  /** Temporary files must leave this much space, because they share it with the log. */
  readonly temporaryReserveBytes: number;
  spaceCheckedMs: number;
  isDecided: boolean;
  isAbortable: boolean;
}

/** One per writer. */
export class WriteMonitor {
  /**
   * Whether the thread serves other databases between a transaction's steps. SQLite's memory limit
   * is per thread, so it then applies to each step separately.
   */
  sharesThread = false;
  /** How long one step of an interactive transaction may hold up the thread. */
  stepMsMax = Infinity;
  readonly #connection: Connection;
  readonly #options: WriteMonitorOptions;
  readonly #entryMemoryBytes: number;
  /** Undefined between writes: internal statements have no limits. */
  #write: WatchedWrite | undefined;
  #long: Long | undefined;
  #wasRoomy = false;
  #transactionId = 0;
  #limits = { atMs: -Infinity, memoryBytes: 0, temporaryReserveBytes: 0 };
  #startedMs = 0;
  #longEndedMs = -Infinity;
  /** Steps of the write's finished statements. */
  #steps = 0;
  /** Steps of the running statement, as counted by the progress handler. */
  #running = 0;
  /** The connection's count of pages written when the write began. */
  #pagesBefore = 0;
  #stop: "long" | "stopped" | "full" | "oversized" | undefined;

  constructor(connection: Connection, options: WriteMonitorOptions) {
    this.#connection = connection;
    this.#options = options;
    this.#entryMemoryBytes = options.entryMemoryBytes ?? ENTRY_MEMORY_BYTES;
    setProgressHandler(connection, PROGRESS_STEPS, () => this.#onProgress());
  }

  /** Whether the current or the last write is long. */
  get isLong(): boolean {
    return this.#long !== undefined;
  }

  /** Whether the current or the last write has no decision yet, and the leader may abort it. */
  get isAbortable(): boolean {
    return this.#long !== undefined && this.#long.isAbortable && !this.#long.isDecided;
  }

  /** Whether the current or the last write had the higher memory limits from its start. */
  get wasRoomy(): boolean {
    return this.#wasRoomy;
  }

  /** The steps of the write's finished statements. */
  get steps(): number {
    return this.#steps;
  }

  /** The memory limit of a long write. */
  longMemoryBytes(): number {
    const minimum = this.#entryMemoryBytes * ENTRY_MEMORY_FACTOR;
    return Math.max(this.#options.supervisor.memoryBytes(), minimum);
  }

  begin(write: WatchedWrite): void {
    const { index, mode, timeoutMs } = write;
    this.#write = write;
    this.#long = undefined;
    this.#stop = undefined;
    this.#steps = 0;
    this.#running = 0;
    this.#startedMs = this.#options.nowMs();
    this.#pagesBefore = readCounter(this.#connection, "cacheWriteCount");
    this.#options.watch?.enter(index, timeoutMs);
    const isRoomy = this.#wasRoomy = mode === "roomy";
    const stackBytes = ENTRY_STACK_BYTES * (isRoomy ? ENTRY_STACK_FACTOR : 1);
    if (isRoomy || mode === "decided") this.#becomeLong(write, { stackBytes });
    else this.#limitMemory(this.#entryMemoryBytes, stackBytes);
  }

  /** Watches an interactive transaction until `end`. Call `endStep` when it waits for its client. */
  beginTransaction(id: number, { isConcurrent }: { readonly isConcurrent: boolean }): void {
    this.#transactionId = id;
    this.begin(isConcurrent ? CONCURRENT : TRANSACTION);
  }

  /** Call when the interactive transaction continues with another step. */
  beginStep(): void {
    this.#options.watch?.enter(NO_ENTRY, 0);
    if (!this.sharesThread) return;
    this.#startedMs = this.#options.nowMs();
    this.#limitMemory(this.#limits.memoryBytes, ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR);
  }

  endStep(): void {
    this.unwatch();
    if (!this.sharesThread) return;
    if (hasHitMemoryLimit(this.#connection.library)) this.#stop ??= "oversized";
    setMemoryLimit(this.#connection.library, Infinity);
  }

  /** Stops the watchdog for the rest of the write, which is known to end but may show no progress. */
  unwatch(): void {
    this.#options.watch?.enter(0, 0);
  }

  /** Adds the steps of a finished statement, whether it succeeded or failed. */
  count(statement: Statement): void {
    this.#steps += Math.max(this.#running, statement.status(StatementStatus.VM_STEP, RESET));
    this.#running = 0;
  }

  /** Call between statements. @throws {Interruption} if the write must not go on. */
  check(): void {
    this.#update({ readsBytes: false });
    this.throwIfStopped();
  }

  /**
   * Call after the write's last statement. For a long write, waits for the decision.
   * @throws {Interruption} unless the write may commit.
   */
  finish(): void {
    this.#update({ readsBytes: true });
    this.throwIfStopped();
    const long = this.#long;
    if (this.#write === undefined || long === undefined || long.isDecided) return;
    const { supervisor, watch } = this.#options;
    this.#report(this.#write, long, "finished");
    for (;;) {
      const signal = supervisor.signal(this.#write.index, { waitMs: WAIT_SLICE_MS });
      if (signal === "run") return void (long.isDecided = true);
      if (signal === "stop") throw new Interruption({ kind: "stopped" });
      watch?.beat();
    }
  }

  /**
   * Call when the write has thrown. What it threw may be a consequence of a limit, and a write that
   * fails after much work is long too.
   * @throws {Interruption} if the write was stopped or must be.
   */
  onError(): void {
    this.#update({ readsBytes: true });
    this.throwIfStopped();
  }

  /** Ends the write, complete or not. */
  end(): void {
    if (this.isLong && this.#write !== TRANSACTION) this.#longEndedMs = this.#options.nowMs();
    this.#write = undefined;
    this.#options.watch?.enter(0, 0);
    setMemoryLimit(this.#connection.library, Infinity);
  }

  /** The reason why the running write must stop; undefined if it may continue. */
  get interruption(): Interruption | undefined {
    if (this.#write === undefined) return undefined;
    // SQLite may carry on silently after a refused allocation, with another result.
    if (hasHitMemoryLimit(this.#connection.library)) this.#stop ??= "oversized";
    return this.#stop && new Interruption({ kind: this.#stop });
  }

  throwIfStopped(): void {
    const { interruption } = this;
    if (interruption !== undefined) throw interruption;
  }

  #onProgress(): boolean {
    if (this.#write === undefined) return true;
    this.#running += PROGRESS_STEPS;
    // If this write turns out to be long, its work so far is lost. Interrupt it early, so that it
    // begins the next batch.
    const isLongExpected = this.#startedMs - this.#longEndedMs < EXPECT_LONG_MS;
    if (isLongExpected && this.#write.mode === "short" && this.#write !== CONCURRENT) {
      if (this.#options.nowMs() - this.#startedMs >= EXPECTED_LONG_MS) this.#stop ??= "long";
    }
    this.#update({ readsBytes: true });
    return this.#stop === undefined;
  }

  #update({ readsBytes }: { readonly readsBytes: boolean }): void {
    const write = this.#write;
    if (write === undefined || this.#stop !== undefined) return;
    const { supervisor, watch, nowMs } = this.#options;
    watch?.beat();
    const { decision, abort } = write.thresholds;
    const steps = this.#steps + this.#running;
    const bytes = readsBytes ? this.#changedBytesMax() : 0;
    if (this.#long === undefined) {
      const isLong = steps > decision.steps || bytes > ENTRY_WRITE_BYTES ||
        nowMs() - this.#startedMs > decision.ms;
      if (!isLong) return;
      if (write.mode === "short") return void (this.#stop = "long");
      // Check now, because raising the limit clears the record of a refused allocation.
      if (hasHitMemoryLimit(this.#connection.library)) return void (this.#stop = "oversized");
    }
    // The stack limit counts from the caller, which may be deep inside SQLite now.
    const long = this.#long ?? this.#becomeLong(write, { stackBytes: ENTRY_STACK_BYTES });
    const signal = write === TRANSACTION
      ? supervisor.transactionSignal?.(this.#transactionId)
      : supervisor.signal(write.index, { waitMs: 0 });
    if (signal === "stop") return void (this.#stop = "stopped");
    if (write === TRANSACTION && nowMs() - this.#startedMs > this.stepMsMax) {
      return void (this.#stop = "long");
    }
    if (long.isDecided) return;
    if (signal === "run" && !hasHitMemoryLimit(this.#connection.library)) {
      long.isDecided = true;
      return setMemoryLimit(this.#connection.library, Infinity);
    }
    const isLarge = bytes > ABORT_WRITE_BYTES && this.#changedBytesMin() > ABORT_WRITE_BYTES;
    if (isLarge && bytes > long.uncheckedBytes) this.#checkSpace(long, bytes);
    if (long.isAbortable) return this.#checkTemporarySpace(long);
    long.isAbortable = steps > abort.steps || isLarge ||
      supervisor.cpuMs() - long.cpuBeforeMs > abort.cpuMs;
    if (long.isAbortable) this.#report(write, long, "running");
  }

  /**
   * A long write must leave some space for the log, or for the process if the database is in
   * memory. The bytes written are only an upper bound of the space used, because rewriting a page
   * needs no more space.
   */
  #checkSpace(long: Long, writtenBytes: number): void {
    const spareBytes = this.#options.freeBytes() - FREE_BYTES_MIN - this.dirtyBytes;
    if (spareBytes < 0) this.#stop = "full";
    long.uncheckedBytes = writtenBytes + spareBytes;
  }

  #checkTemporarySpace(long: Long): void {
    const { nowMs, temporary } = this.#options;
    if (nowMs() - long.spaceCheckedMs < SPACE_CHECK_MS) return;
    long.spaceCheckedMs = nowMs();
    if (temporary.freeBytes() < long.temporaryReserveBytes) this.#stop = "full";
  }

  /**
   * Switches to the limits of a long write. They are high enough that a write that reaches them
   * needs a decision on every replica.
   */
  #becomeLong(write: WatchedWrite, { stackBytes }: { readonly stackBytes: number }): Long {
    const { supervisor, temporary } = this.#options;
    const isDecided = write.mode === "decided";
    if (write !== TRANSACTION || this.#startedMs - this.#limits.atMs > TRANSACTION_LIMITS_MS) {
      this.#limits = {
        atMs: this.#startedMs,
        memoryBytes: this.longMemoryBytes(),
        temporaryReserveBytes: Math.min(FREE_BYTES_MIN, temporary.freeBytes() / 2),
      };
    }
    const long = this.#long = {
      cpuBeforeMs: write === TRANSACTION ? 0 : supervisor.cpuMs(),
      uncheckedBytes: ABORT_WRITE_BYTES,
      temporaryReserveBytes: this.#limits.temporaryReserveBytes,
      spaceCheckedMs: this.#startedMs,
      isDecided,
      isAbortable: write === TRANSACTION,
    };
    if (isDecided) setMemoryLimit(this.#connection.library, Infinity);
    else this.#limitMemory(this.#limits.memoryBytes, stackBytes);
    this.#report(write, long, "running");
    return long;
  }

  #report({ index, timeoutMs }: WatchedWrite, long: Long, state: "running" | "finished"): void {
    if (index === NO_ENTRY) return;
    const { supervisor, nowMs } = this.#options;
    const elapsedMs = nowMs() - this.#startedMs;
    supervisor.report({ index, timeoutMs, elapsedMs, state, isAbortable: long.isAbortable });
  }

  /** Changes of the open transaction that are only in the cache. */
  get dirtyBytes(): number {
    return countPages(this.#connection, "dirty") * PAGE_BYTES;
  }

  #changedBytesMax(): number {
    const now = readCounter(this.#connection, "cacheWriteCount");
    return counterIncrease({ before: this.#pagesBefore, now }) * PAGE_BYTES + this.dirtyBytes;
  }

  /**
   * A lower bound of the changed bytes. Valid only for a long write, which is alone in its
   * transaction.
   */
  #changedBytesMin(): number {
    const connection = this.#connection;
    if (!hasPageCounts(connection.library)) return this.#changedBytesMax();
    const pages = Math.max(countPages(connection, "dirty"), countPages(connection, "spilled"));
    return (pages + countPages(connection, "temporary")) * PAGE_BYTES;
  }

  /**
   * Exempts the page cache from the limit, because a cold cache grows during a write and a warm one
   * does not.
   */
  #limitMemory(sizeBytes: number, stackBytes: number): void {
    setMemoryLimit(this.#connection.library, sizeBytes, { stackBytes });
    exemptCache(this.#connection);
  }
}
