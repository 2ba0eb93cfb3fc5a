/** Estimates of the time that a replay takes. */
import { deepStrictEqual, ok, strictEqual } from "node:assert";
import { ApplyCosts } from "./apply_costs.ts";

Deno.test("ApplyCosts is exact for recent entries, and never underestimates old ones", () => {
  const costs = new ApplyCosts(() => 1e9);
  for (let index = 1; index <= 10_000; index++) costs.record(index, 200);
  deepStrictEqual([10_000, 9_900, 0].map((index) => costs.replayMs(index)), [0, 20_000, 2_000_000]);
  ok(costs.replayMs(5_000) >= 1_000_000);
  strictEqual(costs.copyMs, 12_000);
});
