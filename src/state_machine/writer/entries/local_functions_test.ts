/** Functions and pragmas that describe the node, beside a write. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { TestWriter } from "../../testing/fixtures.ts";
import { TestDatabase } from "../../testing/test_database.ts";

const INSERT = "INSERT INTO t(a) VALUES(1)";

Deno.test("An interactive write transaction reads node-local values as a query does", async () => {
  using database = new TestDatabase();
  database.write(["CREATE TABLE t(a)"]);
  const same = [
    "SELECT sqlite_version(), sqlite_source_id(), fts5_source_id()",
    "SELECT sqlite_compileoption_get(0), sqlite_compileoption_get(-1), sqlite_compileoption_get(999)",
    `SELECT sqlite_compileoption_used(column1)
      FROM (VALUES('enable_fts5'), ('SQLITE_DQS'), ('DQS=3'), ('DQ'), (NULL))`,
    ...["table_list", "database_list", "page_count", "schema_version", "compile_options"]
      .flatMap((
        name,
      ) => [`PRAGMA ${name}`, `WITH x AS (SELECT * FROM pragma_${name}) SELECT * FROM x`]),
    "PRAGMA freelist_count",
    "SELECT pageno FROM dbstat WHERE name = 't'",
  ];
  const expected = database.read(same);
  ok(expected.every((rows) => Array.isArray(rows) && rows.length > 0), String(expected));
  deepStrictEqual(
    await database.transaction(["BEGIN", INSERT, ...same, "PRAGMA synchronous", "COMMIT"]),
    { outcomes: [[], [], ...expected, [[0]], []], applied: "[]" },
  );
});

Deno.test("Node-local values cannot be stored, even after a transaction has read them (S27)", async () => {
  using database = new TestDatabase();
  // As in a restored file. The authorizer would deny it.
  const { writer } = database.writer;
  writer.trusted(() => writer.connection.exec("CREATE TABLE t(a, b DEFAULT (sqlite_source_id()))"));
  const reads = ["PRAGMA page_count", "SELECT count(*) FROM dbstat"];
  const stores = [
    "INSERT INTO t SELECT 1, page_count FROM pragma_page_count",
    "INSERT INTO t SELECT 1, count(*) FROM dbstat",
    "INSERT INTO t SELECT 1, ncol FROM pragma_table_list",
    "INSERT INTO t VALUES(1, sqlite_source_id())",
    INSERT,
  ];
  const { outcomes } = await database.transaction(["BEGIN", ...reads, ...stores, "COMMIT"]);
  const denied = [
    ...outcomes.slice(1 + reads.length, -1),
    ...database.write([...reads, ...stores]),
  ];
  for (const outcome of denied) match(String(outcome), /not authorized|prohibited/);
  deepStrictEqual(database.read(["SELECT * FROM t"]), [[]]);
});

Deno.test("sqlite_version() in a write is that of the entry's apply version (F3)", () => {
  using database = new TestDatabase();
  database.write(["CREATE TABLE t(a, b DEFAULT (sqlite_version()))"]);
  const statements = [`${INSERT} RETURNING b`, "SELECT SQLITE_VERSION()"];
  deepStrictEqual(database.write(statements), Array(2).fill([["3.55.0"]]));
  deepStrictEqual(database.write(statements, { applyVersion: 8 }), Array(2).fill([["3.54.1"]]));
  for (const outcome of database.write(statements, { applyVersion: 1 })) {
    match(String(outcome), /^not authorized to use function: sqlite_version/i);
  }
});

Deno.test("table_list in a write does not depend on the tables that the connection has used (Q5)", () => {
  using database = new TestDatabase();
  database.write([
    "CREATE VIRTUAL TABLE f USING fts5(a); CREATE VIEW v AS SELECT 1, 2",
    // SQLite stops counting columns at the first view that does not compile.
    "CREATE VIEW broken AS SELECT * FROM gone",
  ]);
  for (const list of ["PRAGMA table_list", "SELECT * FROM pragma_table_list"]) {
    const before = database.write([list]);
    match(String(before), /main,f,virtual/);
    deepStrictEqual(database.write(["SELECT * FROM f, v", list]).slice(1), before);
  }
});

Deno.test("A pragma that opens a virtual table has the same effect as when it is open already (Q6)", () => {
  using database = new TestDatabase();
  database.write(["CREATE VIRTUAL TABLE f USING fts4(a)"]);
  using writer = TestWriter.reopen(database.path);
  for (const sql of ["PRAGMA table_info(f)", "PRAGMA table_xinfo(f)"]) {
    writer.run([sql]);
    strictEqual(writer.writer.record.lastWriteIndex, writer.writer.record.appliedIndex, sql);
  }
});
