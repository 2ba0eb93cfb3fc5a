/** Metrics of transactions, the write lock, throttling (A7) and long writes (A4). */
import { counter, gauge, metricText } from "../../../base/telemetry/prometheus.ts";
import type { TransactionCounts } from "../../../node/member/lock/transaction_counts.ts";
import type { MemberWrites } from "../../../node/member/write/member_writes.ts";
import type { LongWrites } from "../../../node/upkeep/status/long_writes.ts";

export function writeMetricsText(writes: MemberWrites, longWrites: LongWrites): string {
  const { transactionCounts, lock, throttle } = writes;
  return [
    transactionMetricsText(transactionCounts),
    gauge(
      "dust_write_lock_held",
      lock.isGranted ? 1 : 0,
      "Whether a transaction has the write lock",
    ),
    gauge("dust_write_lock_waiting", lock.waitingCount, "Requests waiting for the write lock"),
    gauge("dust_throttled_writes", throttle.waitingCount, "Waiting writes of slow databases"),
    counter(
      "dust_throttled_writes_refused_total",
      throttle.refusedCount,
      "Writes of slow databases that were refused",
    ),
    gauge(
      "dust_running_write_seconds",
      longWrites.runningMs / 1000,
      "How long the current long write has run",
    ),
    counter("dust_writes_aborted_total", longWrites.abortedCount, "Writes aborted by a decision"),
  ].join("");
}

export function foreignKeysMetricsText(areOn: boolean): string {
  const help = "Whether libSQL streams begin with foreign keys on";
  return gauge("dust_stream_foreign_keys", areOn ? 1 : 0, help);
}

function transactionMetricsText(counts: TransactionCounts): string {
  return [
    metricText({
      name: "dust_transaction_commits_total",
      type: "counter",
      help: "Committed write transactions, by whether they had the write lock",
      samples: Object.entries(counts.commits).map(([mode, value]) => ({ labels: { mode }, value })),
    }),
    counter(
      "dust_transaction_conflicts_total",
      counts.conflicts,
      "Transactions that failed because their results changed",
    ),
    counter(
      "dust_transaction_lock_wait_seconds_total",
      counts.lockWaitMs / 1000,
      "Time that transactions have waited for the write lock",
    ),
    gauge("dust_concurrent_transactions", counts.concurrent.size, "Open concurrent transactions"),
  ].join("");
}
