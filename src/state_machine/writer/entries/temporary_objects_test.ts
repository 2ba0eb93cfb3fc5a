/** Temporary tables, views, indexes and triggers last for one entry (entry isolation, Q6). */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { reasonText } from "../../../base/errors/error_reasons.ts";
import { contentOf, entry, keepChangesEntry } from "../../testing/fixtures.ts";
import { TestDatabase } from "../../testing/test_database.ts";

const MIGRATION = [
  "CREATE TEMP TABLE keep AS SELECT a FROM t",
  "DROP TABLE t",
  "CREATE TABLE t(a NOT NULL)",
  "INSERT INTO t SELECT a FROM keep",
];

function withTable(): TestDatabase {
  const database = new TestDatabase();
  database.write(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1), (2)"]);
  return database;
}

Deno.test("A migration through a temporary table keeps its rows, in a request, a script and a transaction", async () => {
  using database = withTable();
  deepStrictEqual(database.write([...MIGRATION, "DROP TABLE keep"]), [[], [], [], [], []]);
  deepStrictEqual(database.write(MIGRATION, { transaction: true }), [[], [], [], []]);
  deepStrictEqual(database.write([MIGRATION.join(";")]), [[]]);
  const steps = ["BEGIN", ...MIGRATION, "SELECT sum(a) FROM keep", "COMMIT"];
  deepStrictEqual(await database.transaction(steps), {
    outcomes: [[], [], [], [], [], [[3]], []],
    applied: "[]",
  });
  const check = ["SELECT a FROM t", "SELECT * FROM keep"];
  deepStrictEqual(database.write(check), [[[1], [2]], "no such table: keep"]);
});

Deno.test("Temporary views, indexes and triggers work within their request", () => {
  using database = withTable();
  const outcomes = database.write([
    "CREATE TEMP TABLE seen(a)",
    "CREATE UNIQUE INDEX once ON seen(a)",
    "CREATE TEMP TRIGGER note AFTER INSERT ON main.t BEGIN INSERT INTO seen VALUES(new.a); END",
    "CREATE TEMP VIEW doubled AS SELECT 2 * a FROM seen",
    "INSERT INTO t VALUES(7)",
    "INSERT INTO t VALUES(7)",
    "SELECT * FROM doubled",
    "PRAGMA temp.index_info(once)",
  ]);
  const results = ["UNIQUE constraint failed: seen.a", [[14]], [[0, 0, "a"]]];
  deepStrictEqual(outcomes, [[], [], [], [], [], ...results]);
  deepStrictEqual(database.write(["INSERT INTO t VALUES(7)"]), [[]]);
});

Deno.test("Creating a temporary object as the last statement of a request fails with the reason", () => {
  using database = withTable();
  for (
    const sql of [
      "CREATE TEMP TABLE x(a)",
      "CREATE TABLE IF NOT EXISTS temp.x AS SELECT 1",
      "CREATE TEMPORARY VIEW x AS SELECT 1; -- for later",
      "CREATE TRIGGER temp.x AFTER INSERT ON t BEGIN SELECT 1; END",
      "SELECT 1; CREATE TEMP TABLE x(a);\n",
      "CREATE TEMP TABLE x(a); CREATE INDEX i ON x(a)",
    ]
  ) {
    match(String(database.write([sql])), /^a temporary object lasts only for its request/, sql);
    ok(!database.isRead([sql]), sql);
  }
  deepStrictEqual(database.read(["CREATE TEMP TABLE x(a)"]), [reasonText("write_refused")]);
});

Deno.test("Temporary objects leave nothing for the next entry, wherever the batch ends (Q6, S7)", () => {
  const probe = [
    "INSERT INTO t(a) SELECT count(*) FROM t",
    "INSERT INTO t(a) SELECT seq FROM sqlite_sequence",
    "INSERT INTO t(a) SELECT count(*) FROM sqlite_stat1",
    "INSERT INTO t(a) SELECT count(*) FROM temp.sqlite_schema",
    "PRAGMA temp.user_version",
  ];
  const uses = [
    ["CREATE TEMP TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a)", ...probe],
    ["CREATE TEMP TABLE x(a UNIQUE)", "INSERT INTO x VALUES(1)", "ANALYZE temp"],
    ["CREATE TEMP TRIGGER x BEFORE INSERT ON t BEGIN SELECT RAISE(IGNORE); END", ...probe],
    ["CREATE TEMP VIEW t AS SELECT 1", "PRAGMA temp.user_version=3"],
    ["CREATE TEMP TABLE t(a NOT NULL)", "INSERT OR ROLLBACK INTO t VALUES(NULL)", ...probe],
    [
      "PRAGMA foreign_keys=ON",
      "CREATE TEMP TABLE p(a PRIMARY KEY); CREATE TEMP TABLE c(a REFERENCES p ON DELETE RESTRICT)",
      "INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)",
    ],
  ];
  const schema = ["CREATE TABLE n(a INTEGER PRIMARY KEY AUTOINCREMENT)", "INSERT INTO n VALUES(5)"];
  const log = [[...schema, "ANALYZE"], probe, ...uses.flatMap((use) => [use, probe])];
  using batched = withTable();
  using single = withTable();
  using plain = withTable();
  const first = batched.writer.nextIndex;
  const entries = log.map((statements, at) =>
    // Later versions do not commit a temporary `t`.
    entry(first + at, statements, { rows: true, applyVersion: 7 })
  );
  const { answers } = batched.writer.apply(entries);
  deepStrictEqual(entries.flatMap((one) => single.writer.apply([one]).answers), answers);
  strictEqual(contentOf(batched.path), contentOf(single.path));
  deepStrictEqual(answers.join().match(/(?<="error":")[^"]*/g), [
    "NOT NULL constraint failed: t.a",
  ]);
  for (const statements of log) if (!uses.includes(statements)) plain.write(statements);
  deepStrictEqual(batched.read(["SELECT a FROM t"]), plain.read(["SELECT a FROM t"]));
  match(String(answers.at(-1)), /"values":\[\[0\]\]\}\]$/);
});

Deno.test("An interactive transaction that is abandoned leaves no temporary object (Q6)", async () => {
  using database = withTable();
  await database.transaction(["BEGIN", "CREATE TEMP TABLE t(b)", "SELECT count(*) FROM t"]);
  deepStrictEqual(database.write(["SELECT count(*) FROM t"]), [[[2]]]);
});

Deno.test("Changes to a temporary table are not captured as CDC events", () => {
  using database = withTable();
  const { writer } = database;
  const count = (): unknown =>
    writer.writer.trusted(() => writer.writer.connection.query("SELECT 1 FROM sqlite_dust_change"))
      .length;
  writer.apply([keepChangesEntry(writer.nextIndex)]);
  database.write(["CREATE TEMP TABLE t(a)", "INSERT INTO t VALUES(3)"]);
  strictEqual(count(), 0);
  database.write(["INSERT INTO t VALUES(3)"]);
  strictEqual(count(), 1);
});

Deno.test("Temporary objects get no access that others lack, and ALTER COLUMN runs no temporary trigger", () => {
  using database = withTable();
  const outcomes = database.write([
    "CREATE TEMP VIEW state AS SELECT * FROM sqlite_dust_state",
    "CREATE VIRTUAL TABLE temp.words USING fts5(a)",
    "PRAGMA temp.journal_mode",
    "CREATE TEMP TRIGGER x AFTER UPDATE ON t BEGIN DELETE FROM t; END",
    "ALTER TABLE t ALTER COLUMN a TO a TEXT",
  ]);
  deepStrictEqual(outcomes, [
    ...Array(2).fill("not authorized"),
    "not authorized: Dust does not support this use of PRAGMA journal_mode",
    [],
    "cannot alter a column of a table that has a temporary trigger",
  ]);
});
