/**
 * Prints what many databases cost on three nodes with `--on-disk`, beside one. The clients run inside the
 * leader's process, so no rate includes HTTP.
 *
 *   deno run -A tests/figures/databases.ts [DATABASES]
 */
import { setTimeout as sleep } from "node:timers/promises";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { call, list, PROGRAM, run } from "../databases/named_client.ts";
import { Tenants } from "../databases/tenants.ts";
import { post } from "../power_cuts/activities.ts";
import { type Member, STEADY_LEADER, TestCluster } from "../support/cluster.ts";
import { residentMb } from "./process_memory.ts";
import { median, printRow } from "./table.ts";

const count = Number(Deno.args[0] ?? 10_000);
const ROUNDS = 3;
const IDLE_SECONDS = 10;

await using cluster = await TestCluster.start(3, {
  program: PROGRAM,
  readyMsMax: 600_000,
  flags: ["--on-disk", ...STEADY_LEADER],
});
const leader = await cluster.leader();
const [follower] = cluster.others(leader) as [Member];
const api = new Tenants(leader.node);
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

/** Of a core, on the leader. Linux counts 100 ticks a second. */
async function idlePercent(): Promise<number> {
  const ticks = () =>
    Deno.readTextFileSync(`/proc/${leader.node.pid}/stat`).split(" ").slice(13, 15).reduce(
      (sum, each) => sum + Number(each),
      0,
    );
  const before = ticks();
  await sleep(IDLE_SECONDS * 1000);
  return (ticks() - before) / IDLE_SECONDS;
}

async function joinMs(): Promise<number> {
  const durationMs = await msOf(() =>
    cluster.add(`joined${created}`, ["--raft-non-voter"]).then(list)
  );
  const joined = cluster.members.at(-1) as Member;
  await joined.node.stop("SIGKILL");
  await api.send("DELETE /remove", { id: joined.name });
  await cluster.forget(joined);
  return durationMs;
}

/** Those of earlier rounds, a tenth, have nothing to apply. */
async function migrateMs(): Promise<number> {
  using folder = new TemporaryFolder();
  Deno.writeTextFileSync(folder.file("1_u.sql"), "CREATE TABLE u(a)");
  return await msOf(() => api.dust(`migrate ${folder.path} --all`));
}

async function printForks(): Promise<void> {
  await api.write(
    "default",
    "CREATE TABLE big AS SELECT randomblob(1000) FROM generate_series(1, 1000)",
  );
  const [forks, waits]: [number[], number[]] = [[], []];
  for (let round = 0; round < 9; round++) {
    const forked = msOf(() => api.manage(`default/fork/f${round}`)).then((ms) => forks.push(ms));
    while (forks.length === round) waits.push(await msOf(() => api.write("d1", "DELETE FROM t")));
    await forked;
  }
  printRow(
    "Fork of 1 MB, ms",
    median(forks).toFixed(0),
    "Longest other write, ms",
    Math.max(...waits).toFixed(0),
  );
}

async function printCosts(total: number): Promise<void> {
  const createMs = await growTo(total);
  const snapshotMs = await msOf(() => post(leader, "/snapshot?trailing_logs=1"));
  await list(follower);
  const { own } = residentMb(follower.node.pid);
  await follower.node.stop("SIGTERM");
  const restartMs = await msOf(() => cluster.restart(follower));
  const rest = [await idlePercent(), await joinMs(), await migrateMs()];
  printRow(
    total,
    ...[createMs, snapshotMs, restartMs, own, ...rest].map((each) => each.toFixed(1)),
  );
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

printRow(
  "Databases",
  "Create, ms",
  "Snapshot, ms",
  "Restart, ms",
  "Memory, MB",
  "Idle, %",
  "Join, ms",
  "migrate --all, ms",
);
for (const total of [1, Math.ceil(count / 10), count]) await printCosts(total);
printRow("Load", "Databases", "In one, per second", "In all, per second", "Ratio");
await printRatio("transactions", 16);
await printRatio("writes", 100);
await printRatio("writes", count);
await printForks();
