/**
 * Steady-state checks on a healed cluster, beyond safety: all members become ready, no election
 * happens without a fault, no redundant messages are sent, a partitioned node rejoins without
 * disruption, strong reads do not keep the write lock from a transaction, a bare majority recovers
 * from a partition, leadership transfer is almost immediate, and failover takes seconds. Machines that
 * were removed or never admitted keep running throughout.
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import { SLOW_MS_MIN } from "../../../src/node/member/health/progress_watch.ts";
import { allMembers } from "../../../src/raft/membership/configuration.ts";
import type { Clients } from "./clients.ts";
import { type Advance, commits } from "./healing.ts";
import { isQuorum } from "./history.ts";
import { SicknessTrial } from "./sickness.ts";
import { RETRANSMIT_MS_MAX } from "./sim_network.ts";
import type { SimProcess } from "./sim_process.ts";
import { priorityOf } from "./swarm_options.ts";
import type { World } from "./world.ts";

/** Allows time to replace a leader that has removed itself. */
const READY_MS_MAX = 4000;
const REST_MS = 4000;
const AWAY_MS = 4000;
const HAND_OVER_MS_MAX = 500;
const FAILOVER_MS_MAX = 5000;
const LOOK_MS = 10;
/** An idle node remembers a slow disk for a minute, and passes the leadership on meanwhile. */
const RECALL_MS = 70_000;

/** Heartbeats and their responses make 20 per second; non-members also request votes. */
const MESSAGES_PER_SECOND_MAX = 40;

/** The number of concurrent writes, and their deadline. */
const WRITES = 20;
const WRITES_MS = 1000;

const STRONG_READERS = 8;
/** A few commits, and the time for which the transaction holds the lock. */
const TRANSACTION_MS_MAX = 1000;

/** Long enough for the leader to step down, and for TCP to retransmit rarely. */
const PARTITION_MS = 7000;

/** The longest back-off of a handover, on a slow clock. */
const PRIORITY_MS_MAX = 700_000;

export class Rest {
  readonly #world: World;
  readonly #advance: Advance;
  readonly #clients: Clients;

  constructor(world: World, clients: Clients, advance: Advance) {
    this.#world = world;
    this.#advance = advance;
    this.#clients = clients;
  }

  /** Runs the checks. Returns on success or once a violation is recorded. */
  watch(): void {
    const { options, hasDiverged, counters } = this.#world;
    // As in healing.ts: there is no guarantee without pre-vote, and re-seeding a diverged state has
    // no deadline.
    if (options.raft.preVote === false || hasDiverged) return;
    this.#settles();
    if (options.priorities.length > 0) return this.#followsPriorities();
    // Ordinary syncs can be slow too, beside those after the faults.
    const wasSlow = counters.slowDisks + counters.sicknesses > 0 || options.syncMs[1] > SLOW_MS_MIN;
    // A link counts as lossy until its last loss has left the meter's window.
    const wasLossy = this.#leader()?.node?.status.impairment === "network_lossy";
    this.#staysQuiet(REST_MS, "while nothing is wrong", { mayRecall: wasSlow || wasLossy });
    this.#writesOnce();
    // Without leader leases, a returning node with an up-to-date log may win an election.
    if (options.raft.checkQuorum !== false) this.#sendAway();
    this.#locksBesideStrongReads();
    if (options.holdsMessages) this.#splitBareMajority();
    this.#handOver();
    this.#fallSick();
    this.#loseLeader();
  }

  /** The other checks would move the leadership against the priorities (E9). */
  #followsPriorities(): void {
    const { options, configuration, judge } = this.#world;
    const voters = configuration.voters.filter((id) => this.#isThere(id));
    const highest = Math.max(...voters.map((id) => priorityOf(options, id)));
    const leads = (): boolean =>
      this.#isReady() && priorityOf(options, this.#leader()?.machine.id ?? 0) === highest;
    if (!this.#becomes(leads, PRIORITY_MS_MAX)) {
      return judge.fail(`no voter with the highest priority leads: ${this.#describe()}`);
    }
    this.#staysQuiet(REST_MS, "while the highest priority leads", { mayRecall: true });
    this.#loseLeader();
  }

  /** On every third seed, because it takes as long as the rest of a run. */
  #fallSick(): void {
    const { configuration, machines, options, counters } = this.#world;
    const voters = [...machines.values()]
      .filter(({ id }) => configuration.voters.includes(id) && this.#isThere(id));
    const canCompare = voters.every(({ id }) => this.#canDoWithout(id));
    // After several handovers, a node may still be backing off.
    if (options.seed % 3 !== 0 || !canCompare || counters.handovers > 2) return;
    new SicknessTrial(this.#world, this.#clients, this.#advance).run(voters);
    this.#settles();
  }

  #settles(): void {
    const { judge, options, timeline } = this.#world;
    if (options.holdsMessages) this.#advance(timeline.nowMs + RETRANSMIT_MS_MAX);
    if (this.#becomes(() => this.#isReady(), READY_MS_MAX)) return;
    judge.fail(`not all members become ready: ${this.#describe()}`);
  }

  #locksBesideStrongReads(): void {
    const { judge, timeline } = this.#world;
    const leader = this.#leader();
    if (leader === undefined) return;
    const start = (work: (node: ExposedNode) => Promise<unknown>): void =>
      void leader.enter((node) => runInBackground(work(node), (error) => leader.failed(error)));
    let isOver = false;
    for (let reader = 0; reader < STRONG_READERS; reader++) {
      start((node) => this.#clients.readStrongly(leader, node, () => !isOver));
      this.#advance(timeline.nowMs + 0.4);
    }
    let hadLock = false;
    start(async (node) => hadLock = await this.#clients.transaction(leader, node));
    if (!this.#becomes(() => hadLock, TRANSACTION_MS_MAX)) {
      judge.fail("strong reads keep the write lock from a transaction");
    }
    isOver = true;
  }

  /** With no voter to spare, the leader and its followers lose each other while a write is pending. */
  #splitBareMajority(): void {
    const { network, machines, timeline, judge, configuration } = this.#world;
    const leader = this.#leader();
    if (leader === undefined || configuration.voters.length < 2) return;
    const { id: leaderId } = leader.machine;
    const majority = new Set(configuration.voters.filter((id) => this.#isThere(id)));
    for (const id of majority) {
      const isLeft = (other: NodeId): boolean => other !== id && majority.has(other);
      if (id !== leaderId && isQuorum(configuration, isLeft)) majority.delete(id);
    }
    const links = [...machines.keys()].flatMap((from) =>
      [...machines.keys()].map((to) => ({
        from,
        to,
        holds: majority.has(from) && majority.has(to),
      }))
    );
    for (const link of links) network.cut(link.from, link.to, link);
    this.#world.count("bareMajorities");
    leader.enter((node) => {
      runInBackground(this.#clients.write(leader, node), (error) => leader.failed(error));
    });
    this.#advance(timeline.nowMs + PARTITION_MS);
    for (const { from, to, holds } of links) if (holds) network.heal(from, to);
    const wish = { advance: this.#advance, withinMs: RETRANSMIT_MS_MAX + FAILOVER_MS_MAX };
    if (!commits(this.#world, this.#clients, wish)) {
      judge.fail(`a bare majority does not commit after a partition: ${this.#describe()}`);
    }
    network.healAll();
    this.#settles();
  }

  #staysQuiet(durationMs: number, when: string, { mayRecall = false } = {}): void {
    const { judge, timeline, network, machines, counters, options } = this.#world;
    const { handovers } = counters;
    const { maxTerm } = judge;
    const { delivered } = network;
    this.#advance(timeline.nowMs + durationMs);
    if (mayRecall && counters.handovers > handovers) {
      this.#advance(timeline.nowMs + RECALL_MS);
      return this.#staysQuiet(durationMs, when);
    }
    if (judge.maxTerm !== maxTerm) judge.fail(`somebody is elected ${when}`);
    const perSecond = (network.delivered - delivered) / durationMs * 1000;
    // For local reads, each node asks for a read index, which may take a round of heartbeats.
    const asks = options.localReadsMs && Math.max(1, 5_000 / options.localReadsMs);
    if (perSecond > (MESSAGES_PER_SECOND_MAX + asks * 2 * machines.size) * machines.size) {
      judge.fail(`${perSecond} messages are sent in a second ${when}`);
    }
  }

  /** Checks that, without message loss, each entry is sent to each other member once. */
  #writesOnce(): void {
    const { judge, network, configuration, timeline } = this.#world;
    const { entriesSent } = network;
    const { commitMax } = judge.history;
    const leader = this.#leader();
    leader?.enter((node) => {
      for (let write = 0; write < WRITES; write++) {
        runInBackground(this.#clients.write(leader, node), (error) => leader.failed(error));
      }
    });
    this.#advance(timeline.nowMs + WRITES_MS);
    const entries = judge.history.commitMax - commitMax;
    const sent = network.entriesSent - entriesSent;
    if (sent <= entries * (allMembers(configuration).length - 1)) return;
    judge.fail(`${entries} entries are sent ${sent} times: ${this.#describe()}`);
  }

  #sendAway(): void {
    const { network, machines } = this.#world;
    const away = this.#dispensable();
    if (away === undefined) return;
    for (const other of machines.keys()) {
      network.cut(away, other);
      network.cut(other, away);
    }
    this.#staysQuiet(AWAY_MS, "while a follower is cut off");
    network.healAll();
    this.#staysQuiet(REST_MS, "because a follower comes back");
  }

  #handOver({ mayRecall } = { mayRecall: true }): void {
    const { judge, counters, timeline } = this.#world;
    const { handovers } = counters;
    const heir = this.#dispensable();
    if (heir === undefined) return;
    this.#world.leader()?.enter((node) => void node.loop.transferLeadership(heir));
    const hasTakenOver = (): boolean => this.#leader()?.machine.id === heir && this.#isReady();
    if (this.#becomes(hasTakenOver, HAND_OVER_MS_MAX)) return;
    if (mayRecall && counters.handovers > handovers) {
      this.#advance(timeline.nowMs + RECALL_MS);
      return this.#handOver({ mayRecall: false });
    }
    judge.fail(`leadership is not handed over to ${heir}: ${this.#describe()}`);
  }

  #loseLeader(): void {
    const { judge } = this.#world;
    const leader = this.#leader();
    if (leader === undefined || !this.#canDoWithout(leader.machine.id)) return;
    leader.machine.isRetired = true;
    this.#world.kill(leader.machine, "exit");
    const wish = { advance: this.#advance, withinMs: FAILOVER_MS_MAX };
    if (commits(this.#world, this.#clients, wish)) return;
    judge.fail(`the loss of the leader is not overcome: ${this.#describe()}`);
  }

  /** A voting follower that the quorum does not need. */
  #dispensable(): NodeId | undefined {
    const leader = this.#leader()?.machine.id;
    const { voters } = this.#world.configuration;
    const followers = voters.filter((id) => id !== leader && this.#isThere(id));
    return this.#world.stream("rest").pick(followers.filter((id) => this.#canDoWithout(id)));
  }

  #canDoWithout(id: NodeId): boolean {
    return isQuorum(this.#world.configuration, (other) => other !== id && this.#isThere(other));
  }

  #isThere(id: NodeId): boolean {
    return this.#world.machines.get(id)?.isLost === false;
  }

  /** The leader, if it is a member. */
  #leader(): SimProcess | undefined {
    const leader = this.#world.leader();
    if (leader === undefined) return undefined;
    return this.#world.configuration.voters.includes(leader.machine.id) ? leader : undefined;
  }

  #isReady(): boolean {
    const leader = this.#leader()?.machine.id;
    return allMembers(this.#world.configuration).every((id) => {
      const node = this.#world.machines.get(id)?.process?.node;
      return !this.#isThere(id) ||
        (node?.status.isReady === true && node.status.leaderId === leader);
    });
  }

  #becomes(isSo: () => boolean, withinMs: number): boolean {
    const { timeline } = this.#world;
    const endMs = timeline.nowMs + withinMs;
    while (!isSo()) {
      if (timeline.nowMs >= endMs || !this.#advance(timeline.nowMs + LOOK_MS)) return false;
    }
    return true;
  }

  #describe(): string {
    const nodes = [...this.#world.machines.values()].map(({ id, process }) => {
      const { node } = process ?? {};
      return `${id} ${node?.loop.role.role} leader ${node?.status.leaderId} ready ${node?.status.isReady}`;
    });
    return nodes.join(", ");
  }
}
