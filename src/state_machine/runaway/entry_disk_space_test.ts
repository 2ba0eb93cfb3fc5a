import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { removeAuthorizer } from "../../sqlite/hooks/authorizer.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { ENTRY_WRITE_BYTES } from "../determinism/replicated_limits.ts";
import { createTestState, dryRunEntry, entry, TestWriter } from "../testing/fixtures.ts";
import { Writer } from "../writer/writer.ts";

const ROW_BYTES = 1_000_000;
const PAGE_BYTES = 4096;

Deno.test("An entry too large for any disk is aborted instead of waiting for space (A3, A4)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  writer.run(["CREATE TABLE t(a)"]);
  const { connection } = writer.writer;
  removeAuthorizer(connection);
  connection.exec(`PRAGMA max_page_count=${4 * ENTRY_WRITE_BYTES / PAGE_BYTES}`);
  const insert = (rows: number): string =>
    `INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ${rows})
      SELECT zeroblob(${ROW_BYTES}) FROM c`;
  const rows = Math.floor(1.25 * ENTRY_WRITE_BYTES / ROW_BYTES);
  for (const [count, outcome] of [[rows, "finished"], [1000 * rows, "full"]] as const) {
    const item = entry(writer.nextIndex, [insert(count)]);
    const { blocked, isDiskFull } = writer.apply([item]);
    deepStrictEqual([blocked?.index, isDiskFull], [item.index, false]);
    strictEqual(writer.try(item), outcome);
    const decision = outcome === "finished" ? "run" : "abort";
    writer.writer.setDecision({ index: item.index, decision, reason: outcome });
    strictEqual(writer.apply([item]).answers.length, 1);
  }
  strictEqual(connection.query("SELECT count(*) FROM t")[0]?.[0], rows);
});

Deno.test("A dry run stops before it uses all free space, on disk or in memory (A3)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  let freeBytes = 200 * ROW_BYTES;
  using writer = new Writer({
    ...{ library: testLibrary(), path, synchronous: "off", nowMs: () => 0, sleepMs: () => {} },
    freeBytes: () => freeBytes,
  });
  const item = entry(writer.record.appliedIndex + 1, [
    "CREATE TABLE t(a)",
    `INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 180)
      SELECT zeroblob(${ROW_BYTES}) FROM c`,
  ]);
  const attempt = (): string => dryRunEntry(writer, item);
  strictEqual(attempt(), "full");
  freeBytes = 300 * ROW_BYTES;
  strictEqual(attempt(), "finished");
});
