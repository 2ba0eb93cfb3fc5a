/** The state machine's port for committed entries, and for decisions on long writes (A4). */
import type { ErrorCode } from "../../base/errors/errors.ts";
import type { LogIndex, Term } from "../../base/names/ids.ts";
import type { ResultFormat } from "../../command/request.ts";
import type { CrashRecordsPort } from "./crash_records.ts";
import type { LogEntry } from "./log.ts";

/** The state machine's position in the log. */
export interface AppliedState {
  readonly index: LogIndex;
  readonly term: Term;
  /** The entry hash chain (S3) at `index`, as 16 hex digits. */
  readonly entryChain: string;
  /** The Raft configuration at `index`, as last supplied with an entry or at the genesis. */
  readonly configuration: Uint8Array;
  /** The member table at `index` (command/member_table.ts); absent if none is stored. */
  readonly members?: Uint8Array | undefined;
  /** The cluster's feature level (F1) at `index`; absent if none is stored. */
  readonly featureLevel?: number | undefined;
  /** The replicated time (T1), in milliseconds since 1970; absent if none is stored. */
  readonly timeMs?: number | undefined;
  /** The result hash chain (S3) at `index`, in hex; known only for a live database that is not ahead. */
  readonly resultChain?: string | undefined;
}

/** An entry to apply, with the data that the state machine needs for it. */
export interface ApplyEntry extends LogEntry {
  /** The format of the result; undefined if no client of this node waits for it. */
  readonly format: ResultFormat | undefined;
  /** For a configuration change: the resulting configuration, encoded, to store in the database. */
  readonly configuration: Uint8Array | undefined;
  /** For a configuration change: the resulting member table, stored in the same transaction. */
  readonly members?: Uint8Array | undefined;
}

/**
 * The result of an entry. One of:
 * - the results, as the text of a JSON array;
 * - an error that aborted or rejected the whole entry;
 * - for a retried write, the results of the original entry at `index` (forwarded-write
 *   deduplication, X1; idempotency keys, X2).
 */
export type EntryResult =
  | string
  /** `code` defaults to `internal`. */
  | { readonly error: string; readonly code?: ErrorCode }
  | { readonly results: string; readonly index: number };

/** The log's decision on a long or blocked entry (A4). */
export interface Decision {
  readonly index: number;
  readonly decision: "run" | "abort";
  /** For `abort`, the error that the client gets. */
  readonly reason: string;
}

/** A long write (A4) on the writer. It is the first entry of a batch in flight. */
export interface LongWrite {
  readonly index: LogIndex;
  /** In the state `finished`, the write's transaction stays open until there is a decision. */
  readonly state: "running" | "finished";
  /** When the write started on this node, on the monotonic clock. */
  readonly startedMs: number;
  /** The client's `db_timeout`; 0 for none. */
  readonly timeoutMs: number;
  /** Whether the write has done so much work that no replica can commit it without a decision. */
  readonly isAbortable: boolean;
}

/**
 * Slow work on the writer, for throttling (A7): consecutive writes of one database, or a step of a
 * transaction.
 */
export interface CostlyWork {
  readonly database: number;
  /** The number of writes or steps that completed; 0 if the work was aborted. */
  readonly count: number;
  readonly timeMs: number;
}

/**
 * The resource that a node lacks to run an entry. A shortage is reported only if the entry is past
 * a limit that makes it abortable, or if the node is the only member and the entry needs a damaged
 * page.
 */
export type Shortage = "memory" | "disk" | "page";

/**
 * An entry that does not run before its decision: a poison entry (A4b), a large VACUUM, or a long
 * write that was rolled back for a shortage.
 */
export interface Blocked {
  readonly index: LogIndex;
  readonly state: "blocked";
  readonly shortage: Shortage | undefined;
  /** Set if the entry has just become poison, through this unexpected error of SQLite. */
  readonly failure?: string | undefined;
}

/** An entry that needs a decision. */
export type PendingEntry = LongWrite | Blocked;

export interface LongWriteLimits {
  /** The memory of the smallest other member, which must be able to run the write too. */
  readonly othersMemoryBytes: number;
  /** How long a write without a `db_timeout` may run. */
  readonly timeMs: number;
}

/**
 * The result of applying a batch: either all of it was applied, or a prefix. After a prefix, later
 * batches in flight return unapplied, and the caller continues after `appliedIndex`.
 */
export interface ApplyOutcome {
  /** The last index applied and committed in the state file. */
  readonly appliedIndex: LogIndex;
  /** One per applied entry; undefined where no client waits for the result. */
  readonly results: readonly (EntryResult | undefined)[];
  /** Set if the entry after `appliedIndex` must not be sent again before `decision` or `retry`. */
  readonly blocked: Blocked | undefined;
  /**
   * Set if the entry after `appliedIndex` loads this file (S6). Only `LoadPort.install` can apply a
   * load of the default database.
   */
  readonly awaitedFile?: string | undefined;
  /**
   * The id of the named database for which that entry awaits a file. `awaitedFile` is empty if the
   * entry needs the database's own file, which is damaged or missing (healing, V3).
   */
  readonly awaitedDatabase?: number | undefined;
  /**
   * True if the disk is full. The entry after `appliedIndex` must be retried (error classes, A3).
   */
  readonly diskFull: boolean;
  /**
   * True when the live file is about to move or to be replaced, which requires that no batch is in
   * flight. The caller waits for the batches in flight and then continues after `appliedIndex`, as
   * after `diskFull`, but keeps accepting writes.
   */
  readonly mustDrain?: boolean;
  /** The writer's time for the batch, in whole milliseconds. */
  readonly costMs?: number;
}

/** The SQLite extensions that are available to statements. */
export interface UsedExtensions {
  /** In the log's format (command/extension_list.ts). */
  readonly list: string;
  /** Why the last `use_extensions` entry was rejected; undefined if it took effect. */
  readonly refusal: string | undefined;
  /**
   * Entries up to this index need other extensions, whose files a new member may lack; 0 if there
   * are no such entries.
   */
  readonly replacedAt: number;
}

/** `waiting` means that the writer has work, but has neither made progress nor used CPU time. */
export type WriterActivity = "idle" | "working" | "waiting";

/** Applies committed entries to the database. */
export interface ApplyPort {
  readonly applied: AppliedState;
  readonly extensions: UsedExtensions;
  /** False while the database's file system is low on free space (error classes, A3). */
  readonly hasFreeSpace: boolean;
  /** What the writer has done since the last call. Called at every tick. */
  pollWriter(): WriterActivity;
  /** Whether a copy of the database, as for a snapshot or a backup, competes for the disk. */
  readonly isCopying: boolean;
  /** Records which entries have crashed this node. */
  readonly crashes: CrashRecordsPort;
  /**
   * Applies entries in order, starting right after `applied.index`. At most
   * `APPLY_BATCHES_IN_FLIGHT_MAX` calls may be in flight.
   */
  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome>;
  readonly pending: PendingWritePort;
  /**
   * Delivers the decision on the long write or the blocked entry. On `run`, a long write continues
   * and commits. On `abort`, its batch returns unapplied. The decision also holds when the entry is
   * sent again.
   */
  decision(decision: Decision): void;
  /** Lets a blocked poison entry run, as a long write, when it is sent again. */
  retry(index: LogIndex): void;
}

/** Controls the batch that the writer is running. */
export interface PendingWritePort {
  /** Lets the next batch run, but neither commit nor return, until `releaseCommit` (D1). */
  holdCommit(): void;
  /**
   * Lets the held batch commit.
   * @returns the result of the batch's only entry, if that entry has already run and only its
   * commit remains.
   */
  releaseCommit(): string | undefined;
  readonly longWrite: LongWrite | undefined;
  /** Sets the one listener that is called whenever `longWrite` gets a new value. */
  onLongWrite(listener: () => void): void;
  /** Sets the one listener for costly work, in a cluster with named databases. It is called before the work's results arrive. */
  onCostlyWork(listener: (work: CostlyWork) => void): void;
  setLongWriteLimits(limits: LongWriteLimits): void;
  /** Makes the long write's batch return unapplied, without a decision. */
  interruptLongWrite(): void;
}
