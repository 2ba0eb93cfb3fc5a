import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { Connection } from "../../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { scanTable } from "../../jobs/files/database_check.ts";
import { VACUUM_BYTES } from "../../shared/determinism/replicated_limits.ts";
import { digestState } from "../../jobs/integrity/state_digest.ts";
import { copyState } from "../../jobs/files/state_file.ts";
import { createTestState, entry, TestWriter } from "../../testing/fixtures.ts";
import { megabytes, SupervisedWriter } from "../../testing/long_writes.ts";

Deno.test("VACUUM of a large database needs a decision, and runs on no replica if the disk is too small (A3, A4)", () => {
  let freeBytes = Infinity;
  using test = new SupervisedWriter({
    freeBytes: () => freeBytes,
    entryMemoryBytes: VACUUM_BYTES / 2,
  });
  const { supervisor, writer } = test;
  supervisor.memoryLimitBytes = 1024 ** 3;
  const vacuum = (): unknown => {
    const item = entry(test.nextIndex, ["VACUUM"]);
    const { answers, blocked } = test.apply([item]);
    if (blocked === undefined) return answers[0];
    const { index, shortage } = blocked;
    writer.setDecision({ index, decision: shortage ? "abort" : "run", reason: shortage ?? "" });
    return ["blocked", test.apply([item]).answers[0]];
  };
  test.run([megabytes(8)]);
  strictEqual(vacuum(), "[{}]");
  test.run([megabytes(12)]);
  freeBytes = 0;
  deepStrictEqual(vacuum(), ["blocked", "[{}]"], "too small to be aborted");
  freeBytes = Infinity;
  test.run([megabytes(15)]);
  deepStrictEqual(vacuum(), ["blocked", "[{}]"]);
  supervisor.memoryLimitBytes = VACUUM_BYTES;
  deepStrictEqual(vacuum(), ["blocked", '[{"error":"memory"}]']);
  supervisor.memoryLimitBytes = 1024 ** 3;
  freeBytes = VACUUM_BYTES;
  deepStrictEqual(vacuum(), ["blocked", '[{"error":"disk"}]']);
  strictEqual(test.run(["INSERT INTO t VALUES(1)"]), '[{"last_insert_id":36,"rows_affected":1}]');
});

Deno.test("A decided VACUUM is reported as a long write, can be interrupted, and then runs again (A4)", () => {
  using test = new SupervisedWriter();
  test.run([
    `INSERT INTO t WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 20000)
      SELECT x FROM n`,
    "DELETE FROM t WHERE a = 1",
  ]);
  const before = test.state;
  const index = test.nextIndex;
  const item = entry(index, ["VACUUM"]);
  test.writer.setDecision({ index, decision: "run", reason: "" });
  // The first report comes before the writer knows that the entry is a VACUUM.
  test.supervisor.respond = () => test.supervisor.reports.length > 1 ? "stop" : "none";
  deepStrictEqual(test.apply([item]), { answers: [], blocked: undefined, isDiskFull: false });
  deepStrictEqual(test.supervisor.take(), ["running", "running"]);
  strictEqual(test.state, before);
  test.supervisor.respond = () => "none";
  strictEqual(test.apply([item]).answers.length, 1);
  strictEqual(test.rows("SELECT min(rowid), count(*) FROM t"), "[[1,19999]]");
});

Deno.test("Tables named like pragma tables do not break VACUUM, copies or digests", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  using writer = TestWriter.reopen(path);
  writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  for (const name of ["page_count", "page_size", "table_xinfo", "table_list", "integrity_check"]) {
    writer.run([`CREATE TABLE pragma_${name}(a)`]);
  }
  writer.run(["VACUUM"]);
  using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  strictEqual(scanTable(connection, "t"), undefined);
  const digest = digestState(connection, { sliceBytes: 1_000_000 });
  let step = digest.next();
  while (!step.done) step = digest.next();
  match(step.value, /^[0-9a-f]{32}$/);
  copyState(testLibrary(), { from: path, to: folder.file("copy"), isDurable: false });
});

Deno.test("VACUUM before text that SQLite rejects is an error of the statement, not of the node (A3)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("state"));
  for (const applyVersion of [1, 2]) {
    match(writer.run(["VACUUM;\x01"], { applyVersion }), /"error":"unrecognized token/);
    match(writer.run(["VACUUM; /*"], { applyVersion }), /"error":"near .*syntax error/);
    strictEqual(writer.run(["VACUUM; /* done"], { applyVersion }), "[{}]");
  }
});
