import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { votersOnly } from "../../raft/membership/configuration.ts";
import { QuarantineCensus } from "./quarantine_census.ts";

/** `"oor."`: of four others, two are out, one is right, one does not answer. This node is the last voter. */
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
  await census.take();
  return census;
}

Deno.test("QuarantineCensus knows when nobody is left to renew a state, and when an operator has to choose (V2)", async () => {
  const cases: readonly (readonly [string, readonly [boolean, boolean, boolean]])[] = [
    // Alone, or nobody answers: nothing is known of others.
    ["", [false, false, false]],
    ["..", [false, false, false]],
    ["rr", [false, false, true]],
    ["r.", [false, false, true]],
    ["or", [false, false, false]],
    ["o.", [true, true, false]],
    ["oo", [true, true, false]],
    // The three that are silent are a majority.
    ["o...", [true, false, false]],
    ["oo..", [true, true, false]],
  ];
  for (const [said, expected] of cases) {
    const { isNobodyLeft, isStranded, isNobodyOut } = await taken(said);
    deepStrictEqual([isNobodyLeft, isStranded, isNobodyOut], expected, said);
  }
});
