import { deepStrictEqual, doesNotMatch, match, strictEqual } from "node:assert/strict";
import { Connection } from "../../../sqlite/connection.ts";
import { testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { TestWriter } from "../../testing/fixtures.ts";

function withTable(setup: readonly string[], work: (test: TestWriter, path: string) => void): void {
  const folder = Deno.makeTempDirSync();
  try {
    using test = new TestWriter(`${folder}/db`);
    doesNotMatch(test.run(setup), /error/);
    work(test, `${folder}/db`);
    strictEqual(test.rows("PRAGMA integrity_check"), '[["ok"]]');
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

const SCHEMA = "SELECT sql FROM sqlite_schema WHERE name='u'";

Deno.test("ALTER COLUMN replaces one definition, and other connections see it", () => {
  const create = `CREATE TABLE u(id INTEGER PRIMARY KEY, -- a, b
    "name" text /* ) */, age CHECK("u"."age" IN (1, 2)))`;
  withTable([create, "INSERT INTO u VALUES(1, 'ann', 1)"], (test, path) => {
    using reader = Connection.open(testLibrary(), { path, mode: "readonly" });
    const column = "SELECT \"notnull\", dflt_value FROM pragma_table_info('u') WHERE cid=1";
    deepStrictEqual(reader.query(column), [[0, null]]);
    const alter = `ALTER TABLE u ALTER COLUMN "name" TO "name" text NOT NULL DEFAULT 'x;'`;
    doesNotMatch(test.run([`${alter}; INSERT INTO u(id) VALUES(2)`]), /error/);
    strictEqual(test.rows("SELECT name FROM u"), '[["ann"],["x;"]]');
    deepStrictEqual(reader.query(column), [[1, "'x;'"]]);
    match(test.run(["INSERT INTO u VALUES(3, NULL, 1)"]), /NOT NULL constraint failed/);
    match(test.run(["INSERT INTO u VALUES(3, 'a', 3)"]), /CHECK constraint failed/);
  });
});

Deno.test("ALTER COLUMN converts values and indexes, and fires no trigger", () => {
  withTable([
    "CREATE TABLE u(a TEXT, b); CREATE INDEX i ON u(a); CREATE TABLE log(x)",
    "INSERT INTO u VALUES('10', 1), ('9', 2), ('B', 3), ('a', 4)",
    "CREATE TRIGGER t AFTER UPDATE ON u BEGIN INSERT INTO log VALUES(1); END",
  ], (test) => {
    doesNotMatch(test.run(["ALTER TABLE main.u ALTER a TO n INTEGER COLLATE NOCASE"]), /error/);
    strictEqual(test.rows("SELECT n FROM u INDEXED BY i ORDER BY n"), '[[9],[10],["a"],["B"]]');
    strictEqual(test.rows("SELECT count(*) FROM log"), "[[0]]");
    test.run(["UPDATE u SET b=0 WHERE n=9"]);
    strictEqual(test.rows("SELECT count(*) FROM log"), "[[1]]");
  });
});

Deno.test("a new default does not change rows from before the column was added", () => {
  const setup = ["CREATE TABLE u(a); INSERT INTO u VALUES(1); ALTER TABLE u ADD b DEFAULT 5"];
  withTable(setup, (test) => {
    doesNotMatch(test.run(["ALTER TABLE u ALTER COLUMN b TO b DEFAULT 6"]), /error/);
    test.run(["INSERT INTO u(a) VALUES(2)"]);
    strictEqual(test.rows("SELECT b FROM u"), "[[5],[6]]");
  });
});

Deno.test("ALTER COLUMN changes nothing if rows break the definition or it is invalid", () => {
  withTable([
    "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE VIEW v AS SELECT 1",
    "CREATE TABLE u(id INTEGER PRIMARY KEY, a TEXT UNIQUE, b, g AS (b))",
    "INSERT INTO u VALUES(1, '1', NULL), (2, '01', 7)",
  ], (test) => {
    const before = [test.rows(SCHEMA), test.rows("SELECT * FROM u")];
    const refusals = {
      "u ALTER COLUMN b TO b NOT NULL": /existing rows break .* NULL value in u.b/,
      "u ALTER COLUMN b TO c CHECK(id > 1)": /existing rows break .* CHECK/,
      "u ALTER COLUMN b TO b REFERENCES p(id)": /FOREIGN KEY constraint failed/,
      "u ALTER COLUMN a TO a INTEGER UNIQUE": /UNIQUE constraint failed/,
      "u ALTER COLUMN a TO a TEXT": /cannot add or remove PRIMARY KEY or UNIQUE/,
      "u ALTER COLUMN id TO id TEXT PRIMARY KEY": /type or collation of a PRIMARY KEY/,
      "u ALTER COLUMN g TO g": /generated column/,
      "u ALTER COLUMN b TO b NOT NOT": /syntax error/,
      "u ALTER COLUMN b TO b CHECK(b > 1": /incomplete input|syntax error/,
      "u ALTER COLUMN b TO b, c": /syntax error/,
      "u ALTER COLUMN b TO a": /duplicate column name/,
      "u ALTER COLUMN b TO b REFERENCES sqlite_dust_state": /not authorized/,
      "u ALTER COLUMN x TO x": /no such column/,
      "v ALTER COLUMN x TO x": /may not be altered/,
      "w ALTER COLUMN x TO x": /no such table: w/,
    };
    for (const [rest, message] of Object.entries(refusals)) {
      match(test.run([`ALTER TABLE ${rest}`]), message, rest);
      deepStrictEqual([test.rows(SCHEMA), test.rows("SELECT * FROM u")], before, rest);
    }
  });
});

Deno.test("ALTER COLUMN is rolled back with its transaction, and is unknown to apply version 1", () => {
  withTable(["CREATE TABLE u(a)"], (test) => {
    const alter = "ALTER TABLE u ALTER COLUMN a TO a NOT NULL";
    doesNotMatch(test.run(["BEGIN", alter, "ROLLBACK", "INSERT INTO u VALUES(NULL)"]), /error/);
    match(test.run([alter], { applyVersion: 1 }), /near \\"TO\\": syntax error/);
  });
});
