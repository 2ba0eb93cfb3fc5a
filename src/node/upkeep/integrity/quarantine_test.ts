/**
 * Tests the consistency check (V1) and quarantine (V2) on one in-memory follower: how it reacts to
 * a check result, what it refuses in quarantine, and how it is re-seeded. Whole clusters are tested
 * in tests/harnesses/sim (`--diverge`).
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId, nodeId, term } from "../../../base/names/ids.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { productionConfig } from "../../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../../raft/membership/configuration.ts";
import type { Message } from "../../../raft/message.ts";
import { APPLY_DELAY_MS } from "../../loop/apply/apply_delay.ts";
import type { StateDigest } from "../../ports/integrity.ts";
import type { LogEntry, SnapshotPoint } from "../../ports/log.ts";
import type { PeersPort } from "../../ports/peers.ts";
import type { ExposedNode } from "../../testing/exposed_node.ts";
import { CENSUS_INTERVAL_MS, Quarantine } from "./quarantine.ts";
import { readReplicaCommand } from "../../loop/apply/replica_entries.ts";
import {
  CLEAN_RECORD,
  type HealthRecord,
  ReplicaHealth,
} from "../../member/health/replica_health.ts";
import { COMPARE_MISSED_MS_MAX, type ReplicaAlarm, ReplicaWatch } from "./replica_watch.ts";
import {
  makeTestNode,
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  NO_NAMED,
  QUIET_PEERS,
  settle,
} from "../../testing/fakes.ts";

const SELF = nodeId(3);
const LEADER = nodeId(1);
const TICK_MS = 50;

interface Setup {
  readonly record?: HealthRecord;
  readonly log?: MemoryLog;
  readonly voters?: readonly number[];
}

/** Node 3 of three. The test plays node 1, the leader of term 2. */
class Follower {
  readonly node: ExposedNode;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly health: ReplicaHealth;
  readonly quarantine: Quarantine;
  readonly watch: ReplicaWatch;
  readonly clock = new FakeClock();
  readonly saved: HealthRecord[] = [];
  readonly said: string[] = [];
  readonly sent: Message[] = [];
  readonly asked: number[] = [];
  readonly reported: number[] = [];
  /** The copy received from the leader. */
  received: SnapshotPoint | undefined;
  isDiskFull = false;
  hasDigests = true;
  /** Other nodes that are in quarantine, and those that do not respond. */
  readonly out = new Set<NodeId>();
  readonly silent = new Set<NodeId>();

  constructor({ record = CLEAN_RECORD, log = new MemoryLog(), voters = [1, 2, 3] }: Setup = {}) {
    this.log = log;
    const stateMachine = new MemoryStateMachine(log);
    this.stateMachine = stateMachine;
    stateMachine.activateGeneration = () => this.#activate(log.snapshotPoint);
    const configuration = encodeConfiguration(votersOnly(voters.map(nodeId)));
    stateMachine.applied = { ...stateMachine.applied, configuration };
    const health = new ReplicaHealth(record);
    this.health = health;
    const { clock } = this;
    const peers: Partial<PeersPort> = {
      ...QUIET_PEERS,
      send: (message) => this.#send(message),
    };
    const onFatal = (error: unknown): never => {
      throw error;
    };
    this.node = makeTestNode({
      config: productionConfig(SELF),
      log,
      stateMachine: stateMachine.port,
      clock,
      peers: peers as PeersPort,
      policy: { entriesMin: 1, bytesMin: 0, intervalMs: 1e9, trailingEntries: 0 },
      health,
      onFatal,
    });
    this.quarantine = new Quarantine({
      ...this.node,
      store: { record, save: (saved) => this.#save(saved) },
      log,
      stateMachine,
      peers: {
        keptOwnFiles: false,
        receivedState: (index) => this.#receivedState(index),
        stageReceived: () => Promise.resolve(this.received),
      },
      clock,
      requestDatabaseCopy: (_, indexMin) => Promise.resolve(void this.asked.push(indexMin)),
      isMemberQuarantined: (member) => this.#isMemberQuarantined(member),
      onChanged: ({ kind, index }) => this.said.push(`${kind} ${index}`),
      onFatal,
    });
    this.watch = new ReplicaWatch({
      ...this.node,
      stateMachine: {
        named: NO_NAMED,
        comparison: (index) => Promise.resolve(this.hasDigests ? digestAt(index) : undefined),
      },
      health,
      clock,
      times: { intervalMs: 1_000, waitMs: 300 },
      isAlive: () => true,
      report: (_, { index }) => Promise.resolve(void this.reported.push(index)),
      onAlarm: (alarm: ReplicaAlarm) => this.said.push(`alarm ${alarm.kind}`),
      onDiverged: (found) => this.quarantine.begin(found),
      onMissed: (count) => this.said.push(`missed ${count}`),
      onCopyConfirmed: (index) => this.quarantine.onCopyConfirmed(index),
      onUndecided: () => this.said.push("undecided"),
      onFatal,
    });
    this.node.observers.push(this.watch);
    this.node.observers.push(this.quarantine);
    this.node.start();
  }

  #send(message: Message): void {
    this.sent.push(message);
    if (message.kind !== "read_index") return;
    const { from, to, requestId } = message;
    queueMicrotask(() => {
      const index = this.log.lastIndex;
      const answer = { from: to, to: from, term: term(2), requestId, index };
      this.node.loop.receive({ kind: "read_index_response", ...answer });
    });
  }

  #save(record: HealthRecord): Promise<void> {
    if (this.isDiskFull) return Promise.reject(new OperatingError("disk_full", "full"));
    this.saved.push(record);
    return Promise.resolve();
  }

  #isMemberQuarantined(member: NodeId): Promise<boolean> {
    if (!this.silent.has(member)) return Promise.resolve(this.out.has(member));
    return Promise.reject(new OperatingError("not_ready", "silent"));
  }

  #receivedState(index: LogIndex): LogIndex | undefined {
    return this.received !== undefined && this.received.index > index
      ? this.received.index
      : undefined;
  }

  #activate({ index, term, entryChain }: SnapshotPoint): Promise<void> {
    const { configuration } = this.stateMachine.applied;
    this.stateMachine.applied = {
      ...this.stateMachine.applied,
      index,
      term,
      entryChain,
      configuration,
    };
    this.said.push(`switched ${index}`);
    return Promise.resolve();
  }

  /** Delivers committed entries from the leader that extend the log. */
  async give(...payloads: readonly (Uint8Array | undefined)[]): Promise<void> {
    const { lastIndex } = this.log;
    const entries = payloads.map((payload, place) => entryAt(lastIndex + 1 + place, payload));
    const commit = logIndex(lastIndex + payloads.length);
    const prev = { prevIndex: lastIndex, prevTerm: this.log.term(lastIndex) ?? term(0) };
    this.node.loop.receive({
      kind: "append",
      from: LEADER,
      to: SELF,
      term: term(2),
      ...prev,
      entries: entries.map((entry) => ({ ...entry, size: entry.payload.length })),
      commit,
    });
    await settle();
    this.clock.advance(APPLY_DELAY_MS);
    await settle();
  }

  async pass(byMs: number): Promise<void> {
    for (let ms = 0; ms < byMs; ms += TICK_MS) {
      this.clock.advance(TICK_MS);
      await settle();
    }
  }

  /** Advances time while node 1 accepts every message from this node. */
  async passAndAgree(byMs: number): Promise<void> {
    for (let ms = 0; ms < byMs; ms += TICK_MS) {
      for (const message of this.sent.splice(0)) {
        const answer = message.to === LEADER ? answerTo(message) : undefined;
        if (answer !== undefined) this.node.loop.receive(answer);
      }
      await this.pass(TICK_MS);
    }
  }

  get acknowledged(): number {
    return Math.max(
      ...this.sent.map((each) => each.kind === "append_response" ? each.index : 0),
      0,
    );
  }
}

function entryAt(index: number, payload?: Uint8Array): LogEntry {
  return memoryEntry(index, { term: 2, ...(payload === undefined ? {} : { payload }) });
}

function answerTo(message: Message): Message | undefined {
  const envelope = { from: message.to, to: message.from, term: message.term };
  switch (message.kind) {
    case "vote_request": {
      const { ballot, commit, commitTerm } = message;
      return { kind: "vote_response", ...envelope, ballot, isGranted: true, commit, commitTerm };
    }
    case "append": {
      const index = logIndex(message.prevIndex + message.entries.length);
      return { kind: "append_response", ...envelope, index, rejection: undefined };
    }
    case "heartbeat":
      return { kind: "heartbeat_response", ...envelope, readRound: message.readRound };
    default:
      return undefined;
  }
}

function digestAt(index: LogIndex): StateDigest {
  return { index, resultChain: "", content: "" };
}

const COMPARE = encodeCommand({ kind: "compare" });

function isCompare(entry: LogEntry): boolean {
  return readReplicaCommand(entry)?.kind === "compare";
}

/** `"aab"`: after entry `index`, nodes 1 and 2 reported digest a and node 3 reported b. */
function checkResult(index: number, reports: string): Uint8Array {
  const digests = [...reports].map((digest, at) => ({ nodeId: at + 1, digest }));
  return encodeCommand({ kind: "check_result", index, digests });
}

function markerAt(index: number): SnapshotPoint {
  const entryChain = index.toString(16).padStart(16, "0");
  const configuration = encodeConfiguration(votersOnly([1, 2, 3].map(nodeId)));
  return { index: logIndex(index), term: term(2), entryChain, configuration, generation: 2 };
}

Deno.test("A node that differs from the majority is quarantined durably and keeps acknowledging (V2)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aab"));
  deepStrictEqual(follower.said, ["alarm diverged", "entered 2"]);
  deepStrictEqual(follower.saved, [{ cleanIndex: 0, quarantine: { index: 2, verdictIndex: 3 } }]);
  ok(!follower.node.status.isReady);
  await follower.pass(100);
  await follower.give(undefined, undefined);
  deepStrictEqual(
    [follower.acknowledged, follower.node.status.appliedIndex],
    [5, 3],
    "apply rests",
  );
  ok(
    !await follower.node.compaction.snapshotOnRequest(undefined),
    "it keeps its log and takes no snapshot",
  );
  await rejects(follower.node.writes.write(COMPARE, 0), { code: "not_leader" });
});

Deno.test("A check result quarantines no node with the correct digest, and none when undecided (V1)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aba"), checkResult(2, "abc"), checkResult(2, "ab"));
  deepStrictEqual(follower.said, [
    "alarm diverged",
    "alarm undecided",
    "undecided",
    "alarm undecided",
    "undecided",
  ]);
  deepStrictEqual([follower.health.isQuarantined, follower.health.maySendSnapshot], [false, false]);
  deepStrictEqual(follower.reported, [2]);
  ok(follower.node.status.isReady);
});

Deno.test("A node whose digests fail for minutes warns, and warns again after the same time (V1)", async () => {
  const follower = new Follower();
  follower.hasDigests = false;
  for (let at = 0; at < 5; at++) {
    await follower.give(COMPARE);
    await follower.pass(COMPARE_MISSED_MS_MAX / 2);
  }
  deepStrictEqual(follower.said, ["missed 3", "missed 5"]);
  strictEqual(follower.watch.missedCount, 5);
  follower.hasDigests = true;
  await follower.give(COMPARE);
  strictEqual(follower.watch.missedCount, 0);
});

Deno.test("A check result is ignored for a database that was replaced since, and never counts twice (V2)", async () => {
  const follower = new Follower({ record: { cleanIndex: 2, quarantine: undefined } });
  await follower.give(COMPARE, checkResult(2, "aab"));
  ok(!follower.health.isQuarantined);
  deepStrictEqual(follower.reported, [], "no digest for an entry older than the installed copy");
  await follower.give(COMPARE, checkResult(4, "aab"));
  ok(follower.health.isQuarantined);
  await follower.give(checkResult(4, "aab"));
  strictEqual(follower.saved.length, 1);
});

Deno.test("A new leader starts its own check, since it may have no digest for an earlier leader's (V1)", async () => {
  for (const cleanIndex of [0, 2]) {
    const follower = new Follower({ record: { cleanIndex, quarantine: undefined } });
    follower.stateMachine.hold();
    await follower.give(COMPARE);
    await follower.passAndAgree(5_000);
    ok(follower.node.status.isLeader);
    follower.stateMachine.release();
    await follower.passAndAgree(200);
    const { entries } = follower.log;
    deepStrictEqual(entries.filter(isCompare).map(({ index }) => index), [2, 4]);
  }
});

Deno.test("A node that starts in quarantine applies nothing, and reports nothing (V2)", async () => {
  const record = { cleanIndex: 0, quarantine: { index: 2, verdictIndex: 3 } };
  const follower = new Follower({ record });
  await follower.give(COMPARE, undefined);
  deepStrictEqual([follower.acknowledged, follower.node.status.appliedIndex], [3, 1]);
  ok(!follower.node.status.isReady);
  await follower.pass(1_000);
  deepStrictEqual(follower.reported, []);
  strictEqual(follower.asked[0], 4, "the copy must be newer than the check result");
});

Deno.test("A node in quarantine re-seeds from the leader's database and replays its own log (V2, S2)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aab"));
  await follower.pass(600);
  strictEqual(follower.asked.at(-1), 4);
  follower.received = markerAt(5);
  await follower.pass(600);
  ok(follower.health.isQuarantined, "its log does not reach the copy yet");
  await follower.give(undefined, undefined, undefined);
  await follower.pass(600);
  deepStrictEqual(follower.log.calls, ["marker 5", "release but 2"]);
  deepStrictEqual(follower.said.slice(2), ["switched 5", "left 5"]);
  deepStrictEqual(follower.saved.at(-1), { cleanIndex: 5, quarantine: undefined });
  strictEqual(follower.node.status.appliedIndex, 6);
  const applied = follower.stateMachine.entries.map(({ index }) => index);
  deepStrictEqual(applied, [2, 3, 6], "entries in the copy are not applied again");
  ok(follower.node.status.isReady);
  await follower.give(checkResult(2, "aab"), checkResult(5, "aab"));
  ok(!follower.health.isQuarantined, "the result was about the replaced database");
});

Deno.test("A re-seeded node is ready once it has applied what was committed in the meantime (V2)", async () => {
  const follower = new Follower();
  await follower.give(undefined);
  await follower.pass(100);
  ok(follower.node.status.isReady);
  await follower.give(COMPARE, checkResult(3, "aab"));
  await follower.pass(100);
  await follower.give(undefined, undefined);
  follower.stateMachine.hold();
  follower.received = markerAt(5);
  await follower.pass(600);
  deepStrictEqual([follower.said.at(-1), follower.node.status.isReady], ["left 5", false]);
  follower.stateMachine.release();
  await follower.pass(100);
  deepStrictEqual([follower.node.status.appliedIndex, follower.node.status.isReady], [6, true]);
});

Deno.test("A node in quarantine installs a copy ahead of entries that are waiting for disk space (V2, A3)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aab"));
  await follower.pass(100);
  await follower.give(undefined, undefined);
  follower.log.isFull = true;
  await follower.give(undefined);
  follower.received = markerAt(5);
  await follower.pass(1_200);
  deepStrictEqual(follower.said.slice(2), ["switched 5", "left 5"]);
  follower.log.isFull = false;
  await follower.pass(600);
  strictEqual(follower.node.status.appliedIndex, 6);
});

Deno.test("A node in quarantine rejects a copy that has a different history or is not ahead (V2)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aab"));
  await follower.pass(100);
  await follower.give(undefined, undefined);
  follower.received = { ...markerAt(5), entryChain: "0123456789abcdef" };
  await follower.pass(1_200);
  ok(follower.quarantine.lastError?.includes("different history"));
  follower.received = { ...markerAt(5), term: term(1) };
  await follower.pass(1_200);
  follower.received = markerAt(3);
  await follower.pass(1_200);
  deepStrictEqual(follower.log.calls, []);
  ok(follower.health.isQuarantined);
});

Deno.test("A node in quarantine does not campaign for three election timeouts, then resumes apply (V2, D2)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aab"));
  await follower.pass(100);
  await follower.give(undefined);
  follower.sent.splice(0);
  follower.node.loop.campaign();
  const asksForVotes = (): boolean => follower.sent.some(({ kind }) => kind === "vote_request");
  // The shortest election timeout is 800 ms.
  await follower.pass(2_300);
  ok(!asksForVotes());
  await follower.pass(3_000);
  ok(asksForVotes());
  await follower.pass(3_000);
  strictEqual(follower.node.status.appliedIndex, 4);
  ok(follower.health.isQuarantined);
});

Deno.test("A node in quarantine that cannot campaign applies committed entries when its leader goes silent (V2, D2)", async () => {
  const record = { cleanIndex: 0, quarantine: { index: 1, verdictIndex: 1 } };
  const follower = new Follower({ record, voters: [1, 2] });
  await follower.give(undefined, undefined);
  await follower.pass(1_000);
  const rested = follower.node.status.appliedIndex;
  await follower.pass(3_000);
  deepStrictEqual([rested, follower.node.status.appliedIndex], [1, 3]);
  strictEqual(follower.node.status.leaderId, LEADER, "it has no evidence that the leader is dead");
  ok(follower.health.isQuarantined);
});

Deno.test("A node leaves quarantine when all other members were removed and none can re-seed it (V2)", async () => {
  const record = { cleanIndex: 4, quarantine: { index: 7, verdictIndex: 8 } };
  const follower = new Follower({ record, voters: [3] });
  await follower.pass(200);
  deepStrictEqual(follower.said.slice(0, 1).map((each) => each.split(" ")[0]), ["given_up"]);
  deepStrictEqual(follower.saved.at(-1), { cleanIndex: 4, quarantine: undefined });
  ok(follower.node.status.isReady);
});

Deno.test("A node in quarantine reports that no healthy replica is left, until one returns (V2)", async () => {
  const follower = new Follower({
    record: { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } },
  });
  follower.out.add(nodeId(1));
  follower.silent.add(nodeId(2));
  await follower.pass(CENSUS_INTERVAL_MS);
  deepStrictEqual(
    [follower.said, follower.node.health.hasNoHealthyReplica],
    [["stranded 1"], true],
  );
  ok(!await follower.quarantine.mayBegin());
  follower.silent.clear();
  await follower.pass(CENSUS_INTERVAL_MS);
  deepStrictEqual([follower.said.length, follower.node.health.hasNoHealthyReplica], [1, false]);
  ok(await follower.quarantine.mayBegin());
});

Deno.test("A node discards a corrupt database only while no node is in quarantine, itself included (V2)", async () => {
  const healthy = new Follower();
  ok(await healthy.quarantine.mayDiscardState());
  healthy.out.add(nodeId(1));
  ok(!await healthy.quarantine.mayDiscardState(), "one at a time");
  const record = { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } };
  ok(
    !await new Follower({ record }).quarantine.mayDiscardState(),
    "its database is being replaced",
  );
});

Deno.test("A leader in quarantine does not transfer leadership to another quarantined node (V2)", async () => {
  for (const isOut of [true, false]) {
    const record = { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } };
    const follower = new Follower({ record });
    if (isOut) follower.out.add(nodeId(1));
    const handedTo: number[] = [];
    for (let ms = 0; ms < 10_000 && handedTo.length === 0; ms += TICK_MS) {
      await follower.passAndAgree(TICK_MS);
      for (const { kind, to } of follower.sent) if (kind === "timeout_now") handedTo.push(to);
    }
    deepStrictEqual(handedTo, isOut ? [] : [1]);
  }
});

Deno.test("A quarantine is kept in memory while the disk is full, and saved once there is space (V2, A3)", async () => {
  const follower = new Follower();
  follower.isDiskFull = true;
  await follower.give(COMPARE, checkResult(2, "aab"));
  deepStrictEqual([follower.saved, follower.health.isQuarantined], [[], true]);
  follower.isDiskFull = false;
  await follower.pass(1_200);
  deepStrictEqual(follower.saved, [{ cleanIndex: 0, quarantine: { index: 2, verdictIndex: 3 } }]);
});

Deno.test("A node that has missed a load asks for a copy even while another voter has diverged (S6, V2)", async () => {
  const follower = new Follower();
  await follower.give(COMPARE, checkResult(2, "aba"));
  follower.quarantine.begin({ index: logIndex(4), verdictIndex: logIndex(4) }, "missed_load");
  await follower.pass(100);
  deepStrictEqual([follower.said, follower.asked], [["alarm diverged", "missed_load 4"], [5]]);
});
