/**
 * What a large database costs three nodes: filling it, upkeep, a backup, a join and restarts.
 *
 *   deno run -A tests/benchmarks/gigabytes.ts MEGABYTES [--load] [--heal] SERVER...
 *
 * A server is `disk`, `memory` or the path of rqlited. `sqlite` is only the fill, with Dust's cache, in
 * three processes at once, and `sqlite-alone` in one.
 * `--load` uploads a file instead of filling. `--heal` also changes a row on one replica of Dust.
 */
import { ok, strictEqual } from "node:assert";
import { fileBytes } from "../../src/base/os/files/deno_disk_space.ts";
import { Connection } from "../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { cacheBytesFor } from "../../src/state_machine/shared/connections/cache_size.ts";
import { readFigures } from "../features/limits/process_figures.ts";
import { dustCommand, sleep } from "../support/process.ts";
import { SizedNode, until } from "./sized_cluster.ts";
import { printRow } from "./table.ts";

const ROWS_EACH = 4_000;
const MEGABYTES_EACH = 2.13;
const IDLE_SECONDS = 30;
const TABLES = "CREATE TABLE t(id INTEGER PRIMARY KEY, r, v); CREATE TABLE small(a)";
const INDEX = "CREATE INDEX t_r ON t(r)";
const SMALL_WRITE = "INSERT INTO small VALUES(1)";

const [megabytes = "200", ...words] = Deno.args;
const statementCount = Math.ceil(Number(megabytes) / MEGABYTES_EACH);
const rowCount = statementCount * ROWS_EACH;

/** One server's figures, by the title of their row. */
class Column extends Map<string, string> {
  note(title: string, value: number): void {
    this.set(title, value.toFixed(value < 10 ? 1 : 0));
    Deno.stderr.writeSync(new TextEncoder().encode(`${title}: ${this.get(title)}\n`));
  }

  async time(title: string, work: () => Promise<unknown>): Promise<void> {
    const startedMs = performance.now();
    await work();
    this.note(`${title}, s`, (performance.now() - startedMs) / 1000);
  }
}

/** rqlite has no generate_series, and gives all rows of a statement the same random(). */
function fillSql(statement: number): string {
  const first = statement * ROWS_EACH + 1;
  return `WITH RECURSIVE n(i) AS (SELECT ${first} UNION ALL SELECT i + 1 FROM n LIMIT ${ROWS_EACH})
    INSERT INTO t SELECT i, i * i % 2147483647 * 1103515245 % 2147483647 * 4294967291,
    printf('%.*c', 450, 'x') FROM n`;
}

function fillPlain(column: Column): void {
  using folder = new TemporaryFolder();
  const path = folder.file("db");
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  connection.exec(`PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; ${TABLES}; ${INDEX}`);
  const before = readFigures(Deno.pid).cpuSeconds;
  for (let statement = 0; statement < statementCount; statement++) {
    const sizes = { limitBytes: 0, databaseBytes: fileBytes(path), freeBytes: Infinity };
    const pages = Math.round(cacheBytesFor(sizes) / 4096);
    connection.exec(`PRAGMA cache_size=${pages}; PRAGMA wal_autocheckpoint=${pages}`);
    connection.exec(fillSql(statement));
  }
  column.note("A follower's CPU for the fill, s", readFigures(Deno.pid).cpuSeconds - before);
}

/** Three processes share the cores and the disk, as the nodes do. */
async function fillThreePlain(column: Column): Promise<void> {
  const args = ["run", "-A", import.meta.url, megabytes, "sqlite-alone"];
  const others = [1, 2].map(() => new Deno.Command(Deno.execPath(), { args }).output());
  await column.time("The fill", () => Promise.resolve(fillPlain(column)));
  ok((await Promise.all(others)).every(({ success }) => success));
}

async function fill(leader: SizedNode, column: Column): Promise<void> {
  await leader.write(`${TABLES}; ${INDEX}`);
  const wal = `${await leader.status("store.sqlite3.path")}-wal`;
  let [statement, longestMs, walBytes] = [0, 0, 0];
  const writeSmall = async (): Promise<void> => {
    while (statement < statementCount) {
      const startedMs = performance.now();
      await leader.write(SMALL_WRITE);
      longestMs = Math.max(longestMs, performance.now() - startedMs);
      walBytes = Math.max(walBytes, fileBytes(wal));
      await sleep(20);
    }
  };
  const writeLarge = async (): Promise<void> => {
    for (; statement < statementCount; statement++) await leader.write(fillSql(statement));
  };
  await column.time("The fill", () => Promise.all([writeSmall(), writeLarge()]));
  column.note("The longest small write, s", longestMs / 1000);
  column.note("The largest WAL, MB", walBytes / 1e6);
}

async function load(leader: SizedNode, column: Column): Promise<void> {
  using folder = new TemporaryFolder();
  const path = folder.file("db");
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  connection.exec(`PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; ${TABLES}`);
  for (let each = 0; each < statementCount; each++) connection.exec(fillSql(each));
  connection.exec(INDEX);
  // Unlike fetch, curl sends the length of a file, as docs/http-api.md advises.
  const args = ["-sS", "-X", "POST", "-T", path, `${leader.url}/db/load`];
  await column.time("Loading the file", async () => {
    const { stdout } = await new Deno.Command("curl", { args, stderr: "inherit" }).output();
    strictEqual(new TextDecoder().decode(stdout), '{"results":[]}');
  });
}

async function untilFull(node: SizedNode): Promise<void> {
  await until(async () => await node.value("SELECT max(id) FROM t") === rowCount, "all rows");
}

async function leaderFirst(nodes: readonly SizedNode[]): Promise<[SizedNode, SizedNode]> {
  const name = await nodes[0]?.status("store.leader.node_id");
  return nodes.toSorted((left, right) =>
    Number(right.name === name) - Number(left.name === name)
  ) as [SizedNode, SizedNode];
}

async function measureFill(nodes: readonly SizedNode[], column: Column): Promise<void> {
  const [first, measured] = await leaderFirst(nodes);
  if (words.includes("--load")) return await load(first, column);
  const before = measured.figures.cpuSeconds;
  await fill(first, column);
  const [leader, follower] = await leaderFirst(nodes);
  if (leader !== first) throw new Error("The leader has changed during the fill");
  await column.time("A failover at its end", async () => {
    await leader.stop("SIGKILL");
    await until(() => follower.write(SMALL_WRITE).then(() => true), "a write");
  });
  await untilFull(measured);
  column.note("A follower's CPU for the fill, s", measured.figures.cpuSeconds - before);
  column.note("Its peak memory, MB", measured.figures.peakBytes / 1e6);
  await column.time("Starting the killed leader", () => leader.start().then(untilFull));
}

async function idleShare(node: SizedNode, seconds: number): Promise<number> {
  const before = node.figures.cpuSeconds;
  await sleep(seconds * 1000);
  return 100 * (node.figures.cpuSeconds - before) / seconds;
}

async function measure(command: readonly string[], column: Column, heals: boolean): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const nodes: SizedNode[] = [];
  while (nodes.length < 3) nodes.push(await stack.use(new SizedNode(command, nodes[0])).start());
  await sleep(3000);
  column.note(
    "An idle follower when empty, % of a core",
    await idleShare(nodes[1] as SizedNode, 5),
  );
  await measureFill(nodes, column);
  for (const node of nodes) await untilFull(node);
  const [leader, follower] = await leaderFirst(nodes);
  const before = follower.workerCpuSeconds();
  column.note("In the 30 s after the fill, %", await idleShare(follower, IDLE_SECONDS));
  const workSeconds = follower.workerCpuSeconds().entries()
    .reduce((sum, [thread, seconds]) => sum + seconds - (before.get(thread) ?? 0), 0);
  column.note("Digests and scans, %", 100 * workSeconds / IDLE_SECONDS);
  for (const [signal, title] of [["SIGKILL", "kill"], ["SIGTERM", "clean stop"]] as const) {
    await follower.stop(signal);
    await column.time(`A start after a ${title}`, () => follower.start().then(untilFull));
  }
  await column.time("Downloading a backup", async () => {
    const response = await fetch(`${leader.url}/db/backup`);
    if (!response.ok) throw new Error(await response.text());
    await response.body?.pipeTo(new WritableStream());
  });
  await leader.write(SMALL_WRITE);
  await column.time("A snapshot", () => leader.send("/snapshot", { method: "POST" }));
  {
    await using joiner = new SizedNode(command, leader);
    await column.time("A new node joins", () => joiner.start().then(untilFull));
    await leader.send("/remove", { method: "DELETE", body: JSON.stringify({ id: joiner.name }) });
  }
  if (heals) await heal(follower, column);
}

/** The row is in the middle of a table that nothing writes any more. */
async function heal(node: SizedNode, column: Column): Promise<void> {
  const row = `id = ${rowCount / 2}`;
  {
    const path = String(await node.status("store.sqlite3.path"));
    using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
    connection.exec(`PRAGMA busy_timeout=5000; UPDATE t SET v = 'wrong' WHERE ${row}`);
  }
  const untilState = (state: string): Promise<void> =>
    until(async () => await node.status("cluster.replicas.state") === state, state);
  await column.time("Finding a changed row", () => untilState("quarantined"));
  await column.time("Healing it", () => untilState("ok").then(() => untilFull(node)));
  strictEqual(await node.value(`SELECT length(v) FROM t WHERE ${row}`), 450);
}

const servers = words.filter((word) => !word.startsWith("--"));
const columns: Column[] = [];
for (const server of servers) {
  const column = new Column();
  columns.push(column);
  if (server === "sqlite-alone") fillPlain(column);
  else if (server === "sqlite") await fillThreePlain(column);
  else if (server !== "disk" && server !== "memory") await measure([server], column, false);
  else {
    const command = [...dustCommand(), "serve", `-on-disk=${server === "disk"}`];
    await measure(command, column, words.includes("--heal"));
  }
}
printRow(`${megabytes} MB`, ...servers.map((server) => server.replace(/.*\//, "")));
for (const title of new Set(columns.flatMap((column) => [...column.keys()]))) {
  printRow(title, ...columns.map((column) => column.get(title) ?? ""));
}
