/**
 * Builds the `store` section of /status from the status of the node, the log and the state machine.
 * Clients, the web console and test suites depend on these names and shapes.
 */
import { formatDuration } from "../../../base/formats/duration.ts";
import { sizeText } from "../../../base/messages/size_text.ts";
import { extensionNames } from "../../../command/extension_list.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import { IMPAIRMENTS } from "../../member/health/impairment.ts";
import type { CompactionPolicy } from "../log/compaction.ts";
import type { ClusterView } from "./cluster_view.ts";
import type { Node } from "../../member/node.ts";
import type { LogPort } from "../../ports/log.ts";
import type { StateMachineStats } from "../../ports/queries.ts";
import type { LocalReads } from "../../member/read/local_reads.ts";

/** This node's identity, from its configuration. */
export interface NodeIdentity {
  readonly name: string;
  /** `host:port` for peers. */
  readonly raftAddress: string;
  /** `http://host:port` for clients. */
  readonly apiUrl: string;
}

export interface StoreSources
  extends Pick<Node, "status" | "writes" | "reads" | "members" | "leadership"> {
  readonly identity: NodeIdentity;
  readonly dataDirectory: string;
  readonly policy: CompactionPolicy;
  readonly log: LogPort;
  readonly view: ClusterView;
}

/** Raft roles as /status names them. */
const STATES = {
  leader: "Leader",
  follower: "Follower",
  candidate: "Candidate",
  pre_candidate: "Candidate",
} as const;

type Section = Readonly<Record<string, StatusTree>>;
export type StoreStatus = Section & { readonly raft: Section };

const NEVER = "0001-01-01T00:00:00Z";

export function storeStatus(
  sources: StoreSources,
  { stats, isReady }: { readonly stats: StateMachineStats; readonly isReady: boolean },
): StoreStatus {
  const { status, identity, dataDirectory, policy, log, view, reads: { local } } = sources;
  const { impairment } = status;
  const { term, index, generation } = log.snapshotPoint;
  // Scripts wait for a leader to appear here and then assume that the node is ready.
  const leader = view.isComplete ? view.leader : undefined;
  return {
    addr: identity.raftAddress,
    db_applied_index: stats.lastWriteIndex,
    db_conf: { fk_constraints: stats.foreignKeys },
    dir: dataDirectory,
    dir_size: log.sizeBytes + stats.databaseBytes,
    dir_size_friendly: sizeText(log.sizeBytes + stats.databaseBytes),
    fsm_index: status.appliedIndex,
    fsm_term: status.term,
    fsm_update_time: status.updateTimeMs === undefined
      ? NEVER
      : new Date(status.updateTimeMs).toISOString(),
    impairment: {
      cause: impairment ?? "",
      description: impairment === undefined ? "" : IMPAIRMENTS[impairment].text,
    },
    leader: { addr: leader?.raftAddress ?? "", node_id: leader?.name ?? "" },
    ...(local && { local_reads: localReadsStatus(local) }),
    node_id: identity.name,
    nodes: view.members.map((row) => ({
      id: row.name,
      addr: row.raftAddress,
      suffrage: view.isVoter(row) ? "voter" : "nonvoter",
    })),
    open: true,
    raft: raftStatus(sources),
    ready: isReady,
    snapshot_interval: formatDuration(policy.intervalMs),
    snapshot_store: {
      dir: `${dataDirectory}/state`,
      dir_size: stats.databaseBytes,
      snapshots: [`${term}-${index}-${generation}`],
    },
    snapshot_threshold: policy.entriesMin,
    sqlite3: sqliteStatus(stats, extensionNames(status.extensions.list)),
    strong_read_term: sources.writes.strongReadTerm,
    trailing_logs: policy.trailingEntries,
  };
}

function raftStatus({ status, members, leadership, log, view }: StoreSources): Section {
  const configuration = view.members.map((row) =>
    `{Suffrage:${
      view.isVoter(row) ? "Voter" : "Nonvoter"
    } ID:${row.name} Address:${row.raftAddress}}`
  );
  return {
    applied_index: status.appliedIndex,
    commit_index: status.commitIndex,
    first_log_index: log.firstIndex,
    fsm_pending: status.commitIndex - status.appliedIndex,
    last_contact: status.isLeader ? 0 : contactText(status.leaderContactAgeMs),
    last_log_index: log.lastIndex,
    last_log_term: log.term(log.lastIndex) ?? 0,
    last_snapshot_index: log.snapshotPoint.index,
    last_snapshot_term: log.snapshotPoint.term,
    latest_configuration: `[${configuration.join(" ")}]`,
    log_size: log.sizeBytes,
    log_size_friendly: sizeText(log.sizeBytes),
    num_peers: view.members.length - 1,
    state: STATES[leadership.role.role],
    term: status.term,
    voter: members.isVoter,
  };
}

function localReadsStatus(local: LocalReads): Section {
  const { ageMs, ageMsMax } = local;
  return {
    age: ageMs === Infinity ? "unknown" : formatDuration(Math.round(ageMs)),
    max_age: formatDuration(ageMsMax),
    serving: local.isServing,
  };
}

function contactText(ageMs: number | undefined): string {
  return ageMs === undefined ? "never" : formatDuration(ageMs);
}

/** The pragma values are constants: test suites compare them, and Dust behaves as they describe. */
function sqliteStatus(
  stats: StateMachineStats,
  extensions: readonly string[],
): Section {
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
    db_size_friendly: sizeText(stats.databaseBytes),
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
