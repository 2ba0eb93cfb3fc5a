/** The write throughput of three nodes with a feature in use, beside that without it. */
import { type Cluster, dust } from "./servers.ts";
import { median, medianRatio, printRow } from "./table.ts";
import { measure, setUp, WRITE } from "./workloads.ts";

const WARM_UP_SECONDS = 5;
const CLIENT_COUNTS = [1, 64];
const HEADINGS = ["Three nodes", "Clients", "Writes a second", "Ratio", "Of all turns together"];

export interface Variant {
  readonly title: string;
  readonly flags?: readonly string[];
  /** Starts what runs beside the writes. */
  readonly start?: (cluster: Cluster) => Promise<AsyncDisposable>;
}

/**
 * Prints each variant's median ratio to the first. The clusters take turns of one second, so that a
 * change in the machine's speed affects them alike.
 * @param pauses stops each cluster between its turns, for variants that work even without clients.
 * Their timers keep running, so that work weighs more than it would otherwise.
 */
export async function printWriteCosts(
  variants: readonly Variant[],
  turns: number,
  { pauses = false } = {},
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const clusters: Cluster[] = [];
  const signal = ({ servers }: Cluster, name: Deno.Signal): void => {
    for (const { pid } of pauses ? servers : []) Deno.kill(pid, name);
  };
  for (const variant of variants) clusters.push(await warmCluster(variant, stack));
  for (const cluster of clusters) {
    signal(cluster, "SIGSTOP");
    stack.defer(() => signal(cluster, "SIGCONT"));
  }
  printRow(...HEADINGS);
  for (const clients of CLIENT_COUNTS) {
    const rates: number[][] = variants.map(() => []);
    for (let turn = 0; turn < turns; turn++) {
      for (const [at, cluster] of clusters.entries()) {
        signal(cluster, "SIGCONT");
        rates[at]?.push(
          (await measure([cluster.leader], { workload: WRITE, clients }, 1)).perSecond,
        );
        signal(cluster, "SIGSTOP");
      }
    }
    printRatios(variants, clients, rates);
  }
}

async function warmCluster(
  { flags = [], start }: Variant,
  stack: AsyncDisposableStack,
): Promise<Cluster> {
  const cluster = stack.use(await dust(3, flags));
  await setUp(cluster.leader);
  stack.use(await start?.(cluster));
  await measure([cluster.leader], { workload: WRITE, clients: 16 }, WARM_UP_SECONDS);
  return cluster;
}

function printRatios(
  variants: readonly Variant[],
  clients: number,
  rates: readonly number[][],
): void {
  const sum = (all: readonly number[]): number => all.reduce((total, each) => total + each, 0);
  for (const [at, own] of rates.entries()) {
    const ratio = medianRatio(own, rates[0] ?? []);
    const overall = sum(own) / sum(rates[0] ?? []);
    printRow(
      variants[at]?.title ?? "",
      clients,
      median(own).toFixed(0),
      ratio.toFixed(2),
      overall.toFixed(2),
    );
  }
}
