import { notStrictEqual, strictEqual } from "node:assert/strict";
import { MATHEMATICS } from "./deterministic_functions.ts";
import { mathDigest } from "./math_digest.ts";

Deno.test("mathDigest() changes with the last bit of any math function (Q16)", () => {
  const digest = mathDigest();
  strictEqual(mathDigest({ ...MATHEMATICS }), digest);
  for (const [name, compute] of Object.entries(MATHEMATICS)) {
    const changed = (x: number): number => compute(x) * (1 + Number.EPSILON);
    notStrictEqual(mathDigest({ ...MATHEMATICS, [name]: changed }), digest, name);
  }
});
