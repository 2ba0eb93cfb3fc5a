/**
 * Tests a whole node with the real Raft core and in-memory ports: which results clients get, and
 * when.
 */
import { runInBackground } from "../../base/async/background.ts";
import { deepStrictEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { PROPOSALS_IN_FLIGHT_BYTES_MAX } from "../../base/limits.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { READS_PENDING_MAX } from "../../raft/limits.ts";
import type { Message } from "../../raft/message.ts";
import type { PeersPort } from "../ports/peers.ts";
import type { ExposedNode } from "../testing/exposed_node.ts";
import {
  decisionPayload,
  makeTestNode,
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
  writePayload,
} from "../testing/fakes.ts";

const THREE = encodeConfiguration({
  voters: [nodeId(1), nodeId(2), nodeId(3)],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
});
const TICK_MS = 50;
/** Longer than any election timeout. */
const ELECTION_MS = 2_000;

interface Parts {
  readonly node: ExposedNode;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly clock: FakeClock;
}

function makeNode(
  log = new MemoryLog(),
  stateMachine = new MemoryStateMachine(log),
  peers = QUIET_PEERS,
): Parts {
  const clock = new FakeClock();
  const node = makeTestNode({
    log,
    stateMachine: stateMachine.port,
    clock,
    peers,
  });
  return { node, log, stateMachine, clock };
}

async function startReady(): Promise<Parts> {
  const parts = makeNode();
  parts.node.start();
  await settle();
  ok(parts.node.status.isReady);
  return parts;
}

/** A log with committed entries from an earlier run after the genesis. */
function usedLog(payloads: readonly Uint8Array[]): MemoryLog {
  const log = new MemoryLog();
  const entries = payloads.map((payload, place) => memoryEntry(2 + place, { payload }));
  const commit = logIndex(1 + payloads.length);
  log.appendNow({ entries, hardState: { term: term(1), vote: nodeId(1), commit } });
  log.recover();
  return log;
}

async function pass(clock: FakeClock, byMs: number): Promise<void> {
  for (let ms = 0; ms < byMs; ms += TICK_MS) {
    clock.advance(TICK_MS);
    await settle();
  }
}

/** A leader of three that hears nothing after its election, so nothing is confirmed. */
async function startLeaderOfThree(): Promise<Parts> {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.applied = { ...stateMachine.applied, configuration: THREE };
  const sent: Message[] = [];
  const send = (message: Message): void => void sent.push(message);
  const peers = { ...QUIET_PEERS, send };
  const parts = makeNode(log, stateMachine, peers);
  parts.node.start();
  for (let count = 0; count < 200 && !parts.node.status.isLeader; count++) {
    await pass(parts.clock, TICK_MS);
    for (const message of sent.splice(0)) {
      if (message.kind !== "vote_request") continue;
      const { term: asked, ballot, to: from, from: to } = message;
      const answer = { kind: "vote_response", from, to, term: asked, ballot } as const;
      const unsaid = { commit: logIndex(0), commitTerm: term(0) };
      parts.node.loop.receive({ ...answer, ...unsaid, isGranted: true });
    }
  }
  ok(parts.node.status.isLeader);
  return parts;
}

function laterHeartbeat({ loop }: ExposedNode): Message {
  const { id, term: now } = loop.raft;
  const at = { from: nodeId(2), to: id, term: term(now + 1) };
  return { kind: "heartbeat", ...at, commit: logIndex(0), readRound: 0 };
}

/** The outcome of a promise; empty while it is pending. */
function outcomeOf(promise: Promise<unknown>): string[] {
  const outcomes: string[] = [];
  promise.then(() => outcomes.push("done"), (error) => outcomes.push(error.code ?? String(error)));
  return outcomes;
}

Deno.test("a sync may block the thread for sequential writes, but not during a read or another write", async () => {
  const { node, log, stateMachine } = await startReady();
  const writeOneByOne = async (count: number): Promise<number> => {
    const before = log.blockingSyncCount;
    for (let at = 0; at < count; at++) await node.writes.write(writePayload(), 0);
    return log.blockingSyncCount - before;
  };
  ok(await writeOneByOne(20) > 0);
  stateMachine.isReading = true;
  strictEqual(await writeOneByOne(20), 0);
  stateMachine.isReading = false;
  ok(await writeOneByOne(20) > 0);
  const before = log.blockingSyncCount;
  for (let round = 0; round < 20; round++) {
    await Promise.all([node.writes.write(writePayload(), 0), node.writes.write(writePayload(), 0)]);
  }
  strictEqual(log.blockingSyncCount, before);
});

Deno.test("a sync never blocks the thread of a node that has peers", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  const [voters, learners] = [[nodeId(1)], [nodeId(2)]];
  const configuration = {
    voters,
    votersOutgoing: [],
    learners,
    learnersNext: [],
    autoLeave: false,
  };
  stateMachine.applied = {
    ...stateMachine.applied,
    configuration: encodeConfiguration(configuration),
  };
  const peers = QUIET_PEERS;
  const { node, clock } = makeNode(log, stateMachine, peers);
  node.start();
  await pass(clock, ELECTION_MS);
  for (let at = 0; at < 20; at++) await node.writes.write(writePayload(), 0);
  strictEqual(log.blockingSyncCount, 0);
});

Deno.test("Node.write() resolves only once its entry is durable and applied", async () => {
  const { node, log, stateMachine } = await startReady();
  log.hang();
  const fate = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  deepStrictEqual([fate, stateMachine.applied.index], [[], 2]);
  stateMachine.hold();
  log.recover();
  await settle();
  deepStrictEqual(fate, []);
  stateMachine.release();
  await settle();
  deepStrictEqual([fate, stateMachine.applied.index], [["done"], 3]);
});

Deno.test("Node is ready only once an entry of its own term is applied (E4)", async () => {
  const { node, stateMachine } = makeNode();
  stateMachine.hold();
  node.start();
  await settle();
  deepStrictEqual([node.status.isLeader, node.status.isReady], [true, false]);
  stateMachine.release();
  await settle();
  ok(node.status.isReady);
});

Deno.test("Node.barrier() is shared by reads that arrive while it is queued, and by no later ones (A5)", async () => {
  const { node, log } = await startReady();
  log.hang();
  runInBackground(node.writes.write(writePayload(), 0), () => {});
  await settle();
  const early = [node.writes.barrier(), node.writes.barrier()];
  log.recover();
  log.hang();
  await settle();
  strictEqual(log.lastIndex, 4);
  // The barrier is in the log, so writes acknowledged from now on may come after it.
  const late = node.writes.barrier();
  log.recover();
  deepStrictEqual(await Promise.all([...early, late]), [4, 4, 5].map(logIndex));
});

Deno.test("Node.barrier() that was rejected is not shared with later reads", async () => {
  const { node } = makeNode();
  await rejects(node.writes.barrier(), { code: "not_leader" });
  node.start();
  await settle();
  strictEqual(await node.writes.barrier(), 3);
  const huge = new Uint8Array(PROPOSALS_IN_FLIGHT_BYTES_MAX);
  huge.set(writePayload());
  const write = node.writes.write(huge, 0);
  await rejects(node.writes.barrier(), { code: "overloaded" });
  await write;
  strictEqual(await node.writes.barrier(), 5);
});

Deno.test("Node.barrier() that is lost fails with a retryable error, never an unknown outcome", async () => {
  const { node, stateMachine, clock } = await startReady();
  stateMachine.hold();
  const late = outcomeOf(node.writes.barrier());
  await pass(clock, 31_000);
  deepStrictEqual(late, ["overloaded"]);
  const stopped = outcomeOf(node.writes.barrier());
  await settle();
  await node.stop();
  await settle();
  deepStrictEqual(stopped, ["not_ready"]);
  const cluster = await startLeaderOfThree();
  const lost = outcomeOf(cluster.node.writes.barrier());
  await settle();
  cluster.node.loop.receive(laterHeartbeat(cluster.node));
  await settle();
  deepStrictEqual([cluster.node.status.isLeader, lost], [false, ["not_leader"]]);
});

Deno.test("Node.confirmRead() reports too many reads as overload, not as a missing leader", async () => {
  const { node } = await startLeaderOfThree();
  for (let context = 1; context <= READS_PENDING_MAX; context++) {
    strictEqual(node.loop.raft.readIndex(1_000_000 + context), "taken");
  }
  await rejects(node.reads.confirm(1_000), { code: "overloaded", message: /^Cannot confirm read/ });
});

Deno.test("Node.confirmRead() on a follower retries a lost request, and accepts very many reads", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.applied = { ...stateMachine.applied, configuration: THREE };
  const sent: Message[] = [];
  const send = (message: Message): void => void sent.push(message);
  const peers = { ...QUIET_PEERS, send };
  const { node, clock } = makeNode(log, stateMachine, peers);
  node.start();
  const heartbeat = laterHeartbeat(node);
  node.loop.receive(heartbeat);
  await settle();
  for (let context = 1; context <= READS_PENDING_MAX; context++) node.loop.readIndex(-context);
  await rejects(node.reads.confirm(1_000), { code: "overloaded" });
  for (let ms = 0; ms < 1_000; ms += TICK_MS) {
    node.loop.receive(heartbeat);
    await pass(clock, TICK_MS);
  }
  sent.length = 0;
  const fate = outcomeOf(node.reads.confirm(5_000));
  for (let ms = 0; ms < 500; ms += TICK_MS) {
    node.loop.receive(heartbeat);
    await pass(clock, TICK_MS);
  }
  const asked = sent.filter((message) => message.kind === "read_index");
  deepStrictEqual([fate, asked.length], [[], 3]);
  const requestId = asked[1]?.requestId ?? 0;
  const { from, to, term: now } = heartbeat;
  const index = node.status.appliedIndex;
  node.loop.receive({ kind: "read_index_response", from, to, term: now, requestId, index });
  await settle();
  deepStrictEqual(fate, ["done"]);
});

Deno.test("Node.confirmRead() waits for committed entries, and times out when apply stalls", async () => {
  const { node, stateMachine, clock } = await startReady();
  stateMachine.hold();
  runInBackground(node.writes.write(writePayload(), 0), () => {});
  await settle();
  const [short, long] = [
    outcomeOf(node.reads.confirm(1_000)),
    outcomeOf(node.reads.confirm(60_000)),
  ];
  await pass(clock, 900);
  deepStrictEqual([short, long], [[], []]);
  await pass(clock, 200);
  deepStrictEqual([short, long], [["timeout"], []]);
  stateMachine.release();
  await settle();
  deepStrictEqual(long, ["done"]);
});

Deno.test("Node.confirmRead() times out when no entry of the leader's term commits", async () => {
  const { node, log, clock } = makeNode();
  log.hang();
  node.start();
  await settle();
  // The vote is durable, and the first entry of the term is not.
  log.recover();
  log.isFull = true;
  await settle();
  ok(node.status.isLeader);
  const fate = outcomeOf(node.reads.confirm(1_000));
  await pass(clock, 900);
  deepStrictEqual(fate, []);
  await pass(clock, 200);
  deepStrictEqual(fate, ["timeout"]);
});

Deno.test("Node.untilApplied() waits for the index, and reports the applied index on timeout", async () => {
  const { node, clock } = await startReady();
  const next = logIndex(node.status.appliedIndex + 1);
  await node.reads.untilApplied(node.status.appliedIndex, 0);
  const reached = node.reads.untilApplied(next, 1_000);
  await node.writes.write(writePayload(), 0);
  await reached;
  const far = logIndex(next + 5);
  const late = rejects(node.reads.untilApplied(far, 1_000), (error) => {
    ok(error instanceof OperatingError);
    deepStrictEqual(
      [error.code, error.message],
      ["index_not_reached", `Cannot read at index ${far}: this node has applied ${next}`],
    );
    return true;
  });
  await pass(clock, 1_100);
  await late;
});

Deno.test("Node.untilApplied() fails when the node stops", async () => {
  const { node } = await startReady();
  const stopped = rejects(
    node.reads.untilApplied(logIndex(1000), 60_000),
    (error) => error instanceof OperatingError && error.code === "not_ready",
  );
  await node.stop();
  await stopped;
});

Deno.test("Node proposes a decision on a blocked entry, and continues once it is in the log (A4)", async () => {
  for (const ends of [true, false]) {
    const { node, stateMachine } = await startReady();
    stateMachine.blocking.add(3);
    stateMachine.shortage = ends ? undefined : "memory";
    const outcomes = [
      outcomeOf(node.writes.write(writePayload(), 0)),
      outcomeOf(node.writes.write(writePayload(), 0)),
    ];
    await settle();
    deepStrictEqual(stateMachine.decisions, [ends ? "run 3" : "abort 3"]);
    deepStrictEqual(outcomes, [["done"], ["done"]]);
  }
});

Deno.test("Node limits a long write to the smallest member's memory (A4)", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  const node = makeTestNode({
    ...{ log, stateMachine: stateMachine.port, clock: new FakeClock() },
    othersMemoryBytes: () => 5,
  });
  node.start();
  await settle();
  deepStrictEqual(stateMachine.limits, { othersMemoryBytes: 5, timeMs: node.writes.maxWriteMs });
});

Deno.test("Node finds a logged decision after a restart, and proposes no other (A4)", async () => {
  const log = usedLog([writePayload(), writePayload(), decisionPayload(2, "abort")]);
  await log.sync();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.blocking.add(2);
  const { node } = makeNode(log, stateMachine);
  node.start();
  await settle();
  deepStrictEqual([stateMachine.decisions, log.lastIndex], [["abort 2"], 5]);
  ok(node.status.isReady);
});

Deno.test("Node killed between a blocked entry and its decision makes the decision after a restart (A4)", async () => {
  const log = usedLog([writePayload(), writePayload()]);
  await log.sync();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.blocking.add(2);
  const { node, clock } = makeNode(log, stateMachine);
  node.start();
  await pass(clock, ELECTION_MS);
  deepStrictEqual([stateMachine.decisions, node.status.isReady], [["run 2"], true]);
});

Deno.test("Node makes no decision before committing in its term, as the log may hold the decision (A4)", async () => {
  const log = usedLog([writePayload(), writePayload(), decisionPayload(2, "abort")]);
  log.hardState = { ...log.hardState, commit: logIndex(3) };
  await log.sync();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.blocking.add(2);
  const { node, clock } = makeNode(log, stateMachine);
  node.start();
  await pass(clock, ELECTION_MS);
  deepStrictEqual([stateMachine.decisions, log.lastIndex], [["abort 2"], 5]);
});

Deno.test("Node proposes a decision even when the write queue is full (A4)", async () => {
  const { node, stateMachine, clock } = await startReady();
  stateMachine.blocking.add(3);
  const huge = new Uint8Array(PROPOSALS_IN_FLIGHT_BYTES_MAX);
  huge.set(writePayload());
  const fate = outcomeOf(node.writes.write(huge, 0));
  throws(() => node.loop.proposals.add({ ...unheard(), payload: new Uint8Array(1) }), {
    code: "overloaded",
  });
  await pass(clock, 200);
  deepStrictEqual([stateMachine.decisions, fate], [["run 3"], ["done"]]);
});

Deno.test("Node never proposes a membership change after an entry that may block (A4, D2)", async () => {
  const { node, log, stateMachine } = await startReady();
  stateMachine.blocking.add(3);
  stateMachine.hold();
  const first = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  const change = { form: "joint", transition: "auto", context: new Uint8Array() } as const;
  const same = { type: "add_voter", nodeId: nodeId(1) } as const;
  const changed = outcomeOf(node.writes.changeMembers({ ...change, changes: [same] }));
  await rejects(node.writes.changeMembers({ ...change, changes: [same] }), { code: "overloaded" });
  const second = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  strictEqual(log.lastIndex, 3, "the change or the write behind it is in the log");
  stateMachine.release();
  await settle();
  deepStrictEqual([first, changed, second], [["done"], ["done"], ["done"]]);
  deepStrictEqual(log.entries.slice(2).map(({ kind }) => kind), [
    "normal",
    "conf_change",
    "normal",
  ]);
});

Deno.test("Node retries a rejected decision, with or without traffic (A4)", async () => {
  const { node, stateMachine, clock } = await startReady();
  stateMachine.blocking.add(3);
  const fate = outcomeOf(node.writes.write(writePayload(), 0));
  const { proposals } = node.loop;
  proposals.add = () => {
    throw new OperatingError("overloaded", "full");
  };
  await settle();
  deepStrictEqual(stateMachine.decisions, []);
  Reflect.deleteProperty(proposals, "add");
  await pass(clock, TICK_MS);
  deepStrictEqual([stateMachine.decisions, fate], [["run 3"], ["done"]]);
});

Deno.test("Node.assertWritable() rejects writes while the database's disk is full, and then recovers (A3)", async () => {
  const { node, stateMachine, clock } = await startReady();
  stateMachine.isFull = true;
  const fate = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  throws(() => node.writes.assertWritable(), { code: "disk_full" });
  await pass(clock, 1_000);
  deepStrictEqual(fate, []);
  stateMachine.isFull = false;
  await pass(clock, 300);
  deepStrictEqual(fate, ["done"]);
  node.writes.assertWritable();
  deepStrictEqual(stateMachine.entries.map(({ index }) => index), [2, 3]);
});

Deno.test("Node rejects queued writes while the log's disk is full, and proposed ones get their results (A3)", async () => {
  const { node, log, clock } = await startReady();
  log.isFull = true;
  const proposed = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  const queued = outcomeOf(node.writes.write(writePayload(), 0));
  await pass(clock, 2 * TICK_MS);
  deepStrictEqual([proposed, queued], [[], ["disk_full"]]);
  log.isFull = false;
  await pass(clock, 300);
  deepStrictEqual([proposed, log.lastIndex], [["done"], 3]);
});

Deno.test("Node.assertWritable() rejects writes when space is low, before a write runs out of it (A3)", async () => {
  const { node, stateMachine } = await startReady();
  stateMachine.hasFreeSpace = false;
  throws(() => node.writes.assertWritable(), { code: "disk_full" });
  strictEqual(node.writes.spaceRefusal?.code, "disk_full");
  stateMachine.hasFreeSpace = true;
  node.writes.assertWritable();
  strictEqual(node.writes.spaceRefusal, undefined);
});

Deno.test("Node.stop() completes with a full log disk, and reports unwritten entries as unknown", async () => {
  const { node, log, clock } = await startReady();
  log.isFull = true;
  const fate = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  throws(() => node.writes.assertWritable(), { code: "disk_full" });
  const snapshot = outcomeOf(node.compaction.snapshotOnRequest(undefined));
  const stopped = outcomeOf(node.stop());
  await pass(clock, 500);
  deepStrictEqual([stopped, fate, snapshot], [["done"], ["outcome_unknown"], ["disk_full"]]);
  strictEqual(log.lastIndex, 2);
});

/** Large enough that its batch does not wait. */
function largePayload(): Uint8Array {
  return writePayload(`INSERT INTO t VALUES('${"x".repeat(10_000)}')`);
}

Deno.test("A small write waits while others are applied, for a tick at most; a large one does not", async () => {
  const { node, log, stateMachine, clock } = await startReady();
  stateMachine.hold();
  for (const payload of [writePayload(), writePayload()]) {
    outcomeOf(node.writes.write(payload, 0));
    await settle();
  }
  const first = log.lastIndex;
  await pass(clock, TICK_MS);
  strictEqual(log.lastIndex, first + 1, "a tick later");
  outcomeOf(node.writes.write(largePayload(), 0));
  await settle();
  strictEqual(log.lastIndex, first + 2, "at once");
  await node.stop();
});

Deno.test("Node.stop() rejects queued writes, and reports proposed ones as unknown", async () => {
  const { node, log, stateMachine } = await startReady();
  stateMachine.hold();
  const applying = outcomeOf(node.writes.write(writePayload(), 0));
  await settle();
  log.hang();
  const syncing = outcomeOf(node.writes.write(largePayload(), 0));
  await settle();
  const queued = outcomeOf(node.writes.write(writePayload(), 0));
  const stopped = node.stop();
  log.recover();
  await stopped;
  await settle();
  deepStrictEqual(
    [applying, syncing, queued],
    [["outcome_unknown"], ["outcome_unknown"], ["not_ready"]],
  );
});

/** A proposal whose outcome is ignored. */
function unheard(): {
  readonly format: 0;
  readonly queueDeadlineMs: number;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: () => void;
} {
  return { format: 0, queueDeadlineMs: 1, deadlineMs: 1, resolve: () => {}, reject: () => {} };
}

Deno.test("Node serves weak reads until its lease ends, or until it votes for its successor (E4)", async () => {
  const { node, log, clock } = await startLeaderOfThree();
  const { loop } = node;
  const envelope = { from: nodeId(2), to: nodeId(1), term: loop.raft.term };
  loop.receive({
    kind: "append_response",
    ...envelope,
    index: log.lastIndex,
    rejection: undefined,
  });
  const respond = async (leaseEndMs: number | undefined): Promise<boolean> => {
    loop.receive({ kind: "heartbeat_response", ...envelope, readRound: 0, leaseEndMs });
    await settle();
    return node.reads.mayReadWeakly();
  };
  strictEqual(await respond(undefined), false, "a response without a promise");
  ok(await respond(clock.monotonicMs() + TICK_MS));
  await pass(clock, TICK_MS);
  strictEqual(node.reads.mayReadWeakly(), false);
  ok(await respond(clock.monotonicMs() + TICK_MS));
  loop.receive({
    kind: "vote_request",
    ...{ ...envelope, term: term(envelope.term + 1), ballot: "vote", isTransfer: true },
    ...{
      lastIndex: log.lastIndex,
      lastTerm: envelope.term,
      commit: logIndex(0),
      commitTerm: term(0),
    },
  });
  await settle();
  strictEqual(node.reads.weakReadsUntilMs, -Infinity);
});

Deno.test("Node confirms a weak read on the leader without waiting for a write that is still running (E4)", async () => {
  const { node, log, stateMachine } = await startLeaderOfThree();
  const envelope = { from: nodeId(2), to: nodeId(1), term: node.loop.raft.term };
  const acknowledge = async (): Promise<void> => {
    await settle();
    const index = log.lastIndex;
    node.loop.receive({ kind: "append_response", ...envelope, index, rejection: undefined });
    await settle();
  };
  await acknowledge();
  const { appliedIndex } = node.status;
  stateMachine.hold();
  node.loop.propose({ ...unheard(), payload: writePayload(), queueDeadlineMs: Infinity });
  await acknowledge();
  strictEqual(node.status.commitIndex, appliedIndex + 1);
  const [linearizable, weak] = [node.reads.confirm(1_000), node.reads.confirmWeakly(1_000)];
  const outcomeOf = (read: Promise<number>): Promise<number | "waits"> =>
    Promise.race([read, settle().then(() => "waits" as const)]);
  strictEqual(await outcomeOf(weak), "waits");
  node.loop.receive({ kind: "heartbeat_response", ...envelope, readRound: 1 });
  deepStrictEqual([await outcomeOf(weak), await outcomeOf(linearizable)], [appliedIndex, "waits"]);
});

/** The sole voter beside learner 2. It has not started. */
function besideLearner(peers: PeersPort): ExposedNode {
  const log = new MemoryLog();
  const machine = new MemoryStateMachine(log);
  const configuration = encodeConfiguration({ ...votersOnly([nodeId(1)]), learners: [nodeId(2)] });
  machine.applied = { ...machine.applied, configuration };
  return makeTestNode({ log, stateMachine: machine.port, clock: new FakeClock(), peers });
}

Deno.test("Node keeps a message that arrives before it starts, so that no observer misses an event", async () => {
  const node = besideLearner(QUIET_PEERS);
  node.inbox.receive(laterHeartbeat(node));
  await settle();
  const leaders: number[] = [];
  node.observers.push({ onRoleChanged: () => leaders.push(node.status.leaderId) });
  node.start();
  await settle();
  strictEqual(leaders.length, 1);
});

Deno.test("Node counts a snapshot as lost if its export was deleted", async () => {
  for (const isSent of [true, false]) {
    const configuration = { ...votersOnly([nodeId(1)]), learners: [nodeId(2)] };
    const snapshot = { index: logIndex(1), term: term(1), configuration };
    const node = besideLearner({
      ...QUIET_PEERS,
      snapshotToSend: () => snapshot,
      maybeSendSnapshot: () => isSent,
    });
    node.start();
    node.leadership.campaign();
    await settle();
    const envelope = { from: nodeId(2), to: nodeId(1), term: node.status.term };
    const rejection = { hintIndex: logIndex(0), hintTerm: term(0) };
    node.inbox.receive({ kind: "append_response", ...envelope, index: logIndex(1), rejection });
    await settle();
    strictEqual(node.leadership.progress()[1]?.state, isSent ? "snapshot" : "probe");
  }
});

Deno.test("Node forgets the lock of a database that a snapshot has dropped", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.applied = { ...stateMachine.applied, configuration: THREE };
  const snapshot = {
    ...log.snapshotPoint,
    index: logIndex(10),
    term: term(2),
    configuration: THREE,
  };
  const lastIndexOf = (id?: number) => id === 6 ? 1 : undefined;
  Object.assign(stateMachine, { named: { ...stateMachine.named, lastIndexOf } });
  const { node } = makeNode(log, stateMachine, {
    ...QUIET_PEERS,
    stage: () => Promise.resolve(snapshot),
  });
  node.start();
  const ids = [0, 5, 6];
  const before = ids.map((id) => node.writes.locks.of(id));
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(2) };
  const configuration = votersOnly([1, 2, 3]);
  node.loop.receive({ kind: "snapshot", ...envelope, snapshot: { ...snapshot, configuration } });
  await settle();
  strictEqual(node.status.appliedIndex, 10);
  deepStrictEqual(ids.map((id) => before.includes(node.writes.locks.of(id))), [true, false, true]);
});

Deno.test("A leader takes no client's write until it has applied the lowest level, and the one that its peers announce (F1)", async () => {
  for (const [applied, announced, needed] of [[7, 0, 8], [8, 9, 9]] as const) {
    const [log, clock] = [new MemoryLog(), new FakeClock()];
    const machine = new MemoryStateMachine(log);
    machine.applied = { ...machine.applied, featureLevel: applied };
    const announcedLevel = (): number => announced;
    const node = makeTestNode({
      log,
      stateMachine: machine.port,
      clock,
      peers: QUIET_PEERS,
      announcedLevel,
    });
    node.start();
    clock.advance(ELECTION_MS);
    await settle();
    const { status, writes } = node;
    deepStrictEqual([status.isLeader, status.isReady], [true, false]);
    strictEqual(status.featureLevel, Math.max(applied, announced));
    await rejects(writes.write(writePayload(), 0), { code: "not_leader" });
    machine.applied = { ...machine.applied, featureLevel: needed };
    clock.advance(TICK_MS);
    await settle();
    ok(status.isReady);
    await node.stop();
  }
});
