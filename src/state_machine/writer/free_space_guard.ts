/**
 * Sees a full file system coming (rule A3): new writes are refused while there is little room, before
 * they are proposed; and when nothing is left, where even a checkpoint fails and with it all that would make
 * room, a ballast file is given up to get it through. It is taken up again when there is room.
 * Touches no file of SQLite's (rule S1).
 */
import { FatalError } from "../../base/errors.ts";
import {
  fileBytes,
  type FileSystemSpace,
  holdRoom,
  spaceOf,
} from "../../os/files/deno_disk_space.ts";
import { memoryBytesMax } from "../../os/deno_memory.ts";
import { removeFile } from "../../os/files/deno_plain_file.ts";
import { isDiskFull } from "../disk_full.ts";
import {
  BALLAST_BYTES,
  DIGEST_WAL_SHARE_MAX,
  FREE_BYTES_MIN,
  FREE_SHARE_MIN,
  RAM_STATE_LEAVES_BYTES,
  RAM_STATE_SHARE_MAX,
  RAM_STATE_SHARE_MIN,
} from "../limits.ts";

/** How often the room is looked at, and asked for again when it was short. */
const LOOK_MS = 250;
/** Below so many times the room at which writes are refused, every look counts. */
const SCARCE_FACTOR = 4;
/** And below so much: writes may use it up between two looks, however small a share of the disk it is. */
const SCARCE_BYTES = 512 * 1024 * 1024;
const BALLAST_NAME = "ballast";

/** What a database in memory may take, its `-wal` included, in a process that can have `memoryBytes`. */
export function ramStateBytesMax(memoryBytes = memoryBytesMax()): number {
  const leftBytes = Math.max(
    memoryBytes - RAM_STATE_LEAVES_BYTES,
    memoryBytes * RAM_STATE_SHARE_MIN,
  );
  return Math.min(memoryBytes * RAM_STATE_SHARE_MAX, leftBytes);
}

/** See the file's header. One per writer. */
export class RoomKeeper {
  readonly #directory: string;
  readonly #nowMs: () => number;
  readonly #space: () => FileSystemSpace;
  readonly #isRam: boolean;
  readonly #walBytes: () => number;
  readonly #stateBytes: () => number;
  readonly #stateBytesMax: number;
  #hasBallast: boolean;
  #lookedMs = -Infinity;
  #hasRoom = true;
  #isScarce = false;

  constructor(options: {
    /** The folder of the live file. */
    readonly directory: string;
    /** Whether it is in memory. */
    readonly isRam: boolean;
    readonly nowMs: () => number;
    /** What the next checkpoint may add to the database at once. */
    readonly walBytes: () => number;
    /** What the live file takes now, `-wal` included, and what it may. */
    readonly stateBytes: () => number;
    readonly stateBytesMax: number;
    /** For tests; the file system's own answer when left out. */
    readonly space?: () => FileSystemSpace;
  }) {
    this.#directory = options.directory;
    this.#nowMs = options.nowMs;
    this.#space = options.space ?? (() => spaceOfLive(options));
    this.#isRam = options.isRam;
    this.#walBytes = options.walBytes;
    this.#stateBytes = options.stateBytes;
    this.#stateBytesMax = options.stateBytesMax;
    // An earlier process may have left one, where there is no room for another now.
    this.#hasBallast = fileBytes(this.#path) === BALLAST_BYTES;
  }

  /** Whether new writes should still be accepted. Cheap: it looks now and then, and each time when room is scarce. */
  hasRoom(): boolean {
    const now = this.#nowMs();
    if (now - this.#lookedMs < LOOK_MS && !this.#isScarce) return this.#hasRoom;
    this.#lookedMs = now;
    const { freeBytes: free, totalBytes } = this.#room();
    // In memory a DELETE needs room, too; on a disk the log has some of its own.
    const freeMin = this.#isRam
      ? FREE_BYTES_MIN
      : Math.min(FREE_BYTES_MIN, totalBytes * FREE_SHARE_MIN);
    this.#isScarce = free < Math.max(SCARCE_FACTOR * freeMin, SCARCE_BYTES);
    this.#hasRoom = free >= freeMin + (this.#isRam ? 0 : this.#walBytes());
    if (free >= FREE_BYTES_MIN + BALLAST_BYTES) this.#takeBallast();
    return this.#hasRoom;
  }

  /** What the live file and its `-wal` may still take, as of now. */
  get freeBytes(): number {
    return this.#room().freeBytes;
  }

  /**
   * How far the `-wal` may grow while a digest of the state is taken: what is written behind it must still find room,
   * and the database, too, when a checkpoint adds to it.
   */
  digestWalBytesMax(): number {
    return this.freeBytes * DIGEST_WAL_SHARE_MAX;
  }

  /** After SQLite found the file system full: makes room if it can. */
  giveUpBallast(): void {
    this.#lookedMs = -Infinity;
    if (!this.#hasBallast) return;
    this.#removeBallast();
  }

  #room(): FileSystemSpace {
    const { freeBytes, totalBytes } = this.#space();
    const leftBytes = this.#stateBytesMax - this.#stateBytes();
    return { freeBytes: Math.min(freeBytes, leftBytes), totalBytes };
  }

  get #path(): string {
    return `${this.#directory}/${BALLAST_NAME}`;
  }

  #takeBallast(): void {
    if (this.#hasBallast) return;
    try {
      holdRoom(this.#path, BALLAST_BYTES);
      this.#hasBallast = true;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      this.#removeBallast();
    }
  }

  #removeBallast(): void {
    // Somebody who looked for room on a full disk may have done it before.
    removeFile(this.#path);
    this.#hasBallast = false;
  }
}

/** Whoever removes the folder has taken the live file from new readers, and from the next snapshot. @throws {FatalError} */
function spaceOfLive(
  { directory, isRam }: { readonly directory: string; readonly isRam: boolean },
): FileSystemSpace {
  try {
    return spaceOf(directory);
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ENOENT")) throw error;
    const how = isRam
      ? ", as systemd's RemoveIPC does when the user logs out; nothing is lost, the next start builds it anew"
      : "";
    throw new FatalError(74, `Cannot go on: somebody has removed ${directory}${how}`);
  }
}
