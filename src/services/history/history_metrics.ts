/** The history's part of /metrics. */
import type { HistoryHealth } from "../../node/upkeep/status/member_health.ts";
import { counter, gauge } from "../../base/telemetry/prometheus.ts";

export function historyMetricsText(health: HistoryHealth, failureCount: number): string {
  return [
    gauge(
      "dust_history_lag_seconds",
      health.lagMs / 1000,
      "Age of the oldest write, load or fork that is not known to be in the history; 0 if there is none",
    ),
    gauge(
      "dust_history_oldest_time_seconds",
      health.oldestMs / 1000,
      "Unix time since which every moment can be restored; 0 if there is none",
    ),
    gauge("dust_history_stored_index", health.storedIndex, "The last log index in the history"),
    counter(
      "dust_history_failures_total",
      failureCount,
      "Failures of this node to store, find or delete files of the history",
    ),
  ].join("");
}
