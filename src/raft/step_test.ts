import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { nodeId, term } from "../base/names/ids.ts";
import { FatalError } from "../base/errors/errors.ts";
import type { AppendMessage, Message } from "./message.ts";
import { at, entry, normal, TestCluster, TestNode } from "./testing/test_cluster.ts";

function append(options: Partial<AppendMessage>): AppendMessage {
  return {
    kind: "append",
    from: nodeId(2),
    to: nodeId(1),
    term: term(5),
    prevIndex: at(0),
    prevTerm: term(0),
    entries: [],
    commit: at(0),
    ...options,
  };
}

function follower(config: object = {}): TestNode {
  return new TestNode({
    id: 1,
    voters: [1, 2, 3],
    log: [1, 1, 2],
    hardState: { term: term(5), commit: at(1) },
    config,
  });
}

Deno.test("step() rejects responses from non-members", () => {
  const node = follower();
  const stranger: Message = {
    kind: "append_response",
    from: nodeId(9),
    to: nodeId(1),
    term: term(7),
    index: at(1),
    rejection: undefined,
  };
  strictEqual(node.raft.step(stranger), "peer_not_found");
  strictEqual(node.raft.term, 5);
});

Deno.test("step() rejects an append as malformed if its entries have gaps, or decreasing or future terms", () => {
  const node = follower();
  const lists = [
    [entry(2, 1)],
    [entry(1, 1), entry(3, 1)],
    [entry(1, 2), entry(2, 1)],
    [entry(1, 6)],
  ];
  for (const entries of lists) strictEqual(node.raft.step(append({ entries })), "malformed");
  strictEqual(node.raft.step(append({ prevIndex: at(1), prevTerm: term(6) })), "malformed");
  deepStrictEqual(node.drain(), []);
});

Deno.test("step() rejects a message with a missing term, or a term that no election can reach", () => {
  const ends = { from: nodeId(2), to: nodeId(1) };
  const beat = { kind: "heartbeat", ...ends, commit: at(0), readRound: 0 } as const;
  const vote = {
    ...{ kind: "vote_request", ballot: "vote", ...ends, isTransfer: true } as const,
    ...{ lastIndex: at(9), lastTerm: term(9), commit: at(0), commitTerm: term(0) },
  };
  const candidate = follower();
  candidate.raft.campaign();
  strictEqual(candidate.raft.step({ ...beat, term: term(0) }), "malformed");
  strictEqual(candidate.raft.role, "candidate");
  for (const message of [beat, vote]) {
    const node = follower();
    strictEqual(node.raft.step({ ...message, term: term(2 ** 53 - 1) }), "malformed");
    strictEqual(node.raft.term, 5);
    strictEqual(node.raft.step({ ...message, term: term(5 + 2 ** 32) }), "stepped");
    strictEqual(node.raft.term, 5 + 2 ** 32);
  }
});

Deno.test("a leader ignores responses to messages that it never sent", () => {
  const cluster = new TestCluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  const leader = cluster.raft(1);
  const envelope = { from: nodeId(3), to: nodeId(1), term: leader.term };
  for (const index of [2, 2 ** 53 - 1]) {
    const answer = { kind: "append_response", ...envelope, index: at(index) } as const;
    leader.step({ ...answer, rejection: undefined });
  }
  strictEqual(leader.status().members.find(({ id }) => id === 3)?.match, 1);
  leader.step({ kind: "heartbeat_response", ...envelope, readRound: 99 });
  cluster.isolate(1);
  leader.readIndex(7);
  cluster.settle();
  deepStrictEqual(cluster.node(1).reads, []);
});

Deno.test("step() accepts an append of entries that are already present without truncating the log", () => {
  const node = follower();
  const message = append({
    prevIndex: at(1),
    prevTerm: term(1),
    entries: [entry(2, 1)],
    commit: at(3),
  });
  const [answer] = node.step(message);
  ok(answer?.kind === "append_response" && answer.rejection === undefined);
  strictEqual(answer.index, 2);
  strictEqual(node.raft.status().lastIndex, 3);
  // Only what this message verified is committed: entry 3 may differ from the leader's.
  strictEqual(node.raft.hardState.commit, 2);
});

Deno.test("step() commits no further than the message verified, even an empty one", () => {
  const node = follower();
  node.step(append({ prevIndex: at(2), prevTerm: term(1), commit: at(3) }));
  strictEqual(node.raft.hardState.commit, 2);
});

Deno.test("step() responds to an append below the commit index with the commit index", () => {
  const node = follower();
  const [answer] = node.step(append({ entries: [entry(1, 1)] }));
  ok(answer?.kind === "append_response");
  strictEqual(answer.index, 1);
});

Deno.test("step() stops the node when a committed entry would be overwritten", () => {
  const node = follower();
  node.step(append({ prevIndex: at(1), prevTerm: term(1), entries: [entry(2, 1)], commit: at(2) }));
  const conflicting = append({ prevIndex: at(2), prevTerm: term(1), entries: [entry(3, 5)] });
  strictEqual(node.raft.step(conflicting), "stepped");
  const rewritten = append({
    prevIndex: at(2),
    prevTerm: term(1),
    commit: at(3),
    entries: [entry(3, 5)],
  });
  node.step(rewritten);
  const log = node.raft.state.log;
  throws(() =>
    log.maybeAppend({
      prev: { index: at(2), term: term(1) },
      entries: [entry(3, 4)],
      commit: at(3),
    }), FatalError);
});

Deno.test("step() responds to a lower term with the local term under check-quorum or pre-vote, else ignores it", () => {
  const beat: Message = {
    kind: "heartbeat",
    from: nodeId(2),
    to: nodeId(1),
    term: term(4),
    commit: at(0),
    readRound: 0,
  };
  for (const config of [{ preVote: true }, { checkQuorum: true }]) {
    for (const message of [beat, append({ term: term(4) })]) {
      const [answer] = follower(config).step(message);
      ok(answer?.kind === "append_response");
      deepStrictEqual([answer.term, answer.index], [5, 0]);
    }
  }
  deepStrictEqual(follower().step(beat), []);
});

Deno.test("a node isolated at a higher term forces the leader up to that term and rejoins (check-quorum)", () => {
  const cluster = new TestCluster({ voters: [1, 2, 3], config: { checkQuorum: true } });
  cluster.elect(1);
  cluster.isolate(3);
  for (let i = 0; i < 3; i++) cluster.raft(3).campaign();
  cluster.settle();
  strictEqual(cluster.raft(3).term, 4);
  cluster.heal();
  cluster.heartbeat(1);
  strictEqual(cluster.raft(1).role, "follower");
  strictEqual(cluster.raft(1).term, 4);
  cluster.elect(1);
  strictEqual(cluster.raft(3).leader, 1);
});

Deno.test("step() with duplicated and reordered messages produces the same log", () => {
  const cluster = new TestCluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  for (let i = 0; i < 5; i++) cluster.raft(1).propose([normal(i)]);
  cluster.collect();
  const wire = cluster.wire.toReversed();
  cluster.wire = [...wire, ...wire, ...cluster.wire];
  cluster.settle();
  cluster.heartbeat(1);
  cluster.heartbeat(1);
  for (const id of [2, 3]) {
    deepStrictEqual(cluster.node(id).storage.all(), cluster.node(1).storage.all());
    strictEqual(cluster.raft(id).hardState.commit, 6);
  }
});

Deno.test("step() passes payloads through untouched, whatever bytes they hold", () => {
  const payload = new Uint8Array([0, 255, 195, 40, 10, 34]);
  const cluster = new TestCluster({ voters: [1, 2] });
  cluster.elect(1);
  cluster.raft(1).propose([{ kind: "normal", size: payload.length, payload }]);
  cluster.settle();
  strictEqual(cluster.node(2).applied.at(-1)?.payload, payload);
});

Deno.test("step() of a second leader's append in the same term does not depose this leader", () => {
  const cluster = new TestCluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  strictEqual(cluster.raft(1).step(append({ term: term(1) })), "malformed");
  strictEqual(cluster.raft(1).role, "leader");
});
