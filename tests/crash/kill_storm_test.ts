/**
 * A short kill storm (kill_storm.ts) in each mode, for the regular tests. `KILL_STORM_SEED=n` sets
 * the seed, which reproduces the schedule of kills but not their exact timing.
 */
import { ok, strictEqual } from "node:assert/strict";
import type { NodeMode } from "./crash_node.ts";
import { runKillStorm } from "./kill_storm.ts";

const ROUNDS = 6;

async function checkStorm(mode: NodeMode): Promise<void> {
  const seed = Number(Deno.env.get("KILL_STORM_SEED") ?? Date.now() % 1_000_000);
  const counters = await runKillStorm({ rounds: ROUNDS, mode, seed });
  const text = JSON.stringify({ seed, ...counters });
  // With fewer rows the storm tested nothing.
  ok(counters.acknowledgedRows >= ROUNDS, text);
  strictEqual(counters.restarts, ROUNDS + 2, text);
}

Deno.test("A repeatedly killed node has every acknowledged row exactly once, RAM mode", async () => {
  await checkStorm("ram");
});

Deno.test("A repeatedly killed node has every acknowledged row exactly once, disk mode", async () => {
  await checkStorm("disk");
});
