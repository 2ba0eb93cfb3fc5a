/** Writes that need much heap or stack (long writes, A4). */
import { deepStrictEqual, doesNotMatch, strictEqual } from "node:assert/strict";
import { setLimits } from "../../../sqlite/settings.ts";
import { entry, nestedQuery } from "../../testing/fixtures.ts";
import { counting, SupervisedWriter } from "../../testing/long_writes.ts";

const MIB = 1024 * 1024;
const SMALL = { entryMemoryBytes: 32 * MIB };
const LONG = ["running", "finished"];

/** Needs about `count` megabytes of temporary storage, but few steps. */
function buffering(count: number): string {
  return `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ${count}),
    d AS MATERIALIZED (SELECT x, zeroblob(1000000) AS b FROM c)
    INSERT INTO t SELECT count(*) FROM d WHERE x > 0 OR b = x`;
}

/** Applies a write, and aborts it on a shortage. @returns the shortage, or else the reports. */
function outcomeOf(test: SupervisedWriter, statements: readonly string[]): string | string[] {
  const index = test.nextIndex;
  const item = entry(index, statements);
  const { answers, blocked } = test.apply([item]);
  const reports = test.supervisor.take();
  if (blocked?.shortage === undefined) {
    doesNotMatch(String(answers[0]), /error/);
    strictEqual(answers.length, 1);
    return reports;
  }
  test.writer.setDecision({ index, decision: "abort", reason: "too much" });
  deepStrictEqual(test.apply([item]).answers, ['[{"error":"too much"}]']);
  return blocked.shortage;
}

Deno.test("An entry that uses too much memory needs a decision, and is aborted only if no replica can have run it (A4)", () => {
  using test = new SupervisedWriter(SMALL);
  deepStrictEqual([5, 40, 100].map((count) => outcomeOf(test, [buffering(count)])), [
    [],
    LONG,
    "memory",
  ]);
  test.supervisor.memoryLimitBytes = 256 * MIB;
  deepStrictEqual(outcomeOf(test, [buffering(100)]), LONG, "all members have more");
  strictEqual(test.rows("SELECT a FROM t"), "[[5],[40],[100]]");
});

Deno.test("A write is long past 128 MiB of memory, in both apply versions (A4)", () => {
  using test = new SupervisedWriter();
  for (const applyVersion of [1, 2]) {
    test.run([buffering(110)], { applyVersion });
    deepStrictEqual(test.supervisor.take(), []);
    test.run([buffering(140)], { applyVersion });
    deepStrictEqual(test.supervisor.take(), LONG);
  }
});

Deno.test("An entry that reaches the memory limit after others in its batch lets them commit first (A4)", () => {
  using test = new SupervisedWriter(SMALL);
  const entries = [1, 40, 2].map((count, at) => entry(test.nextIndex + at, [buffering(count)]));
  strictEqual(test.apply(entries).answers.length, 3);
  deepStrictEqual(test.supervisor.reports.map(({ index }) => index), [4, 4]);
  strictEqual(test.rows("SELECT a FROM t"), "[[1],[40],[2]]");
});

Deno.test("A write that is already long gets the higher memory limit without starting again (A4)", () => {
  using test = new SupervisedWriter(SMALL);
  const statements = ["SELECT note('begin')", counting(1_100_000), buffering(40)];
  deepStrictEqual(outcomeOf(test, statements), LONG);
  deepStrictEqual(test.notes, ["begin"]);
});

Deno.test("A write that the cluster runs has no memory limit on a replica that is short of memory (A4)", () => {
  using test = new SupervisedWriter(SMALL);
  const index = test.nextIndex;
  const item = entry(index, [buffering(100)]);
  deepStrictEqual(test.apply([item]).blocked, { state: "blocked", index, shortage: "memory" });
  test.writer.setDecision({ index, decision: "run", reason: "" });
  deepStrictEqual(test.apply([item]).answers, ['[{"last_insert_id":1,"rows_affected":1}]']);
});

Deno.test("An entry that nests too deeply for the stack needs a decision instead of crashing every node (A4)", () => {
  using test = new SupervisedWriter();
  const count = 1500;
  const names = Array.from({ length: count }, (_, at) => `t${at}`);
  test.run(names.map((name) => `CREATE TABLE ${name}(a)`));
  test.run(
    names.slice(1).map((name, at) =>
      `CREATE TRIGGER r${at} AFTER INSERT ON t${at} BEGIN INSERT INTO ${name} VALUES(new.a); END`
    ),
  );
  test.supervisor.take();
  const outcomes = [
    `INSERT INTO t ${nestedQuery(450)}`,
    `INSERT INTO t ${nestedQuery(990)}`,
    `INSERT INTO t${count - 380} VALUES(1)`,
    "INSERT INTO t0 VALUES(1)",
  ].map((sql) => outcomeOf(test, [sql]));
  deepStrictEqual(outcomes, [LONG, "memory", LONG, "memory"]);
});

Deno.test("A statement whose program exceeds SQLite's limit is aborted without crashing the leader (A4)", () => {
  using test = new SupervisedWriter();
  // SQLite's own limit is at 6 GB.
  setLimits(test.writer.connection, { vdbeOperationCount: 1000 });
  const values = Array.from({ length: 1000 }, () => "(abs(1))").join();
  strictEqual(outcomeOf(test, [`INSERT INTO t VALUES${values}`]), "memory");
  strictEqual(test.run(["INSERT INTO t VALUES(1)"]), '[{"last_insert_id":1,"rows_affected":1}]');
});

Deno.test("A value too large for SQLite even to try to allocate is aborted without crashing a node (A4)", () => {
  using test = new SupervisedWriter();
  const columns = Array.from({ length: 1900 }, (_, at) => `c${at}`).join();
  test.run([`CREATE VIRTUAL TABLE f USING fts4(${columns})`, "INSERT INTO f(c0) VALUES('a')"]);
  const sql = `DELETE FROM f WHERE f MATCH '${"a ".repeat(1000)}' AND matchinfo(f, '${
    "x".repeat(100)
  }')`;
  strictEqual(outcomeOf(test, [sql]), "memory");
});
