/**
 * Prints the rates of point reads and inserts over Hrana on one node, and its resident memory, for this
 * build beside the last release and a minimal server. `--counts` prints the work of one request
 * instead, which varies less than its time. Linux only.
 *
 *   deno run -A tests/benchmarks/hrana.ts [--counts] [--rounds 5] [--seconds 2] [--clients 16]
 *     [--rows 1000000] [--checkout BUILT_CHECKOUT] [memory] [disk] [threads]
 */
import { ok } from "node:assert/strict";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { runLoad } from "../../src/cli/bench/bench_load.ts";
import { BENCH_TABLE, RequestGenerator } from "../../src/cli/bench/bench_workload.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { LAST_RELEASE, OtherBuild } from "../support/builds.ts";
import { eventually } from "../support/cluster.ts";
import { freePort, isReady, mainPath } from "../support/process.ts";
import { COUNT_NAMES, countedNode } from "./counted_node.ts";
import { residentMb } from "./process_memory.ts";
import { dust, type Server } from "./servers.ts";
import { median, medianRatio, printRow, rotated } from "./table.ts";
import { fillTable, runSql, WRITE } from "./workloads.ts";

const MODES = ["read", "write"] as const;
const WARM_UP_ROUNDS = 2;

/** Requests are encoded in advance, because the load shares the cores with the servers. */
const ENCODED_REQUESTS = 50_000;

const SETUPS = [
  { name: "memory", title: "In memory", flags: ["--http-threads=1"] },
  { name: "disk", title: "`--on-disk`", flags: ["--http-threads=1", "--on-disk"] },
  { name: "threads", title: "`--http-threads 2`", flags: ["--http-threads=2"] },
];

type Setup = typeof SETUPS[number];

const { values: options, positionals: names } = parseArgs({
  args: Deno.args,
  allowPositionals: true,
  options: {
    counts: { type: "boolean" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
    clients: { type: "string", default: "16" },
    rows: { type: "string", default: "1000000" },
    checkout: { type: "string" },
  },
});
const [rounds, seconds] = [Number(options.rounds), Number(options.seconds)];
const [clients, rows] = [Number(options.clients), Number(options.rows)];

async function minimalServer(stack: AsyncDisposableStack): Promise<Server> {
  const log = stack.use(new TemporaryFolder()).file("log");
  const port = freePort();
  const args = ["run", "-A", import.meta.resolve("./minimal_server.ts"), `${port}`, log];
  const { pid } = stack.use(new Deno.Command(Deno.execPath(), { args }).spawn());
  const url = `http://127.0.0.1:${port}`;
  await eventually(() => isReady(url), "the minimal server");
  return { url, pid };
}

/** Rows have about 100 bytes, as the accounts of TPC-B do. */
async function createTable(server: Server): Promise<void> {
  await runSql(server, `CREATE TABLE ${BENCH_TABLE}(id INTEGER PRIMARY KEY, name TEXT, n INTEGER)`);
  await fillTable(server, {
    table: BENCH_TABLE,
    values: "NULL, printf('%84s', ''), 0",
    count: rows,
  });
}

function loadOf(
  { url }: Server,
  mode: typeof MODES[number],
): (seconds: number) => Promise<{ readonly count: number; readonly perSecond: number }> {
  const address = new URL(url).host;
  const workload = { ...WRITE, protocol: "hrana", mode, rows } as const;
  const generator = new RequestGenerator({ workload, address, client: 0 });
  const encoded = Array.from({ length: ENCODED_REQUESTS }, () => generator.next());
  let sent = 0;
  const source = { next: () => encoded[sent++ % encoded.length] ?? generator.next() };
  const load = { addresses: [address], clients, warmUpSeconds: 0, requests: () => source };
  return async (seconds) => {
    const sentBefore = sent;
    const result = await runLoad({ ...load, seconds });
    ok(result.errors === 0, result.firstError);
    return { count: sent - sentBefore, perSecond: result.latencies.count / result.seconds };
  };
}

async function printRates({ title, flags }: Setup, oldProgram: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const nodes: Server[] = [];
  for (const program of [oldProgram, mainPath()]) {
    nodes.push(stack.use(await dust(1, flags, program)).leader);
  }
  const servers = [...nodes, await minimalServer(stack)];
  for (const server of servers) await createTable(server);
  for (const mode of MODES) {
    const sides = servers.map((server) => ({
      pid: server.pid,
      load: loadOf(server, mode),
      rates: new Array<number>(),
      sizesMb: new Array<number>(),
    }));
    for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
      for (const { pid, load, rates, sizesMb } of rotated(sides, round)) {
        const { perSecond } = await load(seconds);
        if (round < 0) continue;
        rates.push(perSecond);
        sizesMb.push(residentMb(pid).all);
      }
    }
    printRow(
      ...[title, mode, ...sides.map(({ rates }) => median(rates).toFixed(0))],
      ...sides.slice(1).map(({ rates }) => medianRatio(rates, sides[0]?.rates ?? []).toFixed(2)),
      ...sides.slice(0, nodes.length).map(({ sizesMb }) => median(sizesMb)),
    );
  }
}

async function printCounts({ title, flags }: Setup, oldProgram: string): Promise<void> {
  for (const [build, program] of Object.entries({ Before: oldProgram, Now: mainPath() })) {
    await using node = await countedNode(program, flags);
    await createTable(node);
    for (const mode of MODES) {
      const load = loadOf(node, mode);
      await load(WARM_UP_ROUNDS * seconds);
      const counts = await node.countPerRequest(async () => (await load(rounds * seconds)).count);
      printRow(title, mode, build, ...counts.map((count) => count.toFixed(count < 100 ? 2 : 0)));
    }
  }
}

const setups = SETUPS.filter(({ name }) => names.length === 0 || names.includes(name));
ok(setups.length >= names.length, `The setups are ${SETUPS.map(({ name }) => name).join(", ")}`);
const { program } = options.checkout === undefined
  ? await OtherBuild.ofRelease(LAST_RELEASE.commit, { isOptimized: true })
  : new OtherBuild(resolve(options.checkout));
const headings = options.counts
  ? ["Build", ...COUNT_NAMES]
  : ["Before, a second", "Now", "Minimal server", "Ratio", "Limit", "MB before", "MB now"];
printRow(`${clients} clients`, "Request", ...headings);
for (const setup of setups) await (options.counts ? printCounts : printRates)(setup, program);
