/** /statements, `.stats` and `--slow-query-time` on one node. */
import { createClient } from "@libsql/client/http";
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, get, mustExecute } from "../../support/cluster.ts";
import { dust, startNode, type TestNode } from "../../support/process.ts";

/** Never ends, unless it has a LIMIT. */
const COUNTING = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT n FROM c";

function query(node: TestNode, sql: string, options = ""): Promise<string> {
  return get({ node }, `/db/query?${options}&q=${encodeURIComponent(sql)}`);
}

function shell(node: TestNode, ...commands: string[]) {
  return dust("shell", "-H", "127.0.0.1", "-p", new URL(node.url).port, ...commands);
}

Deno.test("each run of a statement counts once for its shape, on whichever thread", async () => {
  await using node = await startNode();
  const costs = async () => JSON.parse(await get({ node }, "/statements")).statements;
  await mustExecute({ node }, ["CREATE TABLE t(a)"]);
  strictEqual((await shell(node, ".stats reset")).code, 0);
  deepStrictEqual(await costs(), []);

  await mustExecute({ node }, ["INSERT INTO t VALUES(1), (2)", ["INSERT INTO t VALUES(?)", 3]]);
  await mustExecute({ node }, [3, 2, 9].map((least) => ["UPDATE t SET a = a WHERE a >= ?", least]));
  const client = createClient({ url: node.url });
  const transaction = await client.transaction("write");
  await transaction.execute("INSERT INTO t VALUES(4)");
  await transaction.execute("SELECT a FROM t WHERE a > 0");
  await transaction.commit();
  client.close();
  for (const least of [1, 2, 3]) await query(node, `SELECT a FROM t WHERE a > ${least}`);
  await query(node, `${COUNTING} LIMIT 100000`);
  match(await query(node, `SELECT count(*) FROM (${COUNTING})`, "db_timeout=1s"), /timeout/);

  const all = await costs();
  const counts = (start: string) => {
    const { calls, rows } = all.find(({ sql }: { sql: string }) => sql.startsWith(start));
    return [calls, rows];
  };
  deepStrictEqual(counts("INSERT INTO t VALUES(?)"), [3, 4]);
  deepStrictEqual(counts("SELECT a FROM t WHERE a > ?"), [4, 10]);
  deepStrictEqual(counts("UPDATE"), [3, 3]);
  const update = all.find(({ sql }: { sql: string }) => sql.startsWith("UPDATE"));
  ok(update.worst_seconds > 0 && update.worst_seconds < update.total_seconds);
  deepStrictEqual(counts("WITH RECURSIVE"), [1, 100_000]);
  deepStrictEqual(counts("SELECT count(*)"), [1, 0]);
  ok(all[0].worst_seconds > 0.01 && all[0].total_seconds >= all[1].total_seconds);
  const { stdout } = await shell(node, ".mode csv", ".stats 1");
  match(
    stdout,
    /^calls,total_ms,mean_ms,worst_ms,rows,sql\r?\n1,([\d.]+),\1,\1,\d+,.*RECURSIVE.*\s$/,
  );
});

Deno.test("slow SQL is logged with its user and without its values", async () => {
  using folder = new TemporaryFolder();
  const users = [
    { username: "ann", password: "x", perms: ["all"] },
    { username: "*", perms: ["ready"] },
  ];
  Deno.writeTextFileSync(folder.file("users"), JSON.stringify(users));
  await using node = await startNode({
    flags: ["--slow-query-time=500ms", `--auth=${folder.file("users")}`],
  });
  const post = async (path: string, statements: unknown[]) => {
    const headers = { authorization: `Basic ${btoa("ann:x")}`, "content-type": "application/json" };
    const body = JSON.stringify(statements);
    return await (await fetch(node.url + path, { method: "POST", headers, body })).text();
  };
  const endless = `SELECT count(*) FROM (${COUNTING})`;
  // The first query loads the reader's modules, so it may be slow.
  await post("/db/query", ["SELECT 1"]);
  await post("/db/query", ["SELECT 1 AS quick"]);
  await post("/db/execute", ["CREATE TABLE t(a)"]);
  const client = createClient({ url: node.url, authToken: btoa("ann:x") });
  const transaction = await client.transaction("write");
  await transaction.execute("INSERT INTO t VALUES(1)");
  // It waits for the transaction, which waits for the two queries.
  const large = post("/db/execute", [
    `INSERT INTO t(a) VALUES('secret')${",('secret')".repeat(9_000)}`,
  ]);
  await post("/db/query?db_timeout=600ms", [[`${endless} WHERE 'secret' = ? -- secret`, "secret"]]);
  // Its first rows come at once.
  await post("/db/query?db_timeout=600ms", [`${COUNTING} WHERE n < 50000 AND 'streamed' NOTNULL`]);
  await transaction.commit();
  doesNotMatch(await large, /error/);
  const holder = await client.transaction("write");
  await holder.execute("DELETE FROM t");
  const waiter = await client.transaction("deferred");
  const waited = waiter.execute({ sql: "UPDATE t SET a = ?", args: ["secret"] });
  await post("/db/query?db_timeout=700ms", [endless]);
  await holder.rollback();
  await waited;
  await waiter.rollback();
  client.close();

  const logged = () =>
    node.log().split("\n").filter((line) => line.includes("Slow SQL")).join("\n");
  await eventually(
    () => Promise.resolve(logged().includes('sql="UPDATE t SET a = ?"')),
    "the transaction's line",
  );
  match(logged(), /duration_ms=\d{3,} user=ann sql="SELECT count\(\*\) .* WHERE \? = \?"/);
  match(logged(), /user=ann sql="WITH .* NOTNULL"/);
  match(logged(), /user=ann sql="INSERT INTO t\(a\) VALUES\(\?\)…"/);
  doesNotMatch(logged(), /secret|quick/);
});
