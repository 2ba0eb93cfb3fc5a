/** `BEGIN CONCURRENT` (F6): the classic anomalies, rowids, the budget and hot rows. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { openHttp, openWs } from "@libsql/hrana-client";
import { metric, TestCluster } from "../../support/cluster.ts";
import { HranaStream } from "../../support/hrana_stream.ts";
import { sleep, startNode } from "../../support/process.ts";
import { assertWaits, connect, pipeline, valueOf } from "./libsql_clients.ts";
import { begin, CONFLICT, NEVER_IDLE } from "./transaction_client.ts";

const SCHEMA = `DROP TABLE IF EXISTS child; DROP TABLE IF EXISTS late; DROP TABLE IF EXISTS t;
  CREATE TABLE t(id INTEGER PRIMARY KEY, n, name UNIQUE); INSERT INTO t(n) VALUES(1), (1);
  CREATE TABLE child(parent REFERENCES t); CREATE TABLE late(parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)`;

/** The statements of the transaction that commits first, and of the one that must then fail. */
const ANOMALIES: Record<string, readonly [string[], string[]]> = {
  "a lost update": [
    ["SELECT n FROM t WHERE id = 1", "UPDATE t SET n = 2 WHERE id = 1"],
    ["SELECT n FROM t WHERE id = 1", "UPDATE t SET n = 3 WHERE id = 1"],
  ],
  "write skew": [
    ["SELECT sum(n) FROM t", "UPDATE t SET n = 0 WHERE id = 1"],
    ["SELECT sum(n) FROM t", "UPDATE t SET n = 0 WHERE id = 2"],
  ],
  "a phantom": [
    ["INSERT INTO t(n) VALUES(7)"],
    ["SELECT id FROM t WHERE n = 7", "INSERT INTO t(n) VALUES(7)"],
  ],
  "a phantom in a write": [["INSERT INTO t(n) VALUES(1)"], ["DELETE FROM t WHERE n = 1"]],
  "read skew": [["UPDATE t SET n = 5"], ["SELECT max(n) FROM t WHERE id = 1"]],
  "a duplicate key": [["INSERT INTO t(name) VALUES('a')"], ["INSERT INTO t(name) VALUES('a')"]],
  "a duplicate rowid": [["INSERT INTO t(id) VALUES(3)"], ["INSERT INTO t(n) VALUES(8), (9)"]],
  "a child of a deleted parent": [["DELETE FROM t WHERE id = 2"], ["INSERT INTO child VALUES(2)"]],
  "a deleted parent of a new child": [
    ["INSERT INTO child VALUES(2)"],
    ["DELETE FROM t WHERE id = 2"],
  ],
  "a dropped table": [["DROP TABLE child"], ["INSERT INTO child(parent) VALUES(1)"]],
};

Deno.test("concurrent transactions allow no anomaly, and fail at the commit or at their next statement (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  const client = connect(node);
  const content = "SELECT group_concat(concat_ws(' ', id, n, name)) FROM t";
  for (const [name, [first, second]] of Object.entries(ANOMALIES)) {
    for (const next of ["COMMIT", "SELECT n FROM t WHERE id = 2"]) {
      await client.executeMultiple(SCHEMA);
      const [loser, winner] = [await begin(node), await begin(node)];
      await loser(...second);
      await winner(...first, "COMMIT");
      const before = await valueOf(client, content);
      await rejects(loser(next), CONFLICT, name);
      strictEqual(await valueOf(client, content), before, name);
    }
  }
  strictEqual(
    await metric({ node }, "dust_transaction_conflicts_total"),
    2 * Object.keys(ANOMALIES).length,
  );
  const { statements } = await (await fetch(`${node.url}/statements`)).json();
  const conflictsOf = (text: string): number =>
    statements.find(({ sql }: { sql: string }) => sql === text).conflicts;
  deepStrictEqual(["SELECT sum(n) FROM t", "UPDATE t SET n = ? WHERE id = ?"].map(conflictsOf), [
    2,
    0,
  ]);

  await client.executeMultiple(SCHEMA);
  const deferred = await begin(node);
  await deferred("INSERT INTO late VALUES(9)");
  await rejects(deferred("COMMIT"), { code: "SQLITE_CONSTRAINT" });
  await deferred("UPDATE late SET parent = 2");
  await client.execute("DELETE FROM t WHERE id = 2");
  await rejects(deferred("COMMIT"), CONFLICT);
  strictEqual(await metric({ node }, "dust_concurrent_transactions"), 0);
});

Deno.test("increments, time, random values, errors and savepoints do not conflict, on any transport or node (F6)", async () => {
  await using cluster = await TestCluster.start(3, { flags: [NEVER_IDLE] });
  const client = connect((await cluster.leader()).node);
  await client.executeMultiple(SCHEMA);
  const clients = cluster.members.flatMap(({ node: { url } }) => [
    openHttp(url),
    openHttp(url, undefined, undefined, undefined, 3),
    openWs(url.replace("http", "ws")),
    openWs(url.replace("http", "ws"), undefined, 3),
  ]);
  const streams = clients.map((each) => each.openStream());
  const seen = [];
  for (const stream of streams) {
    await stream.run("begin concurrent transaction");
    await stream.query("SELECT random() % 1000000, unixepoch('subsec')");
    await stream.run("UPDATE t SET n = n + 1 WHERE id = 1");
    await rejects(stream.run("INSERT INTO child VALUES(99)"), { code: "SQLITE_CONSTRAINT" });
    for (const sql of ["SAVEPOINT s", "INSERT INTO t(name) VALUES('undone')", "ROLLBACK TO s"]) {
      await stream.run(sql);
    }
    seen.push(
      (await stream.queryValue(
        "INSERT INTO t(name) VALUES(hex(randomblob(4))) RETURNING id || name",
      )).value,
    );
  }
  await client.executeMultiple("BEGIN CONCURRENT; UPDATE t SET n = n + 1 WHERE id = 1; COMMIT;");
  // They share a row, so they must commit in the order of the rowids and times that they have seen.
  for (const stream of streams) await stream.run("COMMIT");
  for (const each of clients) each.close();
  for (const { node } of cluster.members) {
    strictEqual(await valueOf(connect(node), "SELECT n FROM t WHERE id = 1"), 2 + streams.length);
    strictEqual(
      await valueOf(connect(node), "SELECT group_concat(id || name ORDER BY id) FROM t"),
      seen.join(),
    );
  }
});

Deno.test("inserts of concurrent, locked and plain writers commit side by side, in a serial order (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  const client = connect(node);
  await client.executeMultiple(
    `CREATE TABLE plain(a); CREATE TABLE auto(id INTEGER PRIMARY KEY AUTOINCREMENT, a);
    CREATE TABLE keyed(a TEXT PRIMARY KEY); CREATE VIRTUAL TABLE words USING fts5(a);
    CREATE TABLE audit(a); CREATE TABLE source(a); INSERT INTO source VALUES(0);
    CREATE TRIGGER noted AFTER UPDATE ON source BEGIN INSERT INTO audit VALUES(new.a); END`,
  );
  for (const table of ["plain", "auto", "keyed", "words", "audit"]) {
    const insert = (value: string): string =>
      table === "audit"
        ? `UPDATE source SET a = '${value}'`
        : `INSERT INTO ${table}(a) VALUES('${value}')`;
    const [early, late, undone] = [await begin(node), await begin(node), await begin(node)];
    await early(insert("a"));
    await client.execute(insert("b"));
    await undone(insert("x"));
    const locked = await begin(node, "IMMEDIATE");
    await locked(insert("c"));
    await late(insert("d"), insert("e"));
    await locked(insert("f"));
    const waiting = late("COMMIT");
    await assertWaits(waiting);
    await Promise.all([locked("COMMIT"), waiting, undone("ROLLBACK")]);
    await early("COMMIT");
    await client.execute(insert("g"));
    const rows = `SELECT group_concat(a, '' ORDER BY rowid) FROM ${table}`;
    // No client has seen the rowids of a trigger, so those are in the order of the commits.
    strictEqual(await valueOf(client, rows), table === "audit" ? "bcfdeag" : "abcfdeg", table);
  }
  const last = Number(await valueOf(client, "SELECT max(id) FROM auto"));
  strictEqual(await valueOf(client, "SELECT seq FROM sqlite_sequence"), last);
  strictEqual(await valueOf(client, "PRAGMA integrity_check"), "ok");
  // Without concurrent transactions, SQLite's rowids return, which it reuses.
  const locked = await begin(node, "IMMEDIATE");
  const again = ["DELETE FROM plain", "INSERT INTO plain VALUES(0) RETURNING rowid"];
  strictEqual(await locked(...again, ...again), "1");
  await locked("COMMIT");
  const mixed = await begin(node);
  await mixed("INSERT INTO auto(id) VALUES(NULL), (100), (NULL), (200), (NULL)", "COMMIT");
  strictEqual(
    await valueOf(client, `SELECT group_concat(id) FROM auto WHERE id > ${last}`),
    `${last + 1},100,101,200,201`,
  );
});

Deno.test("busy plain inserts cause no conflict, and each statement's rowids are consecutive (F6)", async () => {
  await using cluster = await TestCluster.start(3, { flags: ["--concurrent-transactions"] });
  const leader = (await cluster.leader()).node;
  await connect(leader).execute("CREATE TABLE t(id INTEGER PRIMARY KEY, who)");
  const expected: string[] = [];
  await Promise.all(
    cluster.members.flatMap(({ node }, member) =>
      (["plain", "write", "deferred"] as const).map(async (mode) => {
        const client = connect(node);
        for (let count = 1; count <= 25; count++) {
          const who = `${member} ${mode} ${count}`;
          const transaction = mode === "plain" ? undefined : await client.transaction(mode);
          const sql = `INSERT INTO t(who) SELECT '${who}' FROM generate_series(1, ${count})`;
          const last = Number((await (transaction ?? client).execute(sql)).lastInsertRowid);
          await transaction?.commit();
          expected.push(`${who} ${last - count + 1} ${last}`);
        }
      })
    ),
  );
  for (const { node } of cluster.members) {
    const { rows } = await connect(node).execute(
      "SELECT concat_ws(' ', who, min(id), max(id)) FROM t GROUP BY who",
    );
    deepStrictEqual(rows.map((row) => row[0]).sort(), expected.sort());
  }
  ok(await metric({ node: leader }, 'dust_transaction_commits_total{mode="concurrent"}') > 140);
});

Deno.test("a concurrent transaction takes the lock when it passes its budget or changes the schema (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE, "--concurrent-transactions"] });
  const client = connect(node);
  await client.executeMultiple("CREATE TABLE t(a); CREATE TABLE other(a)");
  const causes = [
    Array.from({ length: 32 }, () => "INSERT INTO t VALUES(0)"),
    [`INSERT INTO t VALUES('${"x".repeat(70_000)}')`],
    ["SELECT count(*) FROM generate_series(1, 1000000)"],
    ["CREATE INDEX i ON t(a)"],
    ["EXPLAIN SELECT 1"],
    ["PRAGMA page_count"],
  ];
  for (const cause of causes) {
    const run = await begin(node, "IMMEDIATE");
    const rowid = await run("INSERT INTO t VALUES('mine') RETURNING rowid");
    await client.execute("INSERT INTO other VALUES('before')");
    await run(...cause, "SELECT count(*) FROM t");
    const other = client.execute("INSERT INTO t VALUES('after')");
    await assertWaits(other);
    await Promise.all([run("COMMIT"), other]);
    strictEqual(await valueOf(client, `SELECT a FROM t WHERE rowid = ${rowid}`), "mine");
  }
  // With the lock it follows all other writes, which it cannot once its rowid is overtaken.
  const overtaken = await begin(node);
  await overtaken("INSERT INTO t VALUES('mine')");
  await client.execute("INSERT INTO t VALUES('higher')");
  await rejects(overtaken("DROP INDEX i"), CONFLICT);
  await client.execute("INSERT INTO other SELECT value FROM generate_series(1, 100000)");
  const picker = await begin(node, "DEFERRED");
  const picked = await picker("SELECT rowid FROM other ORDER BY random() LIMIT 1");
  await picker(`UPDATE other SET a = 'picked' WHERE +rowid = ${picked}`, "COMMIT");
  strictEqual(await valueOf(client, "SELECT rowid FROM other WHERE a = 'picked'"), Number(picked));
  // A query on the snapshot that cannot be repeated is no conflict either.
  for (const mode of ["DEFERRED", "EXCLUSIVE"]) {
    const run = await begin(node, mode);
    await run("SELECT random()", "DELETE FROM t");
    const other = client.execute("DELETE FROM t");
    await assertWaits(other);
    await Promise.all([run("COMMIT"), other]);
  }
});

Deno.test("a query that cannot be compared conflicts with a write, but with no other entry (F2)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  await (await fetch(`${node.url}/v1/namespaces/acme/create`, { method: "POST", body: "{}" }))
    .text();
  const random = "SELECT random() + n FROM t";
  const long = `SELECT n FROM t WHERE name IS NOT '${"x".repeat(1_100_000)}'`;
  const starts = [["BEGIN", random], ["BEGIN", long], ["BEGIN CONCURRENT", random]];
  for (const url of [node.url, `${node.url}/d/acme`]) {
    const other = new HranaStream({ url });
    await other.run("CREATE TABLE t(n, name)", "INSERT INTO t(n) VALUES(0)");
    for (const start of starts) {
      const [spared, overtaken] = [new HranaStream({ url }), new HranaStream({ url })];
      await other.run("UPDATE t SET n = 0");
      await spared.run(...start);
      await other.run("DELETE FROM t WHERE n < 0");
      await overtaken.run(...start);
      await spared.run("UPDATE t SET n = n + 1", "COMMIT");
      match(await overtaken.attempt("UPDATE t SET n = n + 10", "COMMIT"), /\(conflict\)/);
      strictEqual(await other.run("SELECT n FROM t"), "1");
    }
  }
});

Deno.test("transactions that keep conflicting take turns, and a slow one is not starved (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  const client = connect(node);
  await client.executeMultiple(SCHEMA);
  const increment = async (pauseMs: number): Promise<number> => {
    for (let conflicts = 0;; conflicts++) {
      ok(conflicts < 15, "starved");
      const run = await begin(node);
      try {
        const n = Number(await run("SELECT n FROM t WHERE id = 1"));
        await sleep(pauseMs);
        await run(`UPDATE t SET n = ${n + 1} WHERE id = 1`, "COMMIT");
        return conflicts;
      } catch (error) {
        match(String(error), CONFLICT.message);
      }
    }
  };
  let conflicts = 0;
  await Promise.all(Array.from({ length: 8 }, async () => {
    for (let round = 0; round < 20; round++) conflicts = await increment(1) + conflicts;
  }));
  ok(conflicts < 160, `${conflicts} conflicts`);
  let [isDone, plainCount] = [false, 0];
  const slow = increment(250).finally(() => isDone = true);
  for (; !isDone; plainCount++) await client.execute("UPDATE t SET n = n + 1 WHERE id = 1");
  await slow;
  strictEqual(await valueOf(client, "SELECT n FROM t WHERE id = 1"), 162 + plainCount);
  // One that is idle gives the lock back.
  await (await begin(node))("SELECT n FROM t WHERE id = 1");
  await client.execute("DELETE FROM t");
});

Deno.test("a slow transaction with new values in each attempt commits within five (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  await connect(node).executeMultiple(`${SCHEMA}; CREATE TABLE job(id TEXT PRIMARY KEY)`);
  const attempt = async (pauseMs: number): Promise<boolean> => {
    const run = await begin(node);
    try {
      await run(`INSERT INTO job VALUES('${crypto.randomUUID()}')`);
      await run(`UPDATE t SET n = n + 1, name = '${crypto.randomUUID()}' WHERE id = 1 RETURNING n`);
      await sleep(pauseMs);
      await run("COMMIT");
      return true;
    } catch (error) {
      match(String(error), CONFLICT.message);
      return false;
    }
  };
  let [attempts, isDone] = [1, false];
  const slow = (async () => {
    while (attempts <= 5 && !await attempt(1_000)) attempts += 1;
  })().finally(() => isDone = true);
  while (!isDone) await attempt(10);
  await slow;
  ok(attempts > 1 && attempts <= 5, `${attempts} attempts`);
});

Deno.test("BEGIN CONCURRENT is refused past 2,048 open transactions (F6)", async () => {
  await using node = await startNode({ flags: [NEVER_IDLE] });
  await connect(node).execute("CREATE TABLE t(a)");
  const first = await begin(node);
  for (let count = 1; count < 2_048; count += 23) {
    await Promise.all(
      Array.from(
        { length: 23 },
        () => pipeline(node, ["BEGIN CONCURRENT", "INSERT INTO t VALUES(1)"]),
      ),
    );
  }
  await rejects(begin(node), { code: "OVERLOADED" });
  await first("INSERT INTO t VALUES(1)", "COMMIT");
  await (await begin(node))("INSERT INTO t VALUES(1)", "COMMIT");
  strictEqual(await valueOf(connect(node), "SELECT count(*) FROM t"), 2);
});

Deno.test("the log says who has held the write lock until it expired (F2)", async () => {
  await using node = await startNode({ flags: ["--transaction-idle-timeout=300ms"] });
  await pipeline(node, ["CREATE TABLE t(a)", "BEGIN IMMEDIATE", "INSERT INTO t VALUES('secret')"]);
  await pipeline(node, ["BEGIN IMMEDIATE", "COMMIT"]);
  await node.stop("SIGTERM");
  match(
    node.log(),
    /held the write lock.*idle for over 300ms.*127\.0\.0\.1.*INSERT INTO t VALUES ?\(\?\)/,
  );
});
