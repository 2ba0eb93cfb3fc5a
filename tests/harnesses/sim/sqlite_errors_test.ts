/** A planted bug of SQLite raises an unexpected error in one write, on some of the nodes (A4b). */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { ABSENT_WAIT_MS } from "../../../src/node/upkeep/runaway/crash_loop_breaker.ts";
import { encodeModelCommand } from "./model_state.ts";
import { runScenario, type Scenario } from "./scenario.ts";
import type { SimProcess } from "./sim_process.ts";

const FAILING_ID = 2;
const ABORTED = `internal: aborted ${FAILING_ID}`;

function send(scenario: Scenario, process: SimProcess, id: number): () => string {
  const payload = encodeModelCommand({ key: id, id, weight: "light", fails: false }, 0);
  return scenario.send(process, (_, node) => node.writes.write(payload, 0));
}

function plant(processes: readonly SimProcess[]): void {
  for (const { machine } of processes) machine.crashFiles.failingIds.add(FAILING_ID);
}

/** Checks that all nodes take writes and are equal. @returns whether they have the failing write. */
function settle(scenario: Scenario, voters = 3): boolean {
  scenario.pass(30_000);
  const later = send(scenario, scenario.roles[0], 9);
  scenario.pass(1_000);
  strictEqual(later(), "done");
  const states = scenario.roles.map(({ database }) => database?.state);
  deepStrictEqual(states.map((each) => each?.digest), Array(voters).fill(states[0]?.digest));
  for (const { machine } of scenario.roles) strictEqual(machine.crashFiles.poison.size, 0);
  return states[0]?.values.has(FAILING_ID) === true;
}

for (const voters of [1, 3, 5]) {
  Deno.test(`a write that fails on all of ${voters} nodes is aborted within a second, between two others`, () =>
    runScenario({ voters }, (scenario) => {
      const processes = scenario.roles;
      plant(processes);
      const states = [1, FAILING_ID, 3].map((id) => send(scenario, processes[0], id));
      scenario.pass(1_000);
      deepStrictEqual(states.map((state) => state()), ["done", ABORTED, "done"]);
      strictEqual(settle(scenario, voters), false);
      ok(processes.every(({ isAlive }) => isAlive));
    }));
}

for (const failing of [[0], [1], [0, 1], [1, 2]]) {
  Deno.test(`a write that a voter has applied is kept, and the nodes ${failing} get its result`, () =>
    runScenario({}, (scenario) => {
      const processes = scenario.roles;
      plant(processes.filter((_, at) => failing.includes(at)));
      const state = send(scenario, processes[0], FAILING_ID);
      ok(settle(scenario));
      match(state(), failing.includes(0) ? /^outcome_unknown: / : /^done$/);
      ok(processes.every(({ isAlive }) => isAlive));
    }));
}

Deno.test("a write that fails on a majority is aborted without a wait for the follower that is down", () =>
  runScenario({}, (scenario) => {
    const [leader, follower, down] = scenario.roles;
    scenario.switchOff(down);
    plant([leader, follower]);
    const state = send(scenario, leader, FAILING_ID);
    // One call to it times out.
    scenario.pass(ABSENT_WAIT_MS * 0.7);
    strictEqual(state(), ABORTED);
    scenario.pass(2_000);
    scenario.switchOn(down);
    strictEqual(settle(scenario), false);
  }));

Deno.test("a write that fails on a majority is kept if the leader that is down has acknowledged it", () =>
  runScenario({}, (scenario) => {
    const [leader, ...followers] = scenario.roles;
    plant(followers);
    const state = send(scenario, leader, FAILING_ID);
    while (state() === "waiting") scenario.pass(1);
    strictEqual(state(), "done");
    scenario.switchOff(leader);
    scenario.pass(60_000);
    scenario.switchOn(leader);
    ok(settle(scenario));
  }));

Deno.test("a node may be killed at any moment after a write has failed on any nodes", async () => {
  for (let seed = 1; seed <= 210; seed++) {
    const failing = 1 + seed % 7;
    // If only the killed follower can apply it, the consistency check (V1) must repair that node.
    if (seed % 3 > 0 && failing === 7 - (1 << seed % 3)) continue;
    await runScenario({ seed, ramShare: 0.5 }, (scenario) => {
      const processes = scenario.roles;
      plant(processes.filter((_, at) => (failing >> at & 1) === 1));
      const state = send(scenario, processes[0], FAILING_ID);
      const chance = scenario.world.stream("kill");
      const killed = processes[seed % 3] as SimProcess;
      scenario.pass(chance.within(0, 400));
      scenario.switchOff(killed);
      scenario.pass(chance.within(0, 3_000));
      scenario.switchOn(killed);
      const isKept = settle(scenario);
      if (state() === "done" || state() === ABORTED) {
        strictEqual(isKept, state() === "done", `${seed}`);
      }
      if (failing === 7) ok(!isKept, `${seed}`);
    });
  }
});
