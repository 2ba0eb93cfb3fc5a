/**
 * Shutdown of a node process. On SIGTERM the node finishes in-flight requests, refuses new ones and
 * exits with status 0 within 10 s, even if clients keep connections open or the node is still
 * starting. A second SIGTERM ends it immediately. Writes acknowledged during shutdown survive a
 * restart.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import {
  type Member,
  mustExecute,
  ramDirectoryOf,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { freePort, newDustCommand, startNode, type TestNode } from "../../support/process.ts";

/** Runs until it is interrupted. */
const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT COUNT(*) FROM c";

/** A result larger than all buffers between SQLite and a client that does not read. */
const HUGE =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 3000000) SELECT x, hex(zeroblob(20)) FROM c";

/** Below the 5 s drain timeout: a node that exits sooner did not wait for any request. */
const UNDRAINED_MS = 4500;

/** Status 0 implies that the node left service within 10 s: after that, a node exits with an error. */
async function stop(node: TestNode): Promise<Deno.CommandStatus> {
  return await node.stop("SIGTERM");
}

/** Stops a node that has nothing to wait for. */
async function stopAtOnce(node: TestNode): Promise<Deno.CommandStatus> {
  const startedMs = performance.now();
  const status = await stop(node);
  const elapsedMs = performance.now() - startedMs;
  ok(elapsedMs < UNDRAINED_MS, `took ${elapsedMs} ms`);
  return status;
}

/** Sends the beginning of a request and never reads. */
async function holdOn(node: TestNode, text: string): Promise<Deno.TcpConn> {
  const [hostname = "", port = ""] = node.httpAddress.split(":");
  const connection = await Deno.connect({ hostname, port: Number(port) });
  await connection.write(new TextEncoder().encode(text));
  return connection;
}

function queryText(sql: string): string {
  const body = JSON.stringify([sql]);
  return `POST /db/query HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`;
}

async function post(
  url: string,
  statements: readonly unknown[],
): Promise<{
  readonly results: readonly { readonly values?: unknown; readonly error?: string }[];
  readonly error?: string;
}> {
  const response = await send(url, statements);
  strictEqual(response.status, 200);
  return await response.json();
}

function send(url: string, statements: readonly unknown[]): Promise<Response> {
  return fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(statements),
  });
}

async function isRefused(node: TestNode): Promise<boolean> {
  try {
    (await holdOn(node, "")).close();
    return false;
  } catch (error) {
    if (error instanceof Deno.errors.ConnectionRefused) return true;
    throw error;
  }
}

async function hasMetric(node: TestNode, line: RegExp): Promise<boolean> {
  return line.test(await (await fetch(`${node.url}/metrics`)).text());
}

async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + 30_000;
  while (!await condition()) {
    if (performance.now() > deadlineMs) throw new Error(`${what}: not in time`);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

Deno.test("SIGTERM finishes in-flight requests and refuses new connections, even with stalled clients", async () => {
  await using node = await startNode({ flags: ["-raft-log-level", "INFO"] });
  await mustExecute({ node }, ["CREATE TABLE t(x)"]);
  using _halfBody = await holdOn(
    node,
    "POST /db/execute HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n[",
  );
  using _unread = await holdOn(node, queryText(HUGE));
  using _endless = await holdOn(node, queryText(ENDLESS));
  using _endlessWrite = await holdOn(
    node,
    queryText(`INSERT INTO t ${ENDLESS}`).replace("/db/query", "/db/execute"),
  );
  using _idle = await holdOn(node, "GET /readyz HTTP/1.1\r\nHost: h\r\n\r\n");
  // The query hits its own timeout before the 5 s drain timeout, however slow the machine is.
  const inFlight = send(`${node.url}/db/query?db_timeout=3s`, [ENDLESS]);
  await until("all three queries have come", () => hasMetric(node, /^dust_http_queries_total 3$/m));
  const stopping = stop(node);
  await until("the stop begins", () => node.log().includes("Stopping"));
  await until("new connections are refused", () => isRefused(node));
  // The second text is for a query that timed out while its reader thread was still starting.
  const response = await inFlight;
  match(
    `${response.status} ${await response.text()}`,
    /^(200 .*"error":"query timeout"|503 .*context deadline exceeded)/,
  );
  const status = await stopping;
  deepStrictEqual([status.code, status.signal], [0, null], node.log());
  ok(node.log().includes("Stopped"), node.log());
});

Deno.test("SIGTERM stops an idle node immediately despite a keep-alive connection, and a second SIGTERM stops any node", async () => {
  {
    await using node = await startNode();
    using _idle = await holdOn(node, "GET /readyz HTTP/1.1\r\nHost: h\r\n\r\n");
    strictEqual((await stopAtOnce(node)).code, 0, node.log());
  }
  await using node = await startNode({ flags: ["-raft-log-level", "INFO"] });
  using _held = await holdOn(node, queryText(ENDLESS));
  await until("the query runs", () => hasMetric(node, /^dust_queries_in_flight [1-9]/m));
  Deno.kill(node.pid, "SIGTERM");
  await until("the stop begins", () => node.log().includes("Stopping"));
  strictEqual((await stopAtOnce(node)).code, 1, node.log());
});

Deno.test("SIGTERM under load loses no acknowledged write, in RAM mode and in disk mode", async () => {
  for (const flags of [[], ["--on-disk"]]) {
    await using first = await startNode({ flags });
    const { dataDirectory } = first;
    const acknowledged: number[] = [];
    await mustExecute({ node: first }, ["CREATE TABLE t(id INTEGER PRIMARY KEY)"]);
    const writers = Array.from({ length: 8 }, (_, at) => write(first, { at, acknowledged }));
    await until("writes are in flight", () => acknowledged.length > 100);
    strictEqual((await stop(first)).code, 0, first.log());
    const refused = await Promise.all(writers);
    await using node = await startNode({ dataDirectory, flags });
    const { results } = await post(`${node.url}/db/query`, ["SELECT json_group_array(id) FROM t"]);
    const [[text]] = results[0]?.values as [[string]];
    const kept = new Set<number>(JSON.parse(text));
    deepStrictEqual(acknowledged.filter((id) => !kept.has(id)), []);
    deepStrictEqual(refused.filter((id) => id !== undefined && kept.has(id)), []);
  }
});

/** Writes until the node fails a write or is gone. @returns the id that it has refused as without effect, if any. */
async function write(
  node: TestNode,
  { at, acknowledged }: { readonly at: number; readonly acknowledged: number[] },
): Promise<number | undefined> {
  for (let id = at * 1_000_000;; id++) {
    try {
      const response = await send(`${node.url}/db/execute`, [["INSERT INTO t VALUES(?)", id]]);
      const text = await response.text();
      if (response.status === 503) return id;
      strictEqual(response.status, 200, text);
      if (JSON.parse(text).results[0]?.rows_affected !== 1) return undefined;
    } catch (error) {
      if (error instanceof TypeError) return undefined;
      throw error;
    }
    acknowledged.push(id);
  }
}

Deno.test("SIGTERM during startup exits with status 0 and does not harm the next start", async () => {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  const ramDirectory = `${folder}/memory`;
  const dataDirectory = `${folder}/data`;
  const flags = ["--ram-dir", ramDirectory];
  try {
    await Deno.mkdir(ramDirectory, { mode: 0o700 });
    // The first start is stopped during initialization, the second during or just after recovery.
    for (let round = 0; round < 3; round++) {
      const status = await startAndStop([...flags, dataDirectory]);
      deepStrictEqual([status.code, status.signal], [0, null]);
    }
    await using node = await startNode({ dataDirectory, flags });
    await mustExecute({ node }, ["CREATE TABLE t(id INTEGER PRIMARY KEY)"]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

/** Starts a node and stops it as soon as its port opens. */
async function startAndStop(args: readonly string[]): Promise<Deno.CommandStatus> {
  const [http, raft] = [freePort(), freePort()];
  const process = newDustCommand({
    args: [
      ...["serve", "-http-addr", `127.0.0.1:${http}`],
      ...["-raft-addr", `127.0.0.1:${raft}`, ...args],
    ],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  await until("the port opens", async () => {
    try {
      (await Deno.connect({ hostname: "127.0.0.1", port: http })).close();
      return true;
    } catch (error) {
      if (error instanceof Deno.errors.ConnectionRefused) return false;
      throw error;
    }
  });
  process.kill("SIGTERM");
  return await process.status;
}

Deno.test("queued writes are written before the exit, on a leader and on a follower", async () => {
  await using cluster = await TestCluster.start(3, { flags: ["--write-queue-timeout=1h"] });
  const leader = await cluster.leader();
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  const [follower, witness] = cluster.others(leader) as [Member, Member];
  const queue = async ({ node }: Member): Promise<void> => {
    for (let count = 0; count < 20; count++) {
      await post(`${node.url}/db/execute?queue`, ["INSERT INTO t VALUES(1)"]);
    }
  };
  for (const [member, expected] of [[follower, "[[20]]"], [leader, "[[40]]"]] as const) {
    await queue(member);
    strictEqual((await stop(member.node)).code, 0);
    await cluster.restart(member);
    strictEqual(await values(witness, "SELECT count(*) FROM t"), expected);
  }

  await queue(witness);
  for (const { node } of [leader, follower]) await node.stop("SIGKILL");
  strictEqual((await stop(witness.node)).code, 0);
  match(witness.node.log(), /queued writes that may not have been written count=20/);
});

Deno.test("a request whose body is still arriving at SIGTERM is refused as retryable", async () => {
  await using node = await startNode();
  const body = JSON.stringify([`SELECT '${"x".repeat(500_000)}'`]);
  const head = `POST /db/query HTTP/1.1\r\nHost: h\r\nContent-Length: ${body.length}\r\n\r\n`;
  const connection = await holdOn(node, head + body.slice(0, 100_000));
  await until(
    "the node has begun to read it",
    () => hasMetric(node, /^dust_http_queries_total 1$/m),
  );
  const ended = stop(node);
  const answer = new Uint8Array(15);
  await connection.read(answer);
  connection.close();
  deepStrictEqual(new TextDecoder().decode(answer), "HTTP/1.1 503 Se");
  strictEqual((await ended).code, 0);
});

Deno.test("a clean stop leaves nothing in memory, and the next start has all rows", async () => {
  await using cluster = await TestCluster.start(1);
  const member = cluster.members[0] as Member;
  const inMemory = () => [...Deno.readDirSync(ramDirectoryOf(member))].length;
  await mustExecute(member, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  // The second stop has no new write to save.
  for (let stops = 0; stops < 2; stops++) {
    strictEqual(inMemory(), 1);
    ok((await member.node.stop("SIGTERM")).success);
    strictEqual(inMemory(), 0);
    await cluster.restart(member);
    strictEqual(await values(member, "SELECT a FROM t", "strong"), "[[1]]");
  }
});
