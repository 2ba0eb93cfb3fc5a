/**
 * The two interfaces through which the HTTP API calls the node: one for data requests, one for
 * status and administration. Except for streams, arguments and results are plain data.
 *
 * Expected failures are thrown as `OperatingError`. response/error_response.ts maps each code to a
 * response, and the client sees the message. Any other exception terminates the process.
 */
import type {
  AdminRequestOptions,
  Backup,
  BackupRequest,
  Cancellation,
  DatabaseResponse,
  ExecuteRequest,
  LoadRequest,
  MixedRequest,
  QueryRequest,
  ReadLevel,
  RunningWrite,
  StreamCall,
} from "../command/request.ts";
import type { ChangesSubscription, LiveSubscription } from "../command/subscription.ts";
import type { Subscription } from "../node/ports.ts";
import type { Readiness } from "../node/status/node_report.ts";
import type { RelayLeases } from "../node/transaction/relay_leases.ts";
import type { Transaction } from "../node/transaction/transaction.ts";
import type { Entropy } from "../os/entropy.ts";
import type { StatusTree } from "../telemetry/status_tree.ts";
import type { MemberHealth } from "../node/status/member_health.ts";

/** Reads and writes. Implemented by the node's `Database`. */
export interface DatabasePort {
  /** Runs a write. Resolves once it is durable and applied. */
  execute(request: ExecuteRequest): Promise<DatabaseResponse>;
  /** Runs a read. */
  query(request: QueryRequest): Promise<DatabaseResponse>;
  /** Runs a mix of reads and writes. */
  request(request: MixedRequest): Promise<DatabaseResponse>;
  readonly streams: StreamsPort;
  /**
   * Loads a database file, or SQL of any size, all or nothing. The results are `[]` for a file, and
   * for SQL have its last statement's result or its error.
   * @throws {OperatingError} only `outcome_unknown` if the load may have taken effect.
   */
  load(request: LoadRequest): Promise<DatabaseResponse>;
  /**
   * Cancels a `query` or `request` whose client disconnected. Unknown ids are ignored, because the
   * request may just have finished.
   */
  cancel(id: number): void;
}

/** The part that /db/execute, /db/query and /db/request need. */
export type DataPort = Pick<DatabasePort, "execute" | "query" | "request" | "cancel">;

/** What the streams of libSQL clients need. Its members throw `not_ready` during startup. */
export interface StreamsPort {
  readonly nodeId: number;
  readonly clusterId: Uint8Array;
  /** Whether requests may carry a connection (F4), which needs feature level 2. */
  readonly hasConnections: boolean;
  /** Whether transactions begin on this node. Otherwise their streams must move to the leader. */
  readonly hostsTransactions: boolean;
  begin(options: {
    /** Whether the first statement opens the transaction, so that no BEGIN must be added. */
    readonly beginsItself: boolean;
    /** The limit on its statements that write. */
    readonly sizeBytesMax: number;
    readonly entropy: Entropy;
  }): Transaction;
  /**
   * Has another node serve a pipeline.
   * @throws {OperatingError} `not_leader` if the call cannot have reached that node;
   * `outcome_unknown` if it may have, and no response came; or that node's error.
   */
  callNode(nodeId: number, call: StreamCall): Promise<string>;
  /** Like `callNode`, and waits for a leader. @returns undefined if that is this node. */
  callLeader(call: StreamCall, onAttempt: (leader: number) => void): Promise<string | undefined>;
  /** Like `callNode`, and retries for a while. @returns whether the call has arrived. */
  revoke(nodeId: number, call: StreamCall): Promise<boolean>;
  /**
   * Waits a few seconds for proof that a transaction on a lost node can no longer commit.
   * @param evidence.isRelay Whether the transaction's previous request went through this node.
   */
  isOver(
    nodeId: number,
    evidence: { readonly revoked: Promise<boolean>; readonly isRelay: boolean },
  ): Promise<boolean>;
  readonly relayLeases: Pick<RelayLeases, "grant" | "isSilent" | "poll">;
  /** Sets the handler for the calls of other nodes. */
  onCall(serve: (call: StreamCall, from: number) => Promise<string>): void;
}

/** Streams of changes and of query results. Implemented by subscriptions/subscriptions.ts. */
export interface SubscriptionsPort {
  /** @throws {OperatingError} @throws {ExpiredIndexError} */
  changes(request: ChangesSubscription): Promise<Subscription>;
  /** @throws {OperatingError} */
  live(request: LiveSubscription): Promise<Subscription>;
}

/** Status, administration and leader lookup. Implemented by server/database_service.ts. */
export interface AdminPort {
  /** This node's name. */
  readonly nodeId: string;
  /** Makes a point-in-time backup of the user database. @throws {OperatingError} */
  backup(request: BackupRequest, options: {
    /** Whether to use this node's data as it is, without consulting the leader. */
    readonly isStale: boolean;
    /** How long to wait for other nodes. Milliseconds, at least 0. */
    readonly timeoutMs: number;
  }): Promise<Backup>;
  /**
   * Whether any node is known to be the leader. Checked before a queued write is accepted. Waits up
   * to `timeoutMs` for an election.
   */
  hasLeader(options: { readonly timeoutMs: number }): Promise<boolean>;
  /**
   * Returns the sections of `/status` except `http`, which endpoints/admin_endpoints.ts adds. Also
   * works while the store is closed; `store` is then `{"open":false}`.
   */
  status(): Promise<{ readonly [section: string]: StatusTree }>;
  /**
   * Returns the cluster's members sorted by id, each with the result of contacting it.
   * @throws {OperatingError} `not_ready` while the store is closed.
   */
  nodes(options: {
    /** How long to wait for another node. Milliseconds, at least 0. */
    readonly timeoutMs: number;
    readonly nonVoters: boolean;
  }): Promise<readonly NodesEntry[]>;
  /** Returns the leader, or undefined if none is known or it does not respond. */
  leader(options: { readonly timeoutMs: number }): Promise<NodesEntry | undefined>;
  /** Whether this node can serve requests. */
  readiness(options: {
    /** Also wait until this node has caught up to the leader's commit index at call time. */
    readonly sync: boolean;
    /** Limit on the total wait. Milliseconds, at least 0. */
    readonly timeoutMs: number;
  }): Promise<Readiness>;
  /**
   * Returns the leader's API URL (`http://host:port`) if the request needs the leader and that is
   * another node, or undefined if this node can serve it. `level` is the read consistency level, or
   * undefined for a write. Waits up to `timeoutMs` for an election.
   * @throws {OperatingError} `not_leader` if no leader is known by then.
   */
  leaderUrlFor(
    level: ReadLevel | undefined,
    options: { readonly timeoutMs: number },
  ): Promise<string | undefined>;
  /** Removes a member through the leader. An unknown id is no error. @throws {OperatingError} */
  remove(id: string, options: AdminRequestOptions): Promise<void>;
  /** Transfers leadership to member `id`, or to any voter if undefined. @throws {OperatingError} */
  stepDown(id: string | undefined, options: AdminRequestOptions): Promise<void>;
  /** Sets the replicated time to the voters' clocks, even backward. @throws {OperatingError} */
  setTime(options: AdminRequestOptions): Promise<void>;
  /** The long write that this node is running, if any. @throws {OperatingError} `not_ready`. */
  runningWrite(): Promise<RunningWrite | undefined>;
  /**
   * Has the leader abort the long write at `index`, or whichever is running if undefined.
   * @throws {OperatingError} `conflict` if that write is not running or is already decided.
   */
  cancelWrite(index: number | undefined, options: AdminRequestOptions): Promise<Cancellation>;
  /** Takes a snapshot now. @throws {OperatingError} */
  snapshot(options: {
    /** Log entries to retain before the snapshot; 0 for the configured number. */
    readonly trailingLogs: number;
  }): Promise<"taken" | "nothing_new">;
  /** The node's part of /debug/vars: those of rqlite's maps and names that apply to Dust. */
  variables(): { readonly [name: string]: StatusTree };
  /** All metrics, in Prometheus' text format. */
  metricsText(): Promise<string>;
}

/** One member of the cluster, as `/nodes` reports it. */
export interface NodesEntry {
  readonly id: string;
  /** Its Raft address, host:port. */
  readonly address: string;
  readonly voter: boolean;
  readonly contact:
    | {
      readonly reachable: true;
      /** Its API as a URL without path: `http://host:port`. */
      readonly apiUrl: string;
      readonly version: string;
      readonly leader: boolean;
      /** Round-trip time of the probe, above 0 even for this node. Milliseconds. */
      readonly durationMs: number;
      /** Absent for a node of 0.1.0, and for one that is not open. */
      readonly health?: MemberHealth | undefined;
    }
    | { readonly reachable: false; readonly error: string };
}
