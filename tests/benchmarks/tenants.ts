/**
 * Prints the rates of 16 clients that choose at random among tenants of 20 tables, on three nodes with
 * `--on-disk`. They take turns with the default database, and with PostgreSQL (postgres.ts), which has a
 * schema for each tenant. It then prints how long ten slow queries in one tenant delay another.
 *
 *   deno run -A tests/benchmarks/tenants.ts [--rounds 3] [--seconds 3] [--nodes 3] [--no-postgres] [--only-rates]
 *     [--checkout DIR] [--memory-gb N] [WORK:TENANTS...]
 *
 * WORK is read, insert or batch. With `--checkout`, the build of Dust in that folder takes turns too. With
 * `--memory-gb`, which needs root, each node of this build runs in a cgroup with that limit, and the checkout without one.
 */
import { ok, strictEqual } from "node:assert/strict";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { type BenchStatement, hranaRequest } from "../../src/cli/bench/bench_workload.ts";
import { sleep } from "../support/process.ts";
import { CLOSE, openPipelines } from "./pipelines.ts";
import { type Postgres, postgres } from "./postgres.ts";
import { residentMb } from "./process_memory.ts";
import { dust, type Server } from "./servers.ts";
import { median, medianRatio, printRow, rotated } from "./table.ts";

const CLIENTS = 16;
const ACCOUNTS = 100;
const WARM_TENANTS_MAX = 2_000;
const IDLE_MS = 80_000;

/** `@` stands for the schema, and `:a` for an account. */
const READ = "SELECT balance FROM @account WHERE id = :a";
const INSERT = "INSERT INTO @history VALUES(1, 1, :a, 1, CURRENT_TIMESTAMP)";
const WORKS: Readonly<Record<string, readonly string[]>> = {
  read: [READ],
  insert: [INSERT],
  batch: [
    "UPDATE @account SET balance = balance + 1 WHERE id = :a",
    READ,
    "UPDATE @teller SET balance = balance + 1 WHERE id = 1 + :a % 10",
    "UPDATE @branch SET balance = balance + :a WHERE id = 1",
    INSERT,
  ],
};

const SCHEMA = [
  "CREATE TABLE history(teller INT, branch INT, account INT, delta INT, at TEXT)",
  ...Object.entries({ branch: 1, teller: 10, account: ACCOUNTS }).flatMap(([table, rows]) => [
    `CREATE TABLE ${table}(id INTEGER PRIMARY KEY, balance INT)`,
    `INSERT INTO ${table} SELECT *, 0 FROM generate_series(1, ${rows})`,
  ]),
  ...Array.from(
    { length: 16 },
    (
      _,
      at,
    ) => `CREATE TABLE other${at}(id INT NOT NULL, owner INT NOT NULL, name VARCHAR(80), state VARCHAR(8) DEFAULT 'new', created INT, changed INT);
    CREATE INDEX other${at}_owner ON other${at}(owner, created)`,
  ),
].join(";");

const { values: options, positionals } = parseArgs({
  args: Deno.args,
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" },
    nodes: { type: "string", default: "3" },
    "only-rates": { type: "boolean" },
    "no-postgres": { type: "boolean" },
    checkout: { type: "string" },
    "memory-gb": { type: "string" },
  },
});
const [seconds, nodeCount] = [Number(options.seconds), Number(options.nodes)];
const works =
  (positionals.length > 0
    ? positionals
    : ["read:1", "read:100", "read:1000", "insert:100", "insert:1000", "batch:1000"])
    .map((each) => each.split(":")).map(([name = "", count]) => ({ name, count: Number(count) }));
const names = Array.from(
  { length: Math.max(2, ...works.map(({ count }) => count)) },
  (_, at) => `t${at + 1}`,
);

const upTo = (count: number): number => 1 + Math.floor(Math.random() * count);

async function post(
  { url }: Server,
  path: string,
  json: unknown,
  signal: AbortSignal | null = null,
): Promise<void> {
  const response = await fetch(url + path, {
    method: "POST",
    body: JSON.stringify(json),
    headers: { "content-type": "application/json" },
    signal,
  });
  const text = await response.text();
  ok(response.ok && !text.includes('"error"'), text);
}

async function createTenants(server: Server): Promise<void> {
  await post(server, "/db/execute", [SCHEMA]);
  const missing = names.values();
  await Promise.all(Array.from({ length: CLIENTS }, async () => {
    for (const name of missing) {
      await post(server, `/v1/namespaces/${name}/create`, {});
      await post(server, `/d/${name}/db/execute`, [SCHEMA]);
    }
  }));
}

/** @param count 0 for the default database. A warm-up first uses the tenants in turn, which opens their files. */
async function dustRate(
  server: Server,
  work: readonly string[],
  { count, isWarmUp }: { count: number; isWarmUp: boolean },
): Promise<number> {
  let unusedCount = isWarmUp ? Math.min(count, WARM_TENANTS_MAX) : 0;
  const texts = work.map((sql) => sql.replace("@", "").replace(":a", "?"));
  const startMs = performance.now();
  let doneCount = 0;
  await Promise.all(Array.from({ length: CLIENTS }, async () => {
    const connection = await openPipelines(server);
    for (; unusedCount > 0 || performance.now() < startMs + 1000 * seconds; doneCount++) {
      const tenant = unusedCount > 0 ? unusedCount-- : upTo(count);
      const request = hranaRequest(texts.map((sql): BenchStatement => [sql, upTo(ACCOUNTS)]));
      strictEqual(
        await connection.send([request, CLOSE], count > 0 ? `/d/t${tenant}` : ""),
        undefined,
      );
    }
    connection.close();
  }));
  return 1000 * doneCount / (performance.now() - startMs);
}

/** Its new sessions have empty caches, so only the last third of a run counts. */
async function postgresRate(
  server: Postgres,
  work: readonly string[],
  count: number,
): Promise<number> {
  const script = `\\set n random(1, ${count})\n\\set a random(1, ${ACCOUNTS})\n${
    work.join(" \\; ").replaceAll("@", "t:n.")
  };\n`;
  Deno.writeTextFileSync(`${server.folder}/script`, script);
  await server.run(
    "pgbench",
    "-n",
    `-c${CLIENTS}`,
    `-T${3 * seconds + 1}`,
    "-fscript",
    "--log",
    "--aggregate-interval=1",
  );
  const log = `${server.folder}/${
    Deno.readDirSync(server.folder).find(({ name }) => name.startsWith("pgbench_log"))?.name
  }`;
  const rates = Deno.readTextFileSync(log).trim().split("\n").map((line) =>
    Number(line.split(" ")[1])
  );
  Deno.removeSync(log);
  return median(rates.slice(-seconds - 1, -1));
}

/** The longest wait of a query that is too long for a short read, and of one that is not. */
async function delaysMs(server: Server): Promise<readonly number[]> {
  const abort = new AbortController();
  const count = (rows: number): string[] => [`SELECT count(*) FROM generate_series(1, ${rows})`];
  const slow = Promise.allSettled(
    Array.from({ length: 10 }, () => post(server, "/d/t1/db/query", count(1e11), abort.signal)),
  );
  const delays = await Promise.all([count(200_000), ["SELECT 1"]].map(async (query) => {
    let longestMs = 0;
    for (const endMs = performance.now() + 8_000; performance.now() < endMs;) {
      await sleep(100);
      const startMs = performance.now();
      await post(server, "/d/t2/db/query", query);
      longestMs = Math.max(longestMs, performance.now() - startMs);
    }
    return Math.round(longestMs);
  }));
  abort.abort();
  await slow;
  return delays;
}

ok(
  works.every(({ name, count }) => name in WORKS && count > 0),
  `The works are ${Object.keys(WORKS).join(", ")}`,
);
await using other = options["no-postgres"] ? undefined : await postgres();
if (other !== undefined) {
  const sql = names.map((name) =>
    `BEGIN; CREATE SCHEMA ${name}; SET search_path = ${name}; ${SCHEMA}; COMMIT;\n`
  );
  Deno.writeTextFileSync(`${other.folder}/schema`, sql.join(""));
  await other.run("psql", "-q", "-vON_ERROR_STOP=1", "-fschema");
}
const memoryBytes = options["memory-gb"] === undefined
  ? undefined
  : 1e9 * Number(options["memory-gb"]);
await using cluster = await dust(nodeCount, ["--on-disk"], undefined, memoryBytes);
await using checkout = options.checkout === undefined
  ? undefined
  : await dust(nodeCount, ["--on-disk", "--http-threads=0"], resolve(options.checkout, "main.ts"));
const leaders = [cluster.leader, ...checkout ? [checkout.leader] : []];
await Promise.all(leaders.map(createTenants));
printRow(
  ...["Work", "Tenants", "A second", "Ratio to the default", "Leader, MB", "PostgreSQL, a second"],
  ...checkout ? ["Ratio to the checkout", "The same for the default"] : [],
);
for (const { name, count } of works) {
  const work = WORKS[name] ?? [];
  const turns = leaders.flatMap((leader) =>
    [count, 0].map((tenants) => ({ leader, tenants, rates: new Array<number>() }))
  );
  let peakMb = 0;
  // Round 0 is the warm-up.
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const { leader, tenants, rates } of rotated(turns, round)) {
      const rate = await dustRate(leader, work, { count: tenants, isWarmUp: round === 0 });
      if (round > 0) rates.push(rate);
      peakMb = Math.max(peakMb, residentMb(cluster.leader.pid).all);
    }
  }
  const [named = [], alone = [], ...earlier] = turns.map(({ rates }) => rates);
  printRow(
    ...[name, count, median(named).toFixed(0), medianRatio(named, alone).toFixed(2), peakMb],
    other === undefined ? "" : await postgresRate(other, work, count),
    ...earlier.map((rates, at) => medianRatio(at === 0 ? named : alone, rates).toFixed(2)),
  );
}
if (!options["only-rates"]) {
  await sleep(IDLE_MS);
  printRow("Build", "Idle leader, MB", "Beside ten slow queries: a scan, ms", "SELECT 1, ms");
  for (const leader of leaders) {
    printRow(
      leader === cluster.leader ? "This" : "Checkout",
      residentMb(leader.pid).all,
      ...await delaysMs(leader),
    );
  }
}
