import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { QueryPace } from "./query_batching.ts";

function after(
  pace: QueryPace,
  batches: number,
  [busyMs, count]: readonly [number, number],
): number {
  for (let batch = 0; batch < batches; batch++) pace.took(busyMs, count);
  return pace.togetherMin;
}

Deno.test("QueryPace.togetherMin is 1 until queries are fast, and again when they become slow", () => {
  const pace = new QueryPace();
  strictEqual(pace.togetherMin, 1);
  const point = after(pace, 40, [0.1, 8]);
  const range = after(pace, 10, [4, 8]);
  deepStrictEqual([point, range, after(pace, 40, [0.1, 8])], [8, 1, 8]);
});

Deno.test("QueryPace.took() ignores an empty batch", () => {
  const pace = new QueryPace();
  after(pace, 40, [0.1, 8]);
  strictEqual(after(pace, 40, [100, 0]), 8);
});
