/**
 * What the node needs from the outside, as the node sees it. The adapters (log/, state_machine/,
 * transport/) implement these; the simulator has its own. The node never sees an adapter.
 */
import type { ErrorCode } from "../base/errors.ts";
import type { LogIndex, NodeId, Term } from "../base/ids.ts";
import type { Message } from "../raft/message.ts";
import type { SnapshotMetadata } from "../raft/types.ts";
import type { SyncOptions } from "../os/files/file_system.ts";
import type {
  Answer,
  Backup,
  BackupRequest,
  ChangesRequest,
  LoadSource,
  QueryRequest,
  RequestBody,
  ResultFormat,
} from "../command/request.ts";

/** A log entry with its bytes. */
export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  /** Not copied and not modified by anyone. */
  readonly payload: Uint8Array;
}

/** `normal`: a command, or empty for a leader's no-op. `conf_change`: a membership change of the engine. */
export type EntryKind = "normal" | "conf_change";

/** What must survive a crash beside the entries (Raft figure 2), with the commit index (rule D2). */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: LogIndex;
}

/** The point at which log and state meet: a snapshot or an installed state file (rule S2). */
export interface LogMarker {
  readonly index: LogIndex;
  readonly term: Term;
  /** The entry chain at `index` (rule S3), 16 hex digits; the log continues it. */
  readonly entryChain: string;
  /** The engine's configuration at `index`, in its own encoding. */
  readonly configuration: Uint8Array;
  /** The folder `state/GENERATION` that holds the state. */
  readonly generation: number;
}

/** The durable log and vote record. One caller, the node's loop; only `read` may run beside the others. */
export interface LogPort {
  /** Entries held are `[firstIndex, lastIndex]`; `firstIndex` is `lastIndex + 1` when there are none. */
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The newest marker. */
  readonly marker: LogMarker;
  /** As last written. */
  readonly hardState: HardState;
  /** Term of an entry held, or of the marker's index; undefined when not known (any more). */
  term(index: LogIndex): Term | undefined;
  /**
   * Writes into the page cache; durable only after `sync`. Entries at or behind `entries[0].index`
   * are discarded first (Raft figure 2, AppendEntries 3). Never called while a `sync` is in flight (rule D6).
   * @throws {OperatingError} `disk_full`: nothing was written.
   */
  append(options: { readonly entries: readonly LogEntry[]; readonly hardState: HardState }): void;
  /**
   * As `append`, for entries of which some are large (LARGE_ENTRY_BYTES): in pieces, with others having
   * their turn in between. Nothing of it is there before it resolves, and nothing else may be written
   * meanwhile. Where it is missing, `append` takes them.
   * @throws {OperatingError} `disk_full`: nothing was written.
   */
  appendLarge?(
    options: { readonly entries: readonly LogEntry[]; readonly hardState: HardState },
  ): Promise<void>;
  /** Makes all appended so far durable. @throws {FatalError} when the disk refuses: the node must stop. */
  sync(options?: SyncOptions): Promise<void>;
  /** Entries `[from, to)` in order; at least one if any exists, then stops before `sizeBytesMax`. */
  read(options: {
    readonly from: LogIndex;
    readonly to: LogIndex;
    readonly sizeBytesMax: number;
  }): Promise<readonly LogEntry[]>;
  /** Records a marker durably (rule S2). If it lies past `lastIndex`, the log starts anew behind it. */
  saveMarker(options: { readonly marker: LogMarker; readonly hardState: HardState }): Promise<void>;
  /** Deletes whole segments that hold only entries at or below `index`. */
  purge(index: LogIndex): Promise<void>;
  /**
   * The entry chain (rule S3) up to and including `index`, as 16 hex digits, or undefined when the log
   * does not know it (any more). The state machine keeps the same chain in the state.
   */
  entryChain(index: LogIndex): Promise<string | undefined>;
  /** Bytes of all segment files. */
  readonly sizeBytes: number;
  /** Bytes that may still be written where it lies. Where it is missing, nobody asks. */
  freeBytes?(): Promise<number>;
  close(): Promise<void>;
}

/** What a node with peers needs besides. */
export interface PeersPort {
  /**
   * Queues a message for `message.to`; delivery is not promised, order is per kind of stream (rule N1). With a
   * snapshot message goes the snapshot's content.
   */
  send(message: Message): void;
  /**
   * A snapshot of the state at or past `indexMin` that could be sent now, or undefined: then one is made,
   * and the engine asks again.
   */
  snapshotToSend(indexMin: LogIndex): SnapshotMetadata | undefined;
  /**
   * Prepares a received snapshot as a new generation: complete, verified, fsynced (rule S2). Nothing is
   * applied meanwhile. The state stays what it was until `activate`.
   */
  stage(snapshot: SnapshotMetadata): Promise<LogMarker>;
  /** The marker is durable: the state is that of the new generation from now on. */
  activate(marker: LogMarker): Promise<void>;
  /** Entries behind this index must stay in the log: somebody is getting the state of it (rule N3). */
  readonly heldIndex?: LogIndex | undefined;
  /** Whether writes are to be slowed, so that whoever is getting a copy can catch up at all (rule N3). */
  readonly slowsWrites?: boolean;
}

/** Where the state stands. */
export interface AppliedState {
  readonly index: LogIndex;
  readonly term: Term;
  /** The entry chain at `index` (rule S3), 16 hex digits. */
  readonly entryChain: string;
  /** The engine's configuration in force at `index`, as it was last given with an entry or at the genesis. */
  readonly configuration: Uint8Array;
  /** The member table at `index` (command/member_table.ts), likewise; absent where none is kept. */
  readonly members?: Uint8Array | undefined;
  /** The cluster's feature level at `index` (rule F1); absent where none is kept. */
  readonly featureLevel?: number | undefined;
  /** The time that the state has reached (rule T1), milliseconds since 1970; absent where none is kept. */
  readonly timeMs?: number | undefined;
}

/** What came of statements of an interactive transaction, which were undone. */
export type SpeculationOutcome =
  | {
    readonly kind: "ran";
    /** Of those that were not answered before, as the text of a JSON array. */
    readonly results: string;
    /** Of what all of them have answered. */
    readonly digest: string;
    /** False when a statement has ended the transaction. */
    readonly isOpen: boolean;
    /** Whether there is anything to commit. */
    readonly hasWritten: boolean;
  }
  /** Those that were answered before answer something else by now. */
  | { readonly kind: "changed" }
  | { readonly kind: "refused"; readonly reason: string };

/** An entry to apply, and what to do with its result. */
export interface ApplyEntry extends LogEntry {
  /** How to write the result, or undefined when nobody here waits for it. */
  readonly format: ResultFormat | undefined;
  /** With a configuration change: the configuration behind it, encoded, to be stored with the state. */
  readonly configuration: Uint8Array | undefined;
  /** With it: the member table behind it, encoded, to be stored in the same transaction. */
  readonly members?: Uint8Array | undefined;
}

/**
 * What an entry answers: results as the text of a JSON array; an error that ended or refused the whole
 * entry; or, for a write that was sent again, what the entry at `index` has answered (rules X1, X2).
 */
export type EntryResult =
  | string
  /** `internal` unless there is a code. */
  | { readonly error: string; readonly code?: ErrorCode }
  | { readonly results: string; readonly index: number };

/** What came of a batch. Apply is in order: all of the batch, or a prefix when it `parked`. */
export interface ApplyOutcome {
  /** The last index applied and committed in the state file. */
  readonly appliedIndex: LogIndex;
  /** Aligned with the entries applied; undefined when nobody waits. */
  readonly results: readonly (EntryResult | undefined)[];
  /**
   * Set when the entry behind `appliedIndex` passed its soft limit (rule A4): it was rolled back, and
   * nothing goes on until `verdict` is called for it.
   */
  readonly parked: { readonly index: LogIndex; readonly timeoutMs: number } | undefined;
  /** True when the disk is full: the entry behind `appliedIndex` must be applied again later (rule A3). */
  readonly diskFull: boolean;
  /**
   * True when the live file is about to move, which requires that no batch is in flight. The caller lets those return and
   * then continues behind `appliedIndex`, as after `diskFull`, but keeps accepting writes.
   */
  readonly mustDrain?: boolean;
}

/** The extensions of SQLite that statements find. */
export interface UsedExtensions {
  /** As the log has them (command/extension_list.ts). */
  readonly list: string;
  /** Why they are not those that the last entry about them wanted; undefined when they are. */
  readonly refusal: string | undefined;
  /** Entries up to this one want others, whose files a newcomer may lack; 0 for none. */
  readonly replacedAt: number;
}

/**
 * What a node knows of a poison entry, one that crashed or hung it. `unapplied`: the node has never applied it, and never will.
 * `uncertain`: it may have applied the entry before, and has lost that state.
 */
export type PoisonState = "unapplied" | "uncertain";

/** Where a member stands with one entry of the log. */
export interface EntryStatus {
  /** `running`: it applies the entry or earlier ones. `blocked`: it waits for a decision on it. `behind`: none of the others. */
  readonly state: PoisonState | "applied" | "running" | "blocked" | "behind";
  /** Recent terms in which the member was the leader. */
  readonly ledTerms: readonly number[];
}

/** @throws {OperatingError} when the member does not answer. */
export type AskEntryStatus = (member: NodeId, index: LogIndex) => Promise<EntryStatus>;

/** This node's records for the crash-loop breaker (A4b). They outlive the process. */
export interface CrashRecordsPort {
  /** Apply stops before each of these until there is a decision on it. */
  readonly poisonIndexes: readonly LogIndex[];
  /** Recent terms in which this node was the leader; some may be missing. */
  readonly ledTerms: readonly number[];
  /** Whether the entry was running at the last crash. It must be applied in a batch of its own. */
  isSuspect(index: LogIndex): boolean;
  /** Undefined for an entry that is not poison. */
  poisonState(index: LogIndex): PoisonState | undefined;
  /** Whether the operator has ordered the abort of this poison entry. */
  isAbortForced(index: LogIndex): boolean;
  onLeading(term: Term): void;
  /** Tells the operator why the entry is not aborted. */
  onUndecided(index: LogIndex, reason: string): void;
  /** Drops the record of a poison entry that is no longer in the log. */
  forget(index: LogIndex): Promise<void>;
}

/** The state machine: the replicated SQLite database, behind its writer and reader threads. */
export type StateMachinePort = ApplyPort & QueryPort & SnapshotPort & IntegrityPort;

/** Applies committed entries to the database. */
export interface ApplyPort {
  readonly applied: AppliedState;
  readonly extensions: UsedExtensions;
  /** False while the database's file system is low on free space (error classes, A3). */
  readonly hasRoom: boolean;
  /** Records which entries have crashed this node. */
  readonly crashes: CrashRecordsPort;
  /**
   * Applies entries in order, starting right after `applied.index`. At most
   * `APPLY_BATCHES_IN_FLIGHT_MAX` calls may be in flight.
   */
  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome>;
  /**
   * Dry run of the blocked entry: runs it up to the hard limit and its `timeoutMs`, then always
   * rolls it back. All members may have to run it afterwards, so it may use no more memory than
   * the smallest of the other members allows.
   * @returns whether it finished, and if not, the error text with which to abort it.
   */
  tryParked(
    index: LogIndex,
    options?: { readonly othersMemoryBytes: number },
  ): Promise<{ readonly ended: boolean; readonly reason: string }>;
  /** Delivers the decision on the blocked entry. The next `apply` starts with it and obeys. */
  verdict(options: {
    readonly index: LogIndex;
    readonly verdict: "run" | "void";
    readonly reason: string;
  }): void;
}

/** Serves requests that do not change the database. */
export interface QueryPort {
  readonly applied: AppliedState;
  /** Whether queries are running or queued. They need the main thread. */
  readonly isReading: boolean;
  /** Runs a read. On `/db/request` it may turn out to be a write. */
  query(request: QueryRequest, options: { readonly unified: boolean }): Promise<QueryOutcome>;
  /** Cancels a running or queued read. An unknown id is ignored: the read may have finished. */
  cancelQuery(id: number): void;
  /**
   * Runs the statements of an interactive transaction and rolls them back
   * (state_machine/writer/speculator.ts).
   */
  speculate(request: {
    readonly payload: Uint8Array;
    readonly format: ResultFormat;
    readonly answeredCount: number;
    readonly digest: string;
  }): Promise<SpeculationOutcome>;
  /**
   * Reads change events, as comma-separated JSON objects. The result's `index` is the last entry
   * examined, or the request's index if no entry follows it.
   */
  changes(request: ChangesRequest): Promise<QueryOutcome>;
  /**
   * Parses a large request body off the main thread.
   * @returns undefined if it has no statements.
   * @throws {OperatingError} on a parse error.
   */
  encodeExecute(options: {
    readonly body: RequestBody;
    readonly transaction: boolean;
    readonly rows: boolean;
    readonly timeoutMs: number;
  }): Promise<Uint8Array | undefined>;
  /**
   * Makes a consistent backup of the user data, as of this call or later.
   * @throws {OperatingError} `disk_full`, `overloaded`, `bad_request`.
   */
  backup(request: BackupRequest): Promise<Backup>;
  /**
   * Converts a client's upload into the SQL of one entry.
   * @throws {OperatingError} `bad_request` if it is invalid; `too_large`, `disk_full`,
   * `overloaded`.
   */
  readLoad(source: LoadSource): Promise<Uint8Array<ArrayBuffer>>;
  /** Statistics for /status and /metrics. */
  stats(): Promise<StateMachineStats>;
}

/** Manages the database's files: creates, exports and installs snapshots. */
export interface SnapshotPort {
  readonly applied: AppliedState;
  /** The database survives a power failure up to here without the log (durable applied index, D3). */
  readonly durableIndex: LogIndex;
  /**
   * Makes the database durable up to `applied.index` or later. RAM mode copies the file into a new
   * generation; disk mode only syncs it (D3). The caller then writes the snapshot record.
   */
  snapshot(): Promise<SnapshotOutcome>;
  /** Copies the database into a file to send to a peer. @throws {OperatingError} `disk_full`. */
  exportState(): Promise<StateExport>;
  /** Deletes a file that `exportState` made. A missing file is not an error. */
  dropExport(path: string): Promise<void>;
  /**
   * Moves a complete file from a peer into a new generation, which is verified and durable but not
   * yet in use (atomic snapshot install, S2).
   * @throws {FatalError} if the file is not a database of this cluster.
   */
  stageFile(path: string): Promise<SnapshotOutcome>;
  /** Switches to a staged generation. Meanwhile nothing is applied, and reads wait. */
  activateGeneration(generation: number): Promise<void>;
  /**
   * Deletes older generations; call it once the snapshot record is durable. Newer ones stay,
   * because one may be being installed.
   */
  releaseGenerations(generation: number): Promise<void>;
  close(): Promise<void>;
}

/** Detects divergence and corruption. */
export interface IntegrityPort {
  /**
   * Resolves to the digest of the database right after the `compare` entry at `index` (consistency
   * check, V1). Resolves to undefined if the computation was abandoned: for a newer `compare`
   * entry, a replaced database, or readers that blocked a checkpoint (D3).
   * Absent with a system SQLite, which cannot compute digests.
   */
  comparison?(index: LogIndex): Promise<StateDigest | undefined>;
  /**
   * Slowly rereads the database file on disk (in RAM mode, the durable copy) to find corruption.
   * Resolves to undefined if the file was replaced meanwhile. Wrong but well-formed rows are found
   * only by the consistency check.
   */
  scan(): Promise<StateScan | undefined>;
  /**
   * Exits the process because the live file is corrupt. The next start re-seeds from the leader
   * (quarantine, V2).
   */
  giveUpState(damage: string): void;
}

export type QueryOutcome =
  /** `index` is the last entry whose effects the answer shows. */
  | { readonly kind: "answer"; readonly results: Answer["results"]; readonly index: LogIndex }
  /** Some statement writes: the encoded command to propose. */
  | { readonly kind: "write"; readonly payload: Uint8Array };

export interface SnapshotOutcome extends AppliedState {
  readonly generation: number;
}

/** A copy of the state in a file: a state of one point in time, complete in itself. */
export interface StateExport extends AppliedState {
  readonly path: string;
  readonly sizeBytes: number;
}

/** What came of reading the state's file again. */
export interface StateScan {
  readonly path: string;
  /** Whether it is a copy of the live file, which a new one can replace. */
  readonly isCopy: boolean;
  /** The first that was found, in SQLite's words; undefined when nothing was. */
  readonly damage: string | undefined;
  /** Whether all was read; what was in the way of writes may not have been. */
  readonly isComplete: boolean;
}

/** What a state comes to (rule V1). */
export interface StateDigest {
  readonly index: LogIndex;
  /** Over the results of all entries (rule S3). */
  readonly resultChain: string;
  /** Over all that is in the state. */
  readonly content: string;
}

/** Facts that only the threads know. Sizes in bytes. */
export interface StateMachineStats {
  readonly path: string;
  readonly mode: "ram" | "disk";
  readonly databaseBytes: number;
  readonly walBytes: number;
  readonly sqliteVersion: string;
  readonly sqlitePinned: boolean;
  readonly compileOptions: readonly string[];
  readonly readers: number;
  readonly queriesInFlight: number;
  /** Index of the last entry that changed the database. */
  readonly lastWriteIndex: number;
  readonly foreignKeys: boolean;
}
