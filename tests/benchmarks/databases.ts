/**
 * Prints what many databases cost on three nodes with `--on-disk`, beside one and beside PostgreSQL. The
 * clients of the rates run inside the leader's process, so those include no HTTP.
 *
 *   deno run -A tests/benchmarks/databases.ts [DATABASES]
 */
import { match } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import {
  CACHE_TICK_MS,
  IDLE_TICKS_MAX,
} from "../../src/state_machine/shared/connections/connection_cache.ts";
import { call, list, PROGRAM } from "../features/databases/named_client.ts";
import { Tenants } from "../features/databases/tenants.ts";
import { post } from "../harnesses/power_cuts/activities.ts";
import { type Member, TestCluster } from "../support/cluster.ts";
import { postgres } from "./postgres.ts";
import { residentMb } from "./process_memory.ts";
import { median, printRow } from "./table.ts";

const count = Number(Deno.args[0] ?? 10_000);
const ROUNDS = 3;
const IDLE_SECONDS = 20;
const SAMPLES = 15;
const OUTAGES = 5;
const SETTLE_MS = 3_000;

await using cluster = await TestCluster.start(3, {
  program: PROGRAM,
  readyMsMax: 600_000,
  flags: ["--on-disk"],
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

async function growTo(total: number): Promise<void> {
  await Promise.all(Array.from({ length: 16 }, async () => {
    while (created < total) await api.create(`d${++created}`);
  }));
}

async function medianOf(outageMs: () => Promise<number>): Promise<number> {
  const times = [];
  while (times.length < OUTAGES) {
    await sleep(SETTLE_MS);
    times.push(await outageMs());
  }
  return median(times);
}

async function restartMs(): Promise<number> {
  await follower.node.stop("SIGTERM");
  return await msOf(() => cluster.restart(follower).then(() => list(follower)));
}

/** From the leader's death until a write to a named database is acknowledged. */
async function failoverMs(): Promise<number> {
  const durationMs = await msOf(async () => {
    await leader.node.stop("SIGKILL");
    await new Tenants(follower.node).write("d1", "DELETE FROM t");
  });
  await cluster.restart(leader);
  await list(leader);
  match(await api.send("POST /leader?wait", { id: leader.name }), /^200/);
  return durationMs;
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

/** The median time of each statement, with `N` counting up. */
async function postgresMs(...statements: readonly string[]): Promise<readonly number[]> {
  await using server = await postgres();
  await server.run("createdb", "big");
  await server.run(
    "psql",
    "big",
    "-c",
    "CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 1000)",
  );
  const medians = [];
  for (const sql of statements) {
    const all = Array.from({ length: SAMPLES }, (_, at) => `-c${sql.replace("N", `${at}`)}`);
    const text = await server.run("psql", "-vON_ERROR_STOP=1", "-c\\timing", ...all);
    medians.push(median([...text.matchAll(/Time: ([\d.]+)/g)].map(([, ms]) => Number(ms))));
  }
  return medians;
}

/** Each call is timed alone, and then repeated beside a client that writes to another database. */
async function printCall(
  label: string,
  pathOf: (name: string) => string,
  otherMs = NaN,
): Promise<void> {
  const [times, longest]: [number[], number[]] = [[], []];
  const send = () => api.manage(pathOf(`d${++created}`));
  while (times.length < SAMPLES) times.push(await msOf(send));
  while (longest.length < SAMPLES) {
    let [isDone, waitMs] = [false, 0];
    const sent = send().finally(() => isDone = true);
    while (!isDone) waitMs = Math.max(waitMs, await msOf(() => api.write("d1", "DELETE FROM t")));
    await sent;
    longest.push(waitMs);
  }
  const figures = [median(times), otherMs, median(longest), Math.max(...longest)];
  printRow(label, ...figures.map((each) => each.toFixed(0)));
}

async function printCosts(total: number): Promise<void> {
  await growTo(total);
  const snapshotMs = await msOf(() => post(leader, "/snapshot?trailing_logs=1"));
  await list(follower);
  await sleep(IDLE_TICKS_MAX * CACHE_TICK_MS + IDLE_SECONDS * 1000);
  const idle = [residentMb(follower.node.pid).own, await idlePercent()];
  const outages = [await medianOf(restartMs), await medianOf(failoverMs)];
  const rest = [await joinMs(), await migrateMs()];
  printRow(total, ...[...idle, snapshotMs, ...outages, ...rest].map((each) => each.toFixed(1)));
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
  "Memory, MB",
  "Idle, %",
  "Snapshot, ms",
  "Restart, ms",
  "Failover, ms",
  "Join, ms",
  "migrate --all, ms",
);
for (const total of [1, Math.ceil(count / 10), count]) await printCosts(total);
printRow("Load", "Databases", "In one, per second", "In all, per second", "Ratio");
await printRatio("transactions", 16);
await printRatio("writes", 100);
await printRatio("writes", count);
printRow("Call", "Dust, ms", "PostgreSQL, ms", "Longest other write, median ms", "Worst, ms");
await api.write("d2", "DELETE FROM t");
await api.write("d2", "CREATE TABLE big AS SELECT randomblob(1000) FROM generate_series(1, 1000)");
for (const member of cluster.members) await post(member, "/snapshot");
const [createMs, forkMs] = await postgresMs(
  "CREATE DATABASE cN",
  "CREATE DATABASE fN TEMPLATE big",
);
await printCall("Create", (name) => `${name}/create`, createMs);
await printCall("Fork of 1 MB", (name) => `d2/fork/${name}`, forkMs);
