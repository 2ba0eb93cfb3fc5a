/** The state machine's port for reads, backups and the steps of transactions. */
import type { OperatingError } from "../../base/errors/errors.ts";
import type { LogIndex } from "../../base/names/ids.ts";
import type {
  Backup,
  BackupRequest,
  ChangesRequest,
  DatabaseResponse,
  LargeBody,
  QueryRequest,
  RequestBody,
  ResultFormat,
} from "../../command/request.ts";
import type { StepOutcome, TransactionStep } from "./step.ts";
import type { AppliedState } from "./apply.ts";
import type { NamedList } from "./named_databases.ts";

export type QueryOutcome =
  /** `index` is the last entry whose effects the results include. */
  | {
    readonly kind: "answer";
    readonly results: DatabaseResponse["results"];
    /** Replaces `results` if they are large and of a read transaction. */
    readonly records?: Uint8Array<ArrayBuffer>;
    readonly index: LogIndex;
    /** The error of the first statement that failed. For streamed results, it is set at their end. */
    error?: string;
  }
  /** At least one statement writes. `payload` is the encoded command to propose. */
  | { readonly kind: "write"; readonly payload: Uint8Array };

/** A query in a read transaction. With `isUnified`, it may turn out to be a write. */
export interface SnapshotQuery {
  readonly body: RequestBody;
  readonly format: ResultFormat;
  readonly isUnified: boolean;
}

/**
 * A read transaction, which sees the database as it was at its first query. Runs one query at a
 * time.
 */
export interface ReadSnapshot {
  /** @throws {OperatingError} `conflict` if the snapshot had to be ended; `too_large`. */
  query(query: SnapshotQuery): Promise<QueryOutcome>;
  /** Also stops the running query. Idempotent. */
  close(): void;
}

/** The read's outcome, the error that rejects it, or undefined if it needs a reader thread. */
export type ShortReadOutcome = QueryOutcome | OperatingError | undefined;

/** The work of the reader threads. */
export interface ReadersPort {
  /** Whether queries are running or queued. They need the main thread. */
  readonly isReading: boolean;
  /** Runs a read. On `/db/request` it may turn out to be a write. */
  query(request: QueryRequest, options: { readonly unified: boolean }): Promise<QueryOutcome>;
  /**
   * Tries to run a read on this thread, at the end of the event loop's turn. Never rejects. Returns
   * or resolves to undefined if the read needs a reader thread.
   */
  queryShort(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<ShortReadOutcome> | undefined;
  /** Cancels a running or queued read. An unknown id is ignored: the read may have finished. */
  cancelQuery(id: number): void;
  /** Fails the reads that may be waiting for a stalled disk, where no interrupt reaches them. */
  failQueries(error: OperatingError): void;
  /** Sets the time that queries see; undefined for this node's clock. Called at every tick. */
  setQueryTimeMs(timeMs: number | undefined): void;
  /** Begins a read transaction. @throws {OperatingError} `overloaded`, `conflict`. */
  openSnapshot(database?: number): Promise<ReadSnapshot>;
  /**
   * Reads change events, as readers/cdc_reader.ts describes. The result's `index` is the last
   * entry that they cover.
   */
  changes(request: ChangesRequest): Promise<QueryOutcome>;
  /**
   * Parses a large request body off the main thread.
   * @returns undefined if it has no statements.
   * @throws {OperatingError} on a parse error.
   */
  encodeExecute(options: LargeBody): Promise<Uint8Array | undefined>;
}

/** Serves requests that do not change the database. */
export interface QueryPort {
  readonly applied: AppliedState;
  readonly named: NamedList;
  readonly readers: ReadersPort;
  /** Continues an interactive transaction (state_machine/writer/open_transaction.ts). */
  runStep(step: TransactionStep): Promise<StepOutcome>;
  /** Rolls back an interactive transaction, and stops its running step. */
  rollback(transactionId: number): void;
  /**
   * Makes a consistent backup of the user data, as of this call or later.
   * @throws {OperatingError} `disk_full`, `overloaded`, `bad_request`.
   */
  backup(request: BackupRequest): Promise<Backup>;
  /** Statistics for /status and /metrics. */
  stats(): Promise<StateMachineStats>;
}

/** The pages of the database, including those that are only in the WAL so far. */
export interface PageCounts {
  readonly total: number;
  readonly free: number;
  readonly bytesEach: number;
}

/** Statistics that only the state machine's threads know. */
export interface StateMachineStats {
  readonly path: string;
  readonly mode: "ram" | "disk";
  readonly databaseBytes: number;
  readonly walBytes: number;
  readonly pages: PageCounts;
  readonly sqliteVersion: string;
  readonly sqlitePinned: boolean;
  readonly compileOptions: readonly string[];
  readonly readers: number;
  readonly queriesInFlight: number;
  /** Index of the last entry that changed the database. */
  readonly lastWriteIndex: number;
  readonly foreignKeys: boolean;
  readonly hasChecksums: boolean;
}
