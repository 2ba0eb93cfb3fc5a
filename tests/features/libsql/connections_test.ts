/** Each stream of a libSQL client is a connection with its own pragmas and counters (F4). */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { openHttp } from "@libsql/hrana-client";
import { sleep, startNode } from "../../support/process.ts";
import { connect, pipeline, summaryOf, valueOf } from "./libsql_clients.ts";

const FAMILY = [
  "CREATE TABLE parent(id INTEGER PRIMARY KEY)",
  "CREATE TABLE child(p REFERENCES parent(id) ON DELETE CASCADE)",
  "INSERT INTO parent VALUES(1)",
  "INSERT INTO child VALUES(1)",
];

async function rqliteWrite(url: string, ...statements: readonly string[]): Promise<string> {
  const headers = { "content-type": "application/json" };
  const body = JSON.stringify(statements);
  return await (await fetch(`${url}/db/execute`, { method: "POST", headers, body })).text();
}

Deno.test("concurrent migrations do not turn on each other's foreign keys, which would delete rows (F4)", async () => {
  await using node = await startNode();
  const [a, b] = [connect(node), connect(node)];
  await a.migrate(FAMILY);
  const rebuild = [
    "CREATE TABLE n(id INTEGER PRIMARY KEY, x)",
    "INSERT INTO n(id) SELECT id FROM parent",
    "DROP TABLE parent",
    "ALTER TABLE n RENAME TO parent",
  ];
  for (let round = 0; round < 200; round++) {
    // Either may start first, by up to 5 ms.
    const leadMs = round % 11 - 5;
    await Promise.all([
      sleep(Math.max(leadMs, 0)).then(() => b.migrate([])),
      sleep(Math.max(-leadMs, 0)).then(() => a.migrate(rebuild)),
    ]);
    strictEqual(await valueOf(b, "SELECT count(*) FROM child"), 1, `round ${round}`);
  }
});

Deno.test("a connection begins with foreign keys on, and turns them off for itself alone (F4)", async () => {
  await using node = await startNode();
  const client = connect(node);
  await client.batch(FAMILY, "write");
  const orphan = "INSERT INTO child VALUES(7)";
  const refused = { code: "SQLITE_CONSTRAINT", message: /FOREIGN KEY constraint failed/ };
  await rejects(client.execute(orphan), refused);
  await client.execute("DELETE FROM parent");
  strictEqual(await valueOf(client, "SELECT count(*) FROM child"), 0);

  const { baton } = await pipeline(node, ["PRAGMA foreign_keys=OFF"]);
  await rejects(client.execute(orphan), refused);
  strictEqual(await valueOf(client, "PRAGMA foreign_keys"), 1);
  const own = ["PRAGMA foreign_keys", orphan, "BEGIN", orphan, "COMMIT"];
  deepStrictEqual(summaryOf(await pipeline(node, own, { baton })), ["0", "ok", "ok", "ok", "ok"]);

  match(await rqliteWrite(node.url, orphan), /FOREIGN KEY constraint failed/);
  strictEqual(await valueOf(client, "SELECT count(*) FROM child"), 2);
});

Deno.test("last_insert_rowid() and changes() carry over to the connection's next request (F4)", async () => {
  await using node = await startNode();
  const client = openHttp(node.url);
  const [stream, other] = [client.openStream(), client.openStream()];
  const value = async (sql: string): Promise<unknown> => (await stream.queryValue(sql)).value;
  await other.sequence("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p)");
  await stream.run("INSERT INTO p VALUES(40), (41)");
  await other.run("INSERT INTO p VALUES(99)");
  strictEqual(await value("SELECT last_insert_rowid() || ' ' || changes()"), "41 2");
  await stream.run("INSERT INTO c VALUES(last_insert_rowid())");
  strictEqual(await value("SELECT p FROM c"), 41);

  await stream.run("BEGIN");
  strictEqual(await value("SELECT last_insert_rowid()"), 1);
  await stream.run("INSERT INTO p VALUES(last_insert_rowid() + 49)");
  strictEqual(await value("SELECT last_insert_rowid()"), 50);
  await stream.run("COMMIT");
  strictEqual(await value("SELECT last_insert_rowid() || ' ' || total_changes()"), "50 4");
  strictEqual(await value("SELECT group_concat(id) FROM p"), "40,41,50,99");
  strictEqual((await other.queryValue("SELECT last_insert_rowid()")).value, 99);
  client.close();
});

Deno.test("the pragmas that applications send succeed, and those that change results hold for their connection (F4)", async () => {
  await using node = await startNode();
  const client = connect(node);
  const harmless = ["encoding='UTF-8'", "auto_vacuum=NONE", "synchronous=NORMAL", "busy_timeout=5"];
  for (const pragma of harmless) await client.execute(`PRAGMA ${pragma}`);
  strictEqual(await valueOf(client, "PRAGMA journal_mode=WAL"), "wal");
  match(
    await rqliteWrite(node.url, "PRAGMA encoding='UTF-8'", "PRAGMA auto_vacuum=NONE"),
    /^(?!.*error)/,
  );
  for (const pragma of ["encoding='UTF-16'", "writable_schema=ON"]) {
    await rejects(client.execute(`PRAGMA ${pragma}`), { code: "SQLITE_AUTH" }, pragma);
  }

  await client.batch([
    "CREATE TABLE t(a CHECK (a >= 0))",
    "CREATE TRIGGER down AFTER INSERT ON t WHEN new.a > 0 BEGIN INSERT INTO t VALUES(new.a - 1); END",
  ], "write");
  /** Runs the statements after the pragma, in a later request of its stream and on a new one. */
  const compare = async (pragma: string, ...statements: readonly string[]): Promise<unknown> => {
    const { baton } = await pipeline(node, [`PRAGMA ${pragma}`]);
    const lastOf = async (baton?: string | null): Promise<unknown> => {
      await client.execute("DELETE FROM t");
      return summaryOf(await pipeline(node, statements, { baton })).at(-1);
    };
    return [await lastOf(baton), await lastOf()];
  };
  deepStrictEqual(
    await compare("recursive_triggers=ON", "INSERT INTO t VALUES(3)", "SELECT count(*) FROM t"),
    ["4", "2"],
  );
  deepStrictEqual(
    await compare("ignore_check_constraints=ON", "INSERT INTO t VALUES(-1)"),
    ["ok", "SQLITE_CONSTRAINT"],
  );
  deepStrictEqual(
    await compare("query_only=ON", "INSERT INTO t VALUES(0)"),
    ["SQLITE_READONLY", "ok"],
  );
});
