/** When a write is long, and when the leader may abort it (A4), for each apply version (F3). */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { StatementStatus } from "../../../sqlite/statement.ts";
import { openMemory } from "../../../sqlite/testing/fixtures.ts";
import { entry, type EntrySettings } from "../../testing/fixtures.ts";
import {
  counting,
  ENDLESS_WRITE,
  megabytes,
  stopIfAbortable,
  SupervisedWriter,
} from "../../testing/long_writes.ts";

const SHORT: readonly string[] = [];
const LONG = ["running", "finished"];
const ABORTABLE = ["running", "abortable", "finished"];

/** Applies a write to a new database. @returns what the writer reports of it. */
function reportsOf(statements: readonly string[], settings: EntrySettings): string[] {
  using test = new SupervisedWriter();
  const result = test.run(statements, settings);
  ok(result.includes("rows_affected") && !result.includes("error"), result);
  return test.supervisor.take();
}

function spending(elapsedMs: number, cpuMs: number): string {
  return `INSERT INTO t VALUES(spend(${elapsedMs}, ${cpuMs}))`;
}

Deno.test("counting() takes the steps that the tests of the thresholds assume", () => {
  using connection = openMemory();
  connection.exec("CREATE TABLE t(a)");
  using statement = connection.prepare(counting(1_000_000));
  statement.run();
  const steps = statement.status(StatementStatus.VM_STEP, { reset: false });
  ok(Math.abs(steps - 1_000_000) < 70_000, `${steps} steps`);
});

for (const applyVersion of [1, 2]) {
  const settings = { applyVersion };

  Deno.test(`Apply version ${applyVersion}: a write is long past 1,000,000 steps, in one statement or in many (A4)`, () => {
    deepStrictEqual(reportsOf([counting(900_000)], settings), SHORT);
    deepStrictEqual(reportsOf([counting(1_100_000)], settings), LONG);
    deepStrictEqual(reportsOf(Array(180).fill(counting(5000)), settings), SHORT);
    deepStrictEqual(reportsOf(Array(220).fill(counting(5000)), settings), LONG);
  });

  Deno.test(`Apply version ${applyVersion}: a write is long past 100 ms (A4)`, () => {
    deepStrictEqual(reportsOf([spending(100, 0)], settings), SHORT);
    deepStrictEqual(reportsOf([spending(101, 0)], settings), LONG);
    deepStrictEqual(reportsOf([spending(60, 0), spending(60, 0)], settings), LONG);
  });

  Deno.test(`Apply version ${applyVersion}: a write is long past 32 MiB written, and abortable past 48 MiB (A4)`, () => {
    // Up to 4 MiB are still in the page cache.
    deepStrictEqual(reportsOf([megabytes(32)], settings), SHORT);
    deepStrictEqual(reportsOf([megabytes(39)], settings), LONG);
    deepStrictEqual(reportsOf([megabytes(49)], settings), LONG);
    deepStrictEqual(reportsOf([megabytes(56)], settings), ABORTABLE);
  });

  const abortMs = applyVersion === 1 ? 60_000 : 3_000;
  Deno.test(`Apply version ${applyVersion}: a write is abortable past ${abortMs} ms of CPU time, but never by elapsed time (A4)`, () => {
    const slow = spending(101, 0);
    deepStrictEqual(reportsOf([slow, spending(1e9, abortMs)], settings), LONG);
    deepStrictEqual(reportsOf([slow, spending(0, abortMs + 1)], settings), ABORTABLE);
  });
}

Deno.test("Apply version 2: a write is abortable past 4,000,000 steps, whatever its timeout (A4)", () => {
  for (const timeoutMs of [0, 1, 60_000]) {
    const settings = { applyVersion: 2, timeoutMs };
    deepStrictEqual(reportsOf([counting(3_700_000)], settings), LONG);
    deepStrictEqual(reportsOf([counting(4_300_000)], settings), ABORTABLE);
  }
});

Deno.test("Apply version 1: a write is abortable only past four times the steps that Dust 0.1.0 commits without a decision (A4)", () => {
  const reports = (steps: number, timeoutMs: number): string[] =>
    reportsOf([counting(steps)], { applyVersion: 1, timeoutMs });
  deepStrictEqual([reports(3_700_000, 1), reports(4_300_000, 1)], [LONG, ABORTABLE]);
  deepStrictEqual([reports(7_400_000, 200), reports(8_600_000, 200)], [LONG, ABORTABLE]);
  deepStrictEqual(reports(8_600_000, 0), LONG);
});

Deno.test("Apply version 1: a write with a timeout is long past 2 ms, because Dust 0.1.0 may abort it (A4)", () => {
  deepStrictEqual(reportsOf([spending(2, 0)], { applyVersion: 1, timeoutMs: 5 }), SHORT);
  deepStrictEqual(reportsOf([spending(3, 0)], { applyVersion: 1, timeoutMs: 5 }), LONG);
  deepStrictEqual(reportsOf([spending(3, 0)], { applyVersion: 2, timeoutMs: 5 }), SHORT);
});

Deno.test("Each entry of a batch starts with no steps and no time (A4)", () => {
  using test = new SupervisedWriter();
  const entries = [0, 1, 2].map((at) =>
    entry(test.nextIndex + at, [counting(600_000), spending(60, 0)])
  );
  strictEqual(test.apply(entries).answers.length, 3);
  deepStrictEqual(test.supervisor.take(), SHORT);
});

Deno.test("A report names the write, its timeout and how long it has run (A4)", () => {
  using test = new SupervisedWriter();
  test.run([spending(50, 0)]);
  const index = test.nextIndex;
  test.supervisor.respond = stopIfAbortable;
  test.run([spending(120, 0), spending(30, 0), ENDLESS_WRITE], { timeoutMs: 7 });
  deepStrictEqual(test.supervisor.reports, [
    { index, timeoutMs: 7, elapsedMs: 120, state: "running", isAbortable: false },
    { index, timeoutMs: 7, elapsedMs: 150, state: "running", isAbortable: true },
  ]);
});
