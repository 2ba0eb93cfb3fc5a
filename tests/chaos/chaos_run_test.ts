/** Two minutes of `deno task chaos`. */
import { ok } from "node:assert/strict";
import { testSeed } from "../../src/base/testing/seed.ts";
import { runChaos } from "./main.ts";

for (const isPlain of [false, true]) {
  Deno.test(`three ${isPlain ? "plain" : "production"} nodes under two minutes of faults show no anomaly`, async () => {
    const problems = await runChaos({ minutes: 2, seed: testSeed(), nodes: 3, isPlain });
    ok(problems.length === 0, problems.join("\n"));
  });
}
