/** The interfaces through which both protocols run SQL. Expected failures are `OperatingError`s. */
import type { OperatingError } from "../../base/errors/errors.ts";
import type { DatabaseSettings } from "../../base/names/named_database.ts";
import type { Eventual } from "../../base/async/when_known.ts";
import type { ConfigureDatabaseCommand, DropDatabaseCommand } from "../../command/command.ts";
import type {
  CatalogClient,
  CreateRequest,
  DatabaseResponse,
  ExecuteRequest,
  ForkRequest,
  MixedRequest,
  QueryRequest,
  RequestClient,
  StreamCall,
} from "../../command/request.ts";
import type { NamedDatabase } from "./named_databases.ts";
import type { LOOKUP, RequestId } from "../../command/deduplication.ts";
import type { Transaction, TransactionOptions } from "./transaction.ts";

/** Implemented by the node's `RequestRouter`, and on each HTTP thread. */
export interface DataPort {
  /** Runs a write. Resolves once it is durable and applied. */
  execute(request: ExecuteRequest): Promise<DatabaseResponse>;
  /** Runs a read. */
  query(request: QueryRequest): Promise<DatabaseResponse>;
  /** Runs a mix of reads and writes. */
  request(request: MixedRequest): Promise<DatabaseResponse>;
  /**
   * Cancels a `query` or `request` whose client disconnected. Unknown ids are ignored, because the
   * request may just have finished.
   */
  cancel(id: number): void;
  /**
   * Asks the log what has become of a request or a transaction (X3). If it is undecided and the id has a
   * note, that becomes its error, and no attempt can take effect any more.
   * @throws {OperatingError} as a write.
   */
  lookUp(id: RequestId, client: RequestClient): Promise<Lookup>;
}

/** The named databases. Its members throw `not_ready` during startup. */
export interface DatabasesPort {
  /** Whether a named database has ever been created. */
  readonly isInUse: boolean;
  /** The number of named databases that this node has now. */
  readonly count: number;
  /**
   * Finds a database by name or by id. Asks the leader only if this node does not know the
   * database. If this node is behind, the result may be one that it does not have yet.
   */
  find(key: string | number): Eventual<NamedDatabase | undefined>;
  /** Like `find`, but the result reflects every acknowledged change. */
  latest(key: string | number): Promise<NamedDatabase | undefined>;
  /** Like `latest`, but waits while this node heals the default database, which has the catalog. */
  latestWhenHealed(name: string): Promise<NamedDatabase | undefined>;
  /** Returns undefined for the default database. @throws {OperatingError} if the id is unknown. */
  require(id: number | undefined): Promise<NamedDatabase | undefined>;
  /**
   * @throws {OperatingError} if `database` was dropped, or its tokens were revoked, since a client
   * was admitted to it.
   */
  assertAdmitted(database: NamedDatabase): void;
  /** Like `assertAdmitted`, and also throws if reads are blocked. */
  assertOpen(database: NamedDatabase): void;
  /**
   * The error if the database's settings block reads, or else refuse the SQL in `writes`. Uses the
   * settings that this node has applied.
   */
  refusal(id: number, writes: Iterable<string>): OperatingError | undefined;
  /**
   * Waits until this node knows the settings as of the entry at `index`. A read can see that entry
   * earlier: the writer reports only whole batches, and a file may be ahead of apply (D9).
   */
  untilKnown(index: number): Promise<void>;
  list(): Promise<readonly NamedDatabase[]>;
  /**
   * The sizes that count toward quotas, by database id. A database that this node cannot read maps
   * to the error.
   */
  sizes(databases: readonly NamedDatabase[]): Promise<ReadonlyMap<number, number | OperatingError>>;
  /** The name for a log line, as far as this node knows it; undefined for the default database. */
  nameOf(id: number | undefined): string | undefined;
  /** How long the oldest fork has been running on this node; undefined if none is. */
  readonly forkAgeMs: number | undefined;
  usedBytes(id: number | undefined): Promise<number>;
  create(request: CreateRequest): Promise<CatalogResult>;
  fork(request: ForkRequest): Promise<CatalogResult>;
  change(
    command: ConfigureDatabaseCommand | DropDatabaseCommand,
    client: CatalogClient | undefined,
  ): Promise<CatalogResult>;
  /** @returns false if there is no such database, and no earlier attempt with the key has dropped it. */
  drop(name: string, client: CatalogClient): Promise<boolean>;
  /**
   * Looks up the result that is stored for the client's idempotency key.
   * @throws {OperatingError} if the stored result is an error, or `key_reused`.
   */
  recall(client: CatalogClient): Promise<CatalogResult>;
}

/**
 * A database's settings after a request, or after its first attempt; null after a drop. Undefined if the
 * catalog stores no result for the request.
 */
export type CatalogResult = DatabaseSettings | null | undefined;

/** What the streams of libSQL clients need. Its members throw `not_ready` during startup. */
export interface StreamsPort {
  readonly nodeId: number;
  readonly clusterId: Uint8Array;
  /** The replicated time (T1), as far as this node knows it. */
  readonly timeMs: number;
  /** Whether transactions begin on this node. Otherwise their streams must move to the leader. */
  readonly hostsTransactions: boolean;
  /** The Raft term in which this node leads; undefined unless its lease (E3) proves that it does. */
  readonly leadingTerm: number | undefined;
  /** Whether this node has stopped, and will never reach a leader again. */
  readonly hasStopped: boolean;
  /** `--local-reads`. */
  readonly hasLocalReads: boolean;
  /** Whether a read-only transaction may begin on this node now, as a local read (E8). */
  readsLocally(database: number | undefined): Promise<boolean>;
  /**
   * Undefined unless this node is the leader and is healing the database. The promise resolves when
   * the healing or the leadership ends, or after a timeout.
   */
  healing(database: number | undefined): Promise<void> | undefined;
  newTransaction(options: TransactionOptions): Transaction;
  /**
   * Forwards a pipeline to another node.
   * @throws {OperatingError} `not_leader` if the call cannot have reached that node;
   * `outcome_unknown` if it may have, and no response came; or that node's error.
   */
  callNode(nodeId: number, call: StreamCall): Promise<string>;
  /**
   * Like `callNode`, but waits for a leader and calls it.
   * @returns undefined if this node is the leader.
   */
  callLeader(call: StreamCall, onAttempt: (leader: number) => void): Promise<string | undefined>;
  /** Like `callNode`, but retries a failed call until a timeout. */
  revoke(nodeId: number, call: StreamCall): Promise<void>;
  readonly relayLeases: RelayLeasesPort;
  /** Sets the handler for the calls of other nodes. */
  onCall(serve: (call: StreamCall, from: number) => Promise<string>): void;
}

/** With `forgotten`, the request is too old to tell. With `tooLarge`, it was applied. */
export interface Lookup {
  readonly kind: keyof typeof LOOKUP;
  /** The stored result, note or error. */
  readonly text: string;
  /** The index of the entry that has stored it. */
  readonly index: number;
}

/**
 * Relay leases (F5), as the leader's streams use them. A relay is a member that forwards a client's
 * transaction to the leader.
 */
export interface RelayLeasesPort {
  /** Whether the relay has not responded to heartbeats for longer than a lease lasts. */
  isSilent(relay: number): boolean;
  /**
   * Grants a lease, and calls `onEnd` once if `relay` is silent for too long.
   * @returns a function that releases the lease.
   */
  grant(relay: number, onEnd: () => void): () => void;
  /**
   * Call when the holder of the write lock begins to wait for its client. Calls `onEnd` once if the
   * holder must release the lock, because a member was lost and other writes are waiting.
   * @returns a function to call when the client's next request arrives.
   */
  watchPause(onEnd: () => void): () => void;
  /** Ends expired leases and pauses. Call on each tick, and before a transaction continues. */
  poll(): void;
}
