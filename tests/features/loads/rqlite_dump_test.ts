/**
 * SQL dumps in the form of rqlite 10.11.2, which creates each virtual table and then replaces the rows
 * of its shadow tables. Plain SQLite makes the dumps, and gives the expected results.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { execute, mustExecute, values } from "../../support/cluster.ts";
import { dust, startNode, type TestNode } from "../../support/process.ts";

const BODY_BYTES_MAX = 65_536;

const SEARCHES = [
  "SELECT docid FROM f3 WHERE f3 MATCH 'word3' ORDER BY 1",
  "SELECT docid FROM f4 WHERE f4 MATCH 'wor*' ORDER BY 1",
  `SELECT rowid FROM "f'5" WHERE "f'5" MATCH 'word3' ORDER BY rank, 1`,
  "SELECT rowid FROM bare WHERE bare MATCH 'word2' ORDER BY 1",
  "SELECT rowid, a FROM external WHERE external MATCH 'word1' ORDER BY 1",
  "SELECT id FROM box WHERE x0 > 2 AND x1 < 900 ORDER BY 1",
  "SELECT name FROM shape WHERE geopoly_contains_point(_shape, 3.5, 0.25) ORDER BY 1",
];

const LATER_WRITES = [
  ...["f3", "f4", `"f'5"`].map((name) => `INSERT INTO ${name} VALUES('word3 later')`),
  "INSERT INTO box VALUES(-1, 5, 6)",
];

function source(rowCount: number): Connection {
  const connection = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  connection.exec(`
    CREATE TABLE text(a);
    WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < ${rowCount})
      INSERT INTO text SELECT 'word' || (i % 5) || ' number' || i FROM n;
    CREATE VIRTUAL TABLE f3 USING fts3(a);
    CREATE VIRTUAL TABLE f4 USING fts4(a, prefix="3");
    CREATE VIRTUAL TABLE "f'5" USING fts5(a);
    CREATE VIRTUAL TABLE bare USING fts5(a, content='');
    CREATE VIRTUAL TABLE external USING fts5(a, content='text');
    CREATE VIRTUAL TABLE box USING rtree(id, x0, x1);
    CREATE VIRTUAL TABLE shape USING geopoly(name);
    INSERT INTO box SELECT rowid, rowid, rowid + 1 FROM text;
    INSERT INTO shape(_shape, name) SELECT geopoly_regular(rowid, 0, 2, 4), a FROM text;
  `);
  for (const name of ["f3", "f4", `"f'5"`, "bare", "external"]) {
    connection.exec(`INSERT INTO ${name}(rowid, a) SELECT rowid, a FROM text`);
  }
  return connection;
}

function dumpOf(connection: Connection): string {
  const tables = connection.query(
    "SELECT name, l.type, sql FROM sqlite_schema JOIN pragma_table_list l USING(name) ORDER BY name",
  );
  const statements = tables.flatMap(([name, kind, sql]) => {
    if (kind === "virtual") return [sql];
    const columns = connection.query(`PRAGMA table_info("${name}")`).map(([, each]) =>
      `quote("${each}")`
    );
    const rows = connection.query(`SELECT ${columns.join()} FROM "${name}"`);
    return [
      kind === "shadow" ? `DELETE FROM "${name}"` : sql,
      ...rows.map((row) => `INSERT INTO "${name}" VALUES(${row.join()})`),
    ];
  });
  return ["PRAGMA foreign_keys=OFF", "BEGIN TRANSACTION", ...statements, "COMMIT", ""].join(";\n");
}

async function load({ url }: TestNode, body: string): Promise<string> {
  return await (await fetch(`${url}/db/load`, { method: "POST", body })).text();
}

async function assertSameSearches(node: TestNode, reference: Connection): Promise<void> {
  for (const sql of SEARCHES) {
    const expected = reference.query(sql);
    ok(expected.length > 0, sql);
    deepStrictEqual(JSON.parse(await values({ node }, sql)), expected, sql);
  }
}

Deno.test("rqlite's dumps of full-text and spatial tables load, and their searches work", async (test) => {
  using folder = new TemporaryFolder();
  await using node = await startNode({ flags: [`--http-max-body=${BODY_BYTES_MAX}`] });
  const address = ["-H", "127.0.0.1", "-p", new URL(node.url).port];
  const path = folder.file("dump.sql");
  const run = async (...args: readonly string[]): Promise<void> => {
    const { code, stdout, stderr } = await dust(...args);
    strictEqual(code, 0, stdout + stderr);
  };
  const post = async (): Promise<void> => {
    const text = await load(node, Deno.readTextFileSync(path));
    ok(!text.includes("error"), text);
  };
  for (
    const [name, rowCount, send] of [
      ["a small one, by /db/load", 10, post],
      ["a large one, by /db/load", 2_000, post],
      ["dust restore", 2_000, () => run("restore", ...address, path)],
      [".read", 10, () => run("shell", ...address, `.read ${path}`)],
      [".restore", 10, () => run("shell", ...address, `.restore ${path}`)],
    ] as const
  ) {
    await test.step(name, async () => {
      using reference = source(rowCount);
      const dump = dumpOf(reference);
      strictEqual(dump.length > BODY_BYTES_MAX, rowCount > 10);
      Deno.writeTextFileSync(path, dump);
      await send();
      await assertSameSearches(node, reference);
      reference.exec(LATER_WRITES.join(";"));
      await mustExecute({ node }, LATER_WRITES);
      await assertSameSearches(node, reference);
      match(await execute({ node }, ["DELETE FROM box_node"]), /may not be modified/);
      const names = ["f3", "f4", `"f'5"`, "bare", "external", "box", "shape", "text"];
      await mustExecute({ node }, names.map((each) => `DROP TABLE ${each}`));
    });
  }

  await test.step("statements after the dump see the loaded indexes", async () => {
    using reference = source(10);
    const text = await load(node, `${dumpOf(reference)}${LATER_WRITES.join(";\n")};`);
    ok(!text.includes("error"), text);
    reference.exec(LATER_WRITES.join(";"));
    await assertSameSearches(node, reference);
  });
});
