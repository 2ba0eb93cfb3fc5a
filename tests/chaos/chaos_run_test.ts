/** Two minutes of `deno task chaos`. */
import { ok } from "node:assert/strict";
import { testSeed } from "../../src/base/testing/seed.ts";
import { runChaos } from "./main.ts";

Deno.test("three nodes under two minutes of faults show no anomaly", async () => {
  ok(await runChaos({ minutes: 2, seed: testSeed(), nodes: 3 }), "see the output of the test");
});
