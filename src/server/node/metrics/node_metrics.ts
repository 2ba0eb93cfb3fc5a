/**
 * Metrics of a node's readiness, Raft state, log, reads and default database. Values are read on each
 * scrape, so nothing is counted twice and the hot paths maintain only the numbers that they need anyway.
 */
import { counter, gauge, metricText } from "../../../base/telemetry/prometheus.ts";
import { IMPAIRMENTS } from "../../../node/member/health/impairment.ts";
import type { Node } from "../../../node/member/node.ts";
import type { LocalReads } from "../../../node/member/read/local_reads.ts";
import type { LogPort } from "../../../node/ports/log.ts";
import type { Compaction } from "../../../node/upkeep/log/compaction.ts";
import type { NodeReport } from "../../../node/upkeep/status/node_report.ts";

/** The only metric of a node that is still opening. */
export const NOT_OPEN_METRICS = gauge("dust_store_open", 0, "Whether the node is open");

export async function nodeMetricsText(
  node: Pick<Node, "status" | "members" | "leadership" | "gauges" | "reads">,
  log: LogPort,
  { report, compaction }: { readonly report: NodeReport; readonly compaction: Compaction },
): Promise<string> {
  const { status, gauges } = node;
  const stats = await report.stats();
  return [
    gauge("dust_store_open", 1, "Whether the node is open"),
    gauge("dust_ready", report.isReady ? 1 : 0, "Whether the node is ready to serve requests"),
    metricText({
      name: "dust_impaired",
      type: "gauge",
      help: "Whether the node is stalled, or far slower than the others, for this cause",
      samples: Object.keys(IMPAIRMENTS).map((cause) => (
        { labels: { cause }, value: cause === status.impairment ? 1 : 0 }
      )),
    }),
    gauge("dust_raft_is_leader", status.isLeader ? 1 : 0, "Whether the node is the leader"),
    gauge("dust_raft_term", status.term, "Current term"),
    gauge("dust_raft_commit_index", status.commitIndex, "Commit index"),
    gauge("dust_raft_applied_index", status.appliedIndex, "Applied index"),
    gauge("dust_raft_last_log_index", log.lastIndex, "Last index in the log"),
    gauge("dust_raft_snapshot_index", log.snapshotPoint.index, "Index of the newest snapshot"),
    gauge(
      "dust_time_ahead_seconds",
      gauges.stamps.aheadMs / 1000,
      "How far the replicated time is ahead of the voters' clocks",
    ),
    localReadsText(node.reads.local),
    gauge("dust_log_bytes", log.sizeBytes, "Total size of the Raft log segments"),
    metricText({
      name: "dust_log_sync_seconds",
      type: "histogram",
      help: "Duration of Raft log fsync calls",
      samples: gauges.appendQueue.syncTimes.samples(),
    }),
    memberMetricsText(node),
    counter("dust_snapshots_total", compaction.snapshotCount, "Snapshots taken"),
    gauge("dust_writes_in_flight", gauges.proposals.count, "Writes accepted and not yet completed"),
    gauge("dust_queries_in_flight", stats.queriesInFlight, "Queries running or waiting"),
    gauge("dust_database_bytes", stats.databaseBytes, "Size of the database file"),
    gauge("dust_database_wal_bytes", stats.walBytes, "Size of the database's WAL"),
    gauge("dust_readers", stats.readers, "Reader threads"),
  ].join("");
}

function localReadsText(local: LocalReads | undefined): string {
  if (local === undefined) return "";
  return gauge(
    "dust_local_reads_age_seconds",
    local.ageMs / 1000,
    "How long ago this node last had every acknowledged write",
  ) + gauge(
    "dust_local_reads_serving",
    local.isServing ? 1 : 0,
    "Whether reads that name no level run on this node's copy",
  );
}

/** The match index of each other member, which only the leader knows. */
function memberMetricsText({ members, leadership }: Pick<Node, "members" | "leadership">): string {
  const progress = leadership.progress();
  if (progress.length === 0) return "";
  const samples = members.others.map((row) => ({
    labels: { member: row.name },
    value: progress.find(({ id }) => id === row.nodeId)?.match ?? 0,
  }));
  if (samples.length === 0) return "";
  const help = "Highest log index known to be replicated on the member";
  return metricText({ name: "dust_raft_match_index", type: "gauge", help, samples });
}
