/** Divides memory and file descriptors among the threads that keep named databases open. Main thread only. */
import { DESCRIPTORS_IN_USE, namedFileLimits } from "../../../base/os/deno_connection_limits.ts";
import { cacheMemoryBytes } from "../../../base/os/deno_memory.ts";

/** Of the process's memory, for all those threads. A default database in memory needs most of the rest. */
const MEMORY_SHARE = { min: 1 / 16, onDisk: 1 / 4 } as const;

/** On disk, the share grows only with the memory above this, which threads, queries and buffers need. */
const RESERVED = { bytes: 1024 ** 3, shareOfRest: 1 / 3 } as const;

/** For the writer, for all threads with short reads, and for each reader thread. */
const SHARES = { writer: 1 / 2, shortReads: 3 / 8, reader: 1 / 32 } as const;

/** A connection has up to three, and SQLite keeps that of a closed one while the file is open elsewhere. */
export const DESCRIPTORS_EACH = 4;

export const CONNECTIONS_MIN = 2;

/** One thread's part. Can be sent to that thread. */
export interface ConnectionBudget {
  readonly bytesMax: number;
  readonly countMax: number;
  /** So many have descriptors of their own. Further ones borrow from the clients. */
  readonly ownCount: number;
  /** They may do so up to this value of `descriptorsInUse`. */
  readonly inUseMax: number;
  readonly descriptorsInUse: Int32Array<SharedArrayBuffer>;
}

/** The memory for the connections of all threads. */
export function connectionMemoryBytes(
  memoryBytes: number,
  { isRam }: { readonly isRam: boolean },
): number {
  const spareBytes = isRam ? 0 : (memoryBytes - RESERVED.bytes) * RESERVED.shareOfRest;
  return Math.max(
    memoryBytes * MEMORY_SHARE.min,
    Math.min(memoryBytes * MEMORY_SHARE.onDisk, spareBytes),
  );
}

export function connectionBudget(
  user: keyof typeof SHARES,
  storage: { readonly isRam: boolean },
  threadCount = 1,
): ConnectionBudget {
  const [share, { own, borrowedMax }] = [SHARES[user] / threadCount, namedFileLimits()];
  const countFor = (descriptors: number): number =>
    Math.max(CONNECTIONS_MIN, Math.floor(share * descriptors / DESCRIPTORS_EACH));
  return {
    bytesMax: share * connectionMemoryBytes(cacheMemoryBytes(), storage),
    countMax: countFor(own + borrowedMax),
    ownCount: countFor(own),
    inUseMax: borrowedMax,
    descriptorsInUse: DESCRIPTORS_IN_USE,
  };
}

/** The least that any machine gives. No result may depend on the budget. */
export const SMALLEST_BUDGET: ConnectionBudget = {
  bytesMax: 0,
  countMax: CONNECTIONS_MIN,
  ownCount: CONNECTIONS_MIN,
  inUseMax: 0,
  descriptorsInUse: DESCRIPTORS_IN_USE,
};
