import { deepStrictEqual } from "node:assert/strict";
import { estimateNodeCount } from "./files.ts";
import { mayRunTogether } from "./queue.ts";

Deno.test("mayRunTogether() exceeds one job per core only on an idle machine, and limits the nodes", () => {
  const mixes = [[3, 3], [1, 1, 1], [3, 3, 3], [3, 3, 1, 1], [3, 3, 3, 1], [1, 1, 1, 1, 1]];
  const allowed = (machine: { hasIdleCore: boolean }) =>
    mixes.filter((mix) => mayRunTogether(mix, { cores: 2, ...machine }));
  deepStrictEqual(allowed({ hasIdleCore: false }), mixes.slice(0, 1));
  deepStrictEqual(allowed({ hasIdleCore: true }), mixes.slice(0, 4));
});

Deno.test("estimateNodeCount() finds a cluster in a test or in a helper beside it", () => {
  const files = ["cluster/cluster", "orms/astro", "api/clients"];
  deepStrictEqual(files.map((name) => estimateNodeCount(`tests/${name}_test.ts`)), [3, 3, 1]);
});
