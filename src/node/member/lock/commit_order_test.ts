import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { COMMIT_WAIT_MS, CommitOrder } from "./commit_order.ts";
import { HeldRowids } from "./held_rowids.ts";

/** Transactions 1 to 3 hold rowids in that order. The options are about the first. */
function threeHolders({ isActive = true, hasConflicts = true, table = 1 } = {}) {
  const [clock, rowids, committed] = [new FakeClock(), new HeldRowids(), new Array<number>()];
  const [order, startMs] = [new CommitOrder(rowids, clock), clock.monotonicMs()];
  for (const id of [1, 2, 3]) {
    rowids.hold(id, [{ table: id === 1 ? table : 1, first: id, count: 1, isExact: true }]);
    order.add(id, {
      idleSinceMs: () => isActive || id > 1 ? Infinity : startMs,
      isLikelyToConflict: () => hasConflicts,
    });
  }
  const commit = async (id: number): Promise<void> => {
    await order.untilNext(id);
    order.remove(id);
    rowids.onProposed(id);
    committed.push(id);
  };
  const waitMsOf = async (id: number): Promise<number> => {
    const done = commit(id).then(() => true);
    let waitMs = 0;
    for (; waitMs < 999 && !await Promise.race([done, nextTurn(false)]); waitMs++) clock.advance(1);
    return waitMs;
  };
  return { commit, committed, waitMsOf };
}

Deno.test("Transactions that have had conflicts commit in the order of their rowids", async () => {
  const { commit, committed } = threeHolders();
  await Promise.all([3, 2, 1].map(commit));
  deepStrictEqual(committed, [1, 2, 3]);
});

Deno.test("A transaction delays others only briefly and once, and only if that may spare it a conflict", async () => {
  const { waitMsOf } = threeHolders();
  deepStrictEqual([await waitMsOf(2), await waitMsOf(3)], [COMMIT_WAIT_MS.max, 0]);
  strictEqual(await threeHolders({ isActive: false }).waitMsOf(2), COMMIT_WAIT_MS.idle);
  strictEqual(await threeHolders({ hasConflicts: false }).waitMsOf(2), 0);
  strictEqual(await threeHolders({ table: 2 }).waitMsOf(2), 0);
});
