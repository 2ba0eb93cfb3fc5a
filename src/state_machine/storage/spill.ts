/**
 * Decides when a live file in memory spills (moves) to the data directory: as soon as memory runs
 * low, provided that the data directory can hold the file. Writes are refused for lack of memory
 * only if it cannot.
 *
 * A spill needs no fsync. The file in memory stays valid until the writer has opened the copy, and
 * startup never opens the copy: after a kill or a power failure it uses the file in memory, or the
 * snapshot, and replays the log.
 *
 * open_state.ts copies the file, and state_machine.ts restarts the threads on it.
 */
import { isCode } from "../../base/errors.ts";
import type { ApplyOutcome } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import { fileBytes, spaceOf } from "../../os/files/deno_disk_space.ts";
import { FREE_BYTES_MIN, FREE_SHARE_MIN, NO_SPACE_RETRY_MS } from "../limits.ts";
import type { LiveState } from "../live_state.ts";

/** Size of a database file and its WAL; 0 if there is none. */
export function liveFileBytes(path: string): number {
  return fileBytes(path) + fileBytes(`${path}-wal`);
}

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
    this.#isDue = canHold(live.dataDirectory, need);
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

  /**
   * Copies the live file to the data directory.
   * @returns its new location; undefined if it stays where it is.
   */
  async copy(live: LiveState): Promise<Partial<LiveState> | undefined> {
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
