import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { Backup } from "./backup.ts";
import { Connection } from "./connection.ts";
import { SqliteError } from "./errors.ts";
import { openMemory, TemporaryFolder, testLibrary } from "./testing/fixtures.ts";

/** A hundred rows of about a page each. */
function fill(db: Connection): void {
  db.exec(`CREATE TABLE t(a);
    WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 100)
    INSERT INTO t SELECT zeroblob(4000) FROM c`);
}

Deno.test("Backup copies in steps", () => {
  using source = openMemory();
  using target = openMemory();
  fill(source);
  using backup = new Backup({ source, target });
  strictEqual(backup.step(10), "more");
  strictEqual(backup.step(-1), "done");
  backup.finish();
  backup.finish();
  deepStrictEqual(target.query("SELECT count(*), sum(length(a)) FROM t"), [[100, 400_000]]);
});

Deno.test("Backup inside a read transaction is a point-in-time copy (Q15)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db");
  using writer = Connection.open(testLibrary(), { path, mode: "create" });
  writer.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF");
  fill(writer);
  using source = Connection.open(testLibrary(), { path, mode: "readonly" });
  source.exec("BEGIN; SELECT * FROM t LIMIT 1");
  using target = Connection.open(testLibrary(), { path: folder.file("copy"), mode: "create" });
  using backup = new Backup({ source, target });
  let steps = 0;
  for (; backup.step(10) === "more"; steps++) writer.exec("INSERT INTO t VALUES (zeroblob(4000))");
  backup.finish();
  ok(steps >= 10 && steps < 20, "writes in between do not start it over");
  deepStrictEqual(target.query("SELECT count(*) FROM t"), [[100]]);
});

Deno.test("Backup leaves the target unchanged if it is not completed", () => {
  using folder = new TemporaryFolder();
  using source = openMemory();
  fill(source);
  using target = Connection.open(testLibrary(), { path: folder.file("db"), mode: "create" });
  target.exec("CREATE TABLE mine(a)");
  const backup = new Backup({ source, target });
  strictEqual(backup.step(10), "more");
  backup.finish();
  deepStrictEqual(target.query("SELECT name FROM sqlite_schema"), [["mine"]]);
});

Deno.test("Backup reports a full disk with SQLite's message", () => {
  using source = openMemory();
  fill(source);
  using target = openMemory();
  target.exec("PRAGMA max_page_count = 20");
  using backup = new Backup({ source, target });
  throws(() => backup.step(-1), { extendedCode: 13, message: "database or disk is full" });
});

Deno.test("Backup rejects a target that is in a transaction or is the source", () => {
  using source = openMemory();
  using target = openMemory();
  target.exec("CREATE TABLE t(a); BEGIN; INSERT INTO t VALUES (1)");
  throws(() => new Backup({ source, target }), SqliteError);
  throws(() => new Backup({ source, target: source }), SqliteError);
});
