import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { nodeId } from "../../../base/names/ids.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import { QuarantineCensus } from "./quarantine_census.ts";

/**
 * `"oor."`: of four other voters, two are quarantined, one is healthy and one does not respond.
 * This node is the last voter.
 */
async function taken(said: string): Promise<QuarantineCensus> {
  const self = nodeId(said.length + 1);
  const census = new QuarantineCensus({
    self,
    configuration: () => votersOnly([...said, "self"].map((_, at) => nodeId(at + 1))),
    ask: (member) => {
      const answer = said[member - 1];
      if (answer === ".") return Promise.reject(new OperatingError("not_ready", "gone"));
      return Promise.resolve(answer === "o");
    },
  });
  await census.poll();
  return census;
}

Deno.test("QuarantineCensus detects when no healthy replica is left, and when the operator must choose (V2)", async () => {
  const cases: readonly (readonly [string, readonly [boolean, boolean, boolean]])[] = [
    // A single node, or no responses: nothing is known about other voters.
    ["", [false, false, false]],
    ["..", [false, false, false]],
    ["rr", [false, false, true]],
    ["r.", [false, false, true]],
    ["or", [false, false, false]],
    ["o.", [true, true, false]],
    ["oo", [true, true, false]],
    // The three that do not respond are a majority.
    ["o...", [true, false, false]],
    ["oo..", [true, true, false]],
  ];
  for (const [said, expected] of cases) {
    const { hasNoReseedSource, hasNoHealthyReplica, hasFreeReseedSource } = await taken(said);
    deepStrictEqual([hasNoReseedSource, hasNoHealthyReplica, hasFreeReseedSource], expected, said);
  }
});
