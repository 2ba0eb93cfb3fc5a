/** Long writes (A4) that run out of disk space (error classes, A3). */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { setAuthorizer } from "../../../sqlite/hooks/authorizer.ts";
import { entry } from "../../testing/fixtures.ts";
import { megabytes, SupervisedWriter } from "../../testing/long_writes.ts";

const MEGABYTE = 1_000_000;
const PAGE_BYTES = 4096;

function limitFile({ writer: { connection } }: SupervisedWriter, sizeBytes: number): void {
  setAuthorizer(connection, () => "allow");
  connection.exec(`PRAGMA max_page_count=${Math.floor(sizeBytes / PAGE_BYTES)}`);
}

Deno.test("A write too large for the disk is blocked and can be aborted, instead of waiting for space (A3, A4)", () => {
  using test = new SupervisedWriter();
  limitFile(test, 70 * MEGABYTE);
  const index = test.nextIndex;
  const item = entry(index, [megabytes(1000)]);
  const blocked = { state: "blocked", index, shortage: "disk" };
  deepStrictEqual(test.apply([item]), { answers: [], blocked, isDiskFull: false });
  test.writer.setDecision({ index, decision: "abort", reason: "full" });
  deepStrictEqual(test.apply([item]).answers, ['[{"error":"full"}]']);
  strictEqual(test.rows("SELECT count(*) FROM t"), "[[0]]");
});

Deno.test("A write that another replica may have committed waits for space (A3, A4)", () => {
  const waits = { answers: [], blocked: undefined, isDiskFull: true };
  using test = new SupervisedWriter();
  const index = test.nextIndex;
  const item = entry(index, [megabytes(80)]);
  limitFile(test, 45 * MEGABYTE);
  deepStrictEqual(test.apply([item]), waits, "long, but not abortable");
  deepStrictEqual(test.supervisor.take(), ["running"]);
  limitFile(test, 70 * MEGABYTE);
  test.writer.setDecision({ index, decision: "run", reason: "" });
  deepStrictEqual(test.apply([item]), waits, "decided");
  limitFile(test, 100 * MEGABYTE);
  deepStrictEqual(test.apply([item]).answers, ['[{"last_insert_id":80,"rows_affected":80}]']);
});

/** A writer on a disk that has `sizeBytes` for its WAL. */
function writerWith(sizeBytes: number): SupervisedWriter {
  const test: SupervisedWriter = new SupervisedWriter({
    freeBytes: () => sizeBytes - Deno.statSync(`${test.path}-wal`).size,
  });
  return test;
}

Deno.test("A long write that rewrites the same pages needs space for them only once (A3)", () => {
  using test = writerWith(70 * MEGABYTE);
  test.run([`WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT 3000)
    INSERT INTO t SELECT zeroblob(3000) FROM n`]);
  // Each statement writes 12 MB, which is more than the cache holds.
  const updates = Array.from({ length: 12 }, () => "UPDATE t SET a = randomblob(3000)");
  const { answers, blocked } = test.apply([entry(test.nextIndex, updates)]);
  deepStrictEqual([answers.length, blocked], [1, undefined]);
});

Deno.test("A long write stops before it uses all free space, unless it is decided (A3)", () => {
  const shortage = (freeBytes: number, { isDecided = false } = {}): unknown => {
    using test = writerWith(freeBytes);
    if (isDecided) test.supervisor.respond = () => "run";
    const { answers, blocked } = test.apply([entry(test.nextIndex, [megabytes(80)])]);
    strictEqual(answers.length, blocked === undefined ? 1 : 0);
    return blocked?.shortage;
  };
  // It needs 76 MB besides its cache, and the reserve is 34.
  strictEqual(shortage(0), "disk");
  strictEqual(shortage(100 * MEGABYTE), "disk");
  strictEqual(shortage(120 * MEGABYTE), undefined);
  strictEqual(shortage(0, { isDecided: true }), undefined);
});
