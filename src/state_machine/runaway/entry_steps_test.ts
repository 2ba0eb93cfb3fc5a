/**
 * Work that is slow in Dust's code but takes few or no VM steps also counts toward the limit for
 * long writes (A4).
 */
import { ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { PARAMETER_STEPS, TIMEOUT_STEPS_MIN } from "../determinism/replicated_limits.ts";
import { entry, TestWriter } from "../testing/fixtures.ts";

Deno.test("Long error messages count toward the limit, since a megabyte takes six milliseconds (A4)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("state"));
  const message = "x".repeat(80_000);
  writer.run([
    "CREATE TABLE t(a)",
    `CREATE TRIGGER r BEFORE INSERT ON t BEGIN SELECT RAISE(ABORT, '${message}'); END`,
  ]);
  const statements = Array(TIMEOUT_STEPS_MIN / 10_000).fill("INSERT INTO t VALUES(1)");
  const long = entry(writer.nextIndex, statements, { timeoutMs: 1 });
  ok(writer.apply([long]).blocked !== undefined);
});

Deno.test("Unused parameters count toward the limit, since each one's name is looked up (A4)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("state"));
  const named = Array.from({ length: 1000 }, (_, at) => ({ name: `a${at}`, value: 1 }));
  const sql = "SELECT ?1000;".repeat(TIMEOUT_STEPS_MIN / 1000 / PARAMETER_STEPS + 1);
  const long = entry(writer.nextIndex, [{ sql, named }], { timeoutMs: 1 });
  ok(writer.apply([long]).blocked !== undefined);
});

Deno.test("ROLLBACK TO undoes only the changes since the previous one, so repeating it is cheap", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("state"));
  writer.run([
    "CREATE TABLE t(a, b)",
    `WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 2000)
      INSERT INTO t SELECT 1, zeroblob(3900) FROM n`,
  ]);
  const startedMs = performance.now();
  const again = Array(5000).fill("ROLLBACK TO s");
  writer.run([
    "SAVEPOINT s",
    "UPDATE t SET a = 2",
    ...again,
    "UPDATE t SET a = a + 2",
    "RELEASE s",
  ]);
  ok(performance.now() - startedMs < 5_000);
  strictEqual(writer.rows("SELECT a, count(*) FROM t GROUP BY a"), "[[3,2000]]");
});
