/**
 * Tests which membership changes wait for earlier entries, on a leader with the real Raft core.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../../base/names/ids.ts";
import { encodeMemberTable } from "../../../command/member_table.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { ConfChange } from "../../../raft/membership/conf_change.ts";
import { productionConfig } from "../../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../../raft/membership/configuration.ts";
import type { Message } from "../../../raft/message.ts";
import { EventLoop } from "../event_loop.ts";
import { LEASE_MS_MAX } from "../read/leader_lease.ts";
import type { PeersPort } from "../../ports/peers.ts";
import type { Proposal } from "../write/proposals.ts";
import {
  MemoryLog,
  MemoryStateMachine,
  PASSIVE_DECISIONS,
  QUIET_PEERS,
  settle,
} from "../../testing/fakes.ts";

const SELF = nodeId(1);
const OTHER = nodeId(2);
const NOTHING = new Uint8Array(0);

/** Node 1 of two, in its second term. The test plays node 2. */
class Leader {
  readonly sent: Message[] = [];
  readonly loop: EventLoop;
  readonly outcomes: string[] = [];
  readonly #clock = new FakeClock();

  constructor() {
    const log = new MemoryLog();
    const stateMachine = new MemoryStateMachine(log);
    const configuration = encodeConfiguration(votersOnly([SELF, OTHER]));
    const members = encodeMemberTable({ nextNodeId: 3, members: [] });
    Object.assign(stateMachine, { applied: { ...stateMachine.applied, configuration, members } });
    const peers: PeersPort = {
      ...QUIET_PEERS,
      send: (message) => void this.sent.push(message),
      stage: () => Promise.reject(new Error("no snapshots here")),
    };
    this.loop = new EventLoop({
      config: productionConfig(SELF),
      log,
      stateMachine: stateMachine.port,
      clock: this.#clock,
      entropy: { bytes: (count) => new Uint8Array(count), below: () => 0 },
      peers,
    });
    this.loop.listen({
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
  }

  async elect(): Promise<void> {
    this.#clock.advance(LEASE_MS_MAX);
    this.loop.start(PASSIVE_DECISIONS);
    this.loop.campaign();
    for (const ballot of ["pre_vote", "vote"] as const) {
      await settle();
      this.loop.receive({
        kind: "vote_response",
        ballot,
        from: OTHER,
        to: SELF,
        term: term(2),
        isGranted: true,
        commit: logIndex(0),
        commitTerm: term(0),
      });
    }
    await settle();
  }

  /** Node 2 acknowledges all entries up to `index`. */
  async acknowledge(index: number): Promise<void> {
    this.loop.receive({
      kind: "append_response",
      from: OTHER,
      to: SELF,
      term: term(2),
      index: logIndex(index),
      rejection: undefined,
    });
    await settle();
  }

  async change(name: string, change: ConfChange): Promise<void> {
    const proposal: Proposal = {
      payload: NOTHING,
      format: 0,
      queueDeadlineMs: 10_000,
      deadlineMs: 10_000,
      resolve: ({ raftIndex }) => void this.outcomes.push(`${name} is entry ${raftIndex}`),
      reject: ({ code }) => void this.outcomes.push(`${name}: ${code}`),
    };
    this.loop.proposeChange(change, proposal);
    await settle();
  }
}

/** A join that uses the current table's next node id. */
function admission(leader: Leader, name: string): ConfChange {
  const id = nodeId(leader.loop.members.table.nextNodeId);
  const row = {
    nodeId: id,
    incarnation: new Uint8Array(16).fill(name.length),
    name,
    raftAddress: `${name}:1`,
    apiUrl: `http://${name}:2`,
    isReadOnly: false,
  };
  const context = encodeMemberTable({ nextNodeId: 0, members: [row] });
  const changes = [{ type: "add_learner", nodeId: id }] as const;
  return { form: "joint", transition: "auto", changes, context };
}

function names(leader: Leader): string[] {
  return leader.loop.members.table.members.map(({ nodeId, name }) => `${nodeId} ${name}`);
}

Deno.test("MembershipGate rejects a join whose node id was taken while it waited (M1)", async () => {
  const leader = new Leader();
  await leader.elect();
  await leader.acknowledge(2);
  await leader.change("a", admission(leader, "a"));
  // Its outcome is still unknown, as after a leader's crash or a timeout.
  await leader.change("bb", admission(leader, "bb"));
  await leader.acknowledge(3);
  await leader.acknowledge(4);
  deepStrictEqual(names(leader), ["3 a"]);
  deepStrictEqual(leader.outcomes, ["bb: overloaded", "a is entry 3"]);
  await leader.change("bb", admission(leader, "bb"));
  await leader.acknowledge(4);
  deepStrictEqual(names(leader), ["3 a", "4 bb"]);
});

Deno.test("MembershipGate rejects the promotion of a member that was removed while it waited (M1)", async () => {
  const leader = new Leader();
  await leader.elect();
  await leader.acknowledge(2);
  await leader.change("a", admission(leader, "a"));
  await leader.acknowledge(3);
  const form = { form: "joint", transition: "auto", context: NOTHING } as const;
  const a = nodeId(3);
  await leader.change("removal", { ...form, changes: [{ type: "remove", nodeId: a }] });
  await leader.change("vote", { ...form, changes: [{ type: "add_voter", nodeId: a }] });
  for (const index of [4, 5, 6]) await leader.acknowledge(index);
  deepStrictEqual(leader.outcomes, ["a is entry 3", "vote: overloaded", "removal is entry 4"]);
  deepStrictEqual(leader.loop.members.configuration, votersOnly([SELF, OTHER]));
});

Deno.test("MembershipGate holds a change until all earlier entries are applied (D2)", async () => {
  const leader = new Leader();
  await leader.elect();
  const { sent } = leader;
  await leader.change("a", admission(leader, "a"));
  const isChange = (message: Message): boolean =>
    message.kind === "append" && message.entries.some(({ kind }) => kind === "conf_change");
  ok(!sent.some(isChange), "the term's first entry is not applied");
  await leader.acknowledge(2);
  ok(sent.some(isChange));
  await leader.acknowledge(3);
  deepStrictEqual(leader.outcomes, ["a is entry 3"]);
});

Deno.test("EventLoop forgets the heartbeats and clocks of removed members", async () => {
  const leader = new Leader();
  await leader.elect();
  await leader.acknowledge(2);
  await leader.change("a", admission(leader, "a"));
  await leader.acknowledge(3);
  const [{ stamps, members }, a] = [leader.loop, nodeId(3)];
  const laterMs = stamps.nextMs + 1e9;
  for (const id of [OTHER, a]) stamps.recordClock(id, laterMs);
  const form = { form: "joint", transition: "auto", context: NOTHING } as const;
  await leader.change("removal", { ...form, changes: [{ type: "remove", nodeId: a }] });
  await leader.acknowledge(4);
  // As a voter, the removed member would now decide the median.
  Object.defineProperty(members, "configuration", { value: votersOnly([SELF, OTHER, a]) });
  ok(stamps.nextMs < laterMs);
});

Deno.test("a leader has no lease while it has not applied a change of the members (E3)", async () => {
  const leader = new Leader();
  await leader.elect();
  await leader.acknowledge(2);
  const { loop } = leader;
  const envelope = { from: OTHER, to: SELF, term: loop.term };
  loop.receive({ kind: "heartbeat_response", ...envelope, readRound: 0, leaseEndMs: 5_000 });
  const before = loop.leaseEndMs;
  await leader.change("a", admission(leader, "a"));
  const during = loop.leaseEndMs;
  await leader.acknowledge(3);
  deepStrictEqual([before, during, loop.leaseEndMs], [5_000, 0, 5_000]);
});
