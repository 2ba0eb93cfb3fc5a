/**
 * Injects faults, each kind at its own rate. Disk faults that lose data permanently affect only as
 * many voters as the cluster can tolerate; all other faults may hit any node at any time.
 */
import type { NodeId } from "../../../src/base/names/ids.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import type { Chance } from "./chance.ts";
import { OpenDatabases } from "./databases/open_databases.ts";
import { ModelDatabase } from "./model_database.ts";
import { DurableFacts } from "./durable_facts.ts";
import { DISK_BYTES, filesIn, LOG_DIRECTORY, type Machine, SICKNESSES } from "./machine.ts";
import { isQuorum } from "./history.ts";
import type { SimProcess } from "./sim_process.ts";
import type { FaultRates } from "./swarm_options.ts";
import { STATE_DIRECTORY } from "./state_host.ts";
import type { World } from "./world.ts";

/** Bits are flipped within this prefix of a log segment or state file, where they matter. */
const FLIP_BYTES_MAX = 8192;

/**
 * A membership change that is in no log by then was refused, or is delayed too long to wait for.
 */
const LOGGED_WITHIN_MS = 1000;

export class Nemesis {
  readonly #world: World;
  readonly #chance: Chance;
  readonly #splits: Chance;
  readonly #taints: Chance;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("nemesis");
    this.#splits = world.stream("splits");
    this.#taints = world.stream("taints");
  }

  /** Schedules every kind of fault that is enabled in this run. */
  begin(): void {
    for (const [kind, fault] of Object.entries(this.#faults())) {
      this.#repeat(this.#world.options.faults[kind as keyof FaultRates], fault);
    }
    this.#repeat(this.#world.options.divergenceMs, () => this.#taint(), this.#taints);
    this.#world.onSwap = (newcomers) => this.#splitSoon(newcomers);
    this.#world.onChangeAsked = () => this.#darkenSoon();
    if (this.#world.options.tellsDeath) this.#world.onDeath = (machine) => this.#tellDeath(machine);
  }

  /** Stops injecting faults. Active faults end when the `World` is healed. */
  end(): void {
    this.#isOver = true;
    this.#world.onDeath = () => undefined;
    this.#world.onSwap = () => undefined;
    this.#world.onChangeAsked = () => undefined;
  }

  #repeat(meanMs: number, fault: () => void, chance = this.#chance): void {
    if (meanMs === 0) return;
    this.#world.timeline.after(chance.waitMs(meanMs), () => {
      if (this.#isOver) return;
      if (!this.#world.isLull) fault();
      this.#repeat(meanMs, fault, chance);
    });
  }

  /**
   * Corrupts a state. Fewer than half of the voters are affected at a time; otherwise the correct
   * state could not be determined.
   */
  #taint(): void {
    const { machines, configuration } = this.#world;
    const victim = this.#taints.pick(this.#world.running());
    const machine = victim?.process?.database;
    if (
      victim === undefined ||
      !(machine instanceof ModelDatabase || machine instanceof OpenDatabases)
    ) return;
    const isTainted = (id: NodeId): boolean => {
      const other = machines.get(id);
      if (other === undefined || other === victim) return true;
      const state = other.process?.database?.state ?? other.ram;
      return state === undefined || state.taint !== 0 || other.isQuarantined;
    };
    const sets = [configuration.voters, configuration.votersOutgoing];
    const mayNot = sets.some((set) =>
      set.length > 2 && set.filter(isTainted).length * 2 >= set.length
    );
    if (mayNot) return;
    machine.taint(1 + this.#taints.below(2 ** 31));
    this.#world.hasDiverged = true;
    this.#world.count("divergences");
    this.#world.trace.note("tainted", victim.id, [machine.state.taint]);
  }

  #faults(): Partial<Record<keyof FaultRates, () => void>> {
    return {
      kill: () => this.#kill("exit"),
      powerCut: () => this.#kill("power"),
      diskCrash: () => this.#crashAtOperation(),
      blackout: () => this.#blackout(),
      gracefulStop: () => this.#stop(),
      partition: () => this.#partition(),
      oneWay: () => this.#oneWay(),
      pause: () => this.#pause(),
      clockJump: () => this.#jumpClock(),
      slowDisk: () => this.#slowDisk(),
      ioError: () => this.#failDisk(),
      diskFull: () => this.#fillDisk(),
      bitFlip: () => this.#flipBit(),
      wipe: () => this.#wipe(),
      rollback: () => this.#rollBack(),
      forgetLeader: () => this.#forgetLeader(),
      coup: () => this.#coup(),
      transfer: () => this.#transfer(),
      snapshot: () => this.#takeSnapshot(),
      snapshotRequest: () => this.#requestSnapshot(),
      proxyRestart: () => this.#restartProxy(),
    };
  }

  /** Picks a machine with a running node, often the leader, where faults matter most. */
  #victim(): Machine | undefined {
    if (this.#chance.happens(0.4)) {
      const leader = this.#world.leader();
      if (leader !== undefined) return leader.machine;
    }
    return this.#chance.pick(this.#world.running());
  }

  #kill(death: "exit" | "power"): void {
    const victim = this.#victim();
    if (victim === undefined) return;
    this.#world.count("kills");
    this.#world.kill(victim, death);
  }

  #crashAtOperation(): void {
    const victim = this.#victim();
    if (victim === undefined) return;
    victim.crashAtOperation = victim.disk.operationCount + this.#chance.within(1, 20);
  }

  #blackout(): void {
    this.#world.count("blackouts");
    for (const machine of this.#world.machines.values()) {
      if (this.#chance.happens(0.8)) this.#world.kill(machine, "power");
    }
  }

  #stop(): void {
    const { process } = this.#victim() ?? {};
    if (process === undefined) return;
    process.enter(() => {
      this.#world.count("gracefulStops");
      runInBackground(process.stop(), (error) => process.failed(error));
    });
  }

  /** Leaves no running node that has applied a membership change which may be in every log. */
  #darkenSoon(): void {
    const { faults, heavyShare } = this.#world.options;
    if (faults.blackout === 0 || heavyShare === 0 || !this.#chance.happens(0.15)) return;
    this.#world.timeline.after(this.#chance.within(1, 60), () => {
      if (this.#isOver || this.#world.isLull) return;
      this.#world.count("blackouts");
      for (const machine of this.#world.machines.values()) this.#world.kill(machine, "power");
    });
  }

  /** Partitions the cluster into two groups. */
  #partition(): void {
    const ids = [...this.#world.machines.keys()];
    const group = new Set(ids.filter(() => this.#chance.happens(0.5)));
    this.#world.count("partitions");
    this.#cutFor((from, to) => group.has(from) !== group.has(to));
  }

  /** Makes some links one-way, or lets a node only send or only receive. */
  #oneWay(): void {
    const ids = [...this.#world.machines.keys()];
    const victim = this.#chance.pick(ids);
    const style = this.#chance.below(3);
    const links = new Set(
      ids.flatMap((from) => ids.map((to) => from * 4096 + to))
        .filter(() => this.#chance.happens(0.2)),
    );
    this.#world.count("oneWayPartitions");
    this.#cutFor((from, to) => {
      if (style === 0) return from === victim;
      if (style === 1) return to === victim;
      return links.has(from * 4096 + to);
    });
  }

  #cutFor(
    isCut: (from: NodeId, to: NodeId) => boolean,
    holdMs = this.#chance.within(100, 6000),
  ): void {
    const { network, machines, timeline, trace } = this.#world;
    const links: (readonly [from: NodeId, to: NodeId])[] = [];
    for (const from of machines.keys()) {
      for (const to of machines.keys()) if (from !== to && isCut(from, to)) links.push([from, to]);
    }
    const holds = this.#world.options.holdsMessages && this.#chance.happens(0.7);
    for (const [from, to] of links) network.cut(from, to, { holds });
    trace.note("cut", 0, [links.length], () => links.map(([a, b]) => `${a}>${b}`).join(" "));
    timeline.after(holdMs, () => {
      // Healing has already restored all links and made its own cuts.
      if (this.#isOver) return;
      for (const [from, to] of links) network.heal(from, to);
      trace.note("healed", 0, [links.length]);
    });
  }

  #pause(): void {
    const { process } = this.#victim() ?? {};
    if (process === undefined) return;
    const pauseMs = this.#chance.within(100, 5000);
    this.#world.count("pauses");
    this.#world.trace.note("pause", process.machine.id, [pauseMs]);
    process.pausedUntilMs = Math.max(
      process.pausedUntilMs,
      this.#world.timeline.nowMs + pauseMs,
    );
  }

  #jumpClock(): void {
    const { process } = this.#victim() ?? {};
    if (process === undefined) return;
    this.#world.count("clockJumps");
    process.clock.wallOffsetMs += this.#chance.within(-86_400_000, 86_400_000);
  }

  #slowDisk(): void {
    const victim = this.#victim();
    if (victim === undefined) return;
    if (this.#chance.happens(0.4)) return this.#sicken(victim);
    if (this.#chance.happens(0.3)) return this.#stallDisk(victim.id);
    this.#world.count("slowDisks");
    victim.slowUntilMs = this.#world.timeline.nowMs + this.#chance.within(500, 8000);
  }

  #sicken(victim: Machine): void {
    if (victim.sickness !== undefined) return;
    this.#world.count("sicknesses");
    victim.sickness = this.#chance.pick(SICKNESSES);
    this.#world.timeline.after(this.#chance.within(1500, 7000), () => {
      if (!this.#world.isCalm) victim.sickness = undefined;
    });
  }

  /** Syncs take about as long as an election. */
  #stallDisk(id: NodeId): void {
    const machine = this.#world.machines.get(id);
    if (machine === undefined) return;
    this.#world.count("slowDisks");
    machine.stalledUntilMs = this.#world.timeline.nowMs + this.#chance.within(500, 4000);
  }

  #failDisk(): void {
    const victim = this.#victim();
    if (victim === undefined) return;
    victim.ioErrorsUntilMs = this.#world.timeline.nowMs + this.#chance.within(10, 1000);
  }

  #fillDisk(): void {
    const victim = this.#victim();
    if (victim?.process === undefined) return;
    const { disk } = victim;
    const usedBytes = disk.capacityBytes - disk.roomToGrow();
    disk.capacityBytes = usedBytes + this.#chance.below(10_000);
    this.#world.count("fullDisks");
    this.#world.trace.note("disk_full", victim.id, [disk.capacityBytes]);
    this.#world.timeline.after(this.#chance.within(500, 8000), () => {
      // A crash may have replaced the disk object.
      victim.disk.capacityBytes = DISK_BYTES;
    });
  }

  /** A machine that may be lost permanently; undefined if the cluster cannot tolerate that now. */
  #expendable(): Machine | undefined {
    const victim = this.#chance.pick([...this.#world.machines.values()]);
    return victim !== undefined && this.#isExpendable(victim) ? victim : undefined;
  }

  #isExpendable(machine: Machine): boolean {
    return !machine.isLost && !machine.isSuspect && this.#world.mayLose(machine);
  }

  #flipBit(): void {
    const victim = this.#expendable();
    if (victim === undefined) return;
    victim.isSuspect = true;
    this.#world.kill(victim, "power");
    this.#world.count("bitFlips");
    const directory = this.#chance.happens(0.7) ? LOG_DIRECTORY : STATE_DIRECTORY;
    const { disk } = victim;
    const path = this.#chance.pick(filesIn(disk, directory));
    if (path === undefined) return;
    const bytes = disk.contentOf(path);
    const at = this.#chance.below(Math.min(bytes.length, FLIP_BYTES_MAX) || 1);
    if (at >= bytes.length) return;
    bytes[at] = (bytes[at] ?? 0) ^ 1 << this.#chance.below(8);
    disk.replaceContent(path, bytes);
    this.#world.trace.note("bit_flip", victim.id, [at], () => `${path} at ${at}`);
  }

  #wipe(): void {
    const victim = this.#expendable();
    if (victim === undefined) return;
    this.#world.count("wipes");
    this.#world.trace.note("wiped", victim.id);
    victim.isLost = true;
    this.#world.kill(victim, "power");
  }

  /** Copies a disk, and later rolls the disk back to that copy. */
  #rollBack(): void {
    const machines = [...this.#world.machines.values()];
    const copied = this.#chance.pick(machines);
    if (copied !== undefined && copied.copy === undefined) {
      copied.copy = copied.disk.clone();
      return;
    }
    const victim = this.#chance.pick(machines.filter((machine) => this.#isExpendable(machine)));
    if (victim?.copy === undefined) return;
    this.#world.count("rollbacks");
    this.#world.trace.note("rolled_back", victim.id);
    victim.isLost = true;
    victim.isRolledBack = true;
    this.#world.kill(victim, "power");
    victim.disk = victim.copy.afterPowerCut(() => 0);
    // The judge's record of the member is left unchanged.
    victim.facts = new DurableFacts();
    victim.ram = undefined;
  }

  /** Feeds false evidence to dead-leader detection (E2), which must never affect safety. */
  #forgetLeader(): void {
    const { process } = this.#victim() ?? {};
    process?.enter((node) => {
      this.#world.count("falseEvidence");
      this.#world.trace.note("forget_leader", process.machine.id);
      node.loop.raft.forgetLeader();
    });
    if (this.#chance.happens(0.5)) process?.enter((node) => node.loop.raft.campaign());
  }

  /** Cuts the leader's incoming or outgoing links and notifies the other nodes that it is dead. */
  #coup(): void {
    const leader = this.#world.leader()?.machine.id;
    if (leader === undefined) return;
    // Usually it can still receive, and so learns that its unreplicated entries were replaced.
    const style = this.#chance.pick([0, 1, 1, 1, 2]) ?? 1;
    this.#world.count("coups");
    this.#cutFor((from, to) => (from === leader && style !== 0) || (to === leader && style !== 1));
    // Its disk is still writing entries of the old term when those of the new term arrive.
    if (this.#chance.happens(0.7)) this.#stallDisk(leader);
    for (const { id, process } of this.#world.running()) {
      if (id === leader) continue;
      process?.plan(this.#chance.within(1, 30), () => process.node?.loop.raft.forgetLeader());
      process?.plan(this.#chance.within(31, 400), () => process.node?.loop.raft.campaign());
    }
  }

  /**
   * Restarts a proxy in front of the leader. To the other nodes, that is the same evidence as the exit
   * of its process (E2), but the leader still serves its clients.
   */
  #restartProxy(): void {
    const leader = this.#world.leader();
    if (leader === undefined) return;
    const { id: leaderId } = leader.machine;
    this.#world.count("proxyRestarts");
    this.#cutFor((from, to) => from === leaderId || to === leaderId, this.#chance.within(50, 2000));
    for (const { id, process } of this.#world.running()) {
      if (id === leaderId) continue;
      leader.enter((node) => node.loop.reportUnreachable(id));
      process?.enter((node) => node.loop.reportUnreachable(leaderId));
    }
    this.#giveEvidence(leader.machine, {
      holds: (id) => !this.#world.network.isOpen(id, leaderId),
    });
  }

  /**
   * Partitions the old voters from the new ones and provokes an election on each side. Some old
   * voters apply the change late and still use the previous configuration.
   */
  #splitSoon(newcomers: readonly NodeId[]): void {
    const { faults } = this.#world.options;
    if (faults.partition + faults.oneWay + faults.coup === 0 || this.#world.isLull) return;
    if (this.#splits.happens(0.5)) return this.#splitBeforeCommit(newcomers);
    for (const machine of this.#world.machines.values()) {
      const isOld = !newcomers.includes(machine.id);
      if (isOld && this.#chance.happens(0.6)) {
        machine.lagsUntilMs = this.#world.timeline.nowMs + this.#chance.within(500, 3000);
      }
    }
    this.#world.timeline.after(this.#chance.within(0, 400), () => {
      if (this.#isOver) return;
      const group = new Set(newcomers);
      this.#world.count("partitions");
      this.#cutFor((from, to) => group.has(from) !== group.has(to));
      for (const { process } of this.#world.running()) {
        process?.plan(this.#chance.within(1, 30), () => process.node?.loop.raft.forgetLeader());
        process?.plan(this.#chance.within(31, 600), () => process.node?.loop.raft.campaign());
      }
    });
  }

  /**
   * Like `splitSoon`, but earlier and with the leader on the new voters' side. A quorum of the old
   * voters has the change in its logs but never learns that it is committed, so it may elect a
   * leader under the old configuration.
   */
  #splitBeforeCommit(newcomers: readonly NodeId[]): void {
    this.#whenLogged(newcomers, this.#world.timeline.nowMs + LOGGED_WITHIN_MS, (leader) => {
      const group = new Set([...newcomers, leader.machine.id]);
      const isCut = (from: NodeId, to: NodeId): boolean => group.has(from) && !group.has(to);
      const holdMs = this.#splits.within(2000, 8000);
      this.#world.count("halvesSplit");
      this.#world.count("partitions");
      this.#cutFor(isCut, holdMs);
      // Messages from the old voters still arrive for a while, so the leader can commit.
      this.#world.timeline.after(this.#splits.within(20, 300), () => {
        if (this.#isOver) return;
        this.#cutFor((from, to) => isCut(to, from), holdMs);
        this.#electInBothHalves(newcomers, leader);
      });
    });
  }

  /**
   * Calls `act` once the leader's change is in a quorum's logs, before any other node knows that.
   */
  #whenLogged(
    newcomers: readonly NodeId[],
    untilMs: number,
    act: (leader: SimProcess) => void,
  ): void {
    const { timeline, machines } = this.#world;
    if (this.#isOver || timeline.nowMs > untilMs) return;
    timeline.after(1, () => {
      const leader = this.#world.leader();
      const { raft } = leader?.node?.loop ?? {};
      const change = raft?.state.pendingConfIndex ?? 0;
      if (leader !== undefined && raft !== undefined && change > raft.state.log.applied) {
        const hasUnknowingly = (id: NodeId): boolean => {
          const { log } = machines.get(id)?.process?.node?.loop.raft.state ?? {};
          if (log === undefined || newcomers.includes(id)) return false;
          return log.lastIndex >= change && (id === leader.machine.id || log.commit < change);
        };
        if (isQuorum(raft.configuration, hasUnknowingly)) return act(leader);
      }
      this.#whenLogged(newcomers, untilMs, act);
    });
  }

  /**
   * The leader's lease would prevent an election in its half, so the leader transfers leadership,
   * dies, or steps down by itself.
   */
  #electInBothHalves(newcomers: readonly NodeId[], leader: SimProcess): void {
    const way = this.#splits.below(4);
    const heir = this.#splits.pick(newcomers);
    if (way === 0) this.#world.kill(leader.machine, "exit");
    if (way > 1 && heir !== undefined) {
      leader.plan(this.#splits.within(1, 100), () => {
        leader.node?.loop.raft.transferLeadership(heir);
      });
    }
    for (const { process } of this.#world.running()) {
      const forgetMs = this.#splits.within(1, 100);
      process?.plan(forgetMs, () => process.node?.loop.raft.forgetLeader());
      const campaignMs = forgetMs + this.#splits.within(1, 300);
      process?.plan(campaignMs, () => process.node?.loop.raft.campaign());
    }
  }

  #tellDeath(dead: Machine): void {
    this.#giveEvidence(dead, { holds: () => dead.process === undefined });
  }

  /** Notifies each peer after its own delay that a process has exited, if the evidence still holds. */
  #giveEvidence(dead: Machine, { holds }: { readonly holds: (peer: NodeId) => boolean }): void {
    for (const [rank, machine] of this.#world.running().entries()) {
      const { process } = machine;
      const delayMs = this.#chance.within(1, 60);
      process?.plan(delayMs, () => {
        const { node } = process;
        if (node === undefined || !holds(machine.id)) return;
        if (node.loop.raft.leader !== dead.id || machine.id === dead.id) return;
        this.#world.count("leadersForgotten");
        this.#world.trace.note("leader_dead", machine.id, [dead.id]);
        node.loop.raft.forgetLeader();
        process.plan(rank * 100 + this.#chance.below(50), () => {
          if (node.loop.raft.leader === 0) node.loop.raft.campaign();
        });
      });
    }
  }

  #transfer(): void {
    const leader = this.#world.leader();
    const to = this.#chance.pick(leader?.node?.loop.raft.configuration.voters ?? []);
    if (to === undefined) return;
    leader?.enter((node) => {
      this.#world.count("transfers");
      this.#world.trace.note("transfer", leader.machine.id, [to]);
      node.loop.raft.transferLeadership(to);
    });
  }

  #takeSnapshot(): void {
    const { process } = this.#victim() ?? {};
    process?.enter((node) => {
      this.#world.count("snapshotsTaken");
      runInBackground(
        snapshotIfRoom(node, this.#chance.below(10)),
        (error) => process.failed(error),
      );
    });
  }

  #requestSnapshot(): void {
    const { process } = this.#victim() ?? {};
    process?.enter((node) => {
      if (!node.loop.raft.requestSnapshot()) return;
      this.#world.count("snapshotsRequested");
      this.#world.trace.note("request_snapshot", process.machine.id);
    });
  }
}

async function snapshotIfRoom(node: ExposedNode, trailingEntries: number): Promise<void> {
  try {
    await node.compaction.snapshotOnRequest(trailingEntries);
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
  }
}
