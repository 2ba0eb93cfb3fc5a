/** Tests a node as a follower, where only local reads wait for apply. */
import { deepStrictEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { APPLY_DELAY_MS } from "../loop/apply/apply_delay.ts";
import type { Message } from "../../raft/message.ts";
import { TICK_MS } from "../limits.ts";
import type { ExposedNode } from "../testing/exposed_node.ts";
import {
  makeTestNode,
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
} from "../testing/fakes.ts";

interface Parts {
  readonly node: ExposedNode;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly clock: FakeClock;
  readonly sent: Message[];
  /** The leader, node 2, sends the entry at `index`. */
  readonly append: (index: number, commit: number) => Promise<void>;
}

function startFollower(): Parts {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  const configuration = encodeConfiguration(votersOnly([1, 2, 3].map(nodeId)));
  stateMachine.applied = { ...stateMachine.applied, configuration };
  const clock = new FakeClock();
  const sent: Message[] = [];
  const send = (message: Message): void => void sent.push(message);
  const node = makeTestNode({
    log,
    stateMachine: stateMachine.port,
    clock,
    peers: { ...QUIET_PEERS, send },
  });
  node.start();
  const append: Parts["append"] = (index, commit) => {
    node.loop.receive({
      kind: "append",
      from: nodeId(2),
      to: nodeId(1),
      term: term(2),
      prevIndex: logIndex(index - 1),
      prevTerm: term(index === 2 ? 1 : 2),
      entries: [{ ...memoryEntry(index, { term: 2 }), size: 1 }],
      commit: logIndex(commit),
    });
    return settle();
  };
  return { node, log, stateMachine, clock, sent, append };
}

Deno.test("A follower delays apply, but not while a read waits for it", async () => {
  const { node, clock, append } = startFollower();
  await append(2, 2);
  await append(3, 3);
  strictEqual(node.status.appliedIndex, 2);
  await node.reads.untilApplied(logIndex(3), 1_000);
  const applied = node.reads.untilApplied(logIndex(4), 1_000);
  await append(4, 4);
  await applied;
  await append(5, 5);
  await append(6, 6);
  strictEqual(node.status.appliedIndex, 5);
  await pass(clock);
  strictEqual(node.status.appliedIndex, 6);
  await node.stop();
});

Deno.test("A follower that waits for an index keeps asking the leader, which then delays nothing", async () => {
  const { node, clock, append, sent } = startFollower();
  const asked = () => sent.filter(({ kind }) => kind === "read_index").length;
  await append(2, 2);
  await pass(clock);
  const before = asked();
  const applied = node.reads.untilApplied(logIndex(3), 1_000);
  await settle();
  strictEqual(asked(), before + 1);
  await pass(clock);
  strictEqual(asked(), before + 2);
  await append(3, 3);
  await applied;
  await pass(clock);
  strictEqual(asked(), before + 2);
  await node.stop();
});

Deno.test("A stopped node refuses to wait for an index, as while its process rejoins (M4)", async () => {
  const { node } = startFollower();
  await node.stop();
  await rejects(node.reads.untilApplied(logIndex(9), 1_000), { code: "not_ready" });
});

/** Makes the leader respond to this node's last ReadIndex request with `index`. */
function answerRead({ node, sent }: Parts, index: number): void {
  const request = sent.findLast((message) => message.kind === "read_index");
  ok(request !== undefined);
  const { from, to, requestId } = request;
  const answer = { from: to, to: from, term: term(2), requestId, index: logIndex(index) };
  node.loop.receive({ kind: "read_index_response", ...answer });
}

/** Delivers a heartbeat from the leader with this commit index. */
function hear({ node }: Parts, leaderCommit: number): void {
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(2) };
  const facts = { commit: logIndex(2), readRound: 0, leaderCommit: logIndex(leaderCommit) };
  node.loop.receive({ kind: "heartbeat", ...envelope, ...facts });
}

const strictly = { freshnessMs: 1_000, freshnessStrict: true };

async function pass(clock: FakeClock, durationMs = APPLY_DELAY_MS): Promise<void> {
  clock.advance(durationMs);
  await settle();
}

Deno.test("A node that returns within a term is ready only after catching up, not at the term's first entry", async () => {
  const parts = startFollower();
  const { node, clock, append } = parts;
  await append(2, 2);
  await pass(clock);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [2, false]);
  answerRead(parts, 4);
  await append(3, 3);
  await pass(clock);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [3, false]);
  await append(4, 4);
  await pass(clock);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [4, true]);
});

Deno.test("A node that was partitioned or suspended is ready only after catching up", async () => {
  const parts = startFollower();
  const { node, clock, append } = parts;
  await append(2, 2);
  await pass(clock);
  answerRead(parts, 2);
  await settle();
  ok(node.status.isReady);
  node.loop.forgetLeader();
  await pass(clock, 1_000);
  await append(3, 3);
  await pass(clock);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [3, false]);
  answerRead(parts, 4);
  await append(4, 4);
  await pass(clock);
  ok(node.status.isReady);
  hear(parts, 4);
  node.reads.assertFresh(strictly);
  clock.advanceWithoutTimers(60_000);
  await append(5, 5);
  // This message was sent long ago.
  hear(parts, 5);
  await pass(clock, TICK_MS);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [5, false]);
  throws(() => node.reads.assertFresh(strictly), { code: "stale_read" });
  answerRead(parts, 6);
  await append(6, 6);
  await pass(clock);
  deepStrictEqual([node.status.appliedIndex, node.status.isReady], [6, true]);
});

Deno.test("Node.snapshot() on a follower records no commit index past the written log", async () => {
  const { node, log, clock, append } = startFollower();
  await append(2, 2);
  clock.advance(APPLY_DELAY_MS);
  await settle();
  log.hang();
  await append(3, 2);
  const snapshot = node.compaction.snapshotOnRequest(undefined);
  await settle();
  await append(4, 4);
  deepStrictEqual(log.calls, []);
  log.recover();
  ok(await snapshot);
  await settle();
  clock.advance(APPLY_DELAY_MS);
  await settle();
  deepStrictEqual(log.calls[0], "marker 2");
  deepStrictEqual([log.lastIndex, node.status.appliedIndex], [4, 4]);
});

Deno.test("Node.assertFresh() measures from when an entry became known, not from the previous apply", async () => {
  const parts = startFollower();
  const { node, log, stateMachine, clock, append } = parts;
  /** The leader's heartbeats keep arriving. */
  const pass = async (durationMs: number): Promise<void> => {
    for (let ms = 0; ms < durationMs; ms += TICK_MS) {
      const { commit } = log.hardState;
      const envelope = { from: nodeId(2), to: nodeId(1), term: term(2) };
      node.loop.receive({ kind: "heartbeat", ...envelope, commit, readRound: 0 });
      clock.advance(TICK_MS);
      await settle();
    }
  };
  await append(2, 2);
  await pass(5_000);
  answerRead(parts, 2);
  await settle();
  stateMachine.hold();
  await append(3, 3);
  node.reads.assertFresh(strictly);
  await pass(1_100);
  throws(() => node.reads.assertFresh(strictly), { code: "stale_read" });
  stateMachine.release();
  await settle();
  node.reads.assertFresh(strictly);
  await node.stop();
});

Deno.test("Node.assertFresh() rejects stale data even if the local log has none of the newer entries", async () => {
  const parts = startFollower();
  const { node, clock, append } = parts;
  await append(2, 2);
  await pass(clock);
  hear(parts, 2);
  answerRead(parts, 2);
  await settle();
  node.reads.assertFresh(strictly);
  // The node is partitioned for a while, and then waits for a snapshot.
  clock.advance(5_000);
  hear(parts, 3);
  node.reads.assertFresh({ ...strictly, freshnessStrict: false });
  throws(() => node.reads.assertFresh(strictly), { code: "stale_read" });
  await append(3, 3);
  await pass(clock);
  hear(parts, 3);
  answerRead(parts, 3);
  await settle();
  node.reads.assertFresh(strictly);
  await node.stop();
});
