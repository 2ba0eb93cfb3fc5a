/** The state of the history, as /status and /nodes show it. */
import type { HistoryHealth } from "../../node/status/member_health.ts";
import type { StatusTree } from "../../telemetry/status_tree.ts";

export function historyStatus(health: HistoryHealth): StatusTree {
  const timeText = (timeMs: number): string => timeMs === 0 ? "" : new Date(timeMs).toISOString();
  return {
    destination: health.destination,
    lag_seconds: health.lagMs / 1000,
    last_error: health.lastError,
    newest_time: timeText(health.newestMs),
    oldest_time: timeText(health.oldestMs),
    stored_index: health.storedIndex,
  };
}
