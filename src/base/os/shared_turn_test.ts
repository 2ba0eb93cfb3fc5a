import { strictEqual } from "node:assert/strict";
import { SharedTurn } from "./shared_turn.ts";

function threeThreads(count: number) {
  const counter = Int32Array.of(count);
  const join = () => new SharedTurn(() => counter, 100);
  return [join(), join(), join()] as const;
}

for (const count of [0, 2 ** 31 - 2]) {
  Deno.test(`A thread keeps its turn while it renews it, from ${count}`, () => {
    const [first, second] = threeThreads(count);
    for (let nowMs = 0; nowMs < 500; nowMs += 90) {
      strictEqual(first.tryTake(nowMs), true);
      strictEqual(second.tryTake(nowMs), false);
    }
    first.end();
    strictEqual(second.tryTake(500), true);
    strictEqual(first.tryTake(500), false);
  });
}

Deno.test("One thread takes over a turn that stands still, and its former holder cannot end it", () => {
  const [first, second, third] = threeThreads(0);
  first.tryTake(0);
  for (const waiting of [second, third]) strictEqual(waiting.tryTake(0), false);
  strictEqual(second.tryTake(100), true);
  first.end();
  for (const waiting of [first, third]) strictEqual(waiting.tryTake(100), false);
});
