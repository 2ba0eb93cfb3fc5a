import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { nodeId } from "../../base/names/ids.ts";
import { votersOnly } from "../membership/configuration.ts";
import { change, normal, TestCluster } from "../testing/test_cluster.ts";

function cluster(config: object = {}): TestCluster {
  const made = new TestCluster({ voters: [1, 2, 3], config });
  made.elect(1);
  return made;
}

Deno.test("transferLeadership() succeeds despite check-quorum leases, and skips pre-vote", () => {
  const made = cluster({ checkQuorum: true, preVote: true });
  made.heartbeat(1);
  strictEqual(made.raft(1).transferLeadership(nodeId(2)), "started");
  made.settle();
  strictEqual(made.raft(2).role, "leader");
  strictEqual(made.raft(2).term, 2);
  deepStrictEqual([made.raft(1).leader, made.raft(3).leader], [2, 2]);
});

Deno.test("transferLeadership() brings the transferee up to date first", () => {
  const made = cluster();
  made.isolate(2);
  made.raft(1).propose([normal(1)]);
  made.settle();
  made.heal();
  made.raft(1).transferLeadership(nodeId(2));
  ok(!made.node(1).drain().some((message) => message.kind === "timeout_now"));
  made.heartbeat(1);
  strictEqual(made.raft(2).role, "leader");
  strictEqual(made.raft(2).status().lastIndex, 3);
});

Deno.test("transferLeadership() is aborted after one election timeout, and proposals are accepted again", () => {
  const made = cluster({ electionTicks: 5, electionTicksMax: 9 });
  made.isolate(3);
  made.raft(1).transferLeadership(nodeId(3));
  made.node(1).tick(4);
  strictEqual(made.raft(1).propose([normal(1)]).kind, "refused");
  made.node(1).tick(1);
  strictEqual(made.raft(1).propose([normal(1)]).kind, "taken");
});

Deno.test("transferLeadership() does not delay the step-down of a leader that has lost its quorum", () => {
  const made = cluster({ checkQuorum: true, checkQuorumTicks: 10 });
  made.isolate(1);
  for (const successor of [2, 3, 2, 3]) {
    made.raft(1).transferLeadership(nodeId(successor));
    made.node(1).tick(5);
  }
  strictEqual(made.raft(1).role, "follower");
});

Deno.test("transferLeadership() is aborted when the transferee is removed or demoted", () => {
  for (const tokens of ["r3", "l3"]) {
    const made = cluster();
    made.raft(1).proposeConfChange(change(tokens));
    made.isolate(3);
    made.raft(1).transferLeadership(nodeId(3));
    strictEqual(made.raft(1).status().transferee, 3);
    made.settle();
    strictEqual(made.raft(1).status().transferee, 0);
    strictEqual(made.raft(1).propose([normal(1)]).kind, "taken");
  }
});

Deno.test("transferLeadership() rejects learners and non-members, and replaces an earlier transferee", () => {
  const made = cluster();
  made.isolate(2);
  made.isolate(3);
  const { raft } = made.node(1);
  strictEqual(raft.transferLeadership(nodeId(9)), "not_a_voter");
  strictEqual(raft.transferLeadership(nodeId(1)), "already_leader");
  raft.transferLeadership(nodeId(2));
  raft.transferLeadership(nodeId(3));
  strictEqual(raft.status().transferee, 3);
  raft.transferLeadership(nodeId(1));
  strictEqual(raft.status().transferee, 0);
});

Deno.test("transferLeadership() on a follower is forwarded to the leader, and fails without one", () => {
  const made = cluster();
  strictEqual(made.raft(2).transferLeadership(nodeId(3)), "asked");
  made.settle();
  strictEqual(made.raft(3).role, "leader");
  made.raft(2).forgetLeader();
  strictEqual(made.raft(2).transferLeadership(nodeId(1)), "no_leader");
});

Deno.test("forgetLeader() keeps term and vote, and the leader's next message restores the leader", () => {
  const made = cluster();
  const before = made.raft(2).hardState;
  ok(made.raft(2).forgetLeader());
  ok(!made.raft(2).forgetLeader());
  ok(!made.raft(1).forgetLeader());
  deepStrictEqual(made.raft(2).hardState, before);
  strictEqual(made.raft(2).leader, 0);
  made.heartbeat(1);
  strictEqual(made.raft(2).leader, 1);
});

Deno.test("forgetLeader() lets followers elect a leader immediately despite leases (E2)", () => {
  const made = cluster({ checkQuorum: true, preVote: true });
  made.isolate(1);
  made.raft(2).campaign();
  made.settle();
  strictEqual(made.raft(2).role, "pre_candidate");
  made.raft(3).forgetLeader();
  made.raft(2).campaign();
  made.settle();
  strictEqual(made.raft(2).role, "leader");
});

Deno.test("forgetLeader() is refused when configured for lease reads", () => {
  const made = cluster({ refuseForgetLeader: true });
  ok(!made.raft(2).forgetLeader());
  strictEqual(made.raft(2).leader, 1);
  deepStrictEqual(made.raft(2).configuration, votersOnly([1, 2, 3]));
});
