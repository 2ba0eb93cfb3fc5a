/**
 * Builds the `store` section of /status from the status of the node, the log and the state machine.
 * Clients, the web console and test suites depend on these names and shapes.
 */
import { formatDuration } from "../../base/duration.ts";
import type { StateMachineStats } from "../ports.ts";

/** A member as clients see it. */
export interface MemberStatus {
  readonly id: string;
  /** The peer address, `host:port`. */
  readonly addr: string;
  readonly voter: boolean;
}

/** The status known to the event loop. Times are Unix milliseconds; undefined means never. */
export interface NodeStatus {
  readonly nodeId: string;
  readonly raftAddress: string;
  readonly dataDirectory: string;
  readonly state: "Leader" | "Follower" | "Candidate" | "Shutdown";
  readonly isVoter: boolean;
  readonly ready: boolean;
  /** The names of the SQLite extensions in use. */
  readonly extensions: readonly string[];
  readonly leader: { readonly addr: string; readonly nodeId: string };
  /** 0 on the leader; undefined if there has been no contact. */
  readonly leaderContactAgeMs: number | undefined;
  readonly members: readonly MemberStatus[];
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly firstLogIndex: number;
  readonly lastLogIndex: number;
  readonly lastLogTerm: number;
  readonly logBytes: number;
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
  readonly snapshotGeneration: number;
  /** Snapshots taken since startup. */
  readonly snapshotCount: number;
  readonly strongReadTerm: number;
  readonly updateTimeMs: number | undefined;
  readonly policy: {
    readonly snapshotThreshold: number;
    readonly snapshotIntervalMs: number;
    readonly trailingLogs: number;
  };
}

const NEVER = "0001-01-01T00:00:00Z";

/** A human-readable size such as `1.2 MB`, for the `_friendly` fields. */
function friendlySize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let value = bytes;
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1000;
    unit += 1;
  }
  return `${unit === 0 ? value : value.toFixed(1)} ${units[unit]}`;
}

export function storeStatus(status: NodeStatus, stats: StateMachineStats): Record<string, unknown> {
  const { policy } = status;
  return {
    addr: status.raftAddress,
    db_applied_index: stats.lastWriteIndex,
    db_conf: { fk_constraints: stats.foreignKeys },
    dir: status.dataDirectory,
    dir_size: status.logBytes + stats.databaseBytes,
    dir_size_friendly: friendlySize(status.logBytes + stats.databaseBytes),
    fsm_index: status.appliedIndex,
    fsm_term: status.appliedTerm,
    fsm_update_time: status.updateTimeMs === undefined
      ? NEVER
      : new Date(status.updateTimeMs).toISOString(),
    leader: { addr: status.leader.addr, node_id: status.leader.nodeId },
    node_id: status.nodeId,
    nodes: status.members.map(({ id, addr, voter }) => ({
      id,
      addr,
      suffrage: voter ? "voter" : "nonvoter",
    })),
    open: true,
    raft: raftStatus(status),
    ready: status.ready,
    snapshot_interval: formatDuration(policy.snapshotIntervalMs),
    snapshot_store: {
      dir: `${status.dataDirectory}/state`,
      dir_size: stats.databaseBytes,
      snapshots: [`${status.snapshotTerm}-${status.snapshotIndex}-${status.snapshotGeneration}`],
    },
    snapshot_threshold: policy.snapshotThreshold,
    sqlite3: sqliteStatus(stats, status),
    strong_read_term: status.strongReadTerm,
    trailing_logs: policy.trailingLogs,
  };
}

function raftStatus(status: NodeStatus): Record<string, unknown> {
  const configuration = status.members.map(({ id, addr, voter }) =>
    `{Suffrage:${voter ? "Voter" : "Nonvoter"} ID:${id} Address:${addr}}`
  );
  return {
    applied_index: status.appliedIndex,
    commit_index: status.commitIndex,
    first_log_index: status.firstLogIndex,
    fsm_pending: status.commitIndex - status.appliedIndex,
    last_contact: status.state === "Leader" ? 0 : contactText(status.leaderContactAgeMs),
    last_log_index: status.lastLogIndex,
    last_log_term: status.lastLogTerm,
    last_snapshot_index: status.snapshotIndex,
    last_snapshot_term: status.snapshotTerm,
    latest_configuration: `[${configuration.join(" ")}]`,
    log_size: status.logBytes,
    log_size_friendly: friendlySize(status.logBytes),
    num_peers: status.members.length - 1,
    state: status.state,
    term: status.term,
    voter: status.isVoter,
  };
}

function contactText(ageMs: number | undefined): string {
  return ageMs === undefined ? "never" : formatDuration(ageMs);
}

/** The pragma values are constants: test suites compare them, and Dust behaves as they describe. */
function sqliteStatus(
  stats: StateMachineStats,
  { extensions }: Pick<NodeStatus, "extensions">,
): Record<string, unknown> {
  const pragmas = {
    busy_timeout: "5000",
    foreign_keys: stats.foreignKeys ? "1" : "0",
    journal_mode: "wal",
    synchronous: "0",
  };
  return {
    compile_options: stats.compileOptions,
    conn_pool_stats: {
      ro: {
        idle: Math.max(0, stats.readers - stats.queriesInFlight),
        in_use: stats.queriesInFlight,
        open_connections: stats.readers,
      },
      rw: { in_use: 0, max_open_connections: 1, open_connections: 1 },
    },
    db_size: stats.databaseBytes,
    db_size_friendly: friendlySize(stats.databaseBytes),
    extensions,
    mem_stats: {
      freelist_count: stats.pages.free,
      page_count: stats.pages.total,
      page_size: stats.pages.bytesEach,
    },
    mode: stats.mode,
    path: stats.path,
    pinned: stats.sqlitePinned,
    pragmas: {
      ro: { ...pragmas, wal_autocheckpoint: "1000" },
      rw: { ...pragmas, wal_autocheckpoint: "0" },
    },
    size: stats.databaseBytes,
    version: stats.sqliteVersion,
    wal_size: stats.walBytes,
  };
}
