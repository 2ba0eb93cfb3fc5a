import { deepStrictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { type LeaderChange, LeaderChanges } from "./leader_changes.ts";

Deno.test("LeaderChanges reports each leader once, with the preceding leaderless time", () => {
  const clock = new FakeClock();
  const node = { leaderId: NO_NODE };
  const told: LeaderChange[] = [];
  const changes = new LeaderChanges({
    status: node,
    clock,
    onChange: (change) => told.push(change),
  });
  for (const leader of [2, 2, 0, 0, 2, 3]) {
    clock.advance(10);
    node.leaderId = nodeId(leader);
    changes.onRoleChanged();
  }
  deepStrictEqual(told, [
    { leaderId: 2, previousId: 0, leaderlessMs: 10 },
    { leaderId: 2, previousId: 2, leaderlessMs: 20 },
    { leaderId: 3, previousId: 2, leaderlessMs: 0 },
  ]);
});
