/**
 * Times each feature at a small and a large size, with one client and three nodes, beside PostgreSQL with
 * two standbys (postgres.ts) or the `sqlite3` shell. Prints the worst ratio first. Needs Linux, curl and PyPI.
 *
 *   TEST_EXECUTABLE=./dust deno run -A tests/benchmarks/features/main.ts [--rounds 3] [--seconds 0.3]
 *     [--on-disk] [--only PATTERN_OF_TITLES] [javascript] [python] [tables]
 */
import { ok } from "node:assert/strict";
import { parseArgs } from "node:util";
import { postgres } from "../postgres.ts";
import { dust } from "../servers.ts";
import { printRow } from "../table.ts";
import { compare, type Figure, type Job } from "./comparison.ts";
import { javascriptJobs } from "./javascript.ts";
import { pythonJobs } from "./python.ts";
import { shellJob, tableJobs } from "./whole_tables.ts";

const PARTS = ["javascript", "python", "tables"];
const TABLE_ROWS = [100, 200_000];

const { values: options, positionals: names } = parseArgs({
  args: Deno.args,
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "0.3" },
    "on-disk": { type: "boolean" },
    only: { type: "string", default: "" },
  },
});
const plan = {
  rounds: Number(options.rounds),
  turnMs: 1000 * Number(options.seconds),
  only: new RegExp(options.only),
};
const flags = options["on-disk"] ? ["--on-disk"] : [];
const figures: Figure[] = [];

async function measure(
  moreFlags: readonly string[],
  jobsOf: (url: string, stack: AsyncDisposableStack) => AsyncIterable<Job>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await dust(3, [...flags, ...moreFlags]));
  for await (const job of jobsOf(cluster.leader.url, stack)) {
    figures.push(...await compare(job, cluster, plan));
  }
}

await using server = await postgres();
const parts = new Set(names.length === 0 ? PARTS : names);
ok(parts.isSubsetOf(new Set(PARTS)), `The parts are ${PARTS.join(", ")}`);
if (parts.has("javascript") || parts.has("python")) {
  await measure([], async function* (url, stack) {
    const jobs = await javascriptJobs(url, server, stack);
    if (parts.has("javascript")) yield* jobs;
    if (parts.has("python")) yield* await pythonJobs(url, server, stack);
  });
}
if (parts.has("tables")) {
  await measure(["--changes-retention=1m"], async function* (url) {
    yield shellJob(url, server);
    for (const rowCount of TABLE_ROWS) yield* tableJobs(url, server, rowCount);
  });
}

printRow("Job", "Dust, ms", "CPU of the nodes, ms", "Peer", "Its time, ms", "Ratio of speeds");
for (const figure of figures.toSorted((left, right) => left.ratio - right.ratio)) {
  const { title, dustMs, nodesCpuMs, peerName, peerMs, ratio } = figure;
  printRow(
    ...[title, dustMs.toFixed(1), nodesCpuMs.toFixed(1)],
    ...[peerName, peerMs.toFixed(1), ratio.toFixed(2)],
  );
}
