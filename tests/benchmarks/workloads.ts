/** Runs the workloads of `dust bench` for figures. */
import { runLoad } from "../../src/cli/bench/bench_load.ts";
import {
  RequestGenerator,
  setupBodies,
  type Workload,
} from "../../src/cli/bench/bench_workload.ts";
import { HranaStream } from "../support/hrana_stream.ts";
import type { Target } from "./pipelines.ts";

const FILL_ROWS = 50_000;

export const WRITE: Workload = {
  mode: "write",
  level: "none",
  batch: 1,
  rows: 10_000,
  size: 20,
  query: "",
};

export function read(level: string): Workload {
  return { ...WRITE, mode: "read", level };
}

export interface Figure {
  readonly perSecond: number;
  readonly p99Ms: number;
}

/** Creates and fills the table that the workloads use. */
export async function setUp(leader: { readonly url: string }): Promise<void> {
  for (const body of setupBodies(read("none"))) {
    const headers = { "content-type": "application/json" };
    const response = await fetch(`${leader.url}/db/execute`, { method: "POST", headers, body });
    const text = await response.text();
    if (!response.ok || text.includes('"error"')) throw new Error(`Setup failed: ${text}`);
  }
}

export async function measure(
  servers: readonly Target[],
  { workload, clients }: { readonly workload: Workload; readonly clients: number },
  seconds: number,
): Promise<Figure> {
  const { caCerts, authorization } = servers[0] ?? {};
  const { latencies, errors, firstError, ...result } = await runLoad({
    ...{ clients, seconds, warmUpSeconds: 0 },
    tls: caCerts && { caCerts },
    addresses: servers.map(({ url }) => new URL(url).host),
    requests: (client, address) =>
      new RequestGenerator({ workload: { ...workload, authorization }, address, client }),
  });
  if (errors > 0) throw new Error(`${errors} requests failed, the first with: ${firstError}`);
  return { perSecond: latencies.count / result.seconds, p99Ms: latencies.percentile(99) / 1e6 };
}

/** Runs one statement over Hrana. @returns its first value, if any. */
export function runSql(server: { readonly url: string }, sql: string): Promise<string | undefined> {
  return new HranaStream(server).run(sql);
}

/** Inserts `count` rows with the same `values`. */
export async function fillTable(
  server: { readonly url: string },
  { table, values, count }: {
    readonly table: string;
    readonly values: string;
    readonly count: number;
  },
): Promise<void> {
  for (let left = count; left > 0; left -= FILL_ROWS) {
    const series = `SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${Math.min(left, FILL_ROWS)}`;
    await runSql(
      server,
      `WITH RECURSIVE n(i) AS (${series}) INSERT INTO ${table} SELECT ${values} FROM n`,
    );
  }
}
