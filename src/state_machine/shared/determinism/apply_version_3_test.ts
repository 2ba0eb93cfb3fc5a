/** What apply version 3 adds, and that entries of earlier versions keep their results (F3). */
import { deepStrictEqual, match, notStrictEqual, strictEqual } from "node:assert/strict";
import { NEW_CONNECTION } from "../../../command/connection_state.ts";
import { ADDED_FUNCTIONS, ADDED_MODULES } from "../../testing/added_sql.ts";
import type { EntrySettings } from "../../testing/fixtures.ts";
import { TestDatabase } from "../../testing/test_database.ts";

Deno.test("An entry of an earlier apply version does not find the added SQL (F3)", () => {
  using database = new TestDatabase();
  database.write([
    "CREATE TABLE t(a DEFAULT (uuid4()))",
    "CREATE VIEW v AS SELECT * FROM generate_series(1, 2)",
  ]);
  const columns = "SELECT count(*) FROM pragma_table_info('v')";
  const uses = ["INSERT INTO t DEFAULT VALUES", "SELECT * FROM v", "SELECT 'a' REGEXP 'a'"];
  for (const applyVersion of [1, 2]) {
    deepStrictEqual(database.write(uses), [[], [[1], [2]], [[1]]]);
    const write = (statements: string[]) => database.write(statements, { applyVersion });
    deepStrictEqual(write([columns]), ["no such table: main.generate_series"]);
    deepStrictEqual(write(uses), [
      "unknown function: uuid4()",
      "no such table: main.generate_series",
      "no such function: REGEXP",
    ]);
    deepStrictEqual(
      write(ADDED_FUNCTIONS.map((name) => `SELECT ${name}(1)`)),
      ADDED_FUNCTIONS.map((name) => `no such function: ${name}`),
    );
    deepStrictEqual(
      write(ADDED_MODULES.map((name) => `SELECT * FROM ${name}(1)`)),
      ADDED_MODULES.map((name) => `no such table: ${name}`),
    );
  }
});

Deno.test("The added SQL works in defaults, checks, indexes, views and triggers", () => {
  using database = new TestDatabase();
  const outcomes = database.write([
    `CREATE TABLE t(id DEFAULT (uuid7()), name CHECK(name REGEXP '^[a-z]+$'), h AS (md5(name)),
      v F32_BLOB(2))`,
    "CREATE UNIQUE INDEX s ON t(soundex(name))",
    "CREATE INDEX i ON t(libsql_vector_idx(v))",
    "CREATE VIEW nearest AS SELECT id FROM vector_top_k('i', '[0,1]', 1)",
    "CREATE TABLE log(id)",
    "CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO log SELECT * FROM nearest; END",
    "INSERT INTO t(name, v) VALUES('ann', '[1,0]'), ('bob', '[0,2]')",
    "INSERT INTO t(name) VALUES('Cy')",
    "INSERT INTO t(name) VALUES('anne')",
  ]);
  deepStrictEqual(outcomes.flat(), [
    "CHECK constraint failed: name REGEXP '^[a-z]+$'",
    "UNIQUE constraint failed: index 's'",
  ]);
  const read = ["SELECT * FROM log", "SELECT * FROM nearest", "PRAGMA integrity_check"];
  deepStrictEqual(database.read(read), [[[1], [2]], [[2]], [["ok"]]]);
});

Deno.test("uuid4() and uuid7() in a write depend only on its seed and time (Q4, Q9)", () => {
  const uuids = (seed: bigint) => {
    using database = new TestDatabase();
    return database.write(["SELECT uuid4(), uuid7()"], { seed, nowMs: 0x0190_1234_5678 }).flat(2);
  };
  deepStrictEqual(uuids(1n), uuids(1n));
  notStrictEqual(uuids(1n)[0], uuids(2n)[0]);
  match(`${uuids(1n)[1]}`, /^01901234-5678-7/);
});

Deno.test("Requests without a connection share last_insert_rowid() in apply versions 3 to 7", () => {
  using database = new TestDatabase();
  const released = { applyVersion: 7 };
  const last = (settings: EntrySettings = released) =>
    database.write(["SELECT last_insert_rowid()"], settings).flat(2)[0];
  database.write(["CREATE TABLE p(a)", "CREATE TABLE c(p)", "INSERT INTO p(rowid) VALUES(7)"]);
  deepStrictEqual(
    [last(), last({ applyVersion: 2 }), last({ connection: NEW_CONNECTION })],
    [7, 0, 0],
  );
  database.write(["INSERT INTO c VALUES(last_insert_rowid())"], released);
  deepStrictEqual(database.read(["SELECT p FROM c"]), [[[7]]]);
  database.write(["INSERT INTO p(rowid) VALUES(0)"], released);
  strictEqual(last(), 0);
});
