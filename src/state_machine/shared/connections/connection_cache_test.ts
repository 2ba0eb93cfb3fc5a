import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { type ConnectionBudget, DESCRIPTORS_EACH } from "./connection_budget.ts";
import { ConnectionCache, IDLE_TICKS_MAX } from "./connection_cache.ts";

function cacheWith(limits: Partial<ConnectionBudget>) {
  const inUse = new Int32Array(new SharedArrayBuffer(4));
  const closed: number[] = [];
  const cache = new ConnectionCache<{ bytes: number; isBusy: boolean }>({
    budget: {
      bytesMax: 1e9,
      countMax: 99,
      ownCount: 2,
      inUseMax: 999,
      descriptorsInUse: inUse,
      ...limits,
    },
    sizeOf: ({ bytes }) => bytes,
    isBusy: ({ isBusy }) => isBusy,
    close: (_, id) => closed.push(id),
  });
  const use = (id: number) => cache.use(id) ?? cache.add(id, () => ({ bytes: 10, isBusy: false }));
  return { cache, closed, inUse, use };
}

Deno.test("ConnectionCache closes the least recently used one that is not busy, at each kind of limit", () => {
  for (const limits of [{ countMax: 4 }, { bytesMax: 40 }, { inUseMax: 2 * DESCRIPTORS_EACH }]) {
    const { closed, use } = cacheWith(limits);
    use(1).isBusy = true;
    [2, 3, 4, 2].forEach(use);
    strictEqual(closed.length, 0);
    [5, 6].forEach(use);
    deepStrictEqual(closed, [3, 4]);
  }
});

Deno.test("ConnectionCache gives way to a connection that grows, and to clients", () => {
  const { cache, closed, inUse, use } = cacheWith({ bytesMax: 60 });
  [1, 2, 3, 4, 5, 6].forEach(use);
  for (let count = 0; count < 99; count++) use(6).bytes = 20;
  while (cache.closeSurplus());
  deepStrictEqual([closed, inUse[0]], [[1], 3 * DESCRIPTORS_EACH]);
  Atomics.add(inUse, 0, 999);
  while (cache.closeSurplus());
  deepStrictEqual([closed, inUse[0]], [[1, 2, 3, 4], 999]);
});

Deno.test("ConnectionCache closes those that have been unused for long", () => {
  const { cache, closed, use } = cacheWith({});
  use(1).isBusy = true;
  use(2);
  for (let tick = 0; tick < IDLE_TICKS_MAX; tick++) {
    use(3);
    strictEqual(cache.closeSurplus(), false);
    cache.tick();
  }
  while (cache.closeSurplus());
  deepStrictEqual(closed, [2]);
});
