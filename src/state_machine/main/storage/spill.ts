/**
 * Decides when a live file in memory spills (moves) to the data directory: as soon as memory runs
 * low, provided that the data directory can hold the file. Writes are refused for lack of memory
 * only if it cannot.
 *
 * Requests wait while a small file is copied. A large one is copied earlier, while writes go on: a read
 * transaction keeps all later changes in the WAL, and requests wait only for the copy of that.
 *
 * A spill needs no fsync. The file in memory stays valid until the writer has opened the copy, and
 * startup never opens the copy: after a kill or a power failure it uses the file in memory, or the
 * snapshot, and replays the log.
 *
 * open_state.ts copies the file, and state_machine.ts switches to the copy.
 */
import { copyFile } from "node:fs/promises";
import { isCode } from "../../../base/errors/errors.ts";
import type { ApplyOutcome } from "../../../node/ports/apply.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { fileBytes, freeBytesOf, spaceOf } from "../../../base/os/files/deno_disk_space.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";
import {
  BUSY_TIMEOUT_MS,
  FREE_BYTES_MIN,
  FREE_SHARE_MIN,
  NO_SPACE_RETRY_MS,
} from "../../shared/limits.ts";
import type { LiveState } from "./live_state.ts";
import type { ReadGate } from "../../shared/connections/read_gate.ts";
import { ramStateBytesMax } from "../../shared/files/free_space_guard.ts";
import { liveFileBytes, removeFallback } from "../../shared/files/state_folders.ts";

/** A file of this size is copied early, once only this share of its size is left for the WAL. */
export const EARLY_BYTES_MIN = 128 * 1024 * 1024;
const EARLY_FREE_SHARE = 1 / 4;
const EARLY_CHECK_MS = 250;

type Place = Partial<LiveState>;

/** Whether a folder can take `sizeBytes` and, if `keepsReserve`, still accept writes afterwards. */
export function canHold(
  folder: string,
  { sizeBytes, keepsReserve }: { readonly sizeBytes: number; readonly keepsReserve: boolean },
): boolean {
  const { freeBytes, totalBytes } = spaceOf(folder);
  const reserveBytes = keepsReserve ? Math.min(FREE_BYTES_MIN, totalBytes * FREE_SHARE_MIN) : 0;
  // Some file systems do not report their size.
  return totalBytes === 0 || freeBytes >= sizeBytes + reserveBytes;
}

/** Whether a state machine's live file is due to spill. */
export class Spill {
  readonly #clock: Clock;
  #isDue = false;
  /** No spill is scheduled before this time: the last copy ran out of disk space. */
  #retryAtMs = 0;
  #checkedMs = -Infinity;
  /** The copy that began early, and what keeps the WAL since then. */
  #early: { readonly place: Promise<Place | undefined>; readonly hold: Disposable } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True from a successful `request` until `end`. */
  get isDue(): boolean {
    return this.#isDue;
  }

  /**
   * Schedules a spill if one is possible. With memory `full` a write is blocked, so the spill may
   * use the disk's reserve.
   * @returns whether a spill is due.
   */
  request(live: LiveState, memory: "low" | "full"): boolean {
    if (this.#isDue) return true;
    if (live.spillToDisk === undefined || this.#clock.monotonicMs() < this.#retryAtMs) return false;
    const need = { sizeBytes: liveFileBytes(live.path), keepsReserve: memory === "low" };
    this.#isDue = this.#early !== undefined || canHold(live.dataDirectory, need);
    return this.#isDue;
  }

  /**
   * The space status to return for a batch. A full file system is reported only if no spill can
   * help.
   */
  outcome(
    live: LiveState,
    { isDiskFull }: { readonly isDiskFull: boolean },
  ): Pick<ApplyOutcome, "diskFull" | "mustDrain"> {
    if (isDiskFull) this.request(live, "full");
    return this.#isDue ? { diskFull: false, mustDrain: true } : { diskFull: isDiskFull };
  }

  /** @returns the copy, if it is time to begin one. The spill is due when it ends. */
  maybeCopyEarly(live: LiveState, gate: ReadGate): Promise<unknown> | undefined {
    if (live.spillToDisk === undefined || this.#isDue || this.#early !== undefined) {
      return undefined;
    }
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < Math.max(this.#retryAtMs, this.#checkedMs + EARLY_CHECK_MS)) return undefined;
    this.#checkedMs = nowMs;
    if (!isNearlyFull(live)) return undefined;
    const early = this.#early = { hold: holdWal(live, gate), place: this.#copy(live) };
    return early.place.then((place) => {
      if (place === undefined) this.release();
      else this.#isDue = true;
    });
  }

  /**
   * Copies the live file to the data directory, or waits for the early copy.
   * @returns its new location; undefined if it stays where it is.
   */
  copy(live: LiveState): Promise<Place | undefined> {
    return this.#early?.place ?? this.#copy(live);
  }

  /**
   * Call whenever the live file has been closed. Completes an early copy if it is `place`, and
   * otherwise discards it.
   * @returns the place to open; empty for the same file.
   */
  async settle(live: LiveState, place: Place): Promise<Place> {
    if (this.#early === undefined) return place;
    this.release();
    try {
      if (place.path !== undefined) {
        await copyFile(`${live.path}-wal`, `${place.path}-wal`);
        return place;
      }
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      this.#retryAtMs = this.#clock.monotonicMs() + NO_SPACE_RETRY_MS;
    }
    this.end();
    removeFallback(live.dataDirectory);
    return {};
  }

  /** Ends the read transaction of an early copy. */
  release(): void {
    this.#early?.hold[Symbol.dispose]();
    this.#early = undefined;
  }

  async #copy(live: LiveState): Promise<Place | undefined> {
    try {
      return await live.spillToDisk?.();
    } catch (error) {
      if (!isCode(error, "disk_full")) throw error;
      this.#retryAtMs = this.#clock.monotonicMs() + NO_SPACE_RETRY_MS;
      return undefined;
    }
  }

  /** The spill has finished or failed. */
  end(): void {
    this.#isDue = false;
  }
}

function isNearlyFull({ path, dataDirectory }: LiveState): boolean {
  const [databaseBytes, usedBytes] = [fileBytes(path), liveFileBytes(path)];
  if (databaseBytes < EARLY_BYTES_MIN) return false;
  const freeBytes = Math.min(freeBytesOf(parentPath(path)), ramStateBytesMax() - usedBytes);
  return freeBytes - FREE_BYTES_MIN < databaseBytes * EARLY_FREE_SHARE &&
    canHold(dataDirectory, { sizeBytes: usedBytes + freeBytes, keepsReserve: true });
}

function holdWal({ library, path }: LiveState, gate: ReadGate): Disposable {
  using stack = new DisposableStack();
  const connection = stack.use(Connection.open(library, { path, mode: "readonly" }));
  setSwitches(connection, { noCheckpointOnClose: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  connection.exec("BEGIN; PRAGMA schema_version");
  gate.beginCopy();
  stack.defer(() => gate.endCopy());
  return stack.move();
}
