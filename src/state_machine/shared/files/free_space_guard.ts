/**
 * Guards against a full file system (error classes, A3). While space is low, new writes are
 * rejected before they are proposed. With no space left, even a checkpoint fails, and so does
 * everything that would free space; a ballast file is then deleted to let it through, and recreated
 * once there is space again. Never opens a database file (SQLite owns its files, S1).
 */
import { FatalError } from "../../../base/errors/errors.ts";
import {
  fileBytes,
  type FileSystemSpace,
  reserveSpace,
  spaceOf,
} from "../../../base/os/files/deno_disk_space.ts";
import { memoryBytesMax } from "../../../base/os/deno_memory.ts";
import { removeFile } from "../../../base/os/files/deno_plain_file.ts";
import { isDiskFull } from "./disk_full.ts";
import {
  BALLAST_BYTES,
  DIGEST_WAL_SHARE_MAX,
  FREE_BYTES_MIN,
  FREE_SHARE_MIN,
  RAM_STATE_RESERVE_BYTES,
  RAM_STATE_SHARE_MAX,
  RAM_STATE_SHARE_MIN,
} from "../limits.ts";

/** Minimum interval between free-space checks while space is plentiful. */
const CHECK_INTERVAL_MS = 250;
/** Below this multiple of the rejection threshold, free space is checked on every call. */
const SCARCE_FACTOR = 4;
/**
 * Likewise below this amount, which writes could use up between two checks on a disk of any size.
 */
const SCARCE_BYTES = 512 * 1024 * 1024;
const BALLAST_NAME = "ballast";

/** The size limit of an in-memory database and its WAL, in a process limited to `memoryBytes`. */
export function ramStateBytesMax(memoryBytes = memoryBytesMax()): number {
  const leftBytes = Math.max(
    memoryBytes - RAM_STATE_RESERVE_BYTES,
    memoryBytes * RAM_STATE_SHARE_MIN,
  );
  return Math.min(memoryBytes * RAM_STATE_SHARE_MAX, leftBytes);
}

/** One per writer. */
export class FreeSpaceGuard {
  readonly #directory: string;
  readonly #nowMs: () => number;
  readonly #space: () => FileSystemSpace;
  readonly #isRam: boolean;
  readonly #walBytes: () => number;
  readonly #stateBytes: () => number;
  readonly #stateBytesMax: number;
  #hasBallast: boolean;
  #checkedAtMs = -Infinity;
  #hasFreeSpace = true;
  #isScarce = false;

  constructor(options: {
    /** The directory of the live file. */
    readonly directory: string;
    /** Whether it is on tmpfs. */
    readonly isRam: boolean;
    readonly nowMs: () => number;
    /** The WAL size, by which the next checkpoint may grow the database. */
    readonly walBytes: () => number;
    /** The current size of the live file with its WAL, and the limit for it. */
    readonly stateBytes: () => number;
    readonly stateBytesMax: number;
    /** For tests. By default the file system is queried. */
    readonly space?: () => FileSystemSpace;
  }) {
    this.#directory = options.directory;
    this.#nowMs = options.nowMs;
    this.#space = options.space ?? (() => spaceOfLive(options));
    this.#isRam = options.isRam;
    this.#walBytes = options.walBytes;
    this.#stateBytes = options.stateBytes;
    this.#stateBytesMax = options.stateBytesMax;
    // An earlier process may have left a ballast file, and there may be no space for a new one.
    this.#hasBallast = fileBytes(this.#path) === BALLAST_BYTES;
  }

  /** Whether to accept new writes. Cheap: the result is cached briefly unless space is scarce. */
  hasFreeSpace(): boolean {
    const now = this.#nowMs();
    if (now - this.#checkedAtMs < CHECK_INTERVAL_MS && !this.#isScarce) return this.#hasFreeSpace;
    this.#checkedAtMs = now;
    const { freeBytes: free, totalBytes } = this.#available();
    // In memory even a DELETE needs space; on disk the log has its own reserve.
    const freeMin = this.#isRam
      ? FREE_BYTES_MIN
      : Math.min(FREE_BYTES_MIN, totalBytes * FREE_SHARE_MIN);
    this.#isScarce = free < Math.max(SCARCE_FACTOR * freeMin, SCARCE_BYTES);
    this.#hasFreeSpace = free >= freeMin + (this.#isRam ? 0 : this.#walBytes());
    if (free >= FREE_BYTES_MIN + BALLAST_BYTES) this.#createBallast();
    return this.#hasFreeSpace;
  }

  /** How much the live file and its WAL may still grow. Not cached. */
  get freeBytes(): number {
    return this.#available().freeBytes;
  }

  /**
   * How large the WAL may grow during a digest. Space must remain for later writes, and for the
   * database to grow at the next checkpoint.
   */
  digestWalBytesMax(): number {
    return this.freeBytes * DIGEST_WAL_SHARE_MAX;
  }

  /** Frees space, if possible, after SQLite has reported a full disk. */
  releaseBallast(): void {
    this.#checkedAtMs = -Infinity;
    if (!this.#hasBallast) return;
    this.#removeBallast();
  }

  #available(): FileSystemSpace {
    const { freeBytes, totalBytes } = this.#space();
    const leftBytes = this.#stateBytesMax - this.#stateBytes();
    return { freeBytes: Math.min(freeBytes, leftBytes), totalBytes };
  }

  get #path(): string {
    return `${this.#directory}/${BALLAST_NAME}`;
  }

  #createBallast(): void {
    if (this.#hasBallast) return;
    try {
      reserveSpace(this.#path, BALLAST_BYTES);
      this.#hasBallast = true;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      this.#removeBallast();
    }
  }

  #removeBallast(): void {
    // An operator may already have deleted it to free space.
    removeFile(this.#path);
    this.#hasBallast = false;
  }
}

/**
 * Fails if the directory was removed: new readers and the next snapshot could not open the live
 * file.
 * @throws {FatalError}
 */
function spaceOfLive(
  { directory, isRam }: { readonly directory: string; readonly isRam: boolean },
): FileSystemSpace {
  try {
    return spaceOf(directory);
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ENOENT")) throw error;
    const how = isRam
      ? ", possibly by systemd's RemoveIPC at logout; no data is lost, restart the node to rebuild it"
      : "";
    throw new FatalError(74, `Database directory ${directory} was removed${how}`);
  }
}
