/** The write throughput of three nodes with a feature in use, beside that without it. */
import { type Cluster, dust } from "./servers.ts";
import { median, printRow } from "./table.ts";
import { measure, setUp, WRITE } from "./workloads.ts";

const WARM_UP_SECONDS = 5;
const CLIENT_COUNTS = [1, 64];

export interface Variant {
  readonly title: string;
  readonly flags?: readonly string[];
  /** The main.ts of another build. */
  readonly program?: string;
  /** Starts what runs beside the writes. */
  readonly start?: (cluster: Cluster) => Promise<AsyncDisposable>;
}

/**
 * Prints each variant's median ratio to the first. All clusters run from start to end and take turns
 * of one second, so that a change in the machine's speed affects them alike.
 */
export async function printWriteCosts(variants: readonly Variant[], turns: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const leaders = [];
  for (const { flags = [], program, start } of variants) {
    const cluster = stack.use(await dust(3, flags, program));
    await setUp(cluster.leader);
    stack.use(await start?.(cluster));
    await measure([cluster.leader], { workload: WRITE, clients: 16 }, WARM_UP_SECONDS);
    leaders.push(cluster.leader);
  }
  printRow("Three nodes", "Clients", "Writes a second", "Ratio");
  for (const clients of CLIENT_COUNTS) {
    const rates: number[][] = variants.map(() => []);
    for (let turn = 0; turn < turns; turn++) {
      for (const [at, leader] of leaders.entries()) {
        rates[at]?.push((await measure([leader], { workload: WRITE, clients }, 1)).perSecond);
      }
    }
    for (const [at, own] of rates.entries()) {
      const ratio = median(own.map((rate, turn) => rate / (rates[0]?.[turn] ?? NaN)));
      printRow(variants[at]?.title ?? "", clients, median(own).toFixed(0), ratio.toFixed(2));
    }
  }
}
