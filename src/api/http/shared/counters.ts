/**
 * Counters of the HTTP API since process start, for /debug/vars (with rqlite's names) and /metrics.
 * Each thread counts in shared memory of its own, and the main thread reports the sums.
 */
import { Histogram, HISTOGRAM_CELLS } from "../../../base/telemetry/histogram.ts";
import { counter, metricText } from "../../../base/telemetry/prometheus.ts";
import type { Traffic } from "../../../node/upkeep/status/member_health.ts";
import { statementCounts } from "../../../base/telemetry/statement_counters.ts";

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
  "thread_reads",
  "queued_executions_num_stmts_rx",
  "queued_executions_num_stmts_tx",
  "queued_executions_no_leader",
  "queued_executions_leadership_lost",
  "queued_executions_unknown_error",
  "sql_analyze",
  "ui",
] as const;

const SQL_ENDPOINTS = ["execute", "query", "request", "pipeline"] as const;

type SqlEndpoint = typeof SQL_ENDPOINTS[number];

export type CounterName = typeof COUNTER_NAMES[number];

/** The memory holds the counters, then one histogram for each endpoint that runs SQL. */
const CELL_COUNT = COUNTER_NAMES.length + SQL_ENDPOINTS.length * HISTOGRAM_CELLS;
const PLACES = new Map(COUNTER_NAMES.map((name, place) => [name, place]));

export class Counters {
  readonly #cells: Float64Array;
  readonly #durations: ReadonlyMap<SqlEndpoint, Histogram>;
  readonly #threads: Float64Array[] = [];

  /** @param memory from `addThread`, on an HTTP thread. */
  constructor(memory: SharedArrayBuffer = allocate()) {
    this.#cells = new Float64Array(memory);
    this.#durations = histogramsIn(this.#cells);
  }

  /** Returns the memory for another thread's counters, which the reports then include. */
  addThread(): SharedArrayBuffer {
    const memory = allocate();
    this.#threads.push(new Float64Array(memory));
    return memory;
  }

  /** Increments a counter. */
  add(name: CounterName, count = 1): void {
    const place = PLACES.get(name) ?? 0;
    this.#cells[place] = (this.#cells[place] ?? 0) + count;
  }

  /** Records the latency from receiving a request to the start of its response. */
  recordLatency(endpoint: SqlEndpoint, durationMs: number): void {
    this.#durations.get(endpoint)?.observe(durationMs);
  }

  /** All counters by name. */
  stats(): { readonly [name: string]: number } {
    const sums = this.#sums();
    return Object.fromEntries(COUNTER_NAMES.map((name, place) => [name, sums[place] ?? 0]));
  }

  /** The `http` group of /debug/vars. Statements are counted by the thread that parses them. */
  variables(): { readonly [name: string]: number } {
    return { ...this.stats(), ...statementCounts("http") };
  }

  /** All counters and latency histograms, in Prometheus text format. */
  metricsText(): string {
    const counters = Object.entries(this.stats()).map(([name, value]) =>
      counter(`dust_http_${name}_total`, value, `The ${name} counter of /debug/vars`)
    );
    return counters.join("") + metricText({
      name: "dust_http_request_seconds",
      type: "histogram",
      help: "Time from receiving a request to the start of its response",
      samples: [...histogramsIn(this.#sums())].flatMap(([endpoint, histogram]) =>
        histogram.samples({ endpoint })
      ),
    });
  }

  traffic(): Traffic {
    const histograms = [...histogramsIn(this.#sums()).values()];
    const sumMs = histograms.reduce((sum, each) => sum + each.sumMs, 0);
    return {
      reads: this.stats()["thread_reads"] ?? 0,
      requests: histograms.reduce((sum, each) => sum + each.count, 0),
      requestMicroseconds: Math.round(sumMs * 1000),
    };
  }

  #sums(): Float64Array {
    return this.#cells.map((own, place) =>
      this.#threads.reduce((sum, cells) => sum + (cells[place] ?? 0), own)
    );
  }
}

function allocate(): SharedArrayBuffer {
  return new SharedArrayBuffer(CELL_COUNT * Float64Array.BYTES_PER_ELEMENT);
}

function histogramsIn(cells: Float64Array): ReadonlyMap<SqlEndpoint, Histogram> {
  return new Map(SQL_ENDPOINTS.map((endpoint, place) => {
    const start = COUNTER_NAMES.length + place * HISTOGRAM_CELLS;
    return [endpoint, new Histogram(cells.subarray(start, start + HISTOGRAM_CELLS))];
  }));
}
