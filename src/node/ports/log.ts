/** The port of the durable Raft log, which src/log implements. */
import type { LogIndex, NodeId, Term } from "../../base/names/ids.ts";
import type { SyncOptions } from "../../base/os/files/file_system.ts";

/** A log entry with its payload. */
export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  /** Shared, not copied: it must not be modified. */
  readonly payload: Uint8Array;
}

/**
 * `normal`: a command, or a leader's no-op if the payload is empty.
 * `conf_change`: a Raft membership change.
 */
export type EntryKind = "normal" | "conf_change";

/** The term and vote (Raft figure 2), plus the durable commit index (D2). */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: LogIndex;
}

/**
 * A snapshot record: the log position of a local snapshot or of one installed from a peer (atomic
 * snapshot install, S2).
 */
export interface SnapshotPoint {
  readonly index: LogIndex;
  readonly term: Term;
  /** The entry hash chain (S3) at `index`, as 16 hex digits. The log continues it. */
  readonly entryChain: string;
  /** The encoded Raft configuration at `index`. */
  readonly configuration: Uint8Array;
  /** The snapshot's database is in the directory `state/GENERATION`. */
  readonly generation: number;
}

/**
 * The durable Raft log and hard state. The event loop is the only caller, and only `read` may run
 * concurrently with other methods.
 */
export interface LogPort {
  /**
   * A spare file that reserves disk space: `start` creates it, and `discard` deletes it. Both work
   * in the background, and may be repeated.
   */
  readonly spare?: { start(): void; discard(): void };
  /** The log holds `[firstIndex, lastIndex]`. When it is empty, `firstIndex` is `lastIndex + 1`. */
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The latest snapshot record. */
  readonly snapshotPoint: SnapshotPoint;
  /** The hard state that was last written. */
  readonly hardState: HardState;
  /** The term of an entry in the log or of the snapshot record; otherwise undefined. */
  term(index: LogIndex): Term | undefined;
  /**
   * Writes to the page cache; the data is durable only after `sync`. First discards existing
   * entries from `entries[0].index` on (Raft figure 2, AppendEntries step 3). Never called while a
   * `sync` is in flight (no writes during fsync, D6). No entry is visible before the promise
   * resolves, and nothing else may be written meanwhile.
   * @throws {OperatingError} `disk_full`; nothing was written.
   */
  append(
    batch: { readonly entries: readonly LogEntry[]; readonly hardState: HardState },
    options?: SyncOptions,
  ): Promise<void>;
  /** Whether a write or a sync is waiting for the disk. */
  readonly isBusy: boolean;
  /**
   * Makes all appended data durable.
   * @throws {FatalError} if the fsync fails; the node must stop.
   */
  sync(options?: SyncOptions): Promise<void>;
  /** Reads entries `[from, to)` in order, up to `sizeBytesMax`, but at least one if any exists. */
  read(options: {
    readonly from: LogIndex;
    readonly to: LogIndex;
    readonly sizeBytesMax: number;
  }): Promise<readonly LogEntry[]>;
  /**
   * Durably writes a snapshot record (atomic snapshot install, S2). If its index is past
   * `lastIndex`, the log restarts after that index.
   */
  saveSnapshotRecord(
    options: { readonly snapshotPoint: SnapshotPoint; readonly hardState: HardState },
  ): Promise<void>;
  /** Deletes whole segments that hold only entries at or below `index`. */
  purge(index: LogIndex): Promise<void>;
  /**
   * The entry hash chain (S3) up to and including `index`, as 16 hex digits; undefined if the log
   * does not cover that index. The state machine stores the same chain in the database.
   */
  entryChain(index: LogIndex): Promise<string | undefined>;
  /** The total size of the segment files. */
  readonly sizeBytes: number;
  /** Free space on the log's file system. If this method is absent, free space is not checked. */
  freeBytes?(): Promise<number>;
  close(): Promise<void>;
}
