/**
 * Bounds the size of the WAL (durable applied index, D3). Between batches, once enough pages have
 * been written, a passive checkpoint copies what readers allow. If the WAL still exceeds its limit,
 * the read gate is closed to new reads, and the WAL is truncated once those in flight finish. Slow
 * reads are reported, so that they can be interrupted. Special cases:
 *
 * - A large checkpoint runs in the background. The WAL starts over only once all of it is copied, so
 *   heavy writes are slowed until each pass is half the last, and the writer copies the small rest.
 * - During a digest or a scan, and while read transactions are open, the limit depends on the free
 *   space. A scan can be repeated, so it gets no more than the database's size.
 * - The file would keep its largest size for ever. Under light writes, a file above its usual size
 *   is therefore truncated when no reader is in the way. `journal_size_limit` cannot do that: a write
 *   may read it, so it must be equal on all replicas.
 * - When space is low, even a small WAL is truncated, because that may free just enough.
 * - During a copy of the database, which cannot be interrupted, the gate stays open. Otherwise
 *   reads would wait for minutes.
 *
 * Nothing here provides durability, and no guarantee relies on a checkpoint's return value. If the
 * disk is too full for the database file to grow, the work is postponed and the gate is opened,
 * because reads need no space.
 */
import type { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { countPages } from "../../../sqlite/page_cache.ts";
import { counterIncrease, readCounter } from "../../../sqlite/settings.ts";
import { checkpoint, type CheckpointMode } from "../../../sqlite/wal.ts";
import {
  BUSY_TIMEOUT_MS,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
  WAL_GATE_MS_MAX,
} from "../../shared/limits.ts";
import type { ReadGate } from "../../shared/connections/read_gate.ts";
import { addToCounter } from "../../../base/telemetry/statement_counters.ts";
import type { BackgroundCheckpoint } from "./background_checkpoint.ts";

/** Retry interval for truncation while the gate is closed, and time limit between two batches. */
const POLL_MS = 2;
const TURN_MS = 20;

/**
 * The writer copies up to this many pages itself. A larger checkpoint may run in the background.
 */
const FOREGROUND_PAGES_MAX = 6144;

/** How long the writer waits for a background pass: per page that a batch wrote, and at most. */
const WAIT_MS_PER_PAGE = 0.1;
const WAIT_MS_MAX = 300;

/**
 * A background pass that runs for this long is copying pages, and so is not blocked by a reader.
 */
const COPYING_MS = 100;

/**
 * Only heavy writes gain from a large WAL, which the next start must read. Under lighter writes, it
 * is checkpointed after this time.
 */
const LARGE_WAL_MS_MAX = 5_000;

/**
 * The upper limit of the checkpoint threshold, whatever the cache size. It bounds the WAL that the
 * next start must read.
 */
const CHECKPOINT_BYTES_MAX = 128 * 1024 * 1024;
const PAGE_BYTES = 4096;

/**
 * The usual ratio of the WAL file's size to that of its pages. The excess is frame headers and the
 * last batch.
 */
const WAL_SLACK = 1 + 1 / 32;

interface Pass {
  readonly work: Pick<BackgroundCheckpoint, "isRunning" | typeof Symbol.dispose>;
  readonly pages: number;
  readonly startedMs: number;
  /**
   * Multiplies the writer's waits. It doubles while passes do not shrink, or the WAL would never be
   * reset.
   */
  readonly patience: number;
}

export interface WalCheckpointerOptions {
  /** Adapts the writer's cache to the database. @returns its size in bytes. */
  readonly fitCache: () => number;
  /** Replaces `WAL_CHECKPOINT_PAGES`. */
  readonly checkpointPagesMin?: (() => number) | undefined;
  readonly startInBackground: () => Pass["work"];
  readonly connection: Connection;
  readonly gate: ReadGate;
  /** Size of the WAL in bytes; 0 if there is none. */
  readonly walBytes: () => number;
  readonly databaseBytes: () => number;
  /** How large the WAL may grow during a digest, given the free space. */
  readonly digestWalBytesMax: () => number;
  readonly nowMs: () => number;
  readonly sleepMs: (durationMs: number) => void;
  /** Called when a checkpoint ran out of space. Should free whatever it can. */
  readonly onFull: () => void;
  /** Called when reads have blocked truncation for too long. */
  readonly onBlockedByReaders: () => void;
}

/** One per writer. Call `maintain` after each batch. */
export class WalCheckpointer {
  readonly #options: WalCheckpointerOptions;
  /** The connection's count of pages written when the last checkpoint was made. */
  #pagesBefore = 0;
  /**
   * When the gate was closed, or would have been without a copy in progress. Undefined if no
   * truncation is pending.
   */
  #closedAtMs: number | undefined;
  /** When blocking reads were last reported. */
  #reportedAtMs = 0;
  #pagesAtLastCall = 0;
  #checkpointPages = WAL_CHECKPOINT_PAGES;
  #checkpointMs = 0;
  #pass: Pass | undefined;
  #isWalLarge = false;
  /**
   * Whether the last background pass found the disk full. The writer then checkpoints itself,
   * because only its own checkpoints handle a full disk.
   */
  #wasFull = false;

  constructor(options: WalCheckpointerOptions) {
    this.#options = options;
    this.fitCache();
  }

  /** True while work is pending. Call `maintain` again soon, even if no batch arrives. */
  get isWaiting(): boolean {
    return this.#closedAtMs !== undefined || this.#pass !== undefined || this.#isWalLarge;
  }

  /**
   * Checkpoints and truncates the WAL of an earlier process. Call at startup, before any read.
   * After a failed fsync, the page cache holds frames that never reached the disk but are marked
   * clean, so another fsync would not save them.
   */
  checkpointAtStartup(): void {
    tryCheckpoint(this.#options.connection, "truncate");
  }

  /** Call outside a transaction. `isLowOnSpace` means that space is too low to accept writes. */
  maintain({ isLowOnSpace }: { readonly isLowOnSpace: boolean }): void {
    const { connection, nowMs, walBytes } = this.#options;
    // The file size is a poor measure: after a full checkpoint the WAL is reused from its start.
    const pages = readCounter(connection, "cacheWriteCount");
    const written = counterIncrease({ before: this.#pagesBefore, now: pages });
    const justWritten = counterIncrease({ before: this.#pagesAtLastCall, now: pages });
    this.#pagesAtLastCall = pages;
    const mustFreeSpace = isLowOnSpace && walBytes() > 0;
    const isCalm = nowMs() - this.#checkpointMs >= LARGE_WAL_MS_MAX &&
      (written >= WAL_CHECKPOINT_PAGES || this.#isWalLarge ||
        justWritten > 0 && this.#isEnlarged());
    const last = this.#pass;
    if (last !== undefined) {
      if (!this.#awaitPass(last, { written, justWritten })) return;
      const isBlocked = countPages(connection, "backlog") > written + FOREGROUND_PAGES_MAX;
      if (isBlocked && !this.#wasFull) return this.#onBlocked({ mustFreeSpace });
    } else {
      const isDue = written >= this.#checkpointPages || isCalm || mustFreeSpace;
      if (!isDue && this.#closedAtMs === undefined) return;
    }
    this.#checkpoint(last, { mustFreeSpace, isCalm });
  }

  /**
   * Opens the read gate while no checkpoint is possible. The next `maintain` continues the pending
   * work.
   */
  postpone(): void {
    if (this.isWaiting) this.#options.gate.open();
  }

  /** Waits for the background pass. Call before the database is closed. */
  finish(): void {
    while (this.#pass?.work.isRunning === true) this.#options.sleepMs(POLL_MS);
    const pass = this.#pass;
    this.#pass = undefined;
    if (pass === undefined) return;
    const outcome = counted(() => {
      pass.work[Symbol.dispose]();
      return true;
    });
    this.#wasFull = outcome === "full";
  }

  fitCache(): void {
    const sizeBytes = Math.min(this.#options.fitCache(), CHECKPOINT_BYTES_MAX);
    const pagesMin = this.#options.checkpointPagesMin?.() ?? WAL_CHECKPOINT_PAGES;
    this.#checkpointPages = Math.max(pagesMin, sizeBytes / PAGE_BYTES);
  }

  #isEnlarged(): boolean {
    return this.#options.walBytes() > this.#checkpointPages * PAGE_BYTES * WAL_SLACK;
  }

  /**
   * Waits briefly for the background pass, which slows heavy writes.
   * @returns whether the pass has finished.
   */
  #awaitPass(
    { work, pages, startedMs, patience }: Pass,
    { written, justWritten }: { readonly written: number; readonly justWritten: number },
  ): boolean {
    const { gate, nowMs, sleepMs } = this.#options;
    const waitMs = 2 * (written + justWritten) > pages ? justWritten * WAIT_MS_PER_PAGE : 0;
    const untilMs = nowMs() + patience * Math.min(waitMs, WAIT_MS_MAX);
    while (work.isRunning && nowMs() + POLL_MS <= untilMs) sleepMs(POLL_MS);
    if (!work.isRunning) this.finish();
    else if (this.#closedAtMs !== undefined && nowMs() - startedMs >= COPYING_MS) {
      this.#closedAtMs = undefined;
      gate.open();
    }
    return this.#pass === undefined;
  }

  #checkpoint(
    last: Pass | undefined,
    { mustFreeSpace, isCalm }: { readonly mustFreeSpace: boolean; readonly isCalm: boolean },
  ): void {
    const { connection, gate, nowMs, walBytes, startInBackground } = this.#options;
    this.#checkpointMs = nowMs();
    this.fitCache();
    const pages = countPages(connection, "backlog");
    // A small database has few distinct pages to copy, however long its WAL is.
    const isLarge = pages > FOREGROUND_PAGES_MAX && this.#checkpointPages > WAL_CHECKPOINT_PAGES;
    if (isLarge && !mustFreeSpace && !this.#wasFull) {
      this.#pagesBefore = this.#pagesAtLastCall;
      const patience = (last?.patience ?? 1) * (pages > 0.75 * (last?.pages ?? Infinity) ? 2 : 1);
      this.#pass = { work: startInBackground(), pages, startedMs: nowMs(), patience };
      return;
    }
    gate.isWalHeld = false;
    if (this.#closedAtMs !== undefined) return this.#truncate();
    let outcome = tryCheckpoint(connection, "passive");
    if (outcome === "full") {
      this.#options.onFull();
      outcome = tryCheckpoint(connection, "passive");
      if (outcome === "full") return;
    }
    gate.isWalHeld = outcome === "blocked";
    this.#wasFull = false;
    this.#pagesBefore = this.#pagesAtLastCall;
    if (isCalm && (this.#isWalLarge || this.#isEnlarged())) this.tryTruncating(0);
    this.#isWalLarge = walBytes() >= WAL_GATE_BYTES;
    if (mustFreeSpace || this.#isTooLarge()) this.#truncate();
  }

  /** Handles a background pass that a reader has kept from copying. */
  #onBlocked({ mustFreeSpace }: { readonly mustFreeSpace: boolean }): void {
    const { gate } = this.#options;
    this.#isWalLarge = gate.isWalHeld = true;
    if (gate.isCopying || !(mustFreeSpace || this.#isTooLarge())) {
      this.#closedAtMs = undefined;
      return gate.open();
    }
    this.#closeGate();
    // Slows the writes as `#truncate` does, which bounds the WAL until the readers are interrupted.
    this.#options.sleepMs(TURN_MS);
    this.#reportReaders();
  }

  #isTooLarge(): boolean {
    const { gate, walBytes, databaseBytes, digestWalBytesMax } = this.#options;
    const sizeBytes = walBytes();
    if (sizeBytes < Math.max(WAL_GATE_BYTES, 4 * this.#checkpointPages * PAGE_BYTES)) return false;
    const mayGrow = gate.isChecking || gate.hasSnapshots ||
      gate.isScanning && sizeBytes < databaseBytes();
    return !mayGrow || sizeBytes >= digestWalBytesMax();
  }

  #closeGate(): void {
    const { gate, nowMs } = this.#options;
    if (gate.isCopying) {
      this.#closedAtMs = nowMs();
      return gate.open();
    }
    this.#closedAtMs ??= nowMs();
    gate.close();
  }

  #truncate(): void {
    const { gate } = this.#options;
    this.#closeGate();
    if (!this.tryTruncating(gate.isCopying ? 0 : TURN_MS)) return this.#reportReaders();
    this.#closedAtMs = undefined;
    this.#isWalLarge = false;
    gate.open();
  }

  /** Truncates the WAL. @returns false if readers block that for `durationMs`. */
  tryTruncating(durationMs: number): boolean {
    const { connection, nowMs, sleepMs } = this.#options;
    const untilMs = nowMs() + durationMs;
    // SQLite's busy handler would block this thread for seconds while it waits for readers.
    connection.setBusyTimeoutMs(0);
    try {
      while (tryCheckpoint(connection, "truncate") === "blocked") {
        if (nowMs() >= untilMs) return false;
        sleepMs(POLL_MS);
      }
      return true;
    } finally {
      connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    }
  }

  #reportReaders(): void {
    const nowMs = this.#options.nowMs();
    if (nowMs - Math.max(this.#closedAtMs ?? nowMs, this.#reportedAtMs) < WAL_GATE_MS_MAX) return;
    this.#reportedAtMs = nowMs;
    this.#options.onBlockedByReaders();
  }
}

type Outcome = "complete" | "blocked" | "full";

/** @throws {SqliteError} except for a full disk. */
function tryCheckpoint(connection: Connection, mode: CheckpointMode): Outcome {
  const outcome = counted(() => checkpoint(connection, mode).isComplete);
  if (outcome === "complete" && mode === "truncate") addToCounter("checkpoint_wal_truncated");
  return outcome;
}

function counted(complete: () => boolean): Outcome {
  addToCounter("checkpoint_total");
  try {
    const isComplete = complete();
    addToCounter(isComplete ? "checkpoints" : "checkpoint_busy_errors");
    return isComplete ? "complete" : "blocked";
  } catch (error) {
    addToCounter("checkpoint_errors");
    if (error instanceof SqliteError && error.class === "full") return "full";
    throw error;
  }
}
