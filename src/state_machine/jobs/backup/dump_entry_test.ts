/**
 * Tests the side effects of dumps applied as log entries, which must be the same on a running node
 * and on a restarted one.
 */
import { match, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { TestWriter } from "../../testing/fixtures.ts";

Deno.test("Statistics written by a dump take effect immediately, as they do after a restart (A6)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  const plan = (writer: TestWriter): string =>
    writer.rows("EXPLAIN QUERY PLAN SELECT * FROM t WHERE a=1 AND b=1");
  const writer = new TestWriter(path);
  writer.run(["CREATE TABLE t(a, b)", "CREATE INDEX ta ON t(a)", "CREATE INDEX tb ON t(b)"]);
  writer.run(["INSERT INTO t VALUES(1, 1)", "ANALYZE", "DELETE FROM sqlite_stat1"]);
  writer.run(["INSERT INTO sqlite_stat1 VALUES('t', 'ta', '9999 5000'), ('t', 'tb', '9999 1')"]);
  match(plan(writer), /USING INDEX tb/);
  writer.run([
    "WITH x AS (SELECT 1) UPDATE main.'sqlite_stat1' SET stat=iif(idx='ta', '9999 1', '9999 5000')",
  ]);
  const running = plan(writer);
  match(running, /USING INDEX ta/);
  writer[Symbol.dispose]();
  using restarted = TestWriter.reopen(path);
  strictEqual(plan(restarted), running);
});

Deno.test("A dump leaves the foreign key setting unchanged, even if it fails", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"), { foreignKeys: true });
  const tables =
    "CREATE TABLE c(p REFERENCES p(id)); INSERT INTO c VALUES(1); CREATE TABLE p(id INTEGER PRIMARY KEY);";
  const head = "PRAGMA foreign_keys=OFF; BEGIN;";
  match(writer.run([`${head} ${tables} nonsense; COMMIT`]), /syntax error.*rolled back/);
  match(writer.run([`${head} ${tables} COMMIT`]), /^\[\{"last_insert_id":1,"rows_affected":1\}\]$/);
  match(writer.run(["INSERT INTO c VALUES(2)"]), /FOREIGN KEY constraint failed/);
  writer.run(["PRAGMA foreign_keys=OFF", "INSERT INTO c VALUES(2)"]);
  strictEqual(writer.rows("SELECT count(*) FROM c"), "[[2]]");
});
