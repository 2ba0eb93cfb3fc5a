/**
 * Prints the rate of TPC-B on three nodes with `--on-disk`, beside that of PostgreSQL (postgres.ts) at
 * its default isolation, read committed. They take turns and run the same statements. It fails on any
 * error but SQLITE_BUSY, and if the balances or the history disagree with the commits. With
 * `--checkout`, the build of Dust in that folder takes turns too.
 *
 *   deno run -A tests/figures/tpcb.ts [--rounds 5] [--seconds 3] [--scale 10] [--checkout DIR]
 *     [locked] [concurrent] [pauses] [batch] [inserts] [orders]
 */
import { ok, strictEqual } from "node:assert/strict";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { BenchConnection, encodeRequest, isFailure } from "../../src/cli/bench/bench_connection.ts";
import { type BenchStatement, hranaRequest } from "../../src/cli/bench/bench_workload.ts";
import { sleep } from "../support/process.ts";
import { type Postgres, postgres } from "./postgres.ts";
import { dust, type Server } from "./servers.ts";
import { median, medianRatio, printRow, rotated } from "./table.ts";
import { fillTable, runSql } from "./workloads.ts";

interface Work {
  readonly title: string;
  readonly clients: number;
  /** Undefined if the whole transaction is one request. */
  readonly begin?: string;
  readonly pauseMs?: number;
  /** Further clients, which only insert into the history. They are not part of the rate. */
  readonly inserters?: number;
  /** In place of those of TPC-B. One must insert into the history. */
  readonly statements?: readonly string[];
}

const CONCURRENT = { clients: 16, begin: "BEGIN CONCURRENT" };

const PLAIN_INSERT = "INSERT INTO pgbench_history VALUES(0, 0, 0, 0, CURRENT_TIMESTAMP)";
const LINE_TABLE = "CREATE TABLE line(aid INT)";
const LINE_INSERT = "INSERT INTO line VALUES(:aid)";

const WORKS: Readonly<Record<string, Work>> = {
  locked: { title: "Under the lock", clients: 1, begin: "BEGIN IMMEDIATE" },
  concurrent: { title: "Concurrent", ...CONCURRENT },
  pauses: { title: "Concurrent, 2 ms between statements", ...CONCURRENT, pauseMs: 2 },
  batch: { title: "The whole transaction as one batch", clients: 16 },
  inserts: { title: "Concurrent, beside plain inserts", ...CONCURRENT, inserters: 2 },
  orders: {
    title: "Concurrent, only inserts: one row, then three in another table",
    ...CONCURRENT,
    statements: [PLAIN_INSERT, LINE_INSERT, LINE_INSERT, LINE_INSERT],
  },
};

const { values: options, positionals: names } = parseArgs({
  args: Deno.args,
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "3" },
    scale: { type: "string", default: "10" },
    checkout: { type: "string" },
  },
});
const scale = Number(options.scale);

/** The names are those of `pgbench --initialize`. */
const TABLES = [
  { table: "pgbench_accounts", key: "aid", balance: "abalance", count: 100_000 * scale },
  { table: "pgbench_tellers", key: "tid", balance: "tbalance", count: 10 * scale },
  { table: "pgbench_branches", key: "bid", balance: "bbalance", count: scale },
];

const VARIABLES = [
  ...TABLES.map(({ key, count }) => ({ name: key, min: 1, max: count })),
  { name: "delta", min: -5_000, max: 5_000 },
];

const STATEMENTS = [
  "UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid",
  "SELECT abalance FROM pgbench_accounts WHERE aid = :aid",
  "UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid",
  "UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = :bid",
  "INSERT INTO pgbench_history VALUES(:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP)",
];

/** Gives 1 if the four sums are equal. */
const DISTINCT_SUMS = `SELECT count(*) FROM (${
  TABLES.map(({ table, balance }) => `SELECT sum(${balance}) FROM ${table} UNION `).join("")
} SELECT sum(delta) FROM pgbench_history) AS sums`;

const CLOSE = { type: "close" };

/** The outcomes of Dust's transactions, or of its plain inserts. */
class Tally {
  commits = 0;
  conflicts = 0;

  get conflictShare(): string {
    const count = this.commits + this.conflicts;
    return count === 0 ? "" : `${(100 * this.conflicts / count).toFixed(2)}% of ${count}`;
  }
}

async function createTables(leader: Server): Promise<void> {
  await runSql(leader, LINE_TABLE);
  for (const { table, key, balance, count } of TABLES) {
    await runSql(
      leader,
      `CREATE TABLE ${table}(${key} INTEGER PRIMARY KEY, ${balance} INT, filler TEXT)`,
    );
    await fillTable(leader, { table, count, values: "NULL, 0, printf('%84s', '')" });
  }
  await runSql(
    leader,
    "CREATE TABLE pgbench_history(tid INT, bid INT, aid INT, delta INT, mtime TEXT)",
  );
}

/** The pipelines of a random transaction. As in libSQL's client, BEGIN goes with the first statement. */
function pipelinesOf({ begin, statements: texts = STATEMENTS }: Work): readonly object[][] {
  const values = new Map(
    VARIABLES.map((
      { name, min, max },
    ) => [name, min + Math.floor(Math.random() * (max - min + 1))]),
  );
  const statements = texts.map((sql): BenchStatement => [
    sql.replace(/:\w+/g, "?"),
    ...(sql.match(/(?<=:)\w+/g) ?? []).map((name) => values.get(name) ?? NaN),
  ]);
  if (begin === undefined) return [[hranaRequest(statements), CLOSE]];
  const pipelines = statements.map((statement) => [hranaRequest([statement])]);
  pipelines[0]?.unshift(hranaRequest([[begin]]));
  return [...pipelines, [hranaRequest([["COMMIT"]]), CLOSE]];
}

/** One client of Dust, for one turn. */
async function runClient(
  leader: Server,
  { next, pauseMs = 0, tally }: {
    readonly next: () => readonly object[][];
    readonly pauseMs?: number;
    readonly tally: Tally;
  },
): Promise<void> {
  const address = new URL(leader.url).host;
  const connection = await BenchConnection.open(address);
  using _closed = { [Symbol.dispose]: () => connection.close() };
  let baton: string | null = null;
  const maybeRun = async (requests: readonly object[]): Promise<boolean> => {
    const body = JSON.stringify({ baton, requests });
    const response = await connection.exchange(
      encodeRequest({ address, path: "/v2/pipeline", body }),
    );
    const hasFailed = isFailure(response);
    ok(!hasFailed || response.body.includes('"SQLITE_BUSY"'), response.body);
    baton = JSON.parse(response.body).baton ?? null;
    return !hasFailed;
  };
  const transact = async (): Promise<"commits" | "conflicts"> => {
    for (const requests of next()) {
      if (baton !== null && pauseMs > 0) await sleep(pauseMs);
      if (await maybeRun(requests)) continue;
      if (baton !== null) await maybeRun([CLOSE]);
      return "conflicts";
    }
    return "commits";
  };
  const untilMs = performance.now() + 1000 * Number(options.seconds);
  while (performance.now() < untilMs) tally[await transact()] += 1;
}

async function dustRate(
  leader: Server,
  work: Work,
  { transactions, inserts }: { readonly transactions: Tally; readonly inserts: Tally },
): Promise<number> {
  const [before, startMs] = [transactions.commits, performance.now()];
  const client = { ...work, next: () => pipelinesOf(work), tally: transactions };
  const inserter = { next: () => [[hranaRequest([[PLAIN_INSERT]]), CLOSE]], tally: inserts };
  await Promise.all([
    ...Array.from({ length: work.clients }, () => runClient(leader, client)),
    ...Array.from({ length: work.inserters ?? 0 }, () => runClient(leader, inserter)),
  ]);
  return 1000 * (transactions.commits - before) / (performance.now() - startMs);
}

async function postgresRate(
  server: Postgres,
  { clients, begin, pauseMs, inserters, statements = STATEMENTS }: Work,
): Promise<number> {
  const pgbench = (name: string, count: number, lines: readonly string[]): Promise<string> => {
    Deno.writeTextFileSync(`${server.folder}/${name}`, `${lines.join("\n")}\n`);
    const load = [`--client=${count}`, `--time=${options.seconds}`, `--file=${name}`];
    return server.run("pgbench", "--no-vacuum", "--protocol=extended", ...load);
  };
  const pause = pauseMs === undefined ? [] : [`\\sleep ${pauseMs} ms`];
  const transaction = ["BEGIN;", ...statements.flatMap((sql) => [`${sql};`, ...pause]), "COMMIT;"];
  const [output] = await Promise.all([
    pgbench("transaction", clients, [
      ...VARIABLES.map(({ name, min, max }) => `\\set ${name} random(${min}, ${max})`),
      ...begin === undefined ? ["\\startpipeline", ...transaction, "\\endpipeline"] : transaction,
    ]),
    inserters && pgbench("insert", inserters, [PLAIN_INSERT]),
  ]);
  return Number(/tps = ([\d.]+)/.exec(output)?.[1]);
}

async function printWork(work: Work, leader: Server, other: Postgres): Promise<void> {
  const historyRows = async (): Promise<number> =>
    Number(await runSql(leader, "SELECT count(*) FROM pgbench_history"));
  const rowsBefore = await historyRows();
  const [transactions, inserts] = [new Tally(), new Tally()];
  const theirs = { rates: new Array<number>(), run: () => postgresRate(other, work) };
  const ours = {
    rates: new Array<number>(),
    run: () => dustRate(leader, work, { transactions, inserts }),
  };
  const uncounted = { transactions: new Tally(), inserts: new Tally() };
  const earlier = checkout === undefined
    ? []
    : [{ rates: new Array<number>(), run: () => dustRate(checkout.leader, work, uncounted) }];
  // Round 0 is the warm-up.
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const { rates, run } of rotated([theirs, ours, ...earlier], round)) {
      const rate = await run();
      if (round > 0) rates.push(rate);
    }
  }
  strictEqual(await runSql(leader, DISTINCT_SUMS), "1", "Dust's balances disagree");
  strictEqual(
    await other.run("psql", "-Atc", DISTINCT_SUMS),
    "1",
    "PostgreSQL's balances disagree",
  );
  strictEqual(await historyRows() - rowsBefore, transactions.commits + inserts.commits);
  printRow(
    ...[work.title, work.clients, median(theirs.rates).toFixed(0), median(ours.rates).toFixed(0)],
    medianRatio(ours.rates, theirs.rates).toFixed(2),
    ...[transactions.conflictShare, inserts.conflictShare, "exact"],
    ...earlier.map(({ rates }) => medianRatio(ours.rates, rates).toFixed(2)),
  );
}

ok(names.every((name) => name in WORKS), `The loads are ${Object.keys(WORKS).join(", ")}`);
await using other = await postgres();
await other.run("pgbench", "--initialize", `--scale=${scale}`);
await other.run("psql", "-c", LINE_TABLE);
await using cluster = await dust(3, ["--on-disk"]);
await createTables(cluster.leader);
await using checkout = options.checkout === undefined
  ? undefined
  : await dust(3, ["--on-disk", "--http-threads=0"], resolve(options.checkout, "main.ts"));
if (checkout !== undefined) await createTables(checkout.leader);
printRow(
  ...["TPC-B", "Clients", "PostgreSQL, a second", "Dust", "Ratio"],
  ...["SQLITE_BUSY", "SQLITE_BUSY of plain inserts", "Balances"],
  ...checkout === undefined ? [] : ["Ratio to the checkout"],
);
for (const [name, work] of Object.entries(WORKS)) {
  if (names.length === 0 || names.includes(name)) await printWork(work, cluster.leader, other);
}
