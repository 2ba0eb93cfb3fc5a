/** `dust migrate`, and its `--strict-quotes`. tests/features/orms/ has generated folders. */
import { createClient } from "@libsql/client/http";
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { startNode } from "../../support/process.ts";
import { RoundRobinProxy } from "../../support/round_robin_proxy.ts";
import { restoredValue, untilRestorable } from "../../support/stored_history.ts";
import { shareNode } from "../../support/shared_cluster.ts";
import { TestFolder } from "./test_folder.ts";

const TABLES = `CREATE TABLE a(id INTEGER PRIMARY KEY, name);
CREATE TABLE c(a REFERENCES a ON DELETE CASCADE);
INSERT INTO a VALUES(1, 'one
line'); INSERT INTO c VALUES(1);
`;
const rebuild = (select: string) => `PRAGMA foreign_keys=OFF;--> statement-breakpoint
BEGIN; CREATE TABLE b(id INTEGER PRIMARY KEY, colour);
INSERT INTO b ${select};
DROP TABLE a; ALTER TABLE b RENAME TO a; COMMIT;
PRAGMA foreign_keys=ON`;

const sharedNode = shareNode();

Deno.test("A migration applies once, in order, completely or not at all", async () => {
  using history = new TemporaryFolder();
  await using node = await startNode({ flags: ["--fk", "--history", history.path] });
  using folder = new TestFolder(node);
  await folder.fails(/has no files/);
  folder.write({ "2_tables.up.sql": `\ufeff${TABLES.replaceAll("\n", "\r\n")}` });
  folder.write({ "2_tables.down.sql": "DROP TABLE a" });
  folder.write({ "10_rebuild.sql": rebuild('SELECT "id", "colour" FROM a') });
  strictEqual(
    (await folder.succeeds("--dry-run")).stdout,
    "pending 2_tables.up.sql\npending 10_rebuild.sql\n",
  );
  await folder.fails(/has no tables/, "--baseline");
  await folder.fails(/10_rebuild.sql:3: no such column: "colour"/);
  folder.write({ "2_tables.up.sql": TABLES });
  folder.write({ "10_rebuild.sql": rebuild("SELECT id + 1, name FROM a") });
  await folder.fails(
    /10_rebuild.sql: FOREIGN KEY constraint failed: rows of c have no parent in a/,
  );
  strictEqual(await values({ node }, "PRAGMA foreign_keys"), "[[1]]");
  folder.write({ "10_rebuild.sql": rebuild("SELECT id, name FROM a") });
  const outputs = (await Promise.all([folder.succeeds(), folder.succeeds()])).map(({ stdout }) =>
    stdout
  ).join("");
  const [index = 0, ...others] = outputs.match(/(?<=at log index )\d+/g)?.map(Number) ?? [];
  deepStrictEqual(others, []);
  strictEqual(await values({ node }, "SELECT colour FROM a JOIN c ON a = id"), '[["one\\nline"]]');
  await untilRestorable({ node }, { source: history.path, index });
  const sql = "SELECT count(*) FROM _dust_migrations";
  const countBefore = (index: number) =>
    restoredValue(history.path, { sql, target: { kind: "before", index } });
  deepStrictEqual(
    [await countBefore(index), await restoredValue(history.path, { sql })],
    ["1", "2"],
  );
  folder.write({ "11_delete.sql": "DELETE FROM a" });
  await folder.fails(/already has migrations/, "--baseline");
  await folder.succeeds();
  strictEqual(await values({ node }, "SELECT count(*) FROM c"), "[[0]]");
  Deno.renameSync(folder.file("11_delete.sql"), folder.file("12_delete.sql"));
  match((await folder.succeeds()).stderr, /was applied as 11_delete.sql/);
  folder.write({ "12_delete.sql": "DELETE FROM c" });
  await folder.fails(/12_delete.sql has changed/);
});

Deno.test("A baseline adopts a database, whose old violations block no migration", async () => {
  const node = await sharedNode();
  using folder = new TestFolder(node);
  await mustExecute({ node }, [
    "PRAGMA foreign_keys=OFF",
    TABLES,
    "INSERT INTO c VALUES(7)",
    "CREATE TABLE d(x REFERENCES a(name))",
  ]);
  folder.write({ "1.sql": TABLES });
  strictEqual((await folder.succeeds("--baseline")).stdout, "recorded 1.sql\n");
  folder.write({
    "2.sql": `ALTER TABLE c RENAME TO e; ;
    CREATE TRIGGER g AFTER INSERT ON e BEGIN SELECT 1; SELECT ';'; END;
    CREATE TABLE f AS SELECT "text" a -- The end`,
  });
  match(
    (await folder.succeeds("--strict-quotes=false")).stdout,
    /^applied 2.sql at log index \d+\n$/,
  );
  strictEqual(await values({ node }, "SELECT a FROM f"), '[["text"]]');
  folder.write({ "3.sql": "-- +goose Up\nSELECT 1;\n-- +goose Down\nDROP TABLE a;" });
  await folder.fails(/has a down section/, "--layout=plain");
});

Deno.test("A migration checks the foreign keys of only the tables that it can affect", async () => {
  await using node = await startNode();
  await mustExecute({ node }, [TABLES]);
  using folder = new TestFolder(node, { "1.sql": "CREATE TABLE z(x); ALTER TABLE c ADD note" });
  await folder.succeeds();
  doesNotMatch(await get({ node }, "/statements"), /foreign_key_check/);
  folder.write({
    "2.sql": "CREATE TRIGGER g AFTER INSERT ON z BEGIN UPDATE a SET id = 2; END",
    "3.sql": "PRAGMA foreign_keys=OFF; INSERT INTO z VALUES(1); CREATE TEMP TABLE c(a)",
  });
  await folder.fails(/3.sql: FOREIGN KEY constraint failed: rows of c have no parent in a/);
  match(await get({ node }, "/statements"), /foreign_key_check/);
});

Deno.test("A long migration takes few requests, and its errors name their line", async () => {
  const node = await sharedNode();
  await using proxy = new RoundRobinProxy([node.url]);
  using folder = new TestFolder(node);
  const lines = Array.from({ length: 1100 }, (_, at) => `INSERT INTO t VALUES(${at});`)
    .with(0, "CREATE TABLE t(a UNIQUE);");
  for (
    const [line, sql, error] of [
      [2, "INSERT INTO t VALUES(;", "syntax error"],
      [20, "INSERT OR ROLLBACK INTO t VALUES(1);", "UNIQUE"],
      [30, "INSERT INTO t VALUES(?);", "parameter 1"],
      [1100, "INSERT INTO t VALUES(1);", "UNIQUE"],
    ] as const
  ) {
    folder.write({ "1.sql": lines.with(line - 1, sql).join("\n") });
    await folder.fails(new RegExp(`1.sql:${line}: .*${error}`));
  }
  folder.write({ "1.sql": lines.join("\n") });
  await folder.succeeds("-H", proxy.url);
  strictEqual(await values({ node }, "SELECT count(*) FROM t WHERE a = rowid"), "[[1099]]");
  ok(proxy.requestCount < 100, `${proxy.requestCount} requests`);
});

Deno.test("A long migration does not repeat a statement that has used up its time", async () => {
  await using node = await startNode({ flags: ["--max-write-time=2s"] });
  const endless =
    "INSERT INTO c WITH n AS (SELECT 1 UNION ALL SELECT 1 FROM n) SELECT count(*) FROM n;";
  await mustExecute({ node }, [TABLES]);
  using folder = new TestFolder(node, { "1.sql": "DELETE FROM c;\n".repeat(200) + endless });
  await folder.fails(/1.sql:1-201: /);
  strictEqual(await values({ node }, "SELECT count(*) FROM c"), "[[1]]");
});

Deno.test("A migration outlives its leader, and strict quotes hold on every replica", async () => {
  const flagsOf = (number: number) => number === 2 ? ["--http-threads=2"] : [];
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER, flagsOf });
  const [leader, strict, other] = cluster.members as [Member, Member, Member];
  using folder = new TestFolder(other.node);
  // The queries make each statement a request, so that the lock is held for a while.
  folder.write({ "1.sql": `${TABLES}${"INSERT INTO c VALUES(1); SELECT 1;\n".repeat(299)}` });
  const migrated = folder.succeeds();
  await eventually(
    async () => /^dust_write_lock_held 1/m.test(await get(leader, "/metrics")),
    "the lock",
  );
  await leader.node.stop("SIGKILL");
  match((await migrated).stdout, /applied/);
  await cluster.restart(leader);
  const client = createClient({ url: strict.node.url });
  const update = 'UPDATE a SET name = name || "colour"';
  for (let round = 0; round < 2; round++) {
    await mustExecute(strict, [update]);
    for (const sql of [update, 'SELECT "colour" FROM a', 'CREATE INDEX i ON a("colour")']) {
      await rejects(client.execute(sql), /no such column/);
    }
  }
  const transaction = await client.transaction("write");
  await rejects(transaction.execute('DELETE FROM a WHERE "colour" IS NOT NULL'), /no such column/);
  await transaction.commit();
  client.close();
  for (const member of cluster.members) {
    strictEqual(
      await values(member, 'SELECT count(*), substr(name, 9), "x" AS x FROM a, c'),
      '[[300,"colourcolour","x"]]',
    );
  }
});

Deno.test("--strict-quotes=false overrides the default of any node, for its own stream", async () => {
  const flagsOf = (number: number) => number < 3 ? ["--http-threads=2"] : [];
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER, flagsOf });
  for (const [index, { node }] of cluster.members.entries()) {
    using folder = new TestFolder(node, {
      [`${index}.sql`]:
        `CREATE TABLE t${index}(a CHECK (a <> "")); INSERT INTO t${index} VALUES("x"); UPDATE t${index} SET a = a || "y"`,
    });
    await folder.fails(/no such column.*--strict-quotes=false/);
    await folder.succeeds("--strict-quotes=false");
  }
  for (const member of cluster.members) {
    strictEqual(await values(member, "SELECT * FROM t0, t1, t2"), '[["xy","xy","xy"]]');
  }
  const client = createClient({ url: (cluster.members[0] as Member).node.url });
  await rejects(client.execute('SELECT "x"'), /no such column/);
  client.close();
});
