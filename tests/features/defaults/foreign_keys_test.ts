/** Foreign keys hold for all clients, and no client turns them off for another. */
import { deepStrictEqual, doesNotMatch, match, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { dust, startNode } from "../../support/process.ts";
import { inBothDatabases, TestDatabase } from "./databases.ts";

const test = inBothDatabases();

const SCHEMA = [
  "CREATE TABLE user(id INTEGER PRIMARY KEY)",
  "CREATE TABLE token(user REFERENCES user ON DELETE CASCADE)",
  "INSERT INTO user VALUES(1), (2), (3), (4)",
  "INSERT INTO token SELECT id FROM user",
];
const OFF = "PRAGMA foreign_keys=OFF";
const ORPHAN = "INSERT INTO token VALUES(99)";
const VIOLATED = /FOREIGN KEY constraint failed/;
const ALONE = /lasts only for its request.*PRAGMA default_foreign_keys/;
const REBUILD = [
  "CREATE TABLE new(id INTEGER PRIMARY KEY)",
  "INSERT INTO new SELECT * FROM user",
  "DROP TABLE user",
  "ALTER TABLE new RENAME TO user",
];

const tokens = async (db: TestDatabase) => (await db.rows("SELECT * FROM token ORDER BY 1")).join();

test("a delete cascades in rqlite's API and in the shell, and the rebuild of a table does not", async (db) => {
  await db.write(...SCHEMA, "DELETE FROM user WHERE id = 1");
  strictEqual(
    (await db.shell(
      "DELETE FROM user WHERE id = 2",
      "BEGIN",
      "DELETE FROM user WHERE id = 3",
      "COMMIT",
    )).code,
    0,
  );
  match(await db.errorOf("request", ORPHAN), VIOLATED);
  for (const sql of REBUILD) await db.write(sql);
  strictEqual((await db.shell("BEGIN", ...REBUILD, "COMMIT")).code, 0);
  // drizzle-kit turns them on again before it rebuilds a second table.
  const two = [OFF, "PRAGMA foreign_keys=ON", ...REBUILD];
  deepStrictEqual(new Set(await db.outcomes("execute?transaction", ...two)), new Set(["ok"]));
  await db.write(OFF, "BEGIN", ...two, "COMMIT");
  doesNotMatch(await db.post("/db/load", `BEGIN; ${two.join(";")}; COMMIT;`), /error/);
  strictEqual(await tokens(db), "4");
  await db.write("PRAGMA foreign_keys=ON", "DROP TABLE user");
  strictEqual(await tokens(db), "");
});

test("the pragma holds for its request, and fails alone", async (db) => {
  await db.write(...SCHEMA);
  for (
    const route of ["execute", "execute?transaction", "request", "query", "execute?queue&wait"]
  ) {
    for (const sql of [OFF, "pragma main.foreign_keys(0);\n", `SELECT 1; ${OFF};\n`]) {
      match(await db.errorOf(route, sql), ALONE, `${route} ${sql}`);
    }
  }
  await db.write("PRAGMA foreign_keys=ON");
  for (const route of ["execute", "request?transaction"]) {
    deepStrictEqual(await db.outcomes(route, OFF, ORPHAN), ["ok", "ok"]);
    match(await db.errorOf(route, ORPHAN), VIOLATED);
    match(await db.errorOf(route, OFF, "SELECT 1", "PRAGMA foreign_keys=ON", ORPHAN), VIOLATED);
  }
  await db.write("BEGIN", OFF, "DELETE FROM user", "COMMIT");
  match(await db.stream().attempt(ORPHAN), VIOLATED);
  strictEqual(await tokens(db), "1,2,3,4,99,99");
});

test("in the shell, the pragma holds for that shell alone", async (db) => {
  await db.write(...SCHEMA);
  using folder = new TemporaryFolder();
  Deno.writeTextFileSync(folder.file("t.csv"), "user\n98\n");
  const load = `.import ${folder.file("t.csv")} token`;
  match((await db.shell(load)).output, VIOLATED);
  const { code, output } = await db.shell(
    OFF,
    "DELETE FROM user WHERE id = 1",
    "VACUUM",
    load,
    "PRAGMA foreign_keys",
    "BEGIN",
    ORPHAN,
    "COMMIT",
  );
  strictEqual(code, 0, output);
  match(output, /foreign_keys\W+0/);
  match((await db.shell(OFF, "PRAGMA foreign_keys=ON", ORPHAN)).output, VIOLATED);
  strictEqual((await db.shell(OFF, "BEGIN", "COMMIT", "REPLACE INTO user VALUES(2)")).code, 0);
  Deno.writeTextFileSync(folder.file("dump.sql"), `${OFF};\nBEGIN;\nCOMMIT;\n`);
  match((await db.shell(`.read ${folder.file("dump.sql")}`, ORPHAN)).output, VIOLATED);
  match(await db.errorOf("execute", ORPHAN), VIOLATED);
  strictEqual(await tokens(db), "1,2,3,4,98,99");
});

test("a dump may fill a child table before its parent exists, but leaves no orphan", async (db) => {
  const dump = (user: number) => `BEGIN TRANSACTION;
    CREATE TABLE token(user REFERENCES user); INSERT INTO "token" VALUES(${user});
    CREATE TABLE user(id INTEGER PRIMARY KEY); INSERT INTO "user" VALUES(1);
    COMMIT;`;
  match(await db.post("/db/load", dump(2)), /rows without a parent in table token: 1/);
  // This pragma makes a load run on a copy of the database.
  match(
    await db.post(
      "/db/load",
      `\nPRAGMA writable_schema=ON; PRAGMA writable_schema=OFF; ${dump(2)}`,
    ),
    /rows without a parent/,
  );
  doesNotMatch(await db.post("/db/load", dump(1)), /error/);
  strictEqual(await tokens(db), "1");
  match(await db.errorOf("execute", ORPHAN), VIOLATED);
});

test("a deferred key that fails at the commit is an error in the results too", async (db) => {
  await db.write(
    "CREATE TABLE p(id INTEGER PRIMARY KEY)",
    "CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)",
  );
  for (const route of ["execute", "execute?transaction", "execute?transaction&queue&wait"]) {
    match(await db.errorOf(route, "INSERT INTO c VALUES(1)"), VIOLATED);
  }
  deepStrictEqual(await db.rows("SELECT * FROM c"), []);
});

Deno.test("--fk=false begins a cluster without them, which keeps its setting until an operator changes it", async () => {
  await using first = await startNode({ flags: ["--fk=false"] });
  await new TestDatabase(first).write(...SCHEMA, ORPHAN, OFF);
  await first.stop("SIGTERM");
  await using node = await startNode({ dataDirectory: first.dataDirectory });
  const db = new TestDatabase(node);
  const status = async () => (await dust("status", "-H", node.url)).stdout;
  await db.write(ORPHAN, OFF, "SELECT 1", "PRAGMA foreign_keys=ON");
  match(await status(), /Foreign keys: off/);
  match(await db.errorOf("execute", "PRAGMA foreign_keys=ON"), ALONE);
  for (
    const [route, sql] of [
      ["execute?transaction", "ON"],
      ["execute", "maybe"],
      ["query", "ON"],
    ] as const
  ) {
    match(
      await db.errorOf(route, `PRAGMA default_foreign_keys=${sql}`),
      /takes ON or OFF|not authorized/,
    );
  }
  strictEqual((await db.shell("PRAGMA default_foreign_keys=ON")).code, 0);
  match(await status(), /Foreign keys: on/);
  match(await db.errorOf("execute", ORPHAN), VIOLATED);
});
