import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import * as fc from "fast-check";
import { InFlightMap } from "./in_flight_map.ts";
import { assertProperty } from "../testing/property.ts";

Deno.test("InFlightMap matches a Map under any sequence of inserts and deletes", async () => {
  // Keys that collide, also across the end of the table, and keys too large for a small integer.
  const number = fc.oneof(
    fc.nat(200),
    fc.nat(40).map((at) => at * 64 + 62),
    fc.nat(40).map((at) => Number.MAX_SAFE_INTEGER - at),
  );
  const step = fc.tuple(fc.boolean(), number);
  await assertProperty(fc.property(fc.array(step, { maxLength: 400 }), (steps) => {
    const map = new InFlightMap<string>();
    const model = new Map<number, string>();
    steps.forEach(([isAdded, at], index) => {
      if (isAdded) {
        map.set(at, `${index}`);
        model.set(at, `${index}`);
      } else strictEqual(map.delete(at), model.delete(at));
      strictEqual(map.size, model.size);
    });
    for (const [, at] of steps) {
      deepStrictEqual([map.has(at), map.get(at)], [model.has(at), model.get(at)]);
    }
    deepStrictEqual(map.items(), [...model.values()]);
    const [oldest] = model;
    deepStrictEqual(map.oldest && [map.oldest.number, map.oldest.item], oldest);
    deepStrictEqual(map.newest && [map.newest.number, map.newest.item], [...model].at(-1));
  }));
});

Deno.test("InFlightMap.set() rejects keys that it could not look up", () => {
  const map = new InFlightMap<string>();
  for (const number of [-1, 0.5, NaN, 2 ** 53]) {
    throws(() => map.set(number, ""), /invalid key/);
  }
});
