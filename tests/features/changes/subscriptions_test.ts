/** /db/changes and /db/live on one node. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { linesOf } from "../../../src/base/formats/text_lines.ts";
import { eventually, get, metric, mustExecute } from "../../support/cluster.ts";
import { startNode } from "../../support/process.ts";
import { Subscriber } from "../../support/subscriber.ts";

const JSON_TYPE = { "content-type": "application/json" };

Deno.test("changes", async (t) => {
  await using node = await startNode({ flags: ["--changes-retention=1h"] });
  const run = (...statements: unknown[]) => mustExecute({ node }, statements, "?transaction");
  const changes = (query = "", init = {}) =>
    Subscriber.open(`${node.url}/db/changes?${query}`, init);
  const operations = async (stream: Subscriber) =>
    (await stream.write()).events.map(({ op }) => op).join();
  await run("CREATE TABLE t(id INTEGER PRIMARY KEY, a)", "CREATE TABLE u(b)", "CREATE TABLE v(c)");

  await t.step("a stream starts now, and has each write whole, for its tables", async () => {
    await run("INSERT INTO t VALUES(1, 'before')");
    using stream = await changes("table=T&table=u");
    const first = await stream.next();
    deepStrictEqual(first.events, []);
    await run("INSERT INTO v VALUES(1)");
    await run("INSERT INTO t VALUES(2, 'x')", "INSERT INTO v VALUES(2)", "INSERT INTO u VALUES(3)");
    const { index, events } = await stream.write();
    strictEqual(index, first.index + 2);
    deepStrictEqual(events, [
      { op: "INSERT", table: "t", new_row_id: 2, after: { id: 2, a: "x" } },
      { op: "INSERT", table: "u", new_row_id: 1, after: { b: 3 } },
    ]);
    await run("INSERT INTO v VALUES(3)");
    deepStrictEqual(await stream.until((line) => line.index > index), {
      index: index + 1,
      events: [],
    });
  });

  await t.step("reading a table and then following it misses and repeats no row", async () => {
    await run("DELETE FROM u");
    const writes = Promise.all(Array.from({ length: 4 }, async () => {
      for (let count = 0; count < 50; count++) await run("INSERT INTO u VALUES(0)");
    }));
    const counts = [];
    for (let round = 0; round < 10; round++) {
      counts.push(
        JSON.parse(await get({ node }, "/db/query?state_index&q=SELECT count(*) FROM u")),
      );
    }
    await writes;
    await run("INSERT INTO u VALUES('last')");
    for (const { results, state_index } of counts) {
      using stream = await changes(`table=u&since=${state_index}`);
      let count = results[0].values[0][0];
      while ((await stream.write()).events[0].after?.b !== "last") count += 1;
      strictEqual(count, 200);
    }
  });

  await t.step("schema changes and loads appear as such", async () => {
    using stream = await changes("table=t");
    await run("ALTER TABLE t ADD z");
    strictEqual(await operations(stream), "SCHEMA");
    const body = await (await fetch(`${node.url}/db/backup`)).bytes();
    await (await fetch(`${node.url}/db/load`, { method: "POST", body })).text();
    strictEqual(await operations(stream), "LOAD");
    await run("UPDATE t SET z = 1 WHERE id = 1");
    strictEqual(await operations(stream), "UPDATE");
  });

  await t.step("server-sent events resume by their id, and row text cannot forge one", async () => {
    const text = "a\n\nid: 999999\ndata: {}\r\r\u2028";
    using start = await changes();
    const { index } = await start.next();
    await run(["INSERT INTO u VALUES(?)", text]);
    const headers = { accept: "text/event-stream", "last-event-id": `${index}` };
    using stream = await changes("since=1", { headers });
    const lines: string[] = [];
    while (lines.length < 6) lines.push(String(await stream.text()));
    deepStrictEqual([0, 2, 3, 5].map((at) => lines[at]), [
      `id: ${index}`,
      "",
      `id: ${index + 1}`,
      "",
    ]);
    strictEqual(JSON.parse(String(lines[4]).slice("data: ".length)).events[0].after.b, text);
  });

  await t.step("bad input is refused with its cause", async () => {
    await rejects(changes("table=nope"), /400 .*no such table: "nope"/);
    await rejects(changes("since=-1"), /400 since must be a log index/);
    await rejects(changes("since=99999999"), /400 .*from the future or from another cluster/);
    await rejects(changes("since=5&cluster=00"), /400 .*from another cluster/);
    await rejects(changes("since=0"), /410 .*"oldest_index":\d+/);
  });

  await t.step("a subscriber that does not read delays nobody, and loses nothing", async () => {
    const idle = await fetch(`${node.url}/db/changes?table=v`);
    using stream = await changes("table=v");
    for (let count = 0; count < 40; count++) {
      await run(`INSERT INTO v VALUES(printf('%.500000c', 'x'))`);
      strictEqual(await operations(stream), "INSERT");
    }
    await run("INSERT INTO v VALUES('last')");
    let count = 0;
    ok(idle.body);
    for await (const line of linesOf(idle.body)) {
      if (line.includes('"last"')) break;
      count += JSON.parse(line).events.length;
    }
    strictEqual(count, 40);
  });

  await t.step("a node that stops gives the reason", async () => {
    using stream = await changes();
    const stopped = node.stop("SIGTERM");
    match(await stream.reason(), /is stopping/);
    strictEqual(await stream.text(), undefined);
    strictEqual((await stopped).code, 0);
  });
});

Deno.test("an index that is older than the retention gets 410 with the oldest that works", async () => {
  await using node = await startNode({ flags: ["--changes-retention=1s"] });
  const url = `${node.url}/db/changes?since=`;
  using stream = await Subscriber.open(`${node.url}/db/changes`);
  const { index } = await stream.next();
  await mustExecute({ node }, ["CREATE TABLE t(a)"]);
  await eventually(async () => {
    const response = await fetch(url + index);
    await response.body?.cancel();
    return response.status === 410;
  }, "the end of the retention");
  const { oldest_index } = await (await fetch(url + index)).json();
  using again = await Subscriber.open(url + oldest_index);
  await mustExecute({ node }, ["INSERT INTO t VALUES(1)"]);
  deepStrictEqual(await again.write(), await stream.until(({ events }) => events?.[0]?.table));
});

Deno.test("live queries", async (t) => {
  await using node = await startNode({ flags: ["--fk", "--max-subscribers=30"] });
  const run = (...statements: unknown[]) => mustExecute({ node }, statements, "?transaction");
  const live = (sql: string) => Subscriber.live(node, sql);
  const runs = () => metric({ node }, "dust_live_query_runs_total");
  await run(
    "CREATE TABLE t(id INTEGER PRIMARY KEY, a)",
    "CREATE TABLE child(id REFERENCES t ON DELETE CASCADE)",
    "CREATE TABLE other(b)",
    "CREATE TABLE audit(c)",
    "CREATE TRIGGER noted AFTER INSERT ON other WHEN new.b = 'note' BEGIN INSERT INTO audit VALUES(1); END",
    "CREATE VIEW seen AS SELECT a FROM t",
    "CREATE VIRTUAL TABLE words USING fts5(text)",
    "CREATE TABLE bare(k PRIMARY KEY) WITHOUT ROWID",
    "INSERT INTO t VALUES(1, 'a')",
    "INSERT INTO child VALUES(1)",
  );

  for (
    const [title, sql, write, before, after] of [
      ["a view", "SELECT * FROM seen", "UPDATE t SET a = 'b'", '[["a"]]', '[["b"]]'],
      [
        "a trigger",
        "SELECT count(*) FROM audit",
        "INSERT INTO other VALUES('note')",
        "[[0]]",
        "[[1]]",
      ],
      ["a cascade", "SELECT * FROM child", "DELETE FROM t", "[[1]]", "[]"],
      ["a truncation", "SELECT * FROM audit", "DELETE FROM audit", "[[1]]", "[]"],
      [
        "full text",
        "SELECT * FROM words('cat')",
        "INSERT INTO words VALUES('a cat')",
        "[]",
        '[["a cat"]]',
      ],
      ["a table without rowid", "SELECT * FROM bare", "INSERT INTO bare VALUES(1)", "[]", "[[1]]"],
      [
        "a new column",
        "SELECT * FROM bare",
        "ALTER TABLE bare ADD n DEFAULT 2",
        "[[1]]",
        "[[1,2]]",
      ],
      ["a dropped table", "SELECT k FROM bare", "DROP TABLE bare", "[[1]]", "no such table: bare"],
    ]
  ) {
    await t.step(`the result follows ${title}`, async () => {
      using stream = await live(String(sql));
      strictEqual(await stream.rows(), before);
      await run(write);
      strictEqual(await stream.rows(), after);
    });
  }

  await run(
    "CREATE TABLE spot(v F32_BLOB(2))",
    "CREATE INDEX near ON spot(libsql_vector_idx(v))",
    "CREATE INDEX twin ON spot(libsql_vector_idx(v))",
    "CREATE TRIGGER twin AFTER DELETE ON other BEGIN SELECT 1; END",
    "CREATE VIEW nearest AS SELECT id FROM vector_top_k('main.near', '[1,0]', 99)",
  );
  const searches = ["'near'", "'main.near'", "'MAIN.Near'", "'ne' || 'ar'", "'twin'"]
    .map((index) => `vector_top_k(${index}, '[1,0]', 99)`);
  for (const [count, source] of [...searches, "nearest"].entries()) {
    await t.step(`the result follows ${source}`, async () => {
      using stream = await live(`SELECT count(*) FROM ${source}`);
      strictEqual(await stream.rows(), `[[${count}]]`);
      await run("INSERT INTO spot VALUES(vector('[1,1]'))");
      strictEqual(await stream.rows(), `[[${count + 1}]]`);
    });
  }

  await t.step("the result follows a view that is redefined, and a load", async () => {
    const body = await (await fetch(`${node.url}/db/backup`)).bytes();
    using stream = await live("SELECT count(*) FROM seen");
    strictEqual(await stream.rows(), "[[0]]");
    await run("DROP VIEW seen", "CREATE VIEW seen AS SELECT * FROM other");
    strictEqual(await stream.rows(), "[[1]]");
    await run("INSERT INTO other VALUES(2)");
    strictEqual(await stream.rows(), "[[2]]");
    await (await fetch(`${node.url}/db/load`, { method: "POST", body })).text();
    strictEqual(await stream.rows(), "[[0]]");
    await run("INSERT INTO t VALUES(1, 'a')");
    strictEqual(await stream.rows(), "[[1]]");
  });

  await t.step("equal queries share a run, and only a changed result is sent", async () => {
    const body = JSON.stringify([["SELECT a FROM t WHERE id = :id", { id: 1 }]]);
    const open = () =>
      Subscriber.open(`${node.url}/db/live`, { method: "POST", headers: JSON_TYPE, body });
    using first = await open();
    using second = await open();
    deepStrictEqual([await first.rows(), await second.rows()], ['[["a"]]', '[["a"]]']);
    await eventually(async () => await metric({ node }, "dust_live_queries") === 1, "one query");
    const before = await runs();
    for (let count = 0; count < 5; count++) await run("INSERT INTO other VALUES(1)");
    await run("INSERT INTO t VALUES(2, 'unseen')");
    await eventually(async () => await runs() > before, "a run");
    await run("UPDATE t SET a = 'c'");
    deepStrictEqual([await first.rows(), await second.rows()], ['[["c"]]', '[["c"]]']);
    strictEqual(await runs(), before + 2);
    strictEqual(await metric({ node }, 'dust_subscribers{kind="live"}'), 2);
  });

  await t.step("a burst is coalesced and its end arrives, beside an expensive query", async () => {
    using slow = await live(
      "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000000) " +
        "SELECT (SELECT count(*) FROM audit), count(*) FROM n",
    );
    using quick = await live("SELECT count(*) FROM audit");
    await Promise.all(Array.from({ length: 200 }, () => run("INSERT INTO audit VALUES(1)")));
    for (const stream of [quick, slow]) {
      let count = 0;
      while (!(await stream.rows()).startsWith("[[200")) count += 1;
      ok(count < 150, `${count} results`);
    }
  });

  await t.step("bad input is refused with its cause", async () => {
    await rejects(live("DELETE FROM t"), /400 .*one SELECT statement; this is DELETE/);
    await rejects(live("WITH x AS (SELECT 1) DELETE FROM t"), /400 .*this is DELETE/);
    await rejects(live("SELECT 1; SELECT 2"), /400 .*several statements/);
    await rejects(live(""), /400 /);
    await rejects(live("SELECT * FROM nope"), /400 .*no such table: nope/);
    // On the main thread, on a reader thread, and after the start of a streamed result.
    for (const count of [1, 20_000, 300_000]) {
      const sql =
        `SELECT iif(value < ${count}, value, json('x' || value)) FROM generate_series(1, ${count})`;
      await rejects(live(sql), /400 .*malformed JSON/);
    }
    await rejects(live("SELECT zeroblob(5000000)"), /413 .*at most 4 MiB/);
    await rejects(Subscriber.open(`${node.url}/db/changes`), /409 .*-changes-retention/);
    using stack = new DisposableStack();
    const openAll = async () => {
      for (let count = 0; count <= 30; count++) stack.use(await live("SELECT 1"));
    };
    await rejects(openAll(), /503 .*-max-subscribers/);
  });

  await t.step("subscribers that leave are forgotten", async () => {
    await eventually(
      async () => await metric({ node }, 'dust_subscribers{kind="live"}') === 0,
      "none",
    );
    strictEqual(await metric({ node }, "dust_live_queries"), 0);
  });
});
