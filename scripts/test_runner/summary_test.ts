import { deepStrictEqual } from "node:assert/strict";
import { summarize } from "./summary.ts";

const PASSED = { name: "a_test.ts", passed: 2, failed: 0, skipped: [], errors: "" };

function endOf({ isPassed, text }: ReturnType<typeof summarize>) {
  return [isPassed, ...text.split("\n\n").at(-1)?.trim().split("\n") ?? []];
}

Deno.test("summarize() fails a skip only if others are the expected ones", () => {
  const outcomes = [{ ...PASSED, skipped: ["x (skipped: no sqlx)", "y (skipped: no nginx)"] }];
  for (const expected of [undefined, /sqlx|nginx/]) {
    deepStrictEqual(endOf(summarize(outcomes, expected)), [true, "2 passed, 0 failed, 2 skipped"]);
  }
  deepStrictEqual(endOf(summarize(outcomes, /sqlx/)), [
    false,
    "a_test.ts: unexpected skip of y (skipped: no nginx)",
    "2 passed, 1 failed, 1 skipped",
  ]);
});

Deno.test("summarize() ends with one line for each failed file, and fails an empty run", () => {
  const failed = { ...PASSED, failed: 1, errors: "adds => ./a.ts:1:2\nerror: the cause" };
  deepStrictEqual(endOf(summarize([failed, PASSED])), [
    false,
    "a_test.ts: adds error: the cause",
    "4 passed, 1 failed, 0 skipped",
  ]);
  deepStrictEqual(endOf(summarize([])), [false, "No test ran", "0 passed, 1 failed, 0 skipped"]);
});
