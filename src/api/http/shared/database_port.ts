/**
 * The two interfaces through which the HTTP API calls the node: one for data requests, one for
 * status and administration. Except for streams, arguments and results are plain data.
 *
 * Expected failures are thrown as `OperatingError`. response/error_response.ts maps each code to a
 * response, and the client sees the message. Any other exception terminates the process.
 */
import type { OperatingError } from "../../../base/errors/errors.ts";
import type { Eventual } from "../../../base/async/when_known.ts";
import type {
  AdminRequestOptions,
  Backup,
  BackupRequest,
  Cancellation,
  DatabaseResponse,
  LoadRequest,
  ReadLevel,
  RunningWrite,
} from "../../../command/request.ts";
import type { ChangesSubscription, LiveSubscription } from "../../../command/subscription.ts";
import type { DatabasesPort, DataPort, StreamsPort } from "../../../node/ports/clients.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { Subscription } from "../../../node/ports/subscription.ts";
import type { MemberReport } from "../../../node/upkeep/status/cluster_view.ts";
import type { Readiness } from "../../../node/upkeep/status/node_report.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import type { ClusterActivity } from "../../../command/activity.ts";

/** Reads and writes. Implemented by the node's `RequestRouter`. */
export interface DatabasePort extends DataPort {
  readonly streams: StreamsPort;
  readonly named: DatabasesPort;
  /** Why a write would be refused now. Checked before a queued write is accepted. */
  writeRefusal(
    database: NamedDatabase | undefined,
    sql: readonly string[],
  ): Eventual<OperatingError | undefined>;
  /**
   * Loads a database file, or SQL of any size, all or nothing. The results are `[]` for a file, and
   * for SQL have its last statement's result or its error.
   * @throws {OperatingError} only `outcome_unknown` if the load may have taken effect.
   */
  load(request: LoadRequest): Promise<DatabaseResponse>;
}

/** Streams of changes and of query results. Implemented by subscriptions/subscriptions.ts. */
export interface SubscriptionsPort {
  /** @throws {OperatingError} @throws {ExpiredIndexError} */
  changes(request: ChangesSubscription): Promise<Subscription>;
  /** @throws {OperatingError} */
  live(request: LiveSubscription): Promise<Subscription>;
}

/** Status, administration and leader lookup. Implemented by server/node/database_service.ts. */
export interface AdminPort {
  /** This node's name. */
  readonly nodeId: string;
  /** Whether this node has learned that it was removed from its cluster. */
  readonly isRemoved: boolean;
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
  }): Promise<readonly MemberReport[]>;
  /** Returns the leader, or undefined if none is known or it does not respond. */
  leader(options: { readonly timeoutMs: number }): Promise<MemberReport | undefined>;
  /** A node is `closed` until it has opened its log and database, and once it is removed. */
  readonly role: "closed" | "follower" | "leader";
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
  /** Makes member `id` a voter or a read replica, through the leader. @throws {OperatingError} */
  setRole(kind: "promote" | "demote", id: string, options: AdminRequestOptions): Promise<void>;
  /**
   * Updates the planner's statistics where they are missing or stale.
   * @returns the number of analyzed tables. @throws {OperatingError} `not_leader` on a follower.
   */
  optimize(options: {
    readonly database: NamedDatabase | undefined;
    /** About how many entries of each index are examined; 0 for all. */
    readonly limit: number;
    readonly signal: AbortSignal;
  }): Promise<number>;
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
  /** What is running or waiting on all members. @throws {OperatingError} `not_ready`. */
  activity(options: AdminRequestOptions): Promise<ClusterActivity>;
  /**
   * @returns undefined if nothing has that id.
   * @throws {OperatingError} `conflict` if it cannot be canceled.
   */
  cancelActivity(
    id: string,
    options: AdminRequestOptions,
  ): Promise<Cancellation["outcome"] | undefined>;
  /** Stores all acknowledged writes in the history. @throws {OperatingError} without a leader. */
  flushHistory(): Promise<HistoryFlush>;
  /** Takes a snapshot now. @throws {OperatingError} */
  snapshot(options: {
    /** Log entries to retain before the snapshot; 0 for the configured number. */
    readonly trailingLogs: number;
  }): Promise<"taken" | "nothing_new">;
  /** Takes a snapshot, and deletes every acknowledged write from this node's log. @throws {OperatingError} */
  purgeLog(): Promise<void>;
  /** The node's part of /debug/vars: those of rqlite's maps and names that apply to Dust. */
  variables(): { readonly [name: string]: StatusTree };
  /** All metrics, in Prometheus' text format. */
  metricsText(): Promise<string>;
}

export interface HistoryFlush {
  readonly clusterId: string;
  /** The last entry that changed the database. */
  readonly writeIndex: number;
  /** The replicated time (T1) when the request arrived, if it is known. */
  readonly timeMs: number | undefined;
  /** False without `--history`. */
  readonly isEnabled: boolean;
  /** Why the history lacks writes; undefined if it has all. */
  readonly error: string | undefined;
}
