import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { QueryBatchSizer } from "./query_batching.ts";

function after(
  batchSizer: QueryBatchSizer,
  batches: number,
  [busyMs, count]: readonly [number, number],
): number {
  for (let batch = 0; batch < batches; batch++) batchSizer.recordBatch(busyMs, count);
  return batchSizer.batchSizeMin;
}

Deno.test("QueryBatchSizer.batchSizeMin is 1 until queries are fast, and again when they become slow", () => {
  const batchSizer = new QueryBatchSizer();
  strictEqual(batchSizer.batchSizeMin, 1);
  const point = after(batchSizer, 40, [0.1, 8]);
  const range = after(batchSizer, 10, [4, 8]);
  deepStrictEqual([point, range, after(batchSizer, 40, [0.1, 8])], [8, 1, 8]);
});

Deno.test("QueryBatchSizer.took() ignores an empty batch", () => {
  const batchSizer = new QueryBatchSizer();
  after(batchSizer, 40, [0.1, 8]);
  strictEqual(after(batchSizer, 40, [100, 0]), 8);
});
