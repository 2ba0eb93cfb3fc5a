/** Runs the workloads of `dust bench` for figures. */
import { runLoad } from "../../src/cli/bench/bench_load.ts";
import {
  RequestGenerator,
  setupBodies,
  type Workload,
} from "../../src/cli/bench/bench_workload.ts";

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
  servers: readonly { readonly url: string }[],
  { workload, clients }: { readonly workload: Workload; readonly clients: number },
  seconds: number,
): Promise<Figure> {
  const { latencies, errors, firstError, ...result } = await runLoad({
    ...{ clients, seconds, warmUpSeconds: 0 },
    addresses: servers.map(({ url }) => new URL(url).host),
    requests: (client, address) => new RequestGenerator({ workload, address, client }),
  });
  if (errors > 0) throw new Error(`${errors} requests failed, the first with: ${firstError}`);
  return { perSecond: latencies.count / result.seconds, p99Ms: latencies.percentileMs(0.99) };
}
