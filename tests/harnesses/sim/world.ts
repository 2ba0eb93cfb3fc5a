/**
 * The simulated world of one run: machines, network, time and judge, with the operations on them.
 * Other modules decide what happens when: nemesis.ts (faults), operator.ts (membership), clients.ts
 * (load) and healing.ts (recovery afterwards).
 */
import { ID_GENERATION } from "../../../src/state_machine/shared/determinism/replicated_limits.ts";
import { folderCalls } from "./databases/folder_calls.ts";
import type { FolderHost } from "./databases/folder_host.ts";
import { Reference } from "./databases/reference.ts";
import { SyncedWals } from "./databases/synced_wals.ts";
import { taskThreads } from "./databases/task_threads.ts";
import type { RandomTransaction } from "../../support/serial_run.ts";
import { assert } from "../../../src/base/errors/assert.ts";
import { type NodeId, nodeId } from "../../../src/base/names/ids.ts";
import type { ProgressReport } from "../../../src/node/ports/peers.ts";
import { allMembers, EMPTY_CONFIGURATION } from "../../../src/raft/membership/configuration.ts";
import type { Message } from "../../../src/raft/message.ts";
import type { ConfState } from "../../../src/raft/types.ts";
import { type Chance, stream } from "./chance.ts";
import { type Counters, noCounters } from "./counters.ts";
import { DurableFacts } from "./durable_facts.ts";
import { isQuorum } from "./history.ts";
import { Judge } from "./judge.ts";
import { DISK_BYTES, genesisState, giveBirth, type Machine } from "./machine.ts";
import { encodeState } from "./model_state.ts";
import { RealFolders } from "./real_folders.ts";
import { CrashFiles } from "./sim_crashes.ts";
import { SimFileSystem } from "./sim_file_system.ts";
import { type Parcel, SimNetwork } from "./sim_network.ts";
import { SimProcess } from "./sim_process.ts";
import { firstCopy } from "./sqlite_database.ts";
import type { SwarmOptions } from "./swarm_options.ts";
import { Timeline } from "./timeline.ts";
import { Trace } from "./trace.ts";
import { drainMicrotasks, type Replacement } from "./traps.ts";
import { FEATURE_LEVEL, FEATURE_LEVEL_MIN } from "../../../src/command/feature_level.ts";

/** A read context that the node's own reads never use. */
const FOLLOWER_CONTEXT = -1;

export class World implements Disposable {
  readonly options: SwarmOptions;
  readonly timeline = new Timeline();
  readonly trace: Trace;
  readonly judge = new Judge();
  readonly network: SimNetwork;
  readonly machines = new Map<NodeId, Machine>();
  readonly counters: Counters = noCounters();
  readonly transactions: RandomTransaction[] = [];
  readonly reference = new Reference();
  /** Once set, disks are fast and no faults occur. */
  isCalm = false;
  /** While set, no copy of a database arrives, as if it were large. The other faults begin afterward. */
  isHealingSlow = false;
  /** The nodes that miss the files of new loads. */
  readonly missingLoads = new Set<NodeId>();
  /** Whether divergence has been injected into any replica. */
  hasDiverged = false;
  /** Whether a copy of a diverged state has come to count as a witness (V4). */
  isTaintConfirmed = false;
  /** Makes the next write need a run/abort decision. */
  isHeavyNext = false;
  /** Entries that may be long and are known to terminate. */
  readonly finishedEntries = new Set<number>();
  /** Called whenever a process ends, for dead-leader detection (E2). */
  onDeath: (machine: Machine) => void = () => undefined;
  /** Called with the new voters whenever voters are about to be swapped. */
  onSwap: (newcomers: readonly NodeId[]) => void = () => undefined;
  /** Called whenever a membership change is requested. */
  onChangeAsked: () => void = () => undefined;
  readonly #chance: Chance;
  #nextId = 1;
  readonly #folders = new RealFolders();
  /** That of the last process of each machine, which may be dead. */
  readonly #owners = new Map<number, SimProcess["host"]>();
  /** By sender and request: the index that the response must cover. */
  readonly #asked = new Map<string, number>();

  constructor(options: SwarmOptions, trace: { readonly hasText: boolean }) {
    this.options = options;
    this.trace = new Trace({ timeline: this.timeline, ...trace });
    this.#chance = this.stream("world");
    this.network = new SimNetwork({
      options,
      timeline: this.timeline,
      chance: this.stream("network"),
      trace: this.trace,
      ends: {
        sicknessOf: (id) => this.machines.get(id)?.sickness,
        offer: (message) => this.#recipientOf(message)?.offer(message) === true,
        deliver: (parcel) => this.#recipientOf(parcel.message)?.deliver(parcel) === true,
        report: (parcel, outcome) => this.#report(parcel, outcome),
      },
    });
  }

  /** The random stream for one concern. */
  stream(concern: string, number = 0): Chance {
    return stream(this.options.seed, concern, number);
  }

  /** Increments a campaign counter. */
  count(counter: keyof Counters): void {
    this.counters[counter] += 1;
  }

  /** Whether the run is in a lull, with no new faults. */
  get isLull(): boolean {
    const { stormMs, lullMs } = this.options;
    return this.isHealingSlow || this.timeline.nowMs % (stormMs + lullMs) >= stormMs;
  }

  /** A machine's real folder, in runs with real SQLite. */
  folderOf(id: NodeId): string {
    return this.#folders.of(id);
  }

  /** What must be replaced while the run lasts. */
  get replacements(): readonly Replacement[] {
    if (this.options.hasRepeats) {
      const { idGenerationMs } = this.options;
      return [
        // The time slices of long loops then never end.
        [performance, "now", () => 0],
        [ID_GENERATION, "msMin", idGenerationMs ?? ID_GENERATION.msMin],
        [ID_GENERATION, "msMax", idGenerationMs ?? ID_GENERATION.msMax],
      ];
    }
    if (!this.options.hasDatabases) return [];
    const ownerOf = (path: string) => this.#owners.get(this.#folders.machineOf(path)) as FolderHost;
    return [...folderCalls(ownerOf, this.#folders.openFiles), taskThreads(ownerOf)];
  }

  /** Releases the resources held outside the simulation. */
  [Symbol.dispose](): void {
    for (const { process } of this.machines.values()) process?.release();
    this.#folders[Symbol.dispose]();
    this.reference[Symbol.dispose]();
  }

  get bootCrash(): number {
    return this.isCalm ? 0 : this.options.bootCrash;
  }

  /** Creates and starts the founding members. */
  begin(): void {
    const ids = Array.from({ length: this.options.voters }, (_, i) => nodeId(i + 1));
    const configuration: ConfState = { ...EMPTY_CONFIGURATION, voters: ids };
    this.judge.history.begin(1, configuration);
    this.judge.history.commit({ index: 1, term: 1 }, 1);
    for (const _ of ids) this.restart(this.addMachine(configuration));
  }

  /** A new machine with an empty log, or with the genesis. It is not started. */
  addMachine(configuration: ConfState | undefined): Machine {
    const id = nodeId(this.#nextId++);
    const disk = new SimFileSystem({ capacityBytes: DISK_BYTES });
    const facts = new DurableFacts();
    const level = this.options.upgradeMs > 0 ? FEATURE_LEVEL_MIN : FEATURE_LEVEL;
    const state = genesisState(configuration, level);
    const birth = giveBirth(disk, {
      id,
      state,
      content: this.options.isSqlite ? firstCopy(state, this.folderOf(id)) : encodeState(state),
      segmentSizeBytes: this.options.segmentSizeBytes,
    });
    let isBorn = false;
    birth.then(() => {
      isBorn = true;
    }, (error) => this.judge.fail(`birth: ${error}`));
    drainMicrotasks();
    assert(isBorn || this.judge.violation !== undefined, "World.addMachine: a birth hangs");
    const machine: Machine = {
      id,
      mode: this.#chance.happens(this.options.ramShare) ? "ram" : "disk",
      facts,
      disk,
      wals: new SyncedWals(),
      ram: undefined,
      process: undefined,
      boots: 0,
      seen: new Map(),
      wallAheadMsMax: -Infinity,
      isOld: configuration !== undefined && this.options.upgradeMs > 0,
      isSuspect: false,
      isLost: false,
      isRolledBack: false,
      isRetired: false,
      isQuarantined: false,
      taintedIndex: -1,
      copy: undefined,
      crashAtOperation: undefined,
      ioErrorsUntilMs: 0,
      slowUntilMs: 0,
      stalledUntilMs: 0,
      lagsUntilMs: 0,
      sickness: undefined,
      crashFiles: new CrashFiles(),
    };
    this.machines.set(id, machine);
    this.judge.facts.set(id, facts);
    return machine;
  }

  /** Starts a process on a machine that has none. */
  restart(machine: Machine): void {
    if (machine.process !== undefined || machine.isRetired) return;
    if (machine.isLost && !machine.isRolledBack) return;
    this.trace.note("start", machine.id);
    const process = new SimProcess({ world: this, machine });
    machine.process = process;
    this.#owners.set(machine.id, process.host);
    process.start();
    this.settle(process);
  }

  /** Called when a process has started its node. */
  onStarted(process: SimProcess): void {
    this.trace.note("started", process.machine.id, [process.log?.lastIndex ?? 0]);
    this.count("starts");
  }

  /** Kills a machine's process. */
  kill(machine: Machine, death: "exit" | "power"): void {
    const { process } = machine;
    if (process === undefined) return;
    process.die(death);
    this.#bury(process);
  }

  /** Finishes an event at a process: runs all runnable work, then the checks. */
  settle(process: SimProcess): void {
    drainMicrotasks();
    if (!process.isAlive) {
      this.#bury(process);
      return;
    }
    process.noteHealth();
    const { witness } = process;
    const { elections } = this.judge;
    if (witness !== undefined) process.judge.inspect(witness);
    if (this.judge.elections > elections) this.#judgeLeases(process);
  }

  #bury(process: SimProcess): void {
    const { machine, death } = process;
    if (machine.process !== process || death === undefined) return;
    machine.process = undefined;
    process.release();
    this.trace.note("ended", machine.id, [death === "power" ? 1 : 0]);
    this.count(death === "power" ? "powerCuts" : "exits");
    machine.crashAtOperation = undefined;
    if (death === "power") {
      machine.disk = machine.disk.afterPowerCut(this.#countTorn(this.#powerCutChoice()));
      machine.ram = undefined;
    } else {
      machine.disk = machine.disk.afterProcessCrash();
      if (this.#chance.happens(0.1)) machine.ram = undefined;
    }
    this.onDeath(machine);
    const [min, max] = this.options.restartMs;
    this.timeline.after(this.isCalm ? 50 : this.#chance.within(min, max), () => {
      this.restart(machine);
    });
  }

  /** Chooses whether unsynced data is all lost, all kept, or decided piece by piece. */
  #powerCutChoice(): (count: number) => number {
    const style = this.#chance.below(4);
    if (style === 0) return () => 0;
    if (style === 1) return (count) => count - 1;
    return (count) => this.#chance.below(count);
  }

  /** Counts torn writes, in which only part of the unsynced data survives. */
  #countTorn(choose: (count: number) => number): (count: number) => number {
    let lost = false;
    let kept = false;
    return (count) => {
      const chosen = choose(count);
      if (count < 2) return chosen;
      const wasTorn = lost && kept;
      lost ||= chosen === 0;
      kept ||= chosen > 0;
      if (lost && kept && !wasTorn) this.count("tornWrites");
      return chosen;
    };
  }

  /** Sends a message from a process. */
  send(parcel: Parcel): void {
    this.#judgeRead(parcel);
    this.network.send(parcel);
  }

  sendReport(link: Pick<Message, "from" | "to">, report: ProgressReport): void {
    this.network.sendReport(link, (bulkBytes) => {
      this.#recipientOf(link)?.enter((node) => node.onReport(link.from, report, bulkBytes));
    });
  }

  isConnected(link: Pick<Message, "from" | "to">): boolean {
    return this.network.isOpen(link.to, link.from) && this.#recipientOf(link) !== undefined;
  }

  /** Peers reject the handshake of a rolled-back directory: lost log (D5), unique node ids (M1). */
  #recipientOf({ from, to }: Pick<Message, "from" | "to">): SimProcess | undefined {
    const isRefused = [from, to].some((id) => this.machines.get(id)?.isRolledBack === true);
    return isRefused ? undefined : this.machines.get(to)?.process;
  }

  #report(parcel: Parcel, outcome: "installed" | "failed"): void {
    const { from, to } = parcel.message;
    const { process } = this.machines.get(from) ?? {};
    // A paused sender gets the report late but must get it, or the leader never sends to that peer
    // again.
    process?.plan(
      0,
      () =>
        process.node?.inbox.reportSnapshot(to, outcome, { wasAccepted: outcome === "installed" }),
    );
  }

  /** Makes a follower request a read index from the leader. The response is checked on arrival. */
  readAtFollower(process: SimProcess): void {
    process.node?.loop.readIndex(FOLLOWER_CONTEXT);
  }

  /** Leases (E3): when a node is elected, no leader of an earlier term may still read on its own. */
  #judgeLeases(elected: SimProcess): void {
    const term = elected.node?.status.term ?? 0;
    for (const { id, process } of this.running()) {
      const { status, reads } = process?.node ?? {};
      if (status?.isLeader !== true || status.term >= term || !reads?.mayReadWeakly()) continue;
      this.judge.fail(`node ${elected.machine.id} is elected during the lease of node ${id}`);
    }
  }

  /** A follower's read index must cover everything known when the follower requested it. */
  #judgeRead(parcel: Parcel): void {
    const { message } = parcel;
    if (message.kind === "read_index") {
      const { from, requestId } = message;
      this.#asked.set(`${from}:${requestId}`, this.judge.history.readFloor);
    }
    if (message.kind !== "read_index_response") return;
    const floor = this.#asked.get(`${message.to}:${message.requestId}`) ?? 0;
    this.count("followerReads");
    if (message.index >= floor) return;
    this.judge.fail(`node ${message.from} answers a read with ${message.index}, not ${floor}`);
  }

  /** The running leader with the highest term, if any. */
  leader(): SimProcess | undefined {
    let best: SimProcess | undefined;
    for (const { process, isRolledBack } of this.machines.values()) {
      if (process?.node?.status.isLeader !== true || isRolledBack) continue;
      const term = best?.node?.loop.raft.term ?? 0;
      if (process.node.loop.raft.term > term) best = process;
    }
    return best;
  }

  /** Machines with a running node. */
  running(): readonly Machine[] {
    return [...this.machines.values()].filter(({ process, isRolledBack }) =>
      process?.node !== undefined && !isRolledBack
    );
  }

  /** The configuration of the newest change that was applied anywhere. */
  get configuration(): ConfState {
    return this.judge.history.newestConfiguration ?? EMPTY_CONFIGURATION;
  }

  /** Whether a quorum of the newest configuration knows durably that it is in effect. */
  get isConfigurationKnown(): boolean {
    const index = this.judge.history.newestConfigurationIndex;
    const knows = (id: NodeId): boolean => {
      return (this.machines.get(id)?.facts.durableHardState.commit ?? 0) >= index;
    };
    return isQuorum(this.configuration, knows);
  }

  /** Whether no log holds an unapplied membership change, and no node lags in applying one. */
  get isSettled(): boolean {
    const members = allMembers(this.configuration);
    for (const machine of this.machines.values()) {
      if (machine.isLost) continue;
      const { node, changesAsked = 0 } = machine.process ?? {};
      if (changesAsked > 0) return false;
      const applied = node?.loop.applyQueue.appliedIndex;
      const isMember = members.includes(machine.id);
      if (applied === undefined && isMember) return false;
      if (machine.facts.changes.some((index) => index > (applied ?? 0))) return false;
      // Proposed, but not yet submitted to the disk.
      if ((node?.loop.raft.state.pendingConfIndex ?? 0) > (applied ?? 0)) return false;
      if (isMember && node?.loop.raft.configuration !== undefined) {
        const own = node.loop.raft.configuration;
        if (JSON.stringify(own) !== JSON.stringify(this.configuration)) return false;
      }
    }
    return this.configuration.votersOutgoing.length === 0;
  }

  /**
   * Whether one more voter may be lost permanently: a healthy majority remains and no membership
   * change is in progress.
   */
  mayLose(machine: Machine): boolean {
    if (!this.isSettled) return false;
    const { voters } = this.configuration;
    if (!voters.includes(machine.id)) return true;
    const sound = voters.filter((id) => {
      const other = this.machines.get(id);
      return other !== undefined && other !== machine && !other.isLost && !other.isSuspect;
    });
    return sound.length * 2 > voters.length;
  }
}
