/**
 * An impaired leader (E7) among simulated members. tests/harnesses/sim/sickness.ts has the rest.
 */
import { deepStrictEqual } from "node:assert/strict";
import { logIndex, type NodeId, nodeId, term } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { productionConfig } from "../../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../../raft/membership/configuration.ts";
import type { Message } from "../../../raft/message.ts";
import type { PeersPort, ProgressReport } from "../../ports/peers.ts";
import type { ExposedNode } from "../../testing/exposed_node.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
} from "../../testing/fakes.ts";

const SELF = nodeId(2);
const TICK_MS = 50;
const FIT = {
  logWaitMs: 0,
  databaseWaitMs: 0,
  isFit: true,
  isLinkStalled: false,
  isLinkLossy: false,
};

/**
 * Node 2 as leader. The simulated peers grant every vote and are caught up, except for `behind`.
 */
class Leader {
  readonly told: string[] = [];
  readonly stateMachine: MemoryStateMachine;
  readonly behind = new Set<NodeId>();
  readonly #clock = new FakeClock();
  readonly #node: ExposedNode;
  #sent: Message[] = [];

  constructor(voters: readonly number[], leaderPriority = 0) {
    const log = new MemoryLog();
    this.stateMachine = new MemoryStateMachine(log);
    const configuration = encodeConfiguration(votersOnly(voters.map(nodeId)));
    this.stateMachine.applied = { ...this.stateMachine.applied, configuration };
    const peers: Partial<PeersPort> = {
      ...QUIET_PEERS,
      send: (message) => void this.#sent.push(message),
    };
    this.#node = makeTestNode({
      leaderPriority,
      config: productionConfig(SELF),
      log,
      stateMachine: this.stateMachine.port,
      clock: this.#clock,
      peers: peers as PeersPort,
    });
    this.#node.observers.push(
      { onImpairment: (cause) => void this.told.push(cause ?? "well") },
    );
    this.#node.start();
  }

  get isLeader(): boolean {
    return this.#node.loop.role.role === "leader";
  }

  /** Has a member say how far it has applied the log. */
  hear(member: number, passedIndex: number, health: Partial<ProgressReport> = {}): void {
    const report = { ...FIT, ...health, sentMs: 0, wallMs: this.#clock.wallMs(), passedIndex };
    this.#node.onReport(nodeId(member), report, 0);
  }

  /** Has the members report, and reads that only after some ticks, which are late by `latenessMs`. */
  async hearAfter(latenessMs: readonly number[]): Promise<void> {
    const sentMs = this.#clock.monotonicMs();
    for (const lateMs of latenessMs) {
      this.#clock.advanceWithoutTimers(TICK_MS + lateMs);
      await this.#step(0);
    }
    const report = { ...FIT, sentMs, wallMs: sentMs, passedIndex: 0 };
    for (const member of [1, 3]) this.#node.onReport(nodeId(member), report, sentMs);
  }

  /** Like `pass`, while the members send these reports. */
  async passWith(
    durationMs: number,
    reports: Record<number, Partial<ProgressReport>>,
  ): Promise<readonly number[]> {
    const successors: number[] = [];
    for (let ms = 0; ms < durationMs; ms += 200) {
      for (const [member, changes] of Object.entries(reports)) {
        const report = { ...FIT, sentMs: 0, wallMs: 0, passedIndex: 1e6, ...changes };
        this.#node.onReport(nodeId(Number(member)), report, this.#clock.monotonicMs());
      }
      successors.push(...await this.pass(200));
    }
    return [...new Set(successors)];
  }

  get term(): number {
    return this.#node.status.term;
  }

  /** Advances time. @returns the targets of leadership transfers during that time. */
  async pass(durationMs: number): Promise<readonly number[]> {
    const successors: number[] = [];
    for (let ms = 0; ms < durationMs; ms += TICK_MS) successors.push(...await this.#step(TICK_MS));
    return successors;
  }

  async #step(byMs: number): Promise<readonly number[]> {
    const successors: number[] = [];
    this.#clock.advance(byMs);
    await settle();
    for (const message of this.#sent.splice(0)) {
      if (message.kind === "timeout_now") successors.push(message.to);
      else this.#answer(message);
    }
    await settle();
    return successors;
  }

  #answer(message: Message): void {
    const envelope = { from: message.to, to: SELF, term: message.term };
    const { loop } = this.#node;
    if (message.kind === "vote_request") {
      const unsaid = { commit: logIndex(0), commitTerm: term(0) };
      const { ballot } = message;
      loop.receive({ kind: "vote_response", ...envelope, ...unsaid, ballot, isGranted: true });
    } else if (message.kind === "append" && !this.behind.has(message.to)) {
      const index = logIndex(message.prevIndex + message.entries.length);
      loop.receive({ kind: "append_response", ...envelope, index, rejection: undefined });
    } else if (message.kind === "heartbeat") {
      const { readRound } = message;
      loop.receive({ kind: "heartbeat_response", ...envelope, readRound });
    }
  }
}

Deno.test("A leader whose disk stays full transfers leadership to the next caught-up node, and retries after growing pauses", async () => {
  const leader = new Leader([1, 2, 3, 4, 5]);
  leader.behind.add(nodeId(3));
  deepStrictEqual(await leader.pass(5_000), []);
  leader.stateMachine.hasFreeSpace = false;
  deepStrictEqual(await leader.pass(3_000), [], "it may be over in a moment");
  deepStrictEqual(await leader.pass(1_000), [4]);
  // The target did not take over, so this node is still the leader.
  for (const pauseMs of [5_000, 10_000, 20_000]) {
    deepStrictEqual(await leader.pass(pauseMs - 1_000), []);
    deepStrictEqual(await leader.pass(1_000), [4]);
  }
  leader.stateMachine.hasFreeSpace = true;
  deepStrictEqual(await leader.pass(60_000), []);
  deepStrictEqual(leader.told, ["disk_full", "well"]);
});

Deno.test("A leader keeps leadership if the others could not elect a leader without its vote", async () => {
  const leader = new Leader([1, 2]);
  await leader.pass(5_000);
  leader.stateMachine.hasFreeSpace = false;
  deepStrictEqual(await leader.pass(10_000), []);
  deepStrictEqual(leader.told, ["disk_full"]);
});

Deno.test("With nobody to compare with, a blocked writer is a stall after ten seconds, and one voter can take over", async () => {
  const leader = new Leader([1, 2]);
  await leader.pass(5_000);
  leader.stateMachine.activity = "waiting";
  deepStrictEqual(await leader.pass(9_500), []);
  deepStrictEqual(await leader.pass(1_000), [1]);
  deepStrictEqual(leader.told, ["database_stalled"]);
});

Deno.test("A stalled leader steps down although a voter is slow, unless that one cannot store its vote", async () => {
  // A voter that gets no entries goes on reporting the waits of a stall that is over.
  const cases = [[0, false], [700, false], [5_000, false], [5_000, true]] as const;
  for (const [logWaitMs, isLogStalled] of cases) {
    const leader = new Leader([1, 2, 3]);
    leader.behind.add(nodeId(1)).add(nodeId(3));
    await leader.pass(5_000);
    deepStrictEqual(leader.isLeader, true);
    for (let round = 0; round < 20 && leader.isLeader; round++) {
      leader.hear(1, 0, { isLinkStalled: true, isFit: false, logWaitMs, isLogStalled });
      leader.hear(3, 0, { isLinkStalled: true });
      await leader.pass(100);
    }
    deepStrictEqual([leader.told, leader.isLeader], [["network_stalled"], isLogStalled]);
  }
});

Deno.test("A new leader with a backlog hands over once, to a voter without one", async () => {
  const leader = new Leader([1, 2, 3]);
  leader.stateMachine.hold();
  await leader.pass(5_000);
  leader.hear(3, 1);
  deepStrictEqual(await leader.pass(500), []);
  leader.hear(1, 2);
  deepStrictEqual(await leader.pass(5_000), [1]);
});

Deno.test("Late reports mean lost packets only if the node was not too busy to read them", async () => {
  const toldAfter = async (latenessMs: readonly number[]) => {
    const leader = new Leader([1, 2, 3]);
    await leader.pass(5_000);
    for (let round = 0; round < 10; round++) {
      await leader.hearAfter(latenessMs);
      await leader.pass(200);
      await leader.hearAfter([]);
    }
    return leader.told;
  };
  deepStrictEqual(await toldAfter([2, 5, 1, 8]), ["network_lossy"]);
  // Both were recorded over loopback, on an overloaded machine.
  deepStrictEqual(await toldAfter([19, 9, 20]), []);
  deepStrictEqual(await toldAfter([225, 10]), []);
});

Deno.test("A leader hands over to the highest priority above its own once that is steady, with growing pauses (E9)", async () => {
  const leader = new Leader([1, 2, 3, 4, 5], 2);
  await leader.pass(3_000);
  deepStrictEqual(await leader.passWith(10_000, { 1: { priority: 1 }, 3: { priority: 2 } }), []);
  const reports = { 1: { priority: 3 }, 3: { priority: 9 }, 4: { priority: 4 } };
  deepStrictEqual(await leader.passWith(2_800, reports), []);
  deepStrictEqual(await leader.passWith(1_400, reports), [3]);
  // The member does not campaign, and the leader never steps down for a priority.
  deepStrictEqual(await leader.passWith(3_600, reports), []);
  deepStrictEqual(await leader.passWith(1_600, reports), [3]);
  deepStrictEqual(await leader.passWith(8_000, reports), []);
  deepStrictEqual(leader.isLeader, true);
});

Deno.test("A leader keeps its place against a priority that is unfit, behind, stopping or silent (E9)", async () => {
  const leader = new Leader([1, 2, 3]);
  await leader.pass(3_000);
  for (
    const flaw of [{ isFit: false }, { passedIndex: 0 }, { isLeaving: true }, { isLinkLossy: true }]
  ) {
    deepStrictEqual(await leader.passWith(4_000, { 3: { priority: 1, ...flaw } }), []);
  }
  deepStrictEqual(await leader.passWith(1_600, { 3: { priority: 1 } }), []);
  deepStrictEqual(await leader.pass(4_000), []);
  await leader.passWith(200, { 1: { chosenTerm: leader.term - 1 } });
  deepStrictEqual(await leader.passWith(4_000, { 3: { priority: 1 } }), [3]);
  await leader.passWith(200, { 1: { chosenTerm: leader.term } });
  deepStrictEqual(await leader.passWith(30_000, { 3: { priority: 1 } }), []);
});
