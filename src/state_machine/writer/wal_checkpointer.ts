/**
 * Keeps the `-wal` small (rule D3). Between batches, and from a size on, a passive checkpoint copies
 * what readers allow; when it has grown past a limit all the same, the gate before new reads is closed
 * and the file emptied as soon as those under way have ended. Slow ones are reported, to be interrupted.
 * While a digest of the state is taken, which reads all of it at one point, the limit is what there is room for.
 * Where room is short the file is emptied however small it is: what it takes may be all that is missing.
 * While a copy of the state is made, which nothing ends early, the gate stays open: reads would wait for minutes.
 *
 * Nothing here makes anything durable, and nothing relies on what a checkpoint returns. A full disk, on
 * which the database file cannot grow, puts the work off and opens the gate: reads need no room.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { growthOf, readCounter } from "../../sqlite/settings.ts";
import { checkpoint, type CheckpointMode } from "../../sqlite/wal.ts";
import {
  BUSY_TIMEOUT_MS,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
  WAL_GATE_MS_MAX,
} from "../limits.ts";
import type { ReadGate } from "../reader/read_gate.ts";

/** How often the emptying is tried while the gate is closed, and for how long between two batches. */
const POLL_MS = 2;
const TURN_MS = 20;

/** What the keeper works with. */
export interface WalKeeperOptions {
  readonly connection: Connection;
  readonly gate: ReadGate;
  /** Size of the `-wal` in bytes, 0 when there is none. */
  readonly walBytes: () => number;
  /** How far the `-wal` may grow while a digest is taken, by the room that is left. */
  readonly digestWalBytesMax: () => number;
  readonly nowMs: () => number;
  readonly sleepMs: (durationMs: number) => void;
  /** There was no room for a checkpoint: what can be given up is to be given up now. */
  readonly onFull: () => void;
  /** Reads have been in the way for too long. */
  readonly onReadersInTheWay: () => void;
}

/** See the file's header. One per writer; `tidy` it after each batch. */
export class WalKeeper {
  readonly #options: WalKeeperOptions;
  /** The connection's count of pages written when the last checkpoint was made. */
  #pagesBefore = 0;
  /** When the gate was closed, or would have been but for a copy; undefined while the file need not be emptied. */
  #closedAtMs: number | undefined;
  /** When reads were last said to be in the way. */
  #complainedAtMs = 0;

  constructor(options: WalKeeperOptions) {
    this.#options = options;
  }

  /** True while the file is to be emptied: call `tidy` again soon, batch or not. */
  get isWaiting(): boolean {
    return this.#closedAtMs !== undefined;
  }

  /**
   * For a start, before anybody reads: empties the file that an earlier process has left. After a sync that failed the
   * page cache shows frames that the disk never got, and counts them as clean: another sync would save nothing (fault D7).
   */
  writeAnew(): void {
    checkpointIfRoom(this.#options.connection, "truncate");
  }

  /** Called without a transaction. `isShort`: there is too little room for writes. */
  tidy(options: { readonly isShort: boolean }): void {
    if (this.#closedAtMs !== undefined) return this.#empty();
    const { connection, nowMs, walBytes } = this.#options;
    // The size of the file says little: after a complete checkpoint it is written anew from its start.
    const pages = readCounter(connection, "cacheWriteCount");
    const isInTheWay = options.isShort && walBytes() > 0;
    const written = growthOf({ before: this.#pagesBefore, now: pages });
    if (written < WAL_CHECKPOINT_PAGES && !isInTheWay) return;
    if (checkpointIfRoom(connection, "passive") === "full") {
      this.#options.onFull();
      if (checkpointIfRoom(connection, "passive") === "full") return;
    }
    this.#pagesBefore = pages;
    if (!isInTheWay && !this.#isTooLarge()) return;
    this.#closedAtMs = nowMs();
    this.#empty();
  }

  #isTooLarge(): boolean {
    const { gate, walBytes, digestWalBytesMax } = this.#options;
    const sizeBytes = walBytes();
    if (sizeBytes < WAL_GATE_BYTES) return false;
    return !gate.isDigesting || sizeBytes >= digestWalBytesMax();
  }

  #empty(): void {
    const { connection, gate, nowMs, sleepMs } = this.#options;
    const { isCopying } = gate;
    if (isCopying) {
      this.#closedAtMs = nowMs();
      gate.open();
    } else gate.close();
    const closedAtMs = this.#closedAtMs ?? nowMs();
    const turnEndMs = nowMs() + (isCopying ? 0 : TURN_MS);
    // SQLite's own waiting for readers would block this thread for seconds.
    connection.setBusyTimeoutMs(0);
    try {
      for (;;) {
        if (checkpointIfRoom(connection, "truncate") !== "held_up") {
          this.#closedAtMs = undefined;
          return gate.open();
        }
        if (nowMs() >= turnEndMs) break;
        sleepMs(POLL_MS);
      }
    } finally {
      connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    }
    const sinceMs = Math.max(closedAtMs, this.#complainedAtMs);
    if (nowMs() - sinceMs < WAL_GATE_MS_MAX) return;
    this.#complainedAtMs = nowMs();
    this.#options.onReadersInTheWay();
  }
}

/** A checkpoint, and how far it came. @throws {SqliteError} for anything but lack of room. */
function checkpointIfRoom(
  connection: Connection,
  mode: CheckpointMode,
): "complete" | "held_up" | "full" {
  try {
    return checkpoint(connection, mode).isComplete ? "complete" : "held_up";
  } catch (error) {
    if (error instanceof SqliteError && error.class === "full") return "full";
    throw error;
  }
}
