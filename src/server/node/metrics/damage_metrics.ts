/** Metrics of damaged files: what the scrubbers have found, and what healing (V3) has replaced. */
import { counter, gauge } from "../../../base/telemetry/prometheus.ts";
import type { DatabaseFault } from "../../../node/ports/named_databases.ts";
import type { LogScrubber } from "../../../node/upkeep/integrity/log_scrubber.ts";
import type { StateScrubber } from "../../../node/upkeep/integrity/state_scrubber.ts";

export function scrubMetricsText(logScrubber: LogScrubber, stateScrubber: StateScrubber): string {
  const log = logScrubber.status();
  const state = stateScrubber.status();
  return [
    gauge("dust_log_damaged", log.damage === "" ? 0 : 1, "Whether the Raft log is corrupt"),
    counter("dust_log_scrubs_total", log.passes, "Completed scrubs of the Raft log"),
    gauge(
      "dust_state_damaged",
      state.damage === "" ? 0 : 1,
      "Whether the database file is corrupt",
    ),
    gauge(
      "dust_state_verified_age_seconds",
      state.verified_age_seconds,
      "Time since the whole database file was last found intact; -1 if unknown",
    ),
    counter("dust_state_scans_total", state.passes, "Completed scrubs of the database file"),
  ].join("");
}

export function healingMetricsText(faults: readonly DatabaseFault[], healedCount: number): string {
  const lostCount = faults.filter(({ hasNoCopy }) => hasNoCopy).length;
  return [
    gauge(
      "dust_databases_damaged",
      faults.length,
      "Named databases whose file is damaged or missing on this node",
    ),
    gauge(
      "dust_databases_without_copy",
      lostCount,
      "Damaged databases of which no running member has a good copy",
    ),
    counter(
      "dust_databases_healed_total",
      healedCount,
      "Damaged or missed files that were fetched from another member",
    ),
  ].join("");
}
