/** What the interactive transactions on this node have done, and its metrics. */
import { counter, gauge, metricText } from "../../../base/telemetry/prometheus.ts";

export class TransactionCounts {
  /** The ids of all open transactions, until their commits are applied. */
  readonly open = new Set<number>();
  /** The ids of the open transactions that began as concurrent ones (F6). */
  readonly concurrent = new Set<number>();
  readonly commits = { locked: 0, concurrent: 0 };
  conflicts = 0;
  lockWaitMs = 0;

  metricsText(): string {
    return [
      metricText({
        name: "dust_transaction_commits_total",
        type: "counter",
        help: "Committed write transactions, by whether they had the write lock",
        samples: Object.entries(this.commits).map(([mode, value]) => ({ labels: { mode }, value })),
      }),
      counter(
        "dust_transaction_conflicts_total",
        this.conflicts,
        "Transactions that failed because their results changed",
      ),
      counter(
        "dust_transaction_lock_wait_seconds_total",
        this.lockWaitMs / 1000,
        "Time that transactions have waited for the write lock",
      ),
      gauge("dust_concurrent_transactions", this.concurrent.size, "Open concurrent transactions"),
    ].join("");
  }
}
