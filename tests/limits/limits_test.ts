/**
 * A node under hostile or careless clients: runaway SQL, unbounded bodies, thousands of connections
 * and slow requests. Measured through /proc and the latency that another client sees. These tests
 * use small sizes; for the full sizes and measurements, run `deno run -A tests/limits/main.ts`.
 */
import { match, ok, strictEqual } from "node:assert/strict";
import { BenchConnection, encodeRequest } from "../../src/cli/bench/bench_connection.ts";
import { RESERVE_FILES } from "../../src/os/deno_workarounds/deno_file_reserve.ts";
import { bodyCases, ENDLESS_CASES, sendBody } from "./bodies.ts";
import { ENDLESS, execute, post, query } from "./client.ts";
import { connectionsProblem, holdConnections } from "./idle_connections.ts";
import { measureCpuShare, MIB, readFigures, waitUntil } from "./process_figures.ts";
import { RawClient } from "./raw_client.ts";
import { sleep, startNode, type TestNode } from "../support/process.ts";

/**
 * A latency this high means that the request was blocked by another one. Actual latencies are
 * reported by tests/limits/main.ts.
 */
const GAP_MS_MAX = 5000;

const CONNECTIONS = 1000;

async function untilIdle(node: TestNode): Promise<void> {
  await waitUntil(
    async () => await measureCpuShare(node.pid, 300) < 0.2,
    "the processor is idle",
  );
}

Deno.test("runaway queries stop at their timeout or when the client disconnects, and the CPU goes idle", async () => {
  await using node = await startNode();
  await execute(node.url, ["CREATE TABLE t(x)"]);
  const { text } = await post(node.url, "/db/query?db_timeout=300ms", JSON.stringify([ENDLESS]));
  strictEqual(text, '{"results":[{"error":"query timeout"}]}');
  await untilIdle(node);
  for (const path of ["/db/query", "/db/request", "/db/query?level=linearizable"]) {
    const leaving = AbortSignal.timeout(200);
    await post(node.url, path, JSON.stringify([ENDLESS]), { signal: leaving }).then(
      () => {
        throw new Error("an endless query was answered");
      },
      (error) => strictEqual(error.name, "TimeoutError"),
    );
  }
  await untilIdle(node);
});

Deno.test("more runaway queries than readers do not starve other queries", async () => {
  await using node = await startNode();
  const body = JSON.stringify([ENDLESS]);
  const runaways = Array.from(
    { length: 6 },
    () => post(node.url, "/db/query?db_timeout=1500ms", body),
  );
  await query(node.url, ["SELECT 1"]);
  // The second error is for queries that timed out before a reader became free.
  const ends = /query timeout|context deadline exceeded/;
  for (const { text } of await Promise.all(runaways)) match(text, ends);
  await untilIdle(node);
});

Deno.test("a runaway write is aborted by a decision, and other writes continue, even after a restart during it", async () => {
  await using node = await startNode();
  const { url, dataDirectory } = node;
  const runaway = JSON.stringify([`INSERT INTO t ${ENDLESS}`]);
  await execute(url, ["CREATE TABLE t(x)"]);
  const { text } = await post(url, "/db/execute?db_timeout=300ms", runaway);
  strictEqual(text, '{"results":[{"error":"execute timeout"}]}');
  await execute(url, ["INSERT INTO t VALUES(1)"]);
  await untilIdle(node);
  const lost = post(url, "/db/execute?db_timeout=2s", runaway).then(() => "answered", () => "lost");
  await new Promise((resolve) => setTimeout(resolve, 300));
  await node.stop("SIGKILL");
  strictEqual(await lost, "lost");
  await using again = await startNode({ dataDirectory });
  await execute(again.url, ["INSERT INTO t VALUES(2)"]);
  const { text: rows } = await post(again.url, "/db/query", '["SELECT x FROM t"]');
  ok(rows.endsWith('"values":[[1],[2]]}]}'), rows);
  await untilIdle(again);
});

Deno.test("large, deep, many-statement and endless bodies are handled or refused while other clients are served", async (t) => {
  await using node = await startNode();
  await execute(node.url, ["CREATE TABLE big(x)"]);
  for (const each of [...bodyCases(8e6, 20_000), ...ENDLESS_CASES]) {
    await t.step(each.name, async () => {
      const { ticker, grownBytes } = await sendBody(node, each);
      strictEqual(ticker.failures.join("\n"), "");
      ok(ticker.longestMs < GAP_MS_MAX, `others waited ${ticker.longestMs} ms`);
      ok(grownBytes < 600 * MIB, `memory grew by ${grownBytes} bytes`);
    });
  }
});

/** File descriptor limit for nodes that are meant to reach it. */
const FILES_MAX = 200;

const problem = connectionsProblem(CONNECTIONS);
const suffix = problem === undefined ? "" : ` (skipped: ${problem})`;

Deno.test({
  name: `idle connections stay open while requests continue${suffix}`,
  ignore: problem !== undefined,
  fn: holdManyConnections,
});

async function holdManyConnections(): Promise<void> {
  await using node = await startNode();
  // Warm up: a node's memory also grows until all its reader threads have started.
  await holdConnections(node, 100);
  const { ticker, beforeBytes, askedBytes } = await holdConnections(node, CONNECTIONS);
  strictEqual(ticker.failures.join("\n"), "");
  ok(ticker.longestMs < GAP_MS_MAX, `others waited ${ticker.longestMs} ms`);
  ok(askedBytes - beforeBytes < 64 * MIB, `${askedBytes - beforeBytes} bytes`);
}

Deno.test("slowly sent headers and bodies do not block other clients", async () => {
  await using node = await startNode();
  const post = `POST /db/execute HTTP/1.1\r\nHost: ${node.httpAddress}\r\n`;
  const clients: RawClient[] = [];
  const begin = async (text: string): Promise<void> => {
    const client = await RawClient.open(node.httpAddress);
    clients.push(client);
    await client.send(text);
  };
  for (let count = 0; count < 50; count++) {
    await begin(post);
    await begin(`${post}Content-Length: 100\r\n\r\n[`);
    await begin(`${post}Content-Length: 33554432\r\n\r\n[`);
    await begin(`${post}Transfer-Encoding: chunked\r\n\r\n1\r\n[\r\n`);
  }
  await execute(node.url, ["CREATE TABLE t(x)"]);
  await execute(node.url, [["INSERT INTO t VALUES(?)", "a".repeat(60_000)]]);
  ok((await query(node.url, ["SELECT count(*) FROM t"])).includes("[[1]]"));
  for (const client of clients) client.close();
});

Deno.test("a node that runs out of file descriptors drops its connections and serves again", async () => {
  await using node = await startNode({ openFilesMax: FILES_MAX });
  const clients: RawClient[] = [];
  for (let count = 0; count < 300; count++) {
    try {
      clients.push(await RawClient.open(node.httpAddress));
    } catch (error) {
      // The listener is briefly closed, and connections waiting to be accepted are dropped too.
      const isLetGo = error instanceof Deno.errors.ConnectionRefused ||
        error instanceof Deno.errors.ConnectionReset ||
        error instanceof Deno.errors.NotConnected;
      if (!isLetGo) throw error;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
  // The node may be temporarily unreachable or unable to open files, but it must recover.
  let complaint: unknown = "";
  await waitUntil(async () => {
    try {
      return (await query(node.url, ["SELECT 1"])).includes("[[1]]");
    } catch (error) {
      complaint = error;
      return false;
    }
  }, () => `the node serves again: ${complaint}\n${node.log()}`);
  await execute(node.url, ["CREATE TABLE t(x)", "INSERT INTO t VALUES(randomblob(1000000))"]);
  ok((await query(node.url, ["SELECT count(*) FROM t"])).includes("[[1]]"));
  for (const client of clients) client.close();
});

/**
 * Opens connections until the node has only `free` file descriptors left. One connection too many
 * would make it drop them all.
 */
async function takeFilesBut(free: number, node: TestNode): Promise<RawClient[]> {
  const clients: RawClient[] = [];
  while (readFigures(node.pid).openFiles < FILES_MAX - free) {
    ok(clients.length < FILES_MAX, "the node does not keep its connections");
    const client = await RawClient.open(node.httpAddress);
    clients.push(client);
    // The kernel accepts before the node does. Only a response proves that a descriptor is used.
    await client.send("GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n");
    match(await client.read(1), /^HTTP\/1\.1 200 /);
  }
  return clients;
}

/** Counts the file descriptors that a node holds in reserve. */
function countKeptFiles({ pid }: TestNode): number {
  const folder = `/proc/${pid}/fd`;
  return [...Deno.readDirSync(folder)].filter(({ name }) => {
    try {
      return Deno.readLinkSync(`${folder}/${name}`) === "/dev/null";
    } catch (error) {
      // Closed since it was listed.
      if (error instanceof Deno.errors.NotFound) return false;
      throw error;
    }
  }).length;
}

/** A query that returns `value` and is too long to run on the main thread. */
function slowCount(value: number): string {
  return `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 300000) SELECT ${value} FROM c LIMIT 1 OFFSET 299999`;
}

Deno.test("threads start even if connections hold nearly all file descriptors (P11)", async () => {
  for (const free of [2, 6, 10]) {
    await using node = await startNode({ openFilesMax: FILES_MAX });
    const clients = await takeFilesBut(free, node);
    // The first long query starts a thread, as does each query that finds the other threads busy. A
    // query may fail if its own connection exceeds the limit.
    await Promise.allSettled([1, 2, 3].map((value) => query(node.url, [slowCount(value)])));
    for (const sql of [slowCount(1), "SELECT 1"]) {
      const answer = await query(node.url, [sql]);
      match(answer, /\[\[1\]\]/, `${free} files left`);
    }
    for (const client of clients) client.close();
  }
});

// Without snapshots, because during a snapshot the log can use the file descriptors that were
// reserved for the snapshot thread.
Deno.test("the log creates new segments and backups are sent even if connections hold all file descriptors (P11)", async () => {
  await writeWithoutFiles([]);
});

Deno.test("snapshots are taken and old ones removed even if connections hold all file descriptors (P11)", async () => {
  await writeWithoutFiles(["--raft-snap=2", "--raft-snap-int=100ms"]);
});

async function writeWithoutFiles(flags: readonly string[]): Promise<void> {
  await using node = await startNode({ openFilesMax: FILES_MAX, flags });
  const address = node.httpAddress;
  const writer = await BenchConnection.open(address);
  using reader = await RawClient.open(address);
  const write = async (statement: unknown): Promise<void> => {
    const body = JSON.stringify([statement]);
    const request = encodeRequest({ address, path: "/db/execute", body });
    const answer = await writer.exchange(request).catch((error) => {
      throw new Error(node.log(), { cause: error });
    });
    strictEqual(answer.status, 200);
  };
  await write("CREATE TABLE t(x)");
  // Reserved descriptors are lent to the threads that this starts. Connections must not get them.
  await sleep(2_000);
  await waitUntil(() => countKeptFiles(node) >= RESERVE_FILES, "the files for threads are back");
  const clients = await takeFilesBut(1, node);
  for (let count = 0; count < 5; count++) {
    await write(["INSERT INTO t VALUES(?)", "a".repeat(400_000)]);
    await sleep(300);
  }
  await reader.send("GET /db/backup?fmt=sql&tables=t HTTP/1.1\r\nHost: x\r\n\r\n");
  match(await reader.read(1), /^HTTP\/1\.1 200 /);
  await sleep(300);
  await write("DELETE FROM t");
  writer.close();
  for (const client of clients) client.close();
}

Deno.test("nodes can join a node that ran out of file descriptors through silent connections to its peer port", async () => {
  await using node = await startNode({ nodeId: "a", openFilesMax: FILES_MAX });
  const [hostname = "", port] = node.raftAddress.split(":");
  const connect = (): Promise<Deno.Conn> => Deno.connect({ hostname, port: Number(port) });
  // The node starts serving its peer port after the first connection attempt.
  (await connect()).close();
  await sleep(1_000);
  const silent = await Promise.all(Array.from({ length: 2 * FILES_MAX }, connect));
  await sleep(1_000);
  for (const connection of silent) connection.close();
  const flags = ["-join", node.raftAddress, "-join-attempts", "20", "-join-interval", "1s"];
  await using other = await startNode({ nodeId: "b", flags, readyMsMax: 40_000 });
  match(await (await fetch(`${other.url}/nodes`)).text(), /"a".*"b"/);
});
