import { deepStrictEqual } from "node:assert/strict";
import { nodeId } from "../base/names/ids.ts";
import { assertConfig, productionConfig } from "./config.ts";

Deno.test("productionConfig() uses the election timeout as the check-quorum interval (E1)", () => {
  for (const ticks of [undefined, 100]) {
    const config = productionConfig(nodeId(1), ticks);
    assertConfig(config);
    const { electionTicks, electionTicksMax, checkQuorumTicks } = config;
    const expected = ticks === undefined ? [16, 31, 16] : [100, 199, 100];
    deepStrictEqual([electionTicks, electionTicksMax, checkQuorumTicks], expected);
  }
});
