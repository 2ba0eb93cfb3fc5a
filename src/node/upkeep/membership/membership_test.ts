/**
 * Tests the leader's membership maintenance under concurrent changes. A condition that was checked
 * before a change was queued may no longer hold when it runs.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, nodeId } from "../../../base/names/ids.ts";
import {
  changeMembers,
  decodeMemberTable,
  type MemberRow,
  type MemberTable,
} from "../../../command/member_table.ts";
import { FEATURE_LEVEL } from "../../../command/feature_level.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { ConfChange } from "../../../raft/membership/conf_change.ts";
import { allMembers, votersOnly } from "../../../raft/membership/configuration.ts";
import { applySimpleChange } from "../../../raft/membership/configuration_changer.ts";
import type { ConfState } from "../../../raft/types.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { Membership, POLL_MS, PREDECESSOR_WAIT_MS } from "./membership.ts";
import { settle } from "../../testing/fakes.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";

const REAP_MS = 1_000;

/**
 * Node 1, by default the leader of voter 2 and learner 3. The test decides when each change is
 * applied.
 */
class Leader {
  isLeader = true;
  level = FEATURE_LEVEL;
  /** How often the node asked to update its own row, which is always rejected. */
  askedCount = 0;
  readonly refusals: string[] = [];
  /** Whether the others have responded since the last check-quorum round. */
  areHeard = true;
  /**
   * The database's extensions, how often new ones were proposed, and whether all such proposals are
   * applied.
   */
  extensions = "";
  extensionsAsked = 0;
  isSettled = true;
  onSettling = (): void => undefined;
  readonly clock = new FakeClock();
  readonly alive = new Set([2, 3]);
  readonly membership: Membership;
  configuration: ConfState = { ...votersOnly([nodeId(1), nodeId(2)]), learners: [nodeId(3)] };
  table: MemberTable = { nextNodeId: 4, members: [1, 2, 3].map((id) => row(id, `n${id}`)) };
  #proposed: (() => void)[] = [];

  constructor(self = row(1, "n1")) {
    const leader = (): Leader => this;
    const node = {
      reportOf: () => undefined,
      id: nodeId(1),
      leaderId: nodeId(1),
      get isLeader(): boolean {
        return leader().isLeader;
      },
      isReady: true,
      featureLevel: FEATURE_LEVEL,
      get appliedLevel(): number {
        return leader().level;
      },
      write: (payload: Uint8Array) => {
        const command = decodeCommand(payload);
        if (command.kind === "raise_level") this.level = command.level;
        return Promise.resolve();
      },
      isOfOwnTerm: () => true,
      get extensions(): object {
        return { list: leader().extensions };
      },
      writeCommand: () => {
        this.extensionsAsked += 1;
        this.isSettled = false;
        return Promise.reject(new OperatingError("outcome_unknown", "timed out"));
      },
      confirm: () => {
        this.onSettling();
        return this.isSettled
          ? Promise.resolve()
          : Promise.reject(new OperatingError("timeout", ""));
      },
      changeMembers: (change: ConfChange) => this.#propose(change),
      get table(): MemberTable {
        return leader().table;
      },
      get configuration(): ConfState {
        return leader().configuration;
      },
      transferLeadership: () => {
        this.isLeader = false;
        return "begun";
      },
      commitIndex: 9,
      row: (id: number) => this.table.members.find((each) => each.nodeId === id),
      progress: () => this.#progress(),
      successors: () => this.areHeard ? this.configuration.voters.filter((id) => id !== 1) : [],
    };
    this.membership = new Membership({
      ...asNodeParts(node),
      hasDiverged: () => false,
      self,
      clock: this.clock,
      isAlive: (id) => this.alive.has(id),
      labelsOf: (member) => member,
      levelOf: (id) => this.alive.has(id) ? FEATURE_LEVEL : undefined,
      extensions: "",
      extensionsOf: () => "",
      onExtensionsRefused: () => undefined,
      reapAfterMs: { voters: REAP_MS, readOnly: REAP_MS },
      announce: () => {
        this.askedCount += 1;
        return Promise.reject(new OperatingError("conflict", "taken"));
      },
      onOwnRefused: (reason) => void this.refusals.push(reason),
      onRemoved: () => undefined,
      onFatal: (error) => {
        throw error;
      },
    });
  }

  /** Commits and applies the oldest pending change. */
  async pass(): Promise<void> {
    this.#proposed.shift()?.();
    await settle();
  }

  async tick(byMs: number): Promise<void> {
    this.clock.advance(byMs);
    this.membership.onTick(this.clock.monotonicMs());
    await settle();
  }

  get names(): readonly string[] {
    return this.table.members.map((member) => `${member.nodeId} ${member.name}`);
  }

  #propose(change: ConfChange): Promise<LogIndex> {
    const { promise, resolve } = Promise.withResolvers<LogIndex>();
    this.#proposed.push(() => {
      const outcome = applySimpleChange(this.configuration, change.changes);
      ok(outcome.kind === "changed");
      this.configuration = outcome.configuration;
      const put = decodeMemberTable(change.context)?.members ?? [];
      this.table = changeMembers(this.table, { put, memberIds: allMembers(this.configuration) });
      this.membership.onMembersChanged();
      resolve(logIndex(9));
    });
    return promise;
  }

  #progress(): readonly object[] {
    const { learners } = this.configuration;
    return allMembers(this.configuration).map((id) => {
      return {
        id,
        isLearner: learners.includes(id),
        isActive: this.areHeard,
        state: "replicate",
        match: 9,
      };
    });
  }
}

function row(id: number, name: string): MemberRow {
  const incarnation = new Uint8Array(16).fill(id);
  const [raftAddress, apiUrl] = [`${name}:1`, `http://${name}:2`];
  return { nodeId: id, incarnation, name, raftAddress, apiUrl, isReadOnly: false };
}

Deno.test("Membership does not promote a learner that is removed while its promotion is queued", async () => {
  const leader = new Leader();
  const removed = leader.membership.remove("n3");
  await settle();
  await leader.tick(100);
  await leader.pass();
  await removed;
  await leader.pass();
  deepStrictEqual(leader.configuration, votersOnly([nodeId(1), nodeId(2)]));
});

Deno.test("Membership does not reap the replacement of a dead member", async () => {
  const leader = new Leader();
  await leader.tick(0);
  await leader.pass();
  leader.alive.delete(3);
  const joined = leader.membership.join(row(4, "n3"), FEATURE_LEVEL);
  await settle();
  await leader.tick(REAP_MS);
  await leader.pass();
  await joined;
  leader.alive.add(4);
  await leader.pass();
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "4 n3"]);
});

Deno.test("Membership treats a new member as alive, so the first of two nodes with one name stays", async () => {
  const leader = new Leader();
  const first = leader.membership.join(row(4, "n9"), FEATURE_LEVEL);
  const second = rejects(leader.membership.join(row(5, "n9"), FEATURE_LEVEL), /is alive/);
  await settle();
  await leader.pass();
  await leader.pass();
  await Promise.all([first, second]);
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "3 n3", "4 n9"]);
});

Deno.test("Membership checks a joining node's compatibility after earlier changes have finished", async () => {
  const leader = new Leader();
  const first = leader.membership.join(row(4, "n8"), FEATURE_LEVEL);
  const second = leader.membership.join(row(5, "n9"), FEATURE_LEVEL, () => {
    if (leader.names.includes("4 n8")) throw new OperatingError("conflict", "lacks what n8 has");
  });
  const refused = rejects(second, /lacks what n8 has/);
  await settle();
  await leader.pass();
  await Promise.all([first, refused]);
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "3 n3", "4 n8"]);
});

Deno.test("Membership.join() recognizes a node whose first attempt is applied during its second", async () => {
  const leader = new Leader();
  const newcomer = row(4, "n9");
  // An earlier leader proposed the join, and this one applies it while waiting for earlier entries.
  leader.onSettling = () => {
    leader.table = { nextNodeId: 5, members: [...leader.table.members, newcomer] };
    leader.alive.add(4);
  };
  strictEqual(await leader.membership.join(newcomer, FEATURE_LEVEL, () => undefined), 4);
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "3 n3", "4 n9"]);
});

Deno.test("Membership proposes new extensions once, and admits no node until that has finished", async () => {
  const leader = new Leader();
  await leader.tick(0);
  await leader.pass();
  leader.extensions = "old";
  for (let tick = 0; tick < 10; tick++) await leader.tick(100);
  strictEqual(leader.extensionsAsked, 1);
  const early = leader.membership.join(row(4, "n9"), FEATURE_LEVEL, () => undefined);
  await rejects(early, { code: "timeout" });
  leader.extensions = "";
  leader.isSettled = true;
  await leader.tick(100);
  strictEqual(leader.extensionsAsked, 1);
});

Deno.test("Membership does not count its own suspension as other members' downtime", async () => {
  const leader = new Leader();
  await leader.tick(0);
  await leader.pass();
  // It resumes after an hour, and finds the connection broken.
  leader.alive.delete(3);
  await leader.tick(3_600_000);
  await leader.pass();
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "3 n3"]);
  for (let looked = 0; looked <= REAP_MS; looked += POLL_MS) await leader.tick(POLL_MS);
  await leader.pass();
  deepStrictEqual(leader.names, ["1 n1", "2 n2"]);
});

Deno.test("Membership backs off when the update of its row is rejected, and reports that once", async () => {
  const follower = new Leader(row(1, "n2"));
  follower.isLeader = false;
  for (let tick = 0; tick < 600; tick++) await follower.tick(100);
  ok(follower.askedCount > 10 && follower.askedCount < 20, `${follower.askedCount} times a minute`);
  deepStrictEqual(follower.refusals, ["taken"]);
});

Deno.test("Membership waits for a dead process's connection to break before rejecting its replacement", async () => {
  const leader = new Leader();
  const joined = leader.membership.join(row(4, "n3"), FEATURE_LEVEL);
  const refused = rejects(leader.membership.join(row(5, "n2"), FEATURE_LEVEL), /is alive/);
  const pass = async (): Promise<void> => {
    leader.clock.advance(POLL_MS);
    await settle();
  };
  while (leader.clock.monotonicMs() < 3_000) await pass();
  leader.alive.delete(3);
  while (leader.clock.monotonicMs() < PREDECESSOR_WAIT_MS) await pass();
  await leader.pass();
  await Promise.all([joined, refused]);
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "4 n3"]);
});

Deno.test("Membership.transfer() finds a successor right after a check-quorum round", async () => {
  const leader = new Leader();
  leader.areHeard = false;
  const transferred = leader.membership.transfer(undefined);
  await settle();
  leader.areHeard = true;
  leader.clock.advance(2);
  await transferred;
  ok(!leader.isLeader);
  const lonely = new Leader();
  lonely.areHeard = false;
  lonely.alive.clear();
  await rejects(lonely.membership.transfer(undefined), /cannot find peer/);
});

Deno.test("Membership raises an old level to 8 without an absent member, and further only with it (F1)", async () => {
  const leader = new Leader();
  leader.level = 3;
  leader.alive.delete(3);
  for (const level of [8, 8, FEATURE_LEVEL]) {
    if (level > 8) leader.alive.add(3);
    await leader.tick(POLL_MS);
    await leader.pass();
    strictEqual(leader.level, level);
  }
});

/** A leader whose members 2 and 3 have long been down. Member 3 is a read replica. */
function leaderOfAbsent(): Leader {
  const leader = new Leader();
  const members = leader.table.members.map((each) => ({ ...each, isReadOnly: each.nodeId === 3 }));
  leader.table = { ...leader.table, members };
  leader.alive.clear();
  return leader;
}

Deno.test("Membership lets a join replace at most one member, of its own kind", async () => {
  const node = row(4, "new");
  for (
    const [request, reason] of [
      [{ ...node, name: "n2", isReadOnly: true }, /name n2 belongs to member 2, a voter/],
      [{ ...node, raftAddress: "n2:1", isReadOnly: true }, /address n2:1 belongs .* a voter/],
      [{ ...node, name: "n3" }, /name n3 belongs to member 3, a read replica/],
      [{ ...node, raftAddress: "n3:1" }, /address n3:1 belongs .* a read replica/],
      [{ ...node, name: "n2", raftAddress: "n3:1" }, /would also replace n3/],
    ] as const
  ) {
    const leader = leaderOfAbsent();
    const refused = rejects(leader.membership.join(request, FEATURE_LEVEL), reason);
    await settle();
    await leader.pass();
    await refused;
    deepStrictEqual(leader.names, ["1 n1", "2 n2", "3 n3"]);
  }
  const leader = leaderOfAbsent();
  const joined = leader.membership.join({ ...node, name: "n3", isReadOnly: true }, FEATURE_LEVEL);
  await settle();
  await leader.pass();
  await joined;
  deepStrictEqual(leader.names, ["1 n1", "2 n2", "4 n3"]);
});

Deno.test("Membership keeps an operator's role until the member's flag changes", async () => {
  const leader = leaderOfAbsent();
  leader.alive.add(2).add(3);
  const { membership } = leader;
  const votersAfter = async (change: Promise<unknown>): Promise<readonly number[]> => {
    await settle();
    await leader.pass();
    await change;
    await leader.tick(POLL_MS);
    await leader.pass();
    return leader.configuration.voters;
  };
  const announce = (fields: Partial<MemberRow>): Promise<unknown> =>
    membership.join({ ...row(2, "n2"), ...fields }, FEATURE_LEVEL);
  deepStrictEqual(await votersAfter(membership.setRole("n2", { isReadOnly: true })), [1]);
  deepStrictEqual(await votersAfter(announce({ raftAddress: "moved:1" })), [1]);
  deepStrictEqual(await votersAfter(announce({ isReadOnly: true })), [1]);
  deepStrictEqual(await votersAfter(announce({})), [1, 2]);
  leader.level = 8;
  await rejects(membership.setRole("n3", { isReadOnly: false }), /all members run Dust 0.9/);
});
