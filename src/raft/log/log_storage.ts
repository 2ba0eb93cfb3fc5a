/**
 * The Raft core's view of the durable log: a small synchronous interface that the driver
 * implements. It exposes entries that were appended and acknowledged; unacknowledged entries live
 * in the unstable log. Calls are served from memory: the driver keeps (index, term, kind, size)
 * there and leaves payloads on disk.
 */
import type { LogIndex, NodeId, Term } from "../../base/names/ids.ts";
import type { Entry, SnapshotMetadata } from "../types.ts";

/** `[from, to)`, not empty, within the log; entries are added while they fit `sizeBytesMax`. */
export interface EntriesRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
  /** Measured by `entrySizeBytes`. At least one entry is returned, whatever its size. */
  readonly sizeBytesMax: number;
}

/**
 * `compacted`: `from` is before the first entry, so the peer needs a snapshot. `unavailable`: the
 * entries are not in memory; the driver fetches them and then calls `raft.entriesFetched()`.
 */
export type EntriesResult = readonly Entry[] | "compacted" | "unavailable";

/** Read access to the durable log. No method may throw for a range within the log. */
export interface LogStorage {
  /** The first entry held, at least 1; `lastIndex + 1` when none is. */
  readonly firstIndex: LogIndex;
  /** The last entry held, or the snapshot's index if the log is empty. */
  readonly lastIndex: LogIndex;
  /** The term of any index in `[firstIndex - 1, lastIndex]`; undefined outside. */
  term(index: LogIndex): Term | undefined;
  entries(range: EntriesRange): EntriesResult;
  /**
   * Returns a snapshot at or after `indexMin` to send to a peer, or undefined if there is none yet.
   * The driver then creates one, and the Raft core asks again when the peer next responds.
   */
  snapshot(options: { readonly indexMin: LogIndex }): SnapshotMetadata | undefined;
  /** Whether a snapshot would be quicker for a peer than applying the entries after `index`. */
  prefersSnapshot?(peer: NodeId, index: LogIndex): boolean;
}

/** Bytes counted per entry besides its payload, so that limits also bound empty entries. */
const ENTRY_OVERHEAD_BYTES = 24;

/** The size of an entry for the limits on messages and apply batches. */
export function entrySizeBytes(entry: Entry): number {
  return entry.size + ENTRY_OVERHEAD_BYTES;
}

/** The longest prefix within `sizeBytesMax`, but at least one entry if there is any. */
export function limitEntries(entries: readonly Entry[], sizeBytesMax: number): readonly Entry[] {
  let sizeBytes = 0;
  for (let count = 0; count < entries.length; count++) {
    sizeBytes += entrySizeBytes(entries[count] as Entry);
    if (sizeBytes > sizeBytesMax && count > 0) return entries.slice(0, count);
  }
  return entries;
}
