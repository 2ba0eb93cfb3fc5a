import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { Connection } from "../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { scanTable } from "../integrity/database_check.ts";
import { VACUUM_BYTES, VACUUM_FACTOR } from "../determinism/replicated_limits.ts";
import { digestState } from "../integrity/state_digest.ts";
import { copyState } from "../storage/state_file.ts";
import { applyAll, createTestState, dryRunEntry, entry, TestWriter } from "../testing/fixtures.ts";
import { Writer } from "./writer.ts";

Deno.test("VACUUM of a large database needs a decision, and runs on no replica if the disk is too small (A3, A4)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  let freeBytes = Infinity;
  let memoryBytes = Infinity;
  using writer = new Writer({
    ...{ library: testLibrary(), path, synchronous: "off" },
    ...{ nowMs: () => performance.now(), sleepMs: () => {} },
    freeBytes: () => freeBytes,
  });
  const run = (sql: string): unknown => {
    const item = entry(writer.record.appliedIndex + 1, [sql]);
    const { answers, blocked } = applyAll(writer, [item]);
    if (blocked === undefined) return answers[0];
    const outcome = dryRunEntry(writer, item, memoryBytes);
    const decision = outcome === "finished" ? "run" : "abort";
    writer.setDecision({ index: item.index, decision, reason: outcome });
    return [outcome, applyAll(writer, [item]).answers[0]];
  };
  const counters = '[{"last_insert_id":2,"rows_affected":1}]';
  run("CREATE TABLE t(a)");
  run(`INSERT INTO t VALUES(zeroblob(${VACUUM_BYTES / 2}))`);
  run("INSERT INTO t VALUES(0)");
  strictEqual(run("VACUUM"), counters);
  run(`UPDATE t SET a=zeroblob(${VACUUM_BYTES * VACUUM_FACTOR - 1}) WHERE rowid=2`);
  deepStrictEqual(run("VACUUM"), ["finished", counters]);
  // A quarter of the smallest member's memory.
  memoryBytes = VACUUM_BYTES / 2;
  deepStrictEqual(run("VACUUM"), ["oversized", '[{"error":"oversized"}]']);
  memoryBytes = Infinity;
  freeBytes = VACUUM_BYTES;
  deepStrictEqual(run("VACUUM"), ["full", '[{"error":"full"}]']);
  strictEqual(run("INSERT INTO t VALUES(1)"), '[{"last_insert_id":3,"rows_affected":1}]');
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
