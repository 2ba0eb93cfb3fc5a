/** Nothing that was compiled or cached under one connection's settings serves another's (Q6, F4). */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { FOREIGN_KEYS_CHOSEN, NEW_CONNECTION, SWITCH } from "../../command/connection_state.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { testLibrary } from "../../sqlite/testing/fixtures.ts";
import { TestDatabase } from "../testing/test_database.ts";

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
function reference({ path }: TestDatabase, sql: string, state: unknown): unknown {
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
      deepStrictEqual(db.write([sql], { applyVersion: 7 }), [reference(db, sql, connection)]);
    }
    for (const connection of [undefined, STRICT, WITH_KEYS, STRICT, undefined]) {
      db.connection = connection;
      // Strict quotes now spare what is stored.
      const expected = [reference(db, sql, connection === STRICT ? undefined : connection)];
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
