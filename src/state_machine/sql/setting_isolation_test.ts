/** Nothing that was compiled or cached under one connection's settings serves another's (Q6, F4). */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { FOREIGN_KEYS_CHOSEN, NEW_CONNECTION, SWITCH } from "../../command/connection_state.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { testLibrary } from "../../sqlite/testing/fixtures.ts";
import { TestDatabase } from "../testing/test_database.ts";
import { quotedObjects, SCHEMA_ROWS, type SchemaRow } from "./quoted_objects.ts";

const STRICT = { ...NEW_CONNECTION, switches: FOREIGN_KEYS_CHOSEN | SWITCH.strict_quotes };
const WITH_KEYS = { ...NEW_CONNECTION, switches: FOREIGN_KEYS_CHOSEN | SWITCH.foreign_keys };

function setUp(...more: readonly string[]): TestDatabase {
  const db = new TestDatabase();
  db.write([
    `CREATE TABLE t(id INTEGER PRIMARY KEY, s CHECK(s <> "bad")); INSERT INTO t VALUES(1, 'open')`,
    "CREATE TABLE child(t REFERENCES t ON DELETE RESTRICT); INSERT INTO child VALUES(1)",
    `CREATE VIEW v AS SELECT * FROM t WHERE s = "open"`,
    ...more,
  ]);
  return db;
}

/** The rows or the error on a new connection of SQLite itself. */
function reference({ path, connection: state }: TestDatabase, sql: string): unknown {
  using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  setSwitches(connection, {
    doubleQuotedStringsInDml: state !== STRICT,
    foreignKeys: state === WITH_KEYS,
  });
  try {
    return connection.query(sql);
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    return error.message;
  }
}

for (
  const [sql = "", ...schema] of [
    ["PRAGMA table_info(v)"],
    ["SELECT name FROM pragma_table_xinfo('w')", "CREATE VIEW w(a, b) AS SELECT * FROM v"],
    ["PRAGMA table_info(f)", "CREATE VIRTUAL TABLE f USING fts4(content='v')"],
    ["SELECT s FROM f", "CREATE VIRTUAL TABLE f USING fts5(s, content=v, content_rowid=id)"],
    ["SELECT * FROM pragma_foreign_keys"],
  ]
) {
  Deno.test(`${sql} gives the result of a new connection, whatever ran before`, () => {
    using db = setUp(...schema);
    for (const connection of [undefined, STRICT, WITH_KEYS, STRICT, undefined]) {
      db.connection = connection;
      const expected = [reference(db, sql)];
      deepStrictEqual([db.write([sql]), db.read([sql])], [expected, expected]);
      db.read(["PRAGMA foreign_keys"]);
    }
  });
}

Deno.test("isRead() compiles under the settings of its own request", () => {
  using db = setUp();
  for (const [at, connection] of [STRICT, undefined, STRICT, undefined].entries()) {
    db.connection = connection;
    const isLax = connection === undefined;
    deepStrictEqual([db.isRead([`SELECT "x${at}"`]), db.isRead(['SELECT "x"'])], [isLax, isLax]);
    db.read(['SELECT "x"']);
  }
  db.connection = STRICT;
  strictEqual(db.isRead(["PRAGMA strict_quotes=OFF", 'SELECT "x"']), true);
});

Deno.test("A transaction that is rolled back leaves no statement with deferred keys", async () => {
  using db = setUp();
  db.connection = WITH_KEYS;
  const replace = "REPLACE INTO t VALUES(1, 'closed')";
  await db.transaction(["BEGIN", "PRAGMA defer_foreign_keys=ON", replace]);
  deepStrictEqual(db.write([replace]), ["FOREIGN KEY constraint failed"]);
});

Deno.test("Apply version 4 keeps the columns of a view, as its entries saw them (F3)", () => {
  using db = setUp();
  const lax = db.write(["PRAGMA table_info(v)"], { applyVersion: 4 });
  db.connection = STRICT;
  deepStrictEqual(db.write(["PRAGMA table_info(v)"], { applyVersion: 4 }), lax);
  match(String(db.write(["VACUUM"], { applyVersion: 4 })), /no such column/);
});

Deno.test("Under strict quotes, a check with such a string holds and survives VACUUM", () => {
  using db = setUp();
  db.connection = STRICT;
  deepStrictEqual(db.write(["VACUUM"]), [[]]);
  match(String(db.write(["INSERT INTO t(s) VALUES('bad')"])), /^CHECK constraint failed/);
});

Deno.test("quotedObjects() names those with a string in double quotes, and not with a name", async () => {
  using db = setUp(
    `CREATE TRIGGER g AFTER DELETE ON t BEGIN INSERT INTO child VALUES("gone"); END`,
    `CREATE INDEX i ON t(id) WHERE s = "open"`,
    `CREATE TABLE "fine"("a" DEFAULT "x" CHECK("a" <> '"'))`,
    `CREATE VIEW named AS SELECT "s" FROM "t"`,
    "CREATE VIRTUAL TABLE f USING fts5(a)",
    `CREATE TRIGGER h AFTER UPDATE OF s ON t WHEN new.s = "x" BEGIN DELETE FROM f; END`,
    `CREATE TRIGGER plain AFTER DELETE ON t BEGIN INSERT INTO f VALUES(old."s"); END`,
    `CREATE VIEW broken AS SELECT "s" FROM missing`,
  );
  const options = { library: testLibrary(), pause: () => Promise.resolve() };
  const find = () => quotedObjects(db.read([SCHEMA_ROWS])[0] as unknown as SchemaRow[], options);
  deepStrictEqual(await find(), ["index i", "table t", "trigger g", "trigger h", "view v"]);
  db.write(["DROP VIEW broken", "ALTER TABLE child RENAME COLUMN t TO t"]);
  deepStrictEqual(await find(), []);
});
