/**
 * Tests dead-leader detection (E2) with the real Raft core. Node 1 of three follows node 2 until
 * node 2's process is reported dead.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { productionConfig } from "../../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../../raft/membership/configuration.ts";
import type { Message, VoteRequest } from "../../../raft/message.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { ExposedNode } from "../../testing/exposed_node.ts";
import { FALSE_EVIDENCE_MS, LeaderWatch } from "./leader_watch.ts";
import { LEADER_SILENCE_MS_MAX } from "../../limits.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
} from "../../testing/fakes.ts";

const SELF = nodeId(1);
const LEADER = nodeId(2);
const OTHER = nodeId(3);
const LEARNER = nodeId(4);
const TICK_MS = 50;

interface Watched {
  readonly node: ExposedNode;
  readonly watch: LeaderWatch;
  readonly clock: FakeClock;
  readonly sent: Message[];
  /** The vote requests sent to node 3 since the last call. */
  readonly asked: () => VoteRequest[];
}

/** `self` is 1 or 3, for rank 0 or 1 among the other voters. Any other id is a learner. */
async function follow(self = SELF): Promise<Watched> {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  const voters = votersOnly([SELF, LEADER, OTHER]);
  const learners = voters.voters.includes(self) ? [] : [self];
  const configuration = encodeConfiguration({ ...voters, learners });
  stateMachine.applied = { ...stateMachine.applied, configuration };
  const sent: Message[] = [];
  const clock = new FakeClock();
  const entropy = { bytes: (count: number) => new Uint8Array(count), below: () => 0 };
  log.hardState = { ...log.hardState, vote: LEADER };
  const node = makeTestNode({
    config: productionConfig(self),
    log,
    stateMachine: stateMachine.port,
    clock,
    entropy,
    peers: {
      ...QUIET_PEERS,
      send: (message) => void sent.push(message),
      stage: () => Promise.reject(new Error("no snapshots here")),
    },
  });
  const watch = new LeaderWatch({ ...node, clock, entropy });
  node.observers.push(watch);
  node.start();
  const to = self === SELF ? OTHER : SELF;
  const watched = {
    node,
    watch,
    clock,
    sent,
    asked: () => {
      const all = sent.splice(0);
      return all.filter((each): each is VoteRequest =>
        each.kind === "vote_request" && each.to === to
      );
    },
  };
  await heartbeat(watched, 1);
  strictEqual(node.status.leaderId, LEADER);
  return watched;
}

async function tell(
  { watch }: Watched,
  what: "onGone" | "onBack",
  ...[member, bootNonce]: Parameters<LeaderWatch["onGone"]>
): Promise<void> {
  watch[what](member, bootNonce);
  await settle();
}

async function heartbeat({ node }: Watched, inTerm: number): Promise<void> {
  const envelope = { from: LEADER, to: node.status.id, term: term(inTerm) };
  node.loop.receive({ kind: "heartbeat", ...envelope, commit: logIndex(1), readRound: 0 });
  await settle();
}

async function pass({ clock }: Watched, ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 10) {
    clock.advance(Math.min(10, left));
    await settle();
  }
}

async function answer(
  { node }: Watched,
  { ballot, term: inTerm }: VoteRequest,
  outcome: "granted" | "refused",
): Promise<void> {
  const nothing = { commit: logIndex(0), commitTerm: term(0) };
  const envelope = { from: OTHER, to: node.status.id, term: inTerm };
  node.loop.receive({
    kind: "vote_response",
    ...envelope,
    ballot,
    isGranted: outcome === "granted",
    ...nothing,
  });
  await settle();
}

Deno.test("LeaderWatch campaigns at once when the leader's process exits, and keeps retrying (E2)", async () => {
  const watched = await follow();
  await tell(watched, "onGone", OTHER, "b3");
  strictEqual(watched.node.status.leaderId, LEADER, "it is not the one that leads");
  await tell(watched, "onGone", LEADER, "b2");
  strictEqual(watched.node.status.leaderId, NO_NODE);
  strictEqual(watched.node.loop.raft.term, 1, "its term stays");
  await pass(watched, TICK_MS);
  deepStrictEqual(watched.asked().map(({ ballot }) => ballot), ["pre_vote"]);
  await pass(watched, 300);
  ok(watched.asked().length >= 2);
  watched.watch.stop();
});

Deno.test("LeaderWatch waits according to its rank among the other voters (E2)", async () => {
  const watched = await follow(OTHER);
  await tell(watched, "onGone", LEADER, "b2");
  await pass(watched, 90);
  strictEqual(watched.asked().length, 0);
  await pass(watched, 60);
  strictEqual(watched.asked().length, 1);
  watched.watch.stop();
});

Deno.test("LeaderWatch stops campaigning on a message from the leader, and ignores repeated false evidence (E2)", async () => {
  const watched = await follow();
  const { node, watch } = watched;
  await tell(watched, "onGone", LEADER, "b2");
  await tell(watched, "onBack", LEADER, "b2");
  await heartbeat(watched, 1);
  strictEqual(node.status.leaderId, LEADER);
  await pass(watched, 300);
  strictEqual(watched.asked().length, 0);
  await tell(watched, "onGone", LEADER, "b2");
  strictEqual(node.status.leaderId, LEADER, "not believed again so soon");
  await tell(watched, "onGone", LEADER, "another process");
  strictEqual(node.status.leaderId, NO_NODE, "of another process it is");
  await tell(watched, "onBack", LEADER, "a third");
  for (let waitedMs = 0; waitedMs <= FALSE_EVIDENCE_MS; waitedMs += 500) {
    await heartbeat(watched, 1);
    watched.clock.advance(500);
    await settle();
  }
  await heartbeat(watched, 1);
  strictEqual(node.status.leaderId, LEADER);
  await tell(watched, "onGone", LEADER, "b2");
  strictEqual(node.status.leaderId, NO_NODE, "believed again after a while");
  watch.stop();
});

Deno.test("LeaderWatch does not forget a leader because of evidence against its earlier process (E2)", async () => {
  const watched = await follow();
  // It restarted immediately: its new process was never reported as dead or as connected.
  await tell(watched, "onGone", LEADER, "b2");
  await heartbeat(watched, 1);
  await tell(watched, "onGone", OTHER, "b3");
  strictEqual(watched.node.status.leaderId, LEADER);
  watched.watch.stop();
});

Deno.test("LeaderWatch resolves a split vote without waiting for an election timeout (E2)", async () => {
  const watched = await follow();
  const { node, watch } = watched;
  await tell(watched, "onGone", LEADER, "b2");
  await pass(watched, TICK_MS);
  const [question] = watched.asked();
  ok(question !== undefined);
  await answer(watched, question, "granted");
  await pass(watched, 10);
  const [request] = watched.asked();
  ok(request !== undefined);
  strictEqual(request.ballot, "vote");
  strictEqual(node.loop.raft.role, "candidate");
  // The other node has voted for itself, so there is no majority for or against.
  await answer(watched, request, "refused");
  await pass(watched, 90);
  strictEqual(watched.asked().length, 0, "an election gets its time");
  await pass(watched, 400);
  const next = watched.asked();
  deepStrictEqual(next[0]?.ballot, "pre_vote");
  strictEqual(next[0].term, request.term + 1);
  watch.stop();
});

Deno.test("LeaderWatch does not disturb an election in which it has voted (E2)", async () => {
  const watched = await follow();
  await tell(watched, "onGone", LEADER, "b2");
  const nothing = { commit: logIndex(0), commitTerm: term(0) };
  const last = { lastIndex: logIndex(1), lastTerm: term(1), isTransfer: false };
  const envelope = { from: OTHER, to: SELF, term: term(2) };
  watched.node.loop.receive({
    kind: "vote_request",
    ballot: "vote",
    ...envelope,
    ...last,
    ...nothing,
  });
  await settle();
  await pass(watched, 90);
  strictEqual(watched.asked().length, 0);
  strictEqual(watched.node.loop.raft.term, 2);
  watched.watch.stop();
});

Deno.test("LeaderWatch makes a learner forget a silent leader until its next message", async () => {
  const watched = await follow(LEARNER);
  const { node } = watched;
  await pass(watched, LEADER_SILENCE_MS_MAX - 100);
  await heartbeat(watched, 1);
  await pass(watched, LEADER_SILENCE_MS_MAX - 100);
  strictEqual(node.status.leaderId, LEADER);
  await pass(watched, 200);
  strictEqual(node.status.leaderId, NO_NODE);
  await heartbeat(watched, 1);
  strictEqual(node.status.leaderId, LEADER);
  strictEqual(watched.asked().length, 0, "it asks for no votes");
  watched.watch.stop();
});
