/** Collects the metrics that exist only once the node is open. */
import type { ClusterNode } from "../cluster_node.ts";
import { healingMetricsText, scrubMetricsText } from "./damage_metrics.ts";
import { nodeMetricsText } from "./node_metrics.ts";
import { foreignKeysMetricsText, writeMetricsText } from "./write_metrics.ts";

export async function clusterMetricsText(cluster: ClusterNode): Promise<string> {
  const { node, parts } = cluster;
  const nodeText = await nodeMetricsText(node, parts.log, cluster);
  const stats = cluster.report.lastStats;
  return [
    nodeText,
    writeMetricsText(node.writes, cluster.longWrites),
    stats && foreignKeysMetricsText(cluster.streams.hasForeignKeys(stats)),
    stats && await cluster.namedTotals.metricsText(stats),
    cluster.replicas.metricsText(),
    scrubMetricsText(cluster.scrubber, cluster.stateScrubber),
    healingMetricsText(parts.stateMachine.named.faults(), cluster.healer.healedCount),
  ].join("");
}
