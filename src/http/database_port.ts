/**
 * The two ports of the HTTP API: one for data requests, one for status and administration.
 * Arguments and results are plain data, so that the API could run on a thread of its own.
 *
 * Failures arrive as `OperatingError`; response/error_response.ts maps each code to its answer, and the
 * message is what the client reads. Anything else that is thrown ends the process.
 */
import type {
  Answer,
  Backup,
  BackupRequest,
  ExecuteRequest,
  LoadSource,
  MixedRequest,
  OrderOptions,
  QueryRequest,
  ReadLevel,
  SpeculateRequest,
  Speculation,
} from "../command/request.ts";
import type { FactTree } from "../telemetry/status_tree.ts";

/** Reads and writes. Implemented by the node's `Database`. */
export interface DatabasePort {
  /** A write, answered when it is durable and applied. */
  execute(request: ExecuteRequest): Promise<Answer>;
  /** A read. */
  query(request: QueryRequest): Promise<Answer>;
  /** Reads and writes mixed. */
  request(request: MixedRequest): Promise<Answer>;
  /**
   * Runs part of an interactive transaction, and undoes it; `execute` with its `replay` is the commit.
   * @throws {OperatingError} `conflict` when what it has seen was changed, or it cannot go on.
   */
  speculate(request: SpeculateRequest): Promise<Speculation>;
  /** SQL to `execute` in the place of what a client loads; nothing is changed. @throws {OperatingError} */
  readLoad(source: LoadSource): Promise<Uint8Array<ArrayBuffer>>;
  /** The client of a `query` or `request` is gone. Unknown ids are ignored: it may just have ended. */
  cancel(id: number): void;
}

/** Status, administration and leader lookup. Implemented by server/database_service.ts. */
export interface AdminPort {
  /** The users' database of one point in time. @throws {OperatingError} with what hindered it. */
  backup(request: BackupRequest, options: {
    /** Whether this node's data will do as it is, without asking a leader. */
    readonly isStale: boolean;
    /** How long to wait for other nodes. Milliseconds, at least 0. */
    readonly timeoutMs: number;
  }): Promise<Backup>;
  /**
   * Whether a leader is known, here or elsewhere: what a queued write asks before it is accepted. `timeoutMs` is for
   * waiting until one is elected.
   */
  hasLeader(options: { readonly timeoutMs: number }): Promise<boolean>;
  /**
   * The sections of `/status` without `http`, which endpoints/admin_endpoints.ts adds; works while the store is closed,
   * and then `store` is `{"open":false}`.
   */
  status(): Promise<{ readonly [section: string]: FactTree }>;
  /**
   * The members of the cluster, each as far as it could be asked, sorted by id.
   * @throws {OperatingError} `not_ready` while the store is closed.
   */
  nodes(options: {
    /** How long to wait for another node. Milliseconds, at least 0. */
    readonly timeoutMs: number;
    readonly nonVoters: boolean;
  }): Promise<readonly NodeFacts[]>;
  /** The member that leads, as far as it could be asked; undefined when none is known or it does not answer. */
  leader(options: { readonly timeoutMs: number }): Promise<NodeFacts | undefined>;
  /** Whether this node can serve. */
  readiness(options: {
    /** Also wait until this node has what the leader had committed when the call began. */
    readonly sync: boolean;
    /** Limit on all waiting. Milliseconds, at least 0. */
    readonly timeoutMs: number;
  }): Promise<Readiness>;
  /**
   * The API of the leader, `http://host:port`, when another node leads and only the leader can do it; undefined when
   * this node can. `level` is that of a read, undefined for a write. `timeoutMs` is for waiting until one is elected.
   * @throws {OperatingError} `not_leader` when none is known by then.
   */
  leaderUrlFor(
    level: ReadLevel | undefined,
    options: { readonly timeoutMs: number },
  ): Promise<string | undefined>;
  /** Removes a member by its id, through the leader; one that is none is fine. @throws {OperatingError} */
  remove(id: string, options: OrderOptions): Promise<void>;
  /** Has the leader hand over, to a member by its id or to anybody. @throws {OperatingError} */
  stepDown(id: string | undefined, options: OrderOptions): Promise<void>;
  /** Takes the time of the state to that of the voters' clocks, back too. @throws {OperatingError} */
  setTime(options: OrderOptions): Promise<void>;
  /** Takes a snapshot now. @throws {OperatingError} with what hindered it. */
  snapshot(options: {
    /** Entries of the log to keep behind it; 0 for what is configured. */
    readonly trailingLogs: number;
  }): Promise<"taken" | "nothing_new">;
  /** What /debug/vars shows besides the API's own: of rqlite's maps and names those that mean something here. */
  variables(): { readonly [name: string]: FactTree };
  /** All metrics, in Prometheus' text format. */
  metricsText(): Promise<string>;
}

/** One member of the cluster as `/nodes` shows it. */
export interface NodeFacts {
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
      /** How long asking it took, above 0 even for this node. Milliseconds. */
      readonly durationMs: number;
    }
    | { readonly reachable: false; readonly error: string };
}

/** Why a node is not ready, or that it is; in the order in which it is found out. */
export type Readiness =
  | { readonly state: "ready" }
  | { readonly state: "no_leader" }
  | { readonly state: "leader_not_contactable"; readonly error: string }
  | { readonly state: "store_not_ready" }
  /** No node has a right state, and an operator has to choose. */
  | { readonly state: "stranded"; readonly error: string }
  | { readonly state: "sync_failed"; readonly error: string }
  | { readonly state: "database_failed"; readonly error: string };
