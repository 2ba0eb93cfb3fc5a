import { deepStrictEqual } from "node:assert/strict";
import {
  RESULTS_TOTAL_LENGTH_MAX,
  ResultsBudget,
  SHORT_RESULTS_LENGTH_MAX,
} from "./results_budget.ts";

Deno.test("ResultsBudget.take() admits one result of any length, some long ones, and all short ones", () => {
  const taken = (...lengths: readonly number[]): boolean[] => {
    const room = new ResultsBudget(Infinity);
    return lengths.map((length) => room.take(length));
  };
  const half = RESULTS_TOTAL_LENGTH_MAX / 2;
  const short = SHORT_RESULTS_LENGTH_MAX;
  deepStrictEqual(taken(6 * half, short, short + 1), [true, true, false]);
  deepStrictEqual(taken(half, half, short + 1, short), [true, true, false, true]);
});

Deno.test("On a small node, concurrent results together may have as much as one", () => {
  const room = new ResultsBudget(1_000_000);
  deepStrictEqual([600_000, 600_000, 400_000].map((length) => room.take(length)), [
    true,
    false,
    true,
  ]);
});
