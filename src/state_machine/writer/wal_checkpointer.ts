/**
 * Bounds the size of the WAL (durable applied index, D3). Between batches, once enough pages have
 * been written, a passive checkpoint copies what readers allow. If the WAL still exceeds its limit,
 * the read gate is closed to new reads, and the WAL is truncated once those in flight finish. Slow
 * reads are reported, so that they can be interrupted. Special cases:
 *
 * - During a digest, which reads the whole database in one transaction, and while read
 *   transactions are open, the limit depends on the free space.
 * - When space is low, even a small WAL is truncated, because that may free just enough.
 * - During a copy of the database, which cannot be interrupted, the gate stays open. Otherwise
 *   reads would wait for minutes.
 *
 * Nothing here provides durability, and no guarantee relies on a checkpoint's return value. If the
 * disk is too full for the database file to grow, the work is postponed and the gate is opened,
 * because reads need no space.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { counterIncrease, readCounter } from "../../sqlite/settings.ts";
import { checkpoint, type CheckpointMode } from "../../sqlite/wal.ts";
import {
  BUSY_TIMEOUT_MS,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
  WAL_GATE_MS_MAX,
} from "../limits.ts";
import type { ReadGate } from "../reader/read_gate.ts";
import { addToCounter } from "../../telemetry/statement_counters.ts";

/** Retry interval for truncation while the gate is closed, and time limit between two batches. */
const POLL_MS = 2;
const TURN_MS = 20;

export interface WalCheckpointerOptions {
  readonly connection: Connection;
  readonly gate: ReadGate;
  /** Size of the WAL in bytes; 0 if there is none. */
  readonly walBytes: () => number;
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

  constructor(options: WalCheckpointerOptions) {
    this.#options = options;
  }

  /** True while a truncation is pending. Call `maintain` again soon, even if no batch arrives. */
  get isWaiting(): boolean {
    return this.#closedAtMs !== undefined;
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
  maintain(options: { readonly isLowOnSpace: boolean }): void {
    if (this.#closedAtMs !== undefined) return this.#truncate();
    const { connection, nowMs, walBytes } = this.#options;
    // The file size is a poor measure: after a full checkpoint the WAL is reused from its start.
    const pages = readCounter(connection, "cacheWriteCount");
    const mustFreeSpace = options.isLowOnSpace && walBytes() > 0;
    const written = counterIncrease({ before: this.#pagesBefore, now: pages });
    if (written < WAL_CHECKPOINT_PAGES && !mustFreeSpace) return;
    if (tryCheckpoint(connection, "passive") === "full") {
      this.#options.onFull();
      if (tryCheckpoint(connection, "passive") === "full") return;
    }
    this.#pagesBefore = pages;
    if (!mustFreeSpace && !this.#isTooLarge()) return;
    this.#closedAtMs = nowMs();
    this.#truncate();
  }

  /** Lets reads go on while no checkpoint is possible. The next `maintain` continues. */
  postpone(): void {
    if (this.isWaiting) this.#options.gate.open();
  }

  #isTooLarge(): boolean {
    const { gate, walBytes, digestWalBytesMax } = this.#options;
    const sizeBytes = walBytes();
    if (sizeBytes < WAL_GATE_BYTES) return false;
    return !(gate.isDigesting || gate.hasSnapshots) || sizeBytes >= digestWalBytesMax();
  }

  #truncate(): void {
    const { connection, gate, nowMs, sleepMs } = this.#options;
    const { isCopying } = gate;
    if (isCopying) {
      this.#closedAtMs = nowMs();
      gate.open();
    } else gate.close();
    const closedAtMs = this.#closedAtMs ?? nowMs();
    const turnEndMs = nowMs() + (isCopying ? 0 : TURN_MS);
    // SQLite's busy handler would block this thread for seconds while it waits for readers.
    connection.setBusyTimeoutMs(0);
    try {
      for (;;) {
        if (tryCheckpoint(connection, "truncate") !== "blocked") {
          this.#closedAtMs = undefined;
          return gate.open();
        }
        if (nowMs() >= turnEndMs) break;
        sleepMs(POLL_MS);
      }
    } finally {
      connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    }
    const sinceMs = Math.max(closedAtMs, this.#reportedAtMs);
    if (nowMs() - sinceMs < WAL_GATE_MS_MAX) return;
    this.#reportedAtMs = nowMs();
    this.#options.onBlockedByReaders();
  }
}

/** Runs a checkpoint and reports its outcome. @throws {SqliteError} except for a full disk. */
function tryCheckpoint(
  connection: Connection,
  mode: CheckpointMode,
): "complete" | "blocked" | "full" {
  addToCounter("checkpoint_total");
  try {
    const { isComplete } = checkpoint(connection, mode);
    addToCounter(isComplete ? "checkpoints" : "checkpoint_busy_errors");
    if (isComplete && mode === "truncate") addToCounter("checkpoint_wal_truncated");
    return isComplete ? "complete" : "blocked";
  } catch (error) {
    addToCounter("checkpoint_errors");
    if (error instanceof SqliteError && error.class === "full") return "full";
    throw error;
  }
}
