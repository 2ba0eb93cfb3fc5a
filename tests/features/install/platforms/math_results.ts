/** Prints a checksum of each SQL math function's results, for more inputs than the build fingerprint has. */
import { crc32 } from "node:zlib";
import { arctangent2 } from "../../../../src/state_machine/shared/determinism/arctangent.ts";
import { power } from "../../../../src/state_machine/shared/determinism/arithmetic.ts";
import { MATHEMATICS } from "../../../../src/state_machine/shared/determinism/deterministic_functions.ts";

const COUNT = Number(Deno.env.get("TEST_RUNS") ?? 1) * 500_000;
const SCALES = [1e-7, 0.03, 1, 1, 4, 700, 1e6, 1e22];
/** These use only basic arithmetic, and much of it. */
const SLOW = ["tanh", "power"];

let state = 1;
const next = () => (state = Math.imul(state, 1664525) + 1013904223 | 0) / 2 ** 31;

const functions = { ...MATHEMATICS, atan2: arctangent2, power };
for (const [name, compute] of Object.entries(functions)) {
  const results = new Float64Array(SLOW.includes(name) ? COUNT / 50 : COUNT);
  for (let at = 0; at < results.length; at++) {
    const x = (next() + next() * 1e-9) * (SCALES[at % SCALES.length] ?? 1);
    results[at] = compute(x, 2 * next()) || 0;
  }
  Deno.stdout.writeSync(
    new TextEncoder().encode(`${name} ${crc32(new Uint8Array(results.buffer))}\n`),
  );
}
