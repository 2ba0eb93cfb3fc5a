/**
 * Counters of the HTTP API since process start, for /debug/vars (with rqlite's names) and /metrics.
 */
import { Histogram } from "../telemetry/histogram.ts";
import { counter, metricText } from "../telemetry/prometheus.ts";

/** In output order. */
const COUNTER_NAMES = [
  "executions",
  "queries",
  "requests",
  "pipelines",
  "queued_executions",
  "queued_executions_ok",
  "queued_executions_failed",
  "queued_executions_wait",
  "queued_executions_wait_timeout",
  "leader_not_found",
  "num_readyz",
  "num_status",
  "user_snapshots",
  "user_reaps",
  "backups",
  "loads",
  "boot",
  "overloaded",
  "clients_gone",
  "auth_ok",
  "auth_fail",
] as const;

/** The endpoints that run SQL. */
type SqlEndpoint = "execute" | "query" | "request" | "pipeline";

export type CounterName = typeof COUNTER_NAMES[number];

export class Counters {
  readonly #values = new Map<CounterName, number>(COUNTER_NAMES.map((name) => [name, 0]));

  readonly #durations: Readonly<Record<SqlEndpoint, Histogram>> = {
    execute: new Histogram(),
    query: new Histogram(),
    request: new Histogram(),
    pipeline: new Histogram(),
  };

  /** Increments a counter. */
  add(name: CounterName): void {
    this.#values.set(name, (this.#values.get(name) ?? 0) + 1);
  }

  /** Records the latency from receiving a request to the start of its response. */
  recordLatency(endpoint: SqlEndpoint, durationMs: number): void {
    this.#durations[endpoint].observe(durationMs);
  }

  /** All counters by name. */
  stats(): { readonly [name: string]: number } {
    return Object.fromEntries(this.#values);
  }

  /** All counters and latency histograms, in Prometheus text format. */
  metricsText(): string {
    const counters = [...this.#values].map(([name, value]) =>
      counter(`dust_http_${name}_total`, value, `The ${name} counter of /debug/vars`)
    );
    return counters.join("") + metricText({
      name: "dust_http_request_seconds",
      type: "histogram",
      help: "Time from receiving a request to the start of its response",
      samples: Object.entries(this.#durations).flatMap(([endpoint, histogram]) =>
        histogram.samples({ endpoint })
      ),
    });
  }
}
