/** A node is killed at each stage of a load (S6), and restarted. */
import type { LoadStage } from "../../../src/node/requests/load/load_progress.ts";
import { STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import {
  assertEqualReplicas,
  assertOldOrNew,
  clearMemory,
  interrupt,
  MODES,
  mustLoad,
  roles,
} from "./scene.ts";

type Role = "leader" | "follower" | "other";

/** Who is killed, at which stage of its own, and who has the client. */
const KILLS: readonly (readonly [Role, LoadStage, Role])[] = [
  ["follower", "receiving", "follower"],
  ["follower", "checking", "follower"],
  ["follower", "copying", "leader"],
  ["follower", "replicating", "follower"],
  ["follower", "switching", "other"],
  ["leader", "receiving", "leader"],
  ["leader", "checking", "leader"],
  ["leader", "copying", "follower"],
  ["leader", "replicating", "leader"],
  ["leader", "switching", "follower"],
  ["leader", "running", "follower"],
];

for (const [mode, flags] of Object.entries(MODES)) {
  Deno.test(`a kill at any stage of a load leaves the old or the new database on all replicas, ${mode} (S6)`, async (test) => {
    await using cluster = await TestCluster.start(3, { flags: [...flags, ...STEADY_LEADER] });
    await mustLoad(await cluster.leader());
    for (const [round, [victim, stage, client]] of KILLS.entries()) {
      const isPassed = await test.step(`the ${victim} is killed while ${stage}`, async () => {
        const members = await roles(cluster);
        const member = members[victim];
        const result = await interrupt({ client: members[client], member, stage }, async () => {
          await member.node.stop("SIGKILL");
          if (round % 2 === 0) clearMemory(member);
          await cluster.restart(member);
        });
        await assertOldOrNew(cluster, result);
      });
      if (!isPassed) return;
    }
    await assertEqualReplicas(cluster);
  });
}
