/** Runs a script on three simulated nodes without faults, so that a timeout takes no real time. */
import { ok, strictEqual } from "node:assert/strict";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import type { SimCalls } from "./sim_calls.ts";
import type { SimProcess } from "./sim_process.ts";
import { calmOptions, type SwarmOptions } from "./swarm_options.ts";
import { onEmptyStack, withTraps } from "./traps.ts";
import { World } from "./world.ts";

const SETTLE_MS = 5_000;

export class Scenario {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  get roles(): readonly [leader: SimProcess, follower: SimProcess] {
    const leader = this.#world.leader();
    const follower = this.#world.running().find(({ process }) => process !== leader)?.process;
    ok(leader && follower, "no leader");
    return [leader, follower];
  }

  pass(durationMs: number): void {
    const { judge, timeline } = this.#world;
    const untilUs = timeline.nowUs + durationMs * 1000;
    while (judge.violation === undefined && timeline.step(untilUs));
    strictEqual(judge.violation, undefined);
  }

  /** @returns a function that tells the request's state: "waiting", "done", or its error. */
  send(
    process: SimProcess,
    request: (calls: SimCalls, node: ExposedNode) => Promise<unknown>,
  ): () => string {
    let state = "waiting";
    ok(process.enter((node) => {
      request(process.calls as SimCalls, node)
        .then(() => state = "done", (error) => state = `${error.code}: ${error.message}`);
    }));
    return () => state;
  }
}

export function runScenario(
  options: Partial<SwarmOptions>,
  script: (scenario: Scenario) => void,
): Promise<void> {
  return onEmptyStack(() =>
    withTraps(() => {
      using world = new World({ ...calmOptions(), ...options }, { hasText: false });
      world.isCalm = world.network.isPerfect = true;
      world.begin();
      const scenario = new Scenario(world);
      scenario.pass(SETTLE_MS);
      script(scenario);
    })
  );
}
