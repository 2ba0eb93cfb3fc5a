/** The arctangents are those that V8 computes on x86-64, which earlier releases have stored. */
import { strictEqual } from "node:assert/strict";
import { testUnless } from "../../../base/testing/skip.ts";
import { arctangent, arctangent2 } from "./arctangent.ts";

const EDGES = [
  0,
  5e-324,
  1e-300,
  1.43e-8,
  2 ** -26,
  1 / 128,
  3 / 128,
  1,
  128,
  2 ** 53,
  1e308,
  Infinity,
  NaN,
];
/** Their angles are so close to the middle of two doubles that the order of the sums decides. */
const CLOSE = [0.008225454717993599, 0.010626570035013093, 0.023818338213965666];
const SCALES = [1e-7, 0.03, 0.03, 1, 3, 200, 1e17];

const reason = Deno.build.arch === "x86_64" ? undefined : "V8 is the reference only on x86-64";

Deno.test(testUnless(reason, "arctangent() and arctangent2() equal V8's in every bit"), () => {
  const check = (y: number, x: number) => {
    strictEqual(arctangent(y / x), Math.atan(y / x));
    strictEqual(arctangent2(y, x), Math.atan2(y, x));
  };
  const values = [...EDGES, ...CLOSE].flatMap((each) => [each, -each]);
  for (const y of values) for (const x of values) check(y, x);
  let state = 1;
  const next = () => (state = Math.imul(state, 1664525) + 1013904223 | 0) / 2 ** 31;
  for (let round = 0; round < 100_000; round++) {
    const size = round % 4 === 0 ? 2 ** (next() * 1060) : 1;
    for (const scale of SCALES) check(next() * scale * size, next() * size);
  }
});
