/**
 * Four years in a few hours: three nodes in the set-up of docs/production.md, with short intervals and
 * retentions, go through the events of year_events.ts under steady requests. 200 rounds of them stand for
 * a year. The data keeps its size. It fails if anything that the two lasting nodes hold has grown between
 * the second and the last quarter. One of them has its database on disk, and the other in memory.
 *
 *   TEST_EXECUTABLE=./dust deno run -A tests/benchmarks/year.ts [--rounds 800]
 *
 * SIGUSR2 ends it early, with a report on the rounds so far.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { Tenants } from "../features/databases/tenants.ts";
import { listDescriptors, listThreads } from "../features/limits/process_figures.ts";
import { readCampaignOptions } from "../support/campaign_options.ts";
import {
  type Member,
  metric,
  mustExecute,
  ramDirectoryOf,
  TestCluster,
} from "../support/cluster.ts";
import { HranaStream } from "../support/hrana_stream.ts";
import { CLIENT_PAUSE_MS, sleep } from "../support/process.ts";
import { prepareProduction } from "../support/production.ts";
import { folderUsage, residentMb, Sampler } from "./process_memory.ts";
import { printRow } from "./table.ts";
import { ROWS, TENANTS, UPDATE, YearEvents } from "./year_events.ts";

const GROWTH_MAX = 0.05;
/** Descriptors and threads must be level. Their means vary by a few, with the jobs that are running. */
const COUNT_GROWTH_MAX = 4;
const SAMPLE_MS = 2_000;

const { rounds = 800 } = readCampaignOptions(Deno.args, { amounts: ["rounds"] });

using folder = new TemporaryFolder();
using production = await prepareProduction(folder.path);
for (const name of ["backups", "tmp"]) Deno.mkdirSync(folder.file(name));
Deno.writeTextFileSync(
  folder.file("backup.json"),
  JSON.stringify({
    ...{ version: 1, type: "file", interval: "5s", timestamp: true, retention: { keep_last: 5 } },
    sub: { dir: folder.file("backups"), name: "db.gz" },
  }),
);
await using cluster = await TestCluster.start(0, {
  flags: [
    ...production.flags,
    ...["--raft-log-level=INFO", "--history-retention=20s", "--changes-retention=2s"],
    ...["--raft-snap=500", "--raft-snap-int=1s", "--auto-backup", folder.file("backup.json")],
    // The events keep both cores of a small machine busy.
    "--raft-heartbeat-timeout=3s",
  ],
});
const environment = { TMPDIR: folder.file("tmp") };
const lastingFlags = ["--http-threads=2", "--scrub-int=100ms"];
const lasting = [
  await cluster.add("n1", lastingFlags, environment),
  await cluster.add("n2", [...lastingFlags, "--on-disk=false"], environment),
];
const [first, second] = lasting as [Member, Member];
const passing = await cluster.add("n3", ["--raft-cluster-remove-shutdown"], environment);

const FILL = `INSERT INTO t SELECT randomblob(500) FROM generate_series(2, ${ROWS})`;
await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)", FILL]);
for (const name of TENANTS) {
  await new Tenants(first.node, {}).create(name);
  await new Tenants(first.node, {}).write(name, FILL);
}

const requests = { answered: 0, failed: 0 };
let isOver = false;

/** A transaction fails if its leader is replaced, so these are only counted. */
async function sendRequests({ node }: Member, prefix: string): Promise<void> {
  const url = node.url + prefix;
  while (!isOver) {
    const stream = new HranaStream({ url });
    try {
      await mustExecute({ node: { url } }, [UPDATE]);
      await stream.run("BEGIN IMMEDIATE", UPDATE);
      await stream.run("COMMIT", `SELECT count(*) FROM t WHERE rowid > ${requests.answered}`);
      await stream.send([{ type: "close" }]);
      requests.answered += 1;
    } catch {
      requests.failed += 1;
    }
    await sleep(10 * CLIENT_PAUSE_MS);
  }
}

/** By the name of their row. */
function takeSample(): Record<string, number> {
  const sample: Record<string, number> = {};
  const folders: Record<string, string> = {
    "History": folder.file("history"),
    "Automatic backups": folder.file("backups"),
    "TMPDIR": folder.file("tmp"),
    "n3: data directory": passing.dataDirectory,
  };
  for (const member of lasting) {
    const { name, dataDirectory, node: { pid } } = member;
    sample[`${name}: descriptors`] = listDescriptors(pid).length;
    sample[`${name}: threads`] = listThreads(pid).length;
    sample[`${name}: memory, MB`] = residentMb(pid).own;
    sample[`${name}: mappings`] = Deno.readTextFileSync(`/proc/${pid}/maps`).split("\n").length;
    folders[`${name}: data directory`] = dataDirectory;
    folders[`${name}: state/`] = `${dataDirectory}/state`;
    if (member === second) folders[`${name}: RAM folder`] = ramDirectoryOf(member);
  }
  for (const [name, path] of Object.entries(folders)) {
    const { bytes, entryCount } = folderUsage(path);
    sample[`${name}, MB`] = bytes / 1e6;
    sample[`${name}, files`] = entryCount;
  }
  return sample;
}

const events = new YearEvents(cluster, production);
const clients = [sendRequests(first, ""), sendRequests(second, "/d/busy")];
let round = 0;
let isCut = false;
Deno.addSignalListener("SIGUSR2", () => isCut = true);
const sampler = new Sampler(() => ({ round, figures: takeSample() }), SAMPLE_MS);
let samples: ReturnType<typeof sampler.stop>;
try {
  for (; round < rounds && !isCut; round++) await events.runRound();
} catch (error) {
  const logs = cluster.members.map(({ name, node }) => `${name}:\n${node.log().slice(-4000)}`);
  throw new Error(`Round ${round} has failed\n${logs.join("\n")}`, { cause: error });
} finally {
  samples = sampler.stop();
  isOver = true;
  await Promise.all(clients);
}

const total = async (name: string) => await metric(first, name) + await metric(second, name);
const logged = (text: string) =>
  lasting.reduce((sum, { node }) => sum + node.log().split(text).length - 1, 0);
const counts = {
  "Rounds": round,
  ...events.counts,
  "Snapshots": await total("dust_snapshots_total"),
  "Automatic backups": await total('dust_auto_backups_total{outcome="saved"}'),
  "Bases": logged("Stored a base copy"),
  "Scans": await total("dust_state_scans_total"),
  "Elections": await metric(first, "dust_raft_term") - 1,
  "Reloads of certificates": logged("Reloaded the certificates of the HTTP"),
  "Reloads of users": logged("Reloaded the -auth file"),
  "Transactions": requests.answered,
};
printRow("Event", "Count");
for (const row of Object.entries(counts)) printRow(...row);
printRow("Failed transactions", requests.failed);

const grown: string[] = [];
printRow("Mean", "First quarter", "Second", "Third", "Last", "Growth");
for (const name of Object.keys(takeSample())) {
  const means = [0, 1, 2, 3].map((quarter) => {
    const own = samples.filter((sample) => Math.floor(4 * sample.round / round) === quarter);
    return own.reduce((sum, { figures }) => sum + Number(figures[name]), 0) / own.length;
  });
  const [, before = NaN, , after = NaN] = means;
  const limit = /descriptors|threads/.test(name) ? COUNT_GROWTH_MAX : before * GROWTH_MAX;
  if (!(after - before <= limit)) grown.push(name);
  const percent = after === before ? 0 : 100 * (after / before - 1);
  printRow(name, ...means.map((mean) => mean.toFixed(1)), `${percent.toFixed(1)}%`);
}
for (const [name, count] of Object.entries(counts)) ok(count >= round / 2, `Too few: ${name}`);
deepStrictEqual(grown, []);
