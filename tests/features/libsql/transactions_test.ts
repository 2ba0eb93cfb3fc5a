/** Interactive transactions (F2) on one node: the write lock, snapshots, and every way they end. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { openHttp } from "@libsql/hrana-client";
import { startNode } from "../../support/process.ts";
import { shareNode } from "../../support/shared_cluster.ts";
import { assertWaits, connect, pipeline, summaryOf, valueOf } from "./libsql_clients.ts";
import { begin, CONFLICT } from "./transaction_client.ts";

const TABLE = "CREATE TABLE t(a)";
const CONTENT = "SELECT group_concat(a) FROM t";
const NUMBERS = "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n)";
const ENDLESS_QUERY = `${NUMBERS} SELECT max(x) FROM n`;
const ENDLESS_WRITE = `INSERT INTO t ${ENDLESS_QUERY}`;
const LOCK_AND_WRITE = ["BEGIN IMMEDIATE", "INSERT INTO t VALUES('lost')"];

/** With this, a write that waits for a leaked lock fails before the idle limit releases it. */
const NEVER_IDLE = { flags: ["--transaction-idle-timeout=10m"] };

const sharedNode = shareNode();

Deno.test("a plain write waits for a write transaction, and reads of every level do not (F2, A5)", async () => {
  const node = await sharedNode();
  const client = connect(node);
  await client.execute(TABLE);
  const transaction = await client.transaction("write");
  await transaction.execute("INSERT INTO t VALUES('mine')");
  const other = client.execute("INSERT INTO t VALUES('other')");
  await assertWaits(other);
  for (const level of ["none", "weak", "linearizable", "strong"]) {
    const response = await fetch(`${node.url}/db/query?level=${level}&q=SELECT count(*) FROM t`);
    match(await response.text(), /"values":\[\[0\]\]/, level);
  }
  ok("store" in await (await fetch(`${node.url}/status`)).json());
  await transaction.execute("INSERT INTO t VALUES('too')");
  await transaction.commit();
  await other;
  strictEqual(await valueOf(client, CONTENT), "mine,too,other");
});

Deno.test("a read transaction keeps its snapshot, and may go on to write only if its results still hold (F2)", async () => {
  const node = await sharedNode();
  const client = connect(node);
  await client.batch([TABLE, "CREATE TABLE u(a)", "INSERT INTO t VALUES(1)"], "write");
  const reading = await client.transaction("read");
  const [stale, apart] = [
    await client.transaction("deferred"),
    await client.transaction("deferred"),
  ];
  strictEqual(await valueOf(reading, CONTENT), "1");
  strictEqual(await valueOf(stale, CONTENT), "1");
  strictEqual(await valueOf(apart, "SELECT count(*) FROM u"), 0);
  await client.execute("INSERT INTO t VALUES(2)");
  strictEqual(await valueOf(reading, CONTENT), "1");
  await reading.commit();
  await rejects(stale.execute("INSERT INTO u VALUES('stale')"), { code: "SQLITE_BUSY" });
  await rejects(stale.commit(), { code: "SQLITE_BUSY" });
  await apart.execute("INSERT INTO u VALUES('apart')");
  await apart.commit();
  strictEqual(await valueOf(client, "SELECT group_concat(a) FROM u"), "apart");
});

Deno.test("a large result on a snapshot is compared before a write, to its last row (F2, F6)", async () => {
  await using concurrent = await startNode({ flags: ["--concurrent-transactions"] });
  for (const node of [await sharedNode(), concurrent]) {
    const client = connect(node);
    await client.batch([TABLE, "CREATE TABLE u(a)", "INSERT INTO t VALUES(1), (1)"], "write");
    const [stale, apart] = [await begin(node, "DEFERRED"), await begin(node, "DEFERRED")];
    const query = "SELECT printf('%.*c', 100000, '数') UNION ALL SELECT a FROM t";
    await stale(`${query} WHERE rowid = 1`);
    await apart(`${query} WHERE rowid = 2`);
    await client.execute("UPDATE t SET a = 2 WHERE rowid = 1");
    await rejects(stale("INSERT INTO u VALUES('stale')"), CONFLICT);
    await apart("INSERT INTO u VALUES('apart')", "COMMIT");
    strictEqual(await valueOf(client, "SELECT group_concat(a) FROM u"), "apart");
  }
});

Deno.test("a transaction takes thousands of statements and large values, and describes its own tables", async () => {
  const node = await sharedNode();
  const client = openHttp(node.url);
  const stream = client.openStream();
  await stream.run("BEGIN");
  await stream.run("CREATE TABLE fresh(a)");
  await stream.run("CREATE TABLE growing(a)");
  await stream.describe("SELECT * FROM growing");
  await stream.run("ALTER TABLE growing ADD b");
  strictEqual((await stream.describe("SELECT * FROM growing")).columns.length, 2);
  const { paramNames } = await stream.describe("INSERT INTO fresh VALUES(:a)");
  deepStrictEqual(paramNames, [":a"]);
  const insert = "INSERT INTO fresh VALUES(?)";
  await Promise.all(Array.from({ length: 1500 }, (_, at) => stream.run([insert, [at]])));
  for (let count = 0; count < 5; count++) await stream.run([insert, [new Uint8Array(800_000)]]);
  await stream.run("COMMIT");
  client.close();
  const sizes = "SELECT count(*) || ' ' || sum(iif(typeof(a) = 'blob', length(a), 0)) FROM fresh";
  strictEqual(await valueOf(connect(node), sizes), "1505 4000000");
});

Deno.test("a violated deferred foreign key fails COMMIT and leaves the transaction open, with its savepoints", async () => {
  await using node = await startNode(NEVER_IDLE);
  const client = connect(node);
  await client.batch([
    "CREATE TABLE t(a INTEGER PRIMARY KEY)",
    "CREATE TABLE child(p REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE strict_child(p REFERENCES t)",
  ], "write");
  const failed = await pipeline(node, [
    ...["BEGIN", "INSERT INTO child VALUES(1)", "SAVEPOINT s", "INSERT INTO child VALUES(2)"],
    "COMMIT",
  ]);
  deepStrictEqual(summaryOf(failed), ["ok", "ok", "ok", "ok", "SQLITE_CONSTRAINT"]);
  strictEqual(await valueOf(client, "SELECT count(*) FROM child"), 0);
  const repair = ["ROLLBACK TO s", "INSERT INTO t VALUES(1)", "RELEASE s", "COMMIT"];
  deepStrictEqual(summaryOf(await pipeline(node, repair, failed)), ["ok", "ok", "ok", "ok"]);
  strictEqual(await valueOf(client, "SELECT group_concat(p) FROM child"), "1");

  // The pragma is the first statement, so the transaction has not taken the lock yet.
  const deferred = await client.transaction("deferred");
  await deferred.execute("PRAGMA defer_foreign_keys=ON");
  await deferred.execute("INSERT INTO strict_child VALUES(3)");
  await rejects(deferred.commit(), { code: "SQLITE_CONSTRAINT" });
  await client.execute("INSERT INTO t VALUES(3)");
  strictEqual(await valueOf(client, "SELECT count(*) FROM strict_child"), 0);
});

Deno.test("the lock of a client that has vanished is released at --transaction-idle-timeout (F2)", async () => {
  await using node = await startNode({ flags: ["--transaction-idle-timeout=1s"] });
  const client = connect(node);
  await client.execute(TABLE);
  const startedMs = performance.now();
  const vanished = await pipeline(node, LOCK_AND_WRITE);
  await client.execute("INSERT INTO t VALUES('next')");
  ok(performance.now() - startedMs >= 1000, "the write did not wait");
  const late = await pipeline(node, ["COMMIT"], vanished);
  deepStrictEqual([late.status, late.code], [400, "STREAM_EXPIRED"]);
  match(late.message ?? "", /idle for over 1s \(--transaction-idle-timeout\)/);
  strictEqual(await valueOf(client, CONTENT), "next");
});

Deno.test("a disconnect releases the lock or the place in line for it, even during an endless statement (F2)", async () => {
  await using node = await startNode(NEVER_IDLE);
  const client = connect(node);
  await client.execute(TABLE);
  const disconnectDuring = async (requests: string[], baton?: string | null): Promise<void> => {
    const abort = new AbortController();
    const request = pipeline(node, requests, { baton, signal: abort.signal });
    await assertWaits(request);
    abort.abort();
    await rejects(request, { name: "AbortError" });
  };
  for (const endless of [ENDLESS_WRITE, ENDLESS_QUERY]) {
    const { baton } = await pipeline(node, LOCK_AND_WRITE);
    await disconnectDuring(LOCK_AND_WRITE);
    await disconnectDuring([endless, "COMMIT"], baton);
    await client.execute("INSERT INTO t VALUES('next')");
  }
  strictEqual(await valueOf(client, CONTENT), "next,next");
});

Deno.test("--max-write-time ends a transaction that holds the lock, idle or in an endless statement (F2)", async () => {
  await using node = await startNode({ flags: [...NEVER_IDLE.flags, "--max-write-time=1s"] });
  const client = connect(node);
  await client.execute(TABLE);
  const timeout = { code: "TIMEOUT", message: /rolled back.* 1s \(--max-write-time\)/ };
  for (const statement of [undefined, ENDLESS_WRITE, ENDLESS_QUERY]) {
    const transaction = await client.transaction("write");
    await transaction.execute("INSERT INTO t VALUES('lost')");
    if (statement !== undefined) await rejects(transaction.execute(statement), timeout);
    await client.execute("INSERT INTO t VALUES('next')");
    await rejects(transaction.execute("INSERT INTO t VALUES('lost')"), timeout);
    await rejects(transaction.commit(), timeout);
  }
  strictEqual(await valueOf(client, CONTENT), "next,next,next");
});

Deno.test("SIGTERM stops a node with open transactions cleanly, and only their clients can continue them (D7, F7)", async () => {
  const dataDirectory = await Deno.makeTempDir({ prefix: "dust-test-" });
  const ramDirectory = await Deno.makeTempDir({ prefix: "dust-test-" });
  const options = { dataDirectory, flags: [...NEVER_IDLE.flags, "--ram-dir", ramDirectory] };
  try {
    await using node = await startNode(options);
    await connect(node).batch([TABLE, "INSERT INTO t VALUES('kept')"], "write");
    await pipeline(node, ["BEGIN", CONTENT]);
    const writing = await pipeline(node, LOCK_AND_WRITE);
    const waiting = pipeline(node, ["BEGIN IMMEDIATE"]);
    await assertWaits(waiting);
    strictEqual((await node.stop("SIGTERM")).code, 0, node.log());
    deepStrictEqual(summaryOf(await waiting), ["SQLITE_BUSY"]);
    await using again = await startNode(options);
    strictEqual(await valueOf(connect(again), CONTENT), "kept");
    deepStrictEqual(
      summaryOf(await pipeline(again, ["SELECT count(*) FROM t", "COMMIT"], writing)),
      ["2", "ok"],
    );
  } finally {
    for (const path of [dataDirectory, ramDirectory]) await Deno.remove(path, { recursive: true });
  }
});

Deno.test("a bad baton, a malformed request and too many streams get a clear error and leave no lock", async () => {
  await using node = await startNode(NEVER_IDLE);
  await using foreign = await startNode();
  const client = connect(node);
  await client.execute(TABLE);

  const first = await pipeline(node, LOCK_AND_WRITE);
  const second = await pipeline(node, [], await pipeline(node, [], first));
  const { baton: stateful } = await pipeline(node, ["PRAGMA foreign_keys=OFF"]);
  const badBatons = {
    nonsense: "nonsense",
    stale: first.baton,
    guessed: second.baton?.replace(/[0-9a-f]{32}\..*/, "0".repeat(32)),
    altered: stateful?.replace(/^state-\d+/, "state-65"),
    "another cluster's state": (await pipeline(foreign, ["PRAGMA foreign_keys=OFF"])).baton,
    "another cluster's transaction": (await pipeline(foreign, ["BEGIN"])).baton,
    truncated: second.baton?.slice(0, 100),
  };
  for (const [name, baton] of Object.entries(badBatons)) {
    const { status, code, message = "" } = await pipeline(node, ["COMMIT"], { baton });
    deepStrictEqual([status, code], [400, "STREAM_EXPIRED"], name);
    match(message, /baton is not valid|stream has expired/, name);
  }
  const end = ["SELECT count(*) FROM t", "ROLLBACK"];
  deepStrictEqual(summaryOf(await pipeline(node, end, second)), ["1", "ok"]);

  for (const requests of [[{ type: "fly" }], [{ type: "execute", stmt: { sql: 1 } }], "none"]) {
    const { baton } = await pipeline(node, LOCK_AND_WRITE);
    const body = JSON.stringify({ baton, requests });
    const response = await fetch(`${node.url}/v2/pipeline`, { method: "POST", body });
    deepStrictEqual([response.status, (await response.json()).code], [400, "HRANA_PROTO_ERROR"]);
    await client.execute("INSERT INTO t VALUES('next')");
  }

  // Seven streams with the most SQL texts that one may store exceed the node's limit.
  const sql = "-".repeat(100_000);
  const stores = Array.from({ length: 100 }, (_, id) => ({ type: "store_sql", sql_id: id, sql }));
  const held = [];
  while (held.length < 7) held.push(await pipeline(node, stores));
  deepStrictEqual(summaryOf(await pipeline(node, ["BEGIN IMMEDIATE"])), ["TOO_MANY_STREAMS"]);
  await client.batch(["INSERT INTO t VALUES('next')"], "write");
  await pipeline(node, [{ type: "close" }], held[0]);
  deepStrictEqual(summaryOf(await pipeline(node, ["BEGIN IMMEDIATE", CONTENT])), [
    "ok",
    "next,next,next,next",
  ]);
});
