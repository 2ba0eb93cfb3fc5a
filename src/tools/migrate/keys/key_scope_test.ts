/** The reference is SQLite's check of every table, before and after each script. */
import { deepStrictEqual, ok } from "node:assert/strict";
import { messageOf } from "../../../base/errors/errors.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { openMemory } from "../../../sqlite/testing/fixtures.ts";
import { KeyScope, type TableFilter } from "./key_scope.ts";

const SCHEMA = `CREATE TABLE P(id INTEGER PRIMARY KEY, code);
CREATE UNIQUE INDEX by_code ON p(code);
CREATE INDEX plain ON p(code, id);
CREATE TABLE C(id INTEGER PRIMARY KEY REFERENCES [p] ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE grandchild(a REFERENCES "C");
CREATE TABLE coded(a REFERENCES p(code));
CREATE TABLE "if"(id INTEGER PRIMARY KEY, code UNIQUE ON CONFLICT REPLACE);
CREATE TABLE "o'dd ""Ü"(a REFERENCES "if");
CREATE TRIGGER onward AFTER DELETE ON c BEGIN DELETE FROM "if"; END;
CREATE VIEW v AS SELECT 1;
CREATE TRIGGER instead INSTEAD OF INSERT ON v BEGIN INSERT INTO p VALUES(9, 1); END;
CREATE VIRTUAL TABLE text USING fts5(a);
CREATE TABLE tagged(a REFERENCES text_content);
CREATE TABLE early(a REFERENCES later(x));
CREATE TABLE z(x);
CREATE TABLE other(id INTEGER PRIMARY KEY REFERENCES other);
INSERT INTO p VALUES(1, 1); INSERT INTO "if" VALUES(1, 1);` +
  ["c", "grandchild", "coded", `[o'dd "Ü]`, "text", "tagged", "z"]
    .map((table) => `INSERT INTO ${table} VALUES(1);`).join("");

const HARMFUL = [
  "insert into C values(5)",
  "INSERT INTO main . c VALUES(5)",
  `INSERT INTO "o'dd ""Ü" VALUES(5)`,
  "INSERT INTO if VALUES(2, 1)",
  "INSERT INTO p VALUES(1, 1) ON CONFLICT DO update SET id = 2",
  "REPLACE INTO p VALUES(2, 1)",
  "INSERT OR REPLACE INTO v VALUES(1)",
  "WITH w AS (SELECT 1) DELETE FROM main.'P'",
  "UPDATE OR IGNORE p SET id = 2",
  "DELETE FROM text",
  "DROP TABLE text",
  "DROP TABLE IF EXISTS p",
  "DROP INDEX by_code",
  "CREATE TABLE IF NOT EXISTS later(y)",
  "CREATE VIEW later AS SELECT 1",
  "CREATE VIRTUAL TABLE later USING fts5(x)",
  "CREATE TABLE n(a REFERENCES z(x))",
  "ALTER TABLE z RENAME TO later",
  "ALTER TABLE z ADD y REFERENCES p(missing)",
  "ALTER TABLE p RENAME TO q\nDELETE FROM q",
  "ALTER TABLE c RENAME TO d\nINSERT INTO d VALUES(5)",
  "ALTER TABLE text RENAME TO t\nDELETE FROM t",
  "PRAGMA legacy_alter_table=ON\nALTER TABLE p RENAME TO q",
  "CREATE TEMP TRIGGER t AFTER INSERT ON main.z BEGIN REPLACE INTO v VALUES(1); END\nINSERT INTO z VALUES(1)",
];

function scopeOf(db: Connection, script: string): Promise<TableFilter> {
  return new KeyScope(script.split("\n").map((sql) => ({ sql })))
    .read({ run: (sql) => Promise.resolve(db.query(sql).map((row) => row.map(String))) });
}

/** By table, its violations or the error of its check. */
function violationsOf(db: Connection): Map<string, string> {
  const tables = db.query("SELECT name, quote(name) FROM sqlite_schema WHERE type = 'table'");
  return new Map(tables.map(([name, quoted]) => {
    try {
      return [String(name), db.query(`PRAGMA foreign_key_check(${quoted})`).join()];
    } catch (error) {
      return [String(name), messageOf(error)];
    }
  }));
}

Deno.test("KeyScope has every table in which a script adds a violation", async () => {
  for (const script of HARMFUL) {
    let harmedCount = 0;
    for (const keys of ["ON", "OFF"]) {
      using db = openMemory();
      db.exec(`${SCHEMA} PRAGMA foreign_keys=${keys}; BEGIN; PRAGMA defer_foreign_keys=ON`);
      ok(violationsOf(db).values().every((found) => found === ""));
      const isChecked = await scopeOf(db, script);
      db.exec(script.replaceAll("\n", ";"));
      const harmed = [...violationsOf(db)].filter(([, found]) => found !== "");
      deepStrictEqual(harmed.filter(([table]) => !isChecked(table)), [], script);
      ok(!isChecked("other"), script);
      harmedCount += harmed.length;
    }
    ok(harmedCount > 0, script);
  }
});

Deno.test("KeyScope leaves out a child that a script cannot harm, unless it is in doubt", async () => {
  using db = openMemory();
  db.exec(SCHEMA);
  const script = `CREATE TABLE n(a REFERENCES c ON DELETE CASCADE)
INSERT INTO n SELECT id FROM c
INSERT OR IGNORE INTO p VALUES(2, 'update')
ALTER TABLE c ADD note
CREATE INDEX i ON c(note)
DROP INDEX plain
DROP TABLE grandchild
SELECT 'placeholder'`;
  ok(!(await scopeOf(db, script))("c"));
  ok((await scopeOf(db, "SELECT eval('DELETE FROM p')"))("c"));
});
