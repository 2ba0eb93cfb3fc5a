/**
 * The node's Prometheus metrics. Values are read on each scrape, so nothing is counted twice and
 * the hot paths maintain only the numbers that they need anyway.
 */
import { nodeId } from "../../base/ids.ts";
import { counter, gauge, metricText } from "../../telemetry/prometheus.ts";
import type { OpenedNode } from "../database.ts";
import type { EventLoop } from "../event_loop.ts";
import type { NodeReport } from "./node_report.ts";

/** While the node is still opening, the only metric is `dust_store_open`. */
export async function nodeMetricsText(
  opened: OpenedNode | undefined,
  report: NodeReport,
): Promise<string> {
  if (opened === undefined) return gauge("dust_store_open", 0, "Whether the node is open");
  const { node } = opened;
  const { loop, compaction } = node;
  const log = node.logStats();
  const stats = await report.stats(opened);
  return [
    gauge("dust_store_open", 1, "Whether the node is open"),
    gauge("dust_ready", report.isReady ? 1 : 0, "Whether the node is ready to serve requests"),
    gauge("dust_raft_is_leader", node.isLeader ? 1 : 0, "Whether the node is the leader"),
    gauge("dust_raft_term", loop.raft.term, "Current term"),
    gauge("dust_raft_commit_index", loop.hardState.commit, "Commit index"),
    gauge("dust_raft_applied_index", loop.applyQueue.appliedIndex, "Applied index"),
    gauge("dust_raft_last_log_index", log.lastLogIndex, "Last index in the log"),
    gauge("dust_raft_snapshot_index", log.snapshotIndex, "Index of the newest snapshot"),
    gauge(
      "dust_time_ahead_seconds",
      loop.timeAheadMs / 1000,
      "How far the replicated time is ahead of the voters' clocks",
    ),
    gauge("dust_log_bytes", log.logBytes, "Total size of the Raft log segments"),
    metricText({
      name: "dust_log_sync_seconds",
      type: "histogram",
      help: "Duration of Raft log fsync calls",
      samples: loop.appendQueue.syncTimes.samples(),
    }),
    memberMetricsText(loop),
    counter("dust_snapshots_total", compaction.snapshotCount, "Snapshots taken"),
    gauge("dust_writes_in_flight", loop.proposals.count, "Writes accepted and not yet completed"),
    gauge("dust_queries_in_flight", stats.queriesInFlight, "Queries running or waiting"),
    gauge("dust_database_bytes", stats.databaseBytes, "Size of the database file"),
    gauge("dust_database_wal_bytes", stats.walBytes, "Size of the database's WAL"),
    gauge("dust_readers", stats.readers, "Reader threads"),
  ].join("");
}

/** The match index of each other member, which only the leader knows. */
function memberMetricsText({ raft, members, role }: EventLoop): string {
  if (role.role !== "leader") return "";
  const samples = members.members.filter((row) => row.nodeId !== raft.id).map((row) => ({
    labels: { member: row.name },
    value: raft.state.members.progress(nodeId(row.nodeId))?.match ?? 0,
  }));
  if (samples.length === 0) return "";
  const help = "Highest log index known to be replicated on the member";
  return metricText({ name: "dust_raft_match_index", type: "gauge", help, samples });
}

/** Metrics of the consistency check (V1) and of quarantine (V2). */
export function replicaMetricsText(
  stats: {
    readonly alarmCount: number;
    readonly comparedIndex: number;
    readonly missedCount: number;
    readonly divergedCount: number;
    readonly isQuarantined: boolean;
    readonly isUndecided: boolean;
  },
): string {
  const { isQuarantined, isUndecided } = stats;
  return [
    counter("dust_replica_alarms_total", stats.alarmCount, "Replica divergence alarms"),
    gauge(
      "dust_replica_compared_index",
      stats.comparedIndex,
      "Log index of the last consistency check",
    ),
    gauge(
      "dust_replica_comparisons_missed",
      stats.missedCount,
      "Consecutive consistency checks that this node missed",
    ),
    gauge("dust_replica_diverged", stats.divergedCount, "Members whose database has diverged"),
    gauge("dust_replica_quarantined", isQuarantined ? 1 : 0, "Whether this node is quarantined"),
    gauge(
      "dust_replica_undecided",
      isUndecided ? 1 : 0,
      "Whether replicas differ and no majority agrees",
    ),
  ].join("");
}

/** Metrics of the log scrubber. */
export function scrubMetricsText(
  stats: { readonly isDamaged: boolean; readonly passCount: number },
): string {
  return gauge("dust_log_damaged", stats.isDamaged ? 1 : 0, "Whether the Raft log is corrupt") +
    counter("dust_log_scrubs_total", stats.passCount, "Completed scrubs of the Raft log");
}

/** Metrics of the database file scrubber. */
export function scanMetricsText(
  stats: { readonly isDamaged: boolean; readonly passCount: number },
): string {
  const help = "Whether the database file is corrupt";
  return gauge("dust_state_damaged", stats.isDamaged ? 1 : 0, help) +
    counter("dust_state_scans_total", stats.passCount, "Completed scrubs of the database file");
}
