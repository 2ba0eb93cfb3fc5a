/**
 * A node under hostile or careless clients: runaway SQL, unbounded bodies, thousands of connections
 * and slow requests. Measured through /proc and the latency that another client sees. These tests
 * use small sizes; for the full sizes and measurements, run `deno run -A tests/features/limits/main.ts`.
 */
import { match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { BenchConnection, encodeRequest } from "../../../src/cli/bench/bench_connection.ts";
import { untilLongWrite } from "../../support/cluster.ts";
import { bodyCases, ENDLESS_CASES, sendBody } from "./bodies.ts";
import { ENDLESS, execute, post, query } from "./client.ts";
import { connectionsProblem, holdConnections } from "./idle_connections.ts";
import { measureCpuShare, MIB, waitUntil } from "./process_figures.ts";
import { RawClient } from "./raw_client.ts";
import { sleep, startNode, type TestNode } from "../../support/process.ts";

/**
 * A latency this high means that the request was blocked by another one. Actual latencies are
 * reported by tests/features/limits/main.ts.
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
  strictEqual(
    text,
    '{"results":[{"error":"query timeout","error_v2":{"message":"query timeout"}}]}',
  );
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
  strictEqual(
    text,
    '{"results":[{"error":"execute timeout","error_v2":{"message":"execute timeout"}}]}',
  );
  await execute(url, ["INSERT INTO t VALUES(1)"]);
  await untilIdle(node);
  const lost = post(url, "/db/execute?db_timeout=4s", runaway).then(() => "answered", () => "lost");
  await untilLongWrite({ node });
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
const FILES_MAX = 256;

const problem = connectionsProblem(CONNECTIONS);

Deno.test({
  ...testUnless(problem, "idle connections stay open while requests continue"),
  fn: holdManyConnections,
});

async function holdManyConnections(): Promise<void> {
  // A reader thread takes 20 MB, and starts only on demand. So the warm-up starts the only one.
  await using node = await startNode({ flags: ["--readers=1"] });
  await post(node.url, "/db/query", '["SELECT sum(value) FROM generate_series(1, 5000000)"]');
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

/** Opens working connections until the node refuses one. */
async function takeAllConnections(node: TestNode): Promise<RawClient[]> {
  const clients: RawClient[] = [];
  while (clients.length < FILES_MAX) {
    const client = await RawClient.open(node.httpAddress);
    await client.send(READYZ);
    const answer = await client.read(1);
    if (answer.startsWith("HTTP/1.1 200 ")) clients.push(client);
    else {
      // The server on node:http only closes the connection.
      match(answer, /^HTTP\/1\.1 503 [^]*limit of open files|^$/);
      client.close();
      return clients;
    }
  }
  throw new Error("the node refuses no connection");
}

const READYZ = "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n";

for (const flags of [[], ["--http-threads=2"], ["--http-take-upgrades"]]) {
  Deno.test(`a node ${flags} refuses connections beyond its limit of open files, and keeps the others (P11)`, async () => {
    await using node = await startNode({ openFilesMax: FILES_MAX, flags });
    const clients = await takeAllConnections(node);
    const open = (): Promise<RawClient> => RawClient.open(node.httpAddress);
    const silent = await Promise.all(Array.from({ length: 2 * FILES_MAX }, open));
    await sleep(1_500);
    for (const client of clients) {
      await client.send(READYZ);
      match(await client.read(1), /HTTP\/1\.1 200 /);
    }
    match(node.log(), new RegExp(`limit of ${FILES_MAX} open files.*ulimit -n`));
    for (const client of [...clients, ...silent]) client.close();
    await waitUntil(async () => {
      using client = await open();
      await client.send(READYZ);
      return (await client.read(1)).startsWith("HTTP/1.1 200 ");
    }, "a new connection is served");
  });
}

/** A query that returns `value` and is too long to run on the main thread. */
function slowCount(value: number): string {
  return `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 300000) SELECT ${value} FROM c LIMIT 1 OFFSET 299999`;
}

Deno.test("threads, log segments, snapshots and backups work while all connections are taken (P11)", async () => {
  const flags = ["--raft-snap=2", "--raft-snap-int=100ms"];
  await using node = await startNode({ openFilesMax: FILES_MAX, flags });
  const address = node.httpAddress;
  const connections = await Promise.all([1, 2, 3].map(() => BenchConnection.open(address)));
  const send = async (index: number, path: string, statement: unknown): Promise<void> => {
    const request = encodeRequest({ address, path, body: JSON.stringify([statement]) });
    const answer = await connections[index]?.exchange(request);
    ok(answer?.status === 200 && !answer.body.includes('"error"'), node.log());
  };
  for (const index of connections.keys()) await send(index, "/db/query", "SELECT 1");
  const clients = await takeAllConnections(node);
  await Promise.all(connections.map((_, index) => send(index, "/db/query", slowCount(index))));
  await send(0, "/db/execute", "CREATE TABLE t(x)");
  for (let count = 0; count < 5; count++) {
    await send(0, "/db/execute", ["INSERT INTO t VALUES(?)", "a".repeat(400_000)]);
    await sleep(150);
  }
  await clients[0]?.send("GET /db/backup?fmt=sql&tables=t HTTP/1.1\r\nHost: x\r\n\r\n");
  match(await clients[0]?.read(1) ?? "", /HTTP\/1\.1 200 /);
  await send(0, "/db/execute", "DELETE FROM t");
  for (const client of [...clients, ...connections]) client.close();
});

Deno.test("nodes can join a node after a flood of silent connections to its peer port", async () => {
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
