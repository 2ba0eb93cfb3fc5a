/**
 * Tests the event loop with the real Raft core: what it writes to the log and the database in
 * response to a leader's messages, and in which order.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { type ConfChangeSingle, encodeConfChange } from "../../raft/membership/conf_change.ts";
import { productionConfig } from "../../raft/config.ts";
import { decodeConfiguration, encodeConfiguration } from "../../raft/membership/configuration.ts";
import type { Message } from "../../raft/message.ts";
import type { ConfState, Entry } from "../../raft/types.ts";
import { EventLoop } from "./event_loop.ts";
import { TICK_MS } from "../limits.ts";
import type { SnapshotPoint } from "../ports/log.ts";
import type { PeersPort } from "../ports/peers.ts";
import { LEASE_MS, LEASE_MS_MAX } from "./read/leader_lease.ts";
import {
  decisionPayload,
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  PASSIVE_DECISIONS,
  QUIET_PEERS,
  settle,
  writePayload,
} from "../testing/fakes.ts";

const THREE: ConfState = configuration(1, 2, 3);

function configuration(...voters: number[]): ConfState {
  return {
    voters: voters.map(nodeId),
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
}

interface Follower {
  readonly loop: EventLoop;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly sent: Message[];
  readonly missing: number[];
  readonly clock: FakeClock;
}

/** Node 1 of three, on a log that may already have entries. */
function startFollower(log = new MemoryLog(), clock = new FakeClock()): Follower {
  const stateMachine = new MemoryStateMachine(log);
  stateMachine.applied = {
    ...stateMachine.applied,
    configuration: encodeConfiguration(THREE),
  };
  const sent: Message[] = [];
  const missing: number[] = [];
  const peers: PeersPort = {
    ...QUIET_PEERS,
    send: (message) => void sent.push(message),
    stage: (snapshot) => Promise.resolve(markerAt(snapshot)),
  };
  const loop = new EventLoop({
    config: productionConfig(nodeId(1)),
    log,
    stateMachine: stateMachine.port,
    clock,
    entropy: { bytes: (count) => new Uint8Array(count), below: () => 0 },
    peers,
  });
  loop.listen({
    hasReadsWaiting: () => true,
    onApplied: () => {},
    onReadable: () => {},
    onReadIndex: () => {},
    onReadOverload: () => {},
    onRoleChanged: () => {},
    onTick: () => {},
    onFatal: (error) => {
      throw error;
    },
  });
  loop.start({
    ...PASSIVE_DECISIONS,
    onMissing: ({ index }) => {
      missing.push(index);
      return "wait";
    },
  });
  return { loop, log, stateMachine, sent, missing, clock };
}

function markerAt(snapshot: { readonly index: SnapshotPoint["index"] }): SnapshotPoint {
  return {
    index: snapshot.index,
    term: term(2),
    entryChain: "",
    configuration: encodeConfiguration(THREE),
    generation: 2,
  };
}

function entriesOf(
  from: number,
  entryTerm: number,
  contents: readonly (Uint8Array | ConfChangeSingle)[],
): Entry[] {
  return contents.map((content, place) => {
    const isChange = !(content instanceof Uint8Array);
    const payload = isChange
      ? encodeConfChange({
        form: "joint",
        transition: "auto",
        changes: [content],
        context: new Uint8Array(),
      })
      : content;
    const { index, term } = memoryEntry(from + place, { term: entryTerm });
    return {
      index,
      term,
      kind: isChange ? "conf_change" : "normal",
      size: payload.length,
      payload,
    };
  });
}

/** An AppendEntries message from node 2. */
function append(options: {
  readonly term: number;
  readonly prev: readonly [index: number, term: number];
  readonly entries: readonly Entry[];
  readonly commit: number;
}): Message {
  const [prevIndex, prevTerm] = options.prev;
  return {
    kind: "append",
    from: nodeId(2),
    to: nodeId(1),
    term: term(options.term),
    prevIndex: logIndex(prevIndex),
    prevTerm: term(prevTerm),
    entries: options.entries,
    commit: logIndex(options.commit),
  };
}

const FROM_VOTER = { from: nodeId(2), to: nodeId(1), term: term(2) };

/** Makes the node win the election of term 2. `wallMs` is node 2's clock. */
async function win({ loop, clock }: Follower, wallMs = 0): Promise<void> {
  clock.advance(LEASE_MS_MAX);
  const nothing = { commit: logIndex(0), commitTerm: term(0), wallMs };
  loop.campaign();
  for (const ballot of ["pre_vote", "vote"] as const) {
    await settle();
    loop.receive({ kind: "vote_response", ballot, ...FROM_VOTER, isGranted: true, ...nothing });
  }
  await settle();
}

/** Makes the node the leader of term 2, with its first entry committed. */
async function elect(follower: Follower, wallMs = 0): Promise<void> {
  await win(follower, wallMs);
  const index = logIndex(2);
  follower.loop.receive({ kind: "append_response", ...FROM_VOTER, index, rejection: undefined });
  await settle();
}

function accepted(sent: readonly Message[]): number[] {
  return sent.flatMap((each) => each.kind === "append_response" ? [each.index] : []);
}

Deno.test("EventLoop acknowledges and applies nothing before it is locally durable (D1)", async () => {
  const { loop, log, stateMachine, sent } = startFollower();
  log.hang();
  const entries = entriesOf(2, 2, [writePayload(), writePayload()]);
  loop.receive(append({ term: 2, prev: [1, 1], entries, commit: 3 }));
  await settle();
  deepStrictEqual([accepted(sent), stateMachine.applied.index], [[], 1]);
  log.recover();
  await settle();
  deepStrictEqual([accepted(sent), stateMachine.applied.index], [[3], 3]);
});

Deno.test("EventLoop after a stall steps the leader's messages first, and ticks only once (E1)", async () => {
  const { loop, sent, clock } = startFollower();
  const heartbeat = (): void =>
    loop.receive({
      kind: "heartbeat",
      from: nodeId(2),
      to: nodeId(1),
      term: term(1),
      commit: logIndex(1),
      readRound: 0,
    });
  heartbeat();
  await settle();
  // A stall of ten seconds: timers are late, and the leader's messages are still unread.
  clock.advance(10_000);
  heartbeat();
  await settle();
  strictEqual(loop.raft.state.electionElapsed, 1);
  deepStrictEqual(sent.filter(({ kind }) => kind === "vote_request"), []);
  strictEqual(loop.role.leader, 2);
});

Deno.test("EventLoop does not count a former leader's requests as leader contact (V2)", async () => {
  const { loop, clock } = startFollower();
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(2) } as const;
  const prev = [1, 1] as const;
  loop.receive(append({ term: 2, prev, entries: [], commit: 1 }));
  await settle();
  loop.receive(append({ term: 2, prev, entries: [], commit: 1 }));
  const heardMs = clock.monotonicMs();
  strictEqual(loop.leaderContactMs, heardMs);
  clock.advance(10);
  const last = { lastIndex: logIndex(1), lastTerm: term(1), commit: logIndex(1) };
  const ballot = { ballot: "pre_vote", isTransfer: false, ...last, commitTerm: term(1) } as const;
  loop.receive({ kind: "vote_request", ...envelope, term: term(3), ...ballot });
  loop.receive({ kind: "read_index", ...envelope, term: term(0), requestId: 1 });
  await settle();
  deepStrictEqual([loop.role.leader, loop.leaderContactMs], [2, heardMs]);
  loop.receive({ kind: "heartbeat", ...envelope, commit: logIndex(1), readRound: 0 });
  strictEqual(loop.leaderContactMs, clock.monotonicMs());
});

Deno.test("EventLoop ignores an older leader's decision entry that is about to be replaced (A4)", async () => {
  const log = new MemoryLog();
  const { commit } = log.hardState;
  const old = [memoryEntry(2), memoryEntry(3, { payload: decisionPayload(2, "abort") })];
  log.appendNow({ entries: old, hardState: { term: term(1), vote: nodeId(2), commit } });
  await log.sync();
  const { loop, stateMachine, missing } = startFollower(log);
  stateMachine.blocking.add(2);
  loop.receive(append({ term: 2, prev: [2, 1], entries: [], commit: 2 }));
  await settle();
  deepStrictEqual(missing.at(-1), 2);
  // A vote in a failed election keeps the disk busy while the entries are replaced.
  log.hang();
  loop.receive({
    kind: "vote_request",
    ballot: "vote",
    from: nodeId(3),
    to: nodeId(1),
    term: term(3),
    lastIndex: logIndex(3),
    lastTerm: term(1),
    isTransfer: true,
    commit: logIndex(0),
    commitTerm: term(0),
  });
  await settle();
  const entries = entriesOf(3, 4, [writePayload(), decisionPayload(2, "run")]);
  loop.receive(append({ term: 4, prev: [2, 1], entries, commit: 4 }));
  await settle();
  deepStrictEqual(stateMachine.decisions, []);
  log.recover();
  await settle();
  deepStrictEqual([stateMachine.decisions, stateMachine.applied.index], [["run 2"], 4]);
});

Deno.test("EventLoop stores each change's own resulting configuration when changes arrive together (D2)", async () => {
  const { loop, stateMachine } = startFollower();
  const entries = entriesOf(2, 2, [
    { type: "add_learner", nodeId: nodeId(4) },
    writePayload(),
    { type: "add_voter", nodeId: nodeId(4) },
    { type: "remove", nodeId: nodeId(3) },
  ]);
  loop.receive(append({ term: 2, prev: [1, 1], entries, commit: 5 }));
  await settle();
  const stored = stateMachine.entries.flatMap(({ configuration }) =>
    configuration === undefined ? [] : [decodeConfiguration(configuration)]
  );
  deepStrictEqual(stored.map((each) => [each?.voters, each?.learners]), [
    [[1, 2, 3], [4]],
    [[1, 2, 3, 4], []],
    [[1, 2, 4], []],
  ]);
  deepStrictEqual(loop.members.configuration, stored.at(-1));
  deepStrictEqual(loop.raft.configuration, stored.at(-1));
  strictEqual(stateMachine.batches.length, 3);
});

Deno.test("EventLoop writes entries that arrive with a snapshot after it, before acknowledging them (S2)", async () => {
  const { loop, log, stateMachine, sent } = startFollower();
  stateMachine.hold();
  const applying = entriesOf(2, 2, [writePayload()]);
  loop.receive(append({ term: 2, prev: [1, 1], entries: applying, commit: 2 }));
  await settle();
  const snapshot = { index: logIndex(10), term: term(2), configuration: THREE };
  loop.receive({ kind: "snapshot", from: nodeId(2), to: nodeId(1), term: term(2), snapshot });
  const entries = entriesOf(11, 2, [writePayload(), writePayload()]);
  loop.receive(append({ term: 2, prev: [10, 2], entries, commit: 12 }));
  await settle();
  // Apply must drain first.
  deepStrictEqual([stateMachine.batches, log.calls], [["2-2"], []]);
  stateMachine.release();
  await settle();
  deepStrictEqual(log.calls, ["marker 10", "release but 2"]);
  deepStrictEqual([log.firstIndex, log.lastIndex, stateMachine.applied.index], [11, 12, 12]);
  ok(accepted(sent).includes(12));
});

Deno.test("EventLoop installs two pending snapshots in order (S2)", async () => {
  const { loop, log, stateMachine } = startFollower();
  stateMachine.hold();
  const applying = entriesOf(2, 2, [writePayload()]);
  loop.receive(append({ term: 2, prev: [1, 1], entries: applying, commit: 2 }));
  await settle();
  for (const [from, at] of [[2, 2], [3, 3]] as const) {
    const snapshot = { index: logIndex(10 * at), term: term(2), configuration: THREE };
    const envelope = { from: nodeId(from), to: nodeId(1), term: term(at) };
    loop.receive({ kind: "snapshot", ...envelope, snapshot });
    await settle();
  }
  stateMachine.release();
  await settle();
  deepStrictEqual(log.calls, ["marker 20", "release but 2", "marker 30", "release but 2"]);
  deepStrictEqual([log.firstIndex, stateMachine.applied.index], [31, 30]);
});

Deno.test("EventLoop does not count heartbeat responses from an older term (E4)", async () => {
  const leader = startFollower();
  const { loop } = leader;
  await elect(leader);
  loop.readIndex(1);
  loop.scheduleTurn();
  await settle();
  const answer = {
    kind: "heartbeat_response",
    from: nodeId(2),
    to: nodeId(1),
    readRound: 0,
    leaseEndMs: 5_000,
  } as const;
  loop.receive({ ...answer, term: term(1) });
  strictEqual(loop.leaseEndMs, 0);
  loop.receive({ ...answer, term: term(2) });
  strictEqual(loop.leaseEndMs, 5_000);
});

/** Has node 1 promise a lease to node 2, the leader of term 1. */
async function promiseLease({ loop, sent }: Follower): Promise<void> {
  loop.receive({
    kind: "heartbeat",
    ...{ from: nodeId(2), to: nodeId(1), term: term(1), commit: logIndex(0), readRound: 0 },
    ...{ leaseMs: LEASE_MS, leaseEndMs: 77 },
  });
  await settle();
  strictEqual(sent.find((message) => message.kind === "heartbeat_response")?.leaseEndMs, 77);
}

const NO_COMMIT = { commit: logIndex(0), commitTerm: term(0) };

Deno.test("EventLoop sends no vote during its promise or after a start, even for a transfer (E3)", async () => {
  for (const waitMs of [LEASE_MS, LEASE_MS_MAX]) {
    const follower = startFollower();
    const { loop, sent, clock } = follower;
    if (waitMs === LEASE_MS) await promiseLease(follower);
    loop.receive({
      kind: "vote_request",
      ...{ from: nodeId(3), to: nodeId(1), term: term(2), ballot: "vote", isTransfer: true },
      ...{ lastIndex: logIndex(1), lastTerm: term(1), ...NO_COMMIT },
    });
    const votesAfter = async (ms: number): Promise<boolean[]> => {
      await settle();
      clock.advance(ms);
      await settle();
      return sent.flatMap((message) => message.kind === "vote_response" ? [message.isGranted] : []);
    };
    deepStrictEqual([await votesAfter(waitMs - 1), await votesAfter(1)], [[], [true]]);
  }
});

Deno.test("EventLoop counts no vote during its promise, except that of the lease's holder (E3)", async () => {
  for (const [voter, earlyRole] of [[3, "candidate"], [2, "leader"]] as const) {
    const follower = startFollower();
    const { loop, clock } = follower;
    await promiseLease(follower);
    loop.receive({ kind: "timeout_now", from: nodeId(2), to: nodeId(1), term: term(1) });
    await settle();
    loop.receive({
      kind: "vote_response",
      ...{ from: nodeId(voter), to: nodeId(1), term: term(2), ballot: "vote", isGranted: true },
      ...NO_COMMIT,
    });
    const roleAfter = async (ms: number): Promise<string> => {
      await settle();
      clock.advance(ms);
      await settle();
      return loop.role.role;
    };
    deepStrictEqual([await roleAfter(LEASE_MS - 1), await roleAfter(1)], [earlyRole, "leader"]);
  }
});

Deno.test("EventLoop announces its last index to followers until it knows its commit index", async () => {
  const leader = startFollower();
  const { clock, sent, loop } = leader;
  const toldNow = async (): Promise<number | undefined> => {
    for (let tick = 0; tick < 2; tick++) {
      clock.advance(TICK_MS);
      await settle();
    }
    const heartbeat = sent.findLast(({ kind }) => kind === "heartbeat");
    return heartbeat?.kind === "heartbeat" ? heartbeat.leaderCommit : undefined;
  };
  await win(leader);
  deepStrictEqual([loop.raft.state.log.commit, await toldNow()], [1, 2]);
  const index = logIndex(2);
  loop.receive({ kind: "append_response", ...FROM_VOTER, index, rejection: undefined });
  loop.raft.propose([{ kind: "normal", size: 0, payload: new Uint8Array(0) }]);
  strictEqual(await toldNow(), 2);
});

Deno.test("EventLoop after losing leadership returns results of its committed writes, never of the next leader's entries", async () => {
  const leader = startFollower();
  const { loop, log, stateMachine, clock } = leader;
  await elect(leader);
  stateMachine.hold();
  const outcomes: string[] = [];
  for (const name of ["first", "second"]) {
    loop.propose({
      payload: writePayload(),
      format: 0,
      queueDeadlineMs: 1000,
      deadlineMs: 1000,
      resolve: ({ raftIndex }) => outcomes.push(`${name} is entry ${raftIndex}`),
      reject: ({ code }) => outcomes.push(`${name}: ${code}`),
    });
    clock.advance(TICK_MS);
    await settle();
  }
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(2) };
  const index = logIndex(3);
  loop.receive({ kind: "append_response", ...envelope, index, rejection: undefined });
  await settle();
  strictEqual(log.lastIndex, 4);
  const entries = entriesOf(4, 3, [writePayload()]);
  loop.receive(append({ term: 3, prev: [3, 2], entries, commit: 4 }));
  await settle();
  deepStrictEqual(outcomes, ["second: outcome_unknown"]);
  stateMachine.release();
  await settle();
  deepStrictEqual(outcomes.slice(1), ["first is entry 3"]);
  strictEqual(loop.proposals.count, 0);
});

Deno.test("EventLoop proposes the voters' time from a leader's first entry on, and reports its own clock (T1)", async () => {
  const trueMs = 1_000_000_000_000;
  const aheadMs = 2 * trueMs;
  class ClockAhead extends FakeClock {
    override wallMs(): number {
      return aheadMs;
    }
  }
  const leader = startFollower(new MemoryLog(), new ClockAhead());
  const { loop, log, sent } = leader;
  await elect(leader, trueMs);
  const deadlines = { queueDeadlineMs: 1000, deadlineMs: 1000 };
  const nobody = { resolve: () => {}, reject: () => {} };
  loop.propose({ payload: writePayload(), format: 0, ...deadlines, ...nobody });
  await settle();
  const command = decodeCommand(log.entries.at(-1)?.payload ?? new Uint8Array());
  ok(command.kind === "execute");
  strictEqual(command.nowMs, trueMs);
  const request = { from: nodeId(2), to: nodeId(1), term: term(3) };
  const asked = { lastIndex: logIndex(9), lastTerm: term(2), isTransfer: true };
  const commits = { commit: logIndex(2), commitTerm: term(2) };
  loop.receive({ kind: "vote_request", ballot: "vote", ...request, ...asked, ...commits });
  await settle();
  const vote = sent.findLast(({ kind }) => kind === "vote_response");
  ok(vote?.kind === "vote_response" && vote.isGranted);
  strictEqual(vote.wallMs, aheadMs);
});

Deno.test("EventLoop does not accumulate responses to heartbeats while its disk is full", async () => {
  const { loop, log, sent, clock } = startFollower();
  log.isFull = true;
  const entries = entriesOf(2, 2, [writePayload()]);
  loop.receive(append({ term: 2, prev: [1, 1], entries, commit: 1 }));
  for (let count = 0; count < 100; count++) {
    await settle();
    loop.receive(append({ term: 2, prev: [2, 2], entries: [], commit: 1 }));
  }
  await settle();
  log.isFull = false;
  clock.advance(250);
  await settle();
  deepStrictEqual(accepted(sent), [2]);
  loop.receive(append({ term: 2, prev: [2, 2], entries: [], commit: 2 }));
  await settle();
  deepStrictEqual(accepted(sent), [2, 2]);
});

Deno.test("EventLoop answers a snapshot that it declines with its position (E6)", async () => {
  const { loop, sent } = startFollower();
  const snapshot = { index: logIndex(1), term: term(1), configuration: THREE };
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(1) };
  strictEqual(loop.offerSnapshot({ kind: "snapshot", ...envelope, snapshot }), false);
  await settle();
  const answers = sent.filter((message) => message.kind === "append_response");
  deepStrictEqual(answers.map(({ to, index, rejection }) => [to, index, rejection]), [[
    2,
    1,
    undefined,
  ]]);
});

Deno.test("EventLoop.requestSnapshot() asks the leader only once", async () => {
  const { loop, sent } = startFollower();
  const envelope = { from: nodeId(2), to: nodeId(1), term: term(1) };
  loop.receive({ kind: "heartbeat", ...envelope, commit: logIndex(1), readRound: 0 });
  await settle();
  sent.length = 0;
  loop.requestSnapshot();
  loop.requestSnapshot();
  loop.scheduleTurn();
  await settle();
  strictEqual(sent.length, 1);
});
