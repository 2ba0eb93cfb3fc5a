/** The state machine's port for digests and scans. */
import type { LogIndex } from "../../base/names/ids.ts";
import type { RowCursor } from "../../command/check_plan.ts";
import type { WrittenTables } from "./named_databases.ts";

/** Detects divergence and corruption. */
export interface IntegrityPort {
  /**
   * Resolves to the digest of the database right after the `compare` entry at `index` (consistency
   * check, V1). Resolves to undefined if the computation was abandoned: for a newer `compare`
   * entry, a replaced database, or readers that blocked a checkpoint (D3).
   * Absent with a system SQLite, which cannot compute digests.
   */
  comparison?(index: LogIndex): Promise<StateDigest | undefined>;
  /** Whether an empty database stands in for one that cannot be opened. No entry may be applied to it. */
  readonly isPlaceholder?: boolean;
  /** The tables that may have been written since the last call. */
  takeWritten?(): WrittenTables;
  /**
   * The ids of the named databases that were most recently written since the last call, but no more
   * than one consistency check can cover.
   */
  takeWrittenDatabases?(): readonly number[];
  /**
   * Slowly rereads the database file on disk (in RAM mode, the durable copy) to find corruption.
   * Resolves to undefined if the file was replaced meanwhile. Wrong but well-formed rows are found
   * only by the consistency check.
   */
  scan(): Promise<StateScan | undefined>;
}

/** The result of scanning the database file for corruption. */
export interface StateScan {
  readonly path: string;
  /** True if the file is a copy of the live file, so that a new copy can replace it. */
  readonly isCopy: boolean;
  /** The first corruption found, as SQLite reports it; undefined if there is none. */
  readonly damage: string | undefined;
  /** False if the scan stopped early, as it may when it blocks writes. */
  readonly isComplete: boolean;
  /**
   * The total of the throttling pauses that the scan skipped so as not to block WAL checkpoints.
   * The pause before the next scan must be at least this long.
   */
  readonly owedMs?: number;
}

/** The digest of a replica, for the consistency check (V1). */
export interface StateDigest {
  /** Set in the report of a member with a copy that no full comparison has confirmed (V4). */
  readonly isCopy?: boolean | undefined;
  readonly index: LogIndex;
  /** Covers the results of all entries (hash chains, S3). */
  readonly resultChain: string;
  /** Covers the content of the database, or the range that the entry names. */
  readonly content: string;
  /**
   * Set only in this node's own digest of a range: where the next range begins, if any, and the CPU
   * time of the digest.
   */
  readonly next?: RowCursor | undefined;
  readonly cpuMs?: number;
}
