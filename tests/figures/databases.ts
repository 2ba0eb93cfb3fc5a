/**
 * Prints what many databases cost on three nodes with `--on-disk`, beside one. The clients run inside the
 * leader's process, so no rate includes HTTP.
 *
 *   deno run -A tests/figures/databases.ts [DATABASES]
 */
import { call, list, PROGRAM, run } from "../databases/named_client.ts";
import { post } from "../power_cuts/activities.ts";
import { type Member, STEADY_LEADER, TestCluster } from "../support/cluster.ts";
import { residentMb } from "./process_memory.ts";
import { median, printRow } from "./table.ts";

const count = Number(Deno.args[0] ?? 10_000);
const ROUNDS = 3;

await using cluster = await TestCluster.start(3, {
  program: PROGRAM,
  flags: ["--on-disk", ...STEADY_LEADER],
});
const leader = await cluster.leader();
const [follower] = cluster.others(leader) as [Member];
let created = 0;

async function msOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}

/** @returns the median time of a create. */
async function growTo(total: number): Promise<number> {
  const times = [];
  while (created < total) {
    times.push(await msOf(() => call(leader, { kind: "create", name: `d${++created}` })));
    await run(leader, created, "CREATE TABLE t(a)");
  }
  return median(times);
}

async function printCosts(total: number): Promise<void> {
  const createMs = await growTo(total);
  const snapshotMs = await msOf(() => post(leader, "/snapshot"));
  await list(follower);
  const { own } = residentMb(follower.node.pid);
  await follower.node.stop("SIGTERM");
  const restartMs = await msOf(() => cluster.restart(follower));
  printRow(total, ...[createMs, snapshotMs, restartMs, own].map((each) => each.toFixed(1)));
}

async function printRatio(kind: "writes" | "transactions", databases: number): Promise<void> {
  const [one, many]: [number[], number[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    one.push(await call(leader, { kind, database: 1 }));
    many.push(await call(leader, { kind, database: databases }));
    for (const member of cluster.members) await list(member);
  }
  printRow(kind, databases, median(one), median(many), (median(many) / median(one)).toFixed(2));
}

printRow("Databases", "Create, ms", "Snapshot, ms", "Restart, ms", "Memory, MB");
for (const total of [1, Math.ceil(count / 10), count]) await printCosts(total);
printRow("Load", "Databases", "In one, per second", "In all, per second", "Ratio");
await printRatio("transactions", 16);
await printRatio("writes", 100);
await printRatio("writes", count);
