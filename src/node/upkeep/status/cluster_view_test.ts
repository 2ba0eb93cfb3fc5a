import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { ClusterView, EXTENSIONS_MS_MAX } from "./cluster_view.ts";
import { LeaderWaiters } from "../../member/status/leader_waiters.ts";
import type { Membership } from "../membership/membership.ts";
import { settle } from "../../testing/fakes.ts";

Deno.test("ClusterView.isComplete waits a limited time for extensions", () => {
  const clock = new FakeClock();
  const membership = { own: { nodeId: 1, isReadOnly: false }, areExtensionsWanted: true };
  const node = { configuration: votersOnly([nodeId(1)]) };
  const make = (): ClusterView =>
    new ClusterView({
      ...asNodeParts(node),
      decisions: { cancel: () => Promise.reject(new Error("unused")) },
      membership: membership as unknown as Membership,
      clock,
      version: "",
      votersMin: 1,
      ask: () => Promise.reject(new Error("no peer")),
      order: () => Promise.reject(new Error("no peer")),
      cancelWrite: () => Promise.reject(new Error("unused")),
    });
  const view = make();
  ok(!view.isComplete);
  clock.advance(EXTENSIONS_MS_MAX);
  ok(view.isComplete);
  const other = make();
  ok(!other.isComplete);
  membership.areExtensionsWanted = false;
  ok(other.isComplete);
});

Deno.test("ClusterView retries with the next leader an operation that did not reach the previous one", async () => {
  const clock = new FakeClock();
  const membership = { leader: { nodeId: 2 } };
  const asked: number[] = [];
  const view = new ClusterView({
    ...asNodeParts({
      ...{ id: 1, clock, isLeader: false, leaderId: 2 },
      leaderWaiters: new LeaderWaiters(clock, () => {
        return { leaderId: nodeId(membership.leader.nodeId), isKnown: true, isStopping: false };
      }),
    }),
    decisions: { cancel: () => Promise.reject(new Error("unused")) },
    membership: membership as unknown as Membership,
    clock,
    version: "",
    votersMin: 1,
    ask: () => Promise.reject(new Error("no peer")),
    cancelWrite: () => Promise.reject(new Error("unused")),
    order: ({ nodeId: leader }) => {
      asked.push(leader);
      if (leader === 3) return Promise.resolve();
      membership.leader = { nodeId: 3 };
      return Promise.reject(new OperatingError("not_ready", "connection refused"));
    },
  });
  const done = view.setTime({ timeoutMs: 1_000 });
  await settle();
  clock.advance(50);
  await done;
  deepStrictEqual(asked, [2, 3]);
});

Deno.test("ClusterView.leaderReport() reports the leader on a node that has not caught up yet", async () => {
  const leader = { nodeId: 2, name: "b", raftAddress: "b:4002" };
  const configuration = votersOnly([1, 2].map(nodeId));
  const view = new ClusterView({
    ...asNodeParts({
      id: 1,
      isLeader: false,
      isReady: false,
      configuration,
    }),
    decisions: { cancel: () => Promise.reject(new Error("unused")) },
    membership: { leader } as unknown as Membership,
    clock: new FakeClock(),
    version: "",
    votersMin: 1,
    ask: () => Promise.resolve({ apiUrl: "http://b:4001", version: "", leader: true }),
    order: () => Promise.reject(new Error("no peer")),
    cancelWrite: () => Promise.reject(new Error("unused")),
  });
  strictEqual((await view.leaderReport({ timeoutMs: 1_000 }))?.id, "b");
});
