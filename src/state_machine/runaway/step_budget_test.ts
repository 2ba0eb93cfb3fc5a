import { deepStrictEqual, ok, throws } from "node:assert/strict";
import type { Connection } from "../../sqlite/connection.ts";
import { openMemory, TemporaryFolder, testLibraryLocation } from "../../sqlite/testing/fixtures.ts";
import { StepBudget } from "./step_budget.ts";
import { entry, TestWriter } from "../testing/fixtures.ts";

function counting(count: number): string {
  return `WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT ${count})
    SELECT max(x) FROM n`;
}

function run(connection: Connection, count: number): unknown {
  return connection.query(counting(count))[0]?.[0];
}

Deno.test("StepBudget interrupts an entry that exceeds its steps, but no statement after the entry (A4)", () => {
  using connection = openMemory();
  const budget = new StepBudget(connection, { nowMs: () => 0 });
  const limits = { index: 7, softLimitSteps: 100_000, timeoutMs: 0 } as const;
  budget.open({ ...limits, mode: "apply" });
  deepStrictEqual(run(connection, 1_000), 1_000);
  ok(!budget.isExhausted);
  throws(() => run(connection, 1_000_000), /interrupted/);
  ok(budget.isExhausted);
  budget.leave();
  // Like a ROLLBACK or a schema reload: not part of the entry, and longer than its limit.
  deepStrictEqual(run(connection, 100_000), 100_000);
  ok(!budget.isExhausted);
});

Deno.test("StepBudget applies a dry run's timeout only once no replica can have run the entry without a decision (A4)", () => {
  using connection = openMemory();
  let nowMs = 0;
  const budget = new StepBudget(connection, { nowMs: () => nowMs });
  const limits = { index: 7, softLimitSteps: 1_000_000_000, timeoutMs: 5 } as const;
  budget.open({ ...limits, mode: "dry_run" });
  nowMs = 6;
  // About 2,000,000 steps.
  deepStrictEqual(run(connection, 150_000), 150_000);
  ok(!budget.isExhausted);
  throws(() => run(connection, 10_000_000), /interrupted/);
  budget.leave();
  nowMs = 0;
  budget.open({ ...limits, mode: "dry_run" });
  deepStrictEqual(run(connection, 1_000_000), 1_000_000);
  budget.leave();
});

/**
 * Each view uses the previous one twice in an unused column: slow to compile, but nothing to run.
 */
const VIEWS = Array.from(
  { length: 8 },
  (_, at) =>
    `CREATE VIEW v${
      at + 1
    } AS SELECT a, (SELECT b FROM v${at}) + (SELECT b FROM v${at}) AS b FROM t`,
);

/** Statements that stay compiled: those in Dust's cache and those of a full-text index. */
const KEPT: Readonly<Record<string, string>> = {
  "A statement": "INSERT INTO log SELECT count(*) FROM (SELECT b FROM v8 ORDER BY a LIMIT 5)",
  "A full-text index": "INSERT INTO log SELECT a FROM f",
  "What a full-text index takes its columns from":
    "INSERT INTO log SELECT docid FROM g WHERE g MATCH 'x'",
};

for (const [name, sql] of Object.entries(KEPT)) {
  Deno.test({
    name:
      `${name} counts the same steps whether or not it is recompiled, or replicas would diverge (A4)`,
    ignore: testLibraryLocation().origin === "system",
    fn: () => {
      using folder = new TemporaryFolder();
      const path = folder.file("db.sqlite");
      const blocked = (writer: TestWriter): unknown =>
        writer.apply([entry(writer.nextIndex, [sql], { timeoutMs: 1 })]).blocked?.index;
      let expected: unknown;
      {
        using old = new TestWriter(path);
        old.run(["CREATE TABLE t(a); INSERT INTO t VALUES (1); CREATE TABLE log(a)"]);
        old.run(["CREATE VIEW v0 AS SELECT a, a AS b FROM t", ...VIEWS]);
        old.run(["CREATE VIRTUAL TABLE f USING fts5(a, content='v8', content_rowid='a')"]);
        old.run(["INSERT INTO f(rowid, a) VALUES (1, 'x')"]);
        old.run(["CREATE VIRTUAL TABLE g USING fts4(content='v8')"]);
        old.run([sql]);
        expected = old.nextIndex;
        deepStrictEqual(blocked(old), expected);
      }
      using restarted = TestWriter.reopen(path);
      deepStrictEqual(blocked(restarted), expected);
    },
  });
}
