/** SIGTERM at each stage of a load (S6) stops the node cleanly, within its time limit (D7). */
import { doesNotMatch, ok, strictEqual } from "node:assert/strict";
import type { LoadStage } from "../../../src/node/requests/load/load_progress.ts";
import { type Member, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import {
  assertOldOrNew,
  interrupt,
  load,
  MODES,
  mustLoad,
  newScript,
  roles,
  settledVersion,
  untilStage,
} from "./scene.ts";

/** A node that exceeds its time limit exits with status 1. */
async function stopAndRestart(cluster: TestCluster, member: Member): Promise<void> {
  const { code } = await member.node.stop("SIGTERM");
  strictEqual(code, 0, member.node.log());
  doesNotMatch(member.node.log(), /Shutdown timed out|long write unfinished/);
  await cluster.restart(member);
}

const STOPS: Readonly<
  Record<keyof typeof MODES, readonly (readonly ["leader" | "follower", LoadStage])[]>
> = {
  "in memory": [["follower", "receiving"], ["leader", "replicating"], ["follower", "switching"]],
  "on disk": [["follower", "checking"], ["follower", "copying"], ["leader", "switching"]],
};

for (const mode of ["in memory", "on disk"] as const) {
  Deno.test(`SIGTERM during the load of a file stops a node cleanly, ${mode} (S6, D7)`, async (test) => {
    await using cluster = await TestCluster.start(3, { flags: [...MODES[mode], ...STEADY_LEADER] });
    await mustLoad(await cluster.leader());
    for (const [role, stage] of STOPS[mode]) {
      const isPassed = await test.step(`the ${role} is stopped while ${stage}`, async () => {
        const members = await roles(cluster);
        const member = members[role];
        const client = stage === "copying" || stage === "switching" ? members.other : member;
        const stop = (): Promise<void> => stopAndRestart(cluster, member);
        await assertOldOrNew(cluster, await interrupt({ client, member, stage }, stop));
      });
      if (!isPassed) return;
    }
  });
}

Deno.test("SIGTERM stops a node that runs endless SQL of a load, and nothing is loaded (S6, D7)", async () => {
  await using cluster = await TestCluster.start(1, { flags: MODES["on disk"] });
  const member = await cluster.leader();
  const before = await mustLoad(member);
  const answered = load(member, newScript(-1).content);
  await untilStage(member, "running");
  await stopAndRestart(cluster, member);
  ok(!(await answered).isAcknowledged);
  strictEqual(await settledVersion([member]), before);
});
