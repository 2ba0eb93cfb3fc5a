/** The state of the history, as /status and /nodes show it. */
import type { HistoryHealth } from "../../../node/upkeep/status/member_health.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";

/** @param others the periods that can be restored beyond a gap. Only the leader knows them. */
export function historyStatus(
  health: HistoryHealth,
  others: readonly { readonly startMs: number; readonly endMs: number }[] = [],
): StatusTree {
  const timeText = (timeMs: number): string => timeMs === 0 ? "" : new Date(timeMs).toISOString();
  const ranges = others.map(({ startMs, endMs }) => ({
    end_time: timeText(endMs),
    start_time: timeText(startMs),
  }));
  return {
    destination: health.destination,
    lag_seconds: health.lagMs / 1000,
    last_error: health.lastError,
    newest_time: timeText(health.newestMs),
    oldest_time: timeText(health.oldestMs),
    ...(ranges.length === 0 ? {} : { other_ranges: ranges }),
    stored_index: health.storedIndex,
  };
}
