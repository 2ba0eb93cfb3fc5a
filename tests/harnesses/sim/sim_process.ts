/**
 * One simulated process: the production node on a machine's disk, from opening its log until it
 * exits or is killed. All of its asynchronous work is scheduled here, so nothing runs after it has
 * died, and everything waits while it is paused.
 */
import { FolderHost } from "./databases/folder_host.ts";
import { assert } from "../../../src/base/errors/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../../src/base/names/ids.ts";
import { FatalError, OperatingError } from "../../../src/base/errors/errors.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import { SegmentedLog } from "../../../src/log/segmented_log.ts";
import { Peers } from "../../../src/node/member/peers.ts";
import type { EntryStatus } from "../../../src/node/ports/crash_records.ts";
import { assertMatchesLog, matchesLog } from "../../../src/node/upkeep/log/history_check.ts";
import { openAgeFile } from "../../../src/node/member/read/age_file.ts";
import type { LocalReadSettings } from "../../../src/node/member/read/local_reads.ts";
import { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import { productionConfig } from "../../../src/raft/config.ts";
import type { Message, SnapshotMessage } from "../../../src/raft/message.ts";
import { NO_NODE } from "../../../src/raft/types.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import type { Chance } from "./chance.ts";
import { Judge, type Witness } from "./judge.ts";
import { HealthFile } from "../../../src/node/upkeep/integrity/health_file.ts";
import { ReplicaHealth } from "../../../src/node/member/health/replica_health.ts";
import { SimReplicas } from "./sim_replicas.ts";
import { HEALTH_DIRECTORY, LOG_DIRECTORY, type Machine } from "./machine.ts";
import { appliedOf } from "./model_state.ts";
import { type Plan, SimClock } from "./sim_clock.ts";
import { type SimOperation, type SimOutcome, SimulatedCrash } from "./sim_file_system.ts";
import type { Parcel } from "./sim_network.ts";
import { callProcess } from "./process_call.ts";
import { SimCalls } from "./sim_calls.ts";
import { SimHost } from "./sim_host.ts";
import type { SimDatabase, StateHost } from "./state_host.ts";
import { priorityOf } from "./swarm_options.ts";
import { WatchedLog } from "./watched_log.ts";
import type { World } from "./world.ts";

/** The maximum time to apply a batch on a lagging machine. */
const LAG_MS = 800;

const SLOW_DISK_MS = 700;

/** A node that is leaderless this long counts as cut off. Longer than a leadership transfer. */
const CUT_OFF_MS = 1_000;

/** How a process ends: by exit or signal, or by a power cut. */
export type Death = "exit" | "power";

export const CLOCK_RATE_MIN = 0.97;

/** Timeouts are only detected on a tick. */
const ANSWER_SLACK_MS = 500;

/** Long enough to wait for stalled syncs. */
const STOP_MS_MAX = 15_000;

export class SimProcess {
  readonly machine: Machine;
  readonly boot: number;
  /** Whether it is the last release (upgrades.ts). */
  readonly isOld: boolean;
  readonly clock: SimClock;
  /** Peers ignore a node whose directory was rolled back, so its behavior does not matter. */
  readonly judge: Judge;
  readonly #world: World;
  readonly #chance: Chance;
  /** Work that became due while the process was paused. */
  readonly #held: Plan[] = [];
  readonly #seen: Witness["seen"];
  readonly #heardMs = new Map<NodeId, number>();
  /** Set once, by `die`; the world cleans up after the current event. */
  death: Death | undefined;
  /** Deadline of a graceful shutdown; waiting callers are notified when it ends. */
  #stopsUntilMs = 0;
  pausedUntilMs = 0;
  /** When its node started. */
  startedMs = 0;
  /** By database, the last entry that it has acknowledged or shown to a client. */
  readonly seen = new Map<number, number>();
  /** By how much its wall clock began behind those of earlier processes, which hides as much of the copy's age. */
  clockSetBackMs = 0;
  /** Unanswered membership change requests. They may be waiting and not yet in any log. */
  changesAsked = 0;
  node: ExposedNode | undefined;
  stateMachine: StateMachine | undefined;
  peers: Peers | undefined;
  log: SegmentedLog | undefined;
  replicas: SimReplicas | undefined;
  calls: SimCalls | undefined;
  readonly host: SimHost | FolderHost;
  readonly #blockedWork: (() => void)[] = [];
  #hasWriterWorked = false;
  #health: ReplicaHealth | undefined;
  #watchedLog: WatchedLog | undefined;

  constructor(options: { readonly world: World; readonly machine: Machine }) {
    const { world, machine } = options;
    this.#world = world;
    this.machine = machine;
    this.judge = machine.isRolledBack ? new Judge() : world.judge;
    this.#seen = {
      commit: 0,
      term: 0,
      isLeader: false,
      followedMs: 0,
      configuration: undefined,
      ackedBefore: this.judge.history.ackedIndexMax,
    };
    machine.boots += 1;
    this.boot = machine.boots;
    this.isOld = machine.isOld;
    this.#chance = world.stream(`process${machine.id}`, machine.boots);
    this.clock = new SimClock({
      process: this,
      rate: CLOCK_RATE_MIN + this.#chance.below(60) / 1000,
      wallOffsetMs: this.#chance.within(-5000, 5000),
    });
    this.host = world.options.hasDatabases
      ? new FolderHost({ host: this.#stateHost(), reference: world.reference, wals: machine.wals })
      : new SimHost(this.#stateHost());
  }

  get database(): SimDatabase | undefined {
    return this.host.database;
  }

  onSeen(index: number, database = 0): void {
    if (!this.isAlive) return;
    for (const { seen } of [this, this.machine]) {
      seen.set(database, Math.max(seen.get(database) ?? 0, index));
    }
  }

  /** Frees what a dead process holds outside the simulation. */
  release(): void {
    this.host.release({ isPowerCut: this.death === "power" });
  }

  get isAlive(): boolean {
    return this.death === undefined;
  }

  get nowMs(): number {
    return this.#world.timeline.nowMs;
  }

  /** Schedules work that is dropped if the process dies and deferred while it is paused. */
  plan(delayMs: number, run: () => void): Plan {
    const plan: Plan = { run };
    this.#world.timeline.after(delayMs, () => this.#fire(plan));
    return plan;
  }

  #fire(plan: Plan): void {
    if (!this.isAlive || plan.run === undefined) return;
    if (this.nowMs < this.pausedUntilMs || this.#held.length > 0) {
      this.#held.push(plan);
      if (this.#held.length === 1) this.#resumeLater();
      return;
    }
    plan.run();
    this.#world.settle(this);
  }

  /** After a pause, runs the deferred work in the order in which it became due. */
  #resumeLater(): void {
    // At least a microsecond: sums of milliseconds are inexact, and time must advance.
    this.#world.timeline.after(Math.max(0.001, this.pausedUntilMs - this.nowMs), () => {
      if (this.nowMs < this.pausedUntilMs) return this.#resumeLater();
      for (const plan of this.#held.splice(0)) this.#fire(plan);
    });
  }

  /** Calls `run` now, unless the process is dead or paused. @returns whether it ran. */
  enter(run: (node: ExposedNode) => void): boolean {
    if (!this.isAlive || this.node === undefined || this.nowMs < this.pausedUntilMs) return false;
    run(this.node);
    this.#world.settle(this);
    return true;
  }

  /** Checks that the caller gets some response within `withinMs` on the node's clock. */
  awaits(what: string, withinMs: number, answer: Promise<unknown>): void {
    let isOver = false;
    const over = (): void => {
      isOver = true;
    };
    answer.then(over, over);
    const look = (): void => {
      if (isOver || !this.isAlive) return;
      const restMs = Math.max(this.pausedUntilMs, this.#stopsUntilMs) - this.nowMs;
      if (restMs > 0) this.#world.timeline.after(restMs + ANSWER_SLACK_MS, look);
      else this.judge.fail(`node ${this.machine.id} has no answer to a ${what} in ${withinMs} ms`);
    };
    this.#world.timeline.after(withinMs / CLOCK_RATE_MIN + ANSWER_SLACK_MS, look);
  }

  /** Kills the process; none of its scheduled work runs afterwards. */
  die(death: Death): void {
    this.death ??= death;
  }

  /** Opens the disk and starts the node. */
  start(): void {
    const { disk } = this.machine;
    disk.onOperation = (operation) => this.#onOperation(operation);
    disk.delay = (operation) => this.#delay(operation);
    runInBackground(this.#open(), (error) => this.#onFatal(error));
  }

  /** Copies the replica's health to the machine, where it outlives this process. */
  noteHealth(): void {
    if (this.#health !== undefined) this.machine.isQuarantined = this.#health.isQuarantined;
    const state = this.#world.hasDiverged ? this.database?.state : undefined;
    if (state?.taint) this.machine.taintedIndex = state.index;
  }

  /** The judge's view of the process; undefined while it starts. */
  get witness(): Witness | undefined {
    const { node, machine } = this;
    if (node === undefined) return undefined;
    return {
      id: machine.id,
      boot: this.boot,
      raft: node.loop.raft,
      facts: machine.facts,
      isReady: node.status.isReady,
      isCutOff: node.status.leaderId === NO_NODE &&
        (node.status.leaderContactAgeMs ?? Infinity) > CUT_OFF_MS,
      // Reads wait for an entry that is answered but not applied.
      appliedIndex: logIndex(Math.max(node.status.appliedIndex, node.reads.answeredIndex)),
      nowMs: this.nowMs,
      // A stopping node no longer ticks, so it may stay the leader until its last sync ends.
      pausedUntilMs: Math.max(this.pausedUntilMs, this.#stopsUntilMs),
      heardMs: this.#heardMs,
      seen: this.#seen,
    };
  }

  /** Mirrors data_directory/data_directory.ts. */
  async #open(): Promise<void> {
    const { machine } = this;
    const { judge } = this;
    const { options } = this.#world;
    const log = await SegmentedLog.open({
      fileSystem: machine.disk,
      directory: LOG_DIRECTORY,
      segmentSizeBytes: options.segmentSizeBytes,
    });
    judge.recovered(machine.id, machine.facts, { log, hardState: log.hardState });
    machine.facts.adopt(log, log.hardState);
    const { ram } = machine;
    const isOwn = ram !== undefined && await matchesLog(appliedOf(ram), log);
    const stateMachine = await this.host.open(
      log.snapshotPoint.generation,
      isOwn ? ram : undefined,
    );
    this.stateMachine = stateMachine;
    await assertMatchesLog(stateMachine.applied, log);
    judge.history.loaded((this.database as SimDatabase).state, machine.id);
    this.log = log;
    const store = await this.#openHealth();
    const health = new ReplicaHealth(store?.record);
    this.#health = health;
    const localReads = await this.#openLocalReads();
    this.peers = this.#makePeers(stateMachine, log, health);
    this.node = this.#makeNode({ log, stateMachine, peers: this.peers, health, localReads });
    this.startedMs = this.nowMs;
    const wallAheadMs = (): number => this.clock.wallMs() - this.nowMs;
    this.clockSetBackMs = Math.max(0, machine.wallAheadMsMax - wallAheadMs());
    this.node.observers.push({
      onTick: () => machine.wallAheadMsMax = Math.max(machine.wallAheadMsMax, wallAheadMs()),
      onHandover: (successor, cause) => {
        this.#world.count("handovers");
        this.#world.trace.note("handover", machine.id, [successor], () => `${successor} ${cause}`);
      },
    });
    if (store !== undefined) this.#watchState(store, health);
    const parts = { node: this.node, stateMachine, log: this.#watchedLog as WatchedLog };
    this.calls = new SimCalls({ world: this.#world, process: this, ...parts });
    this.node.start();
    this.#world.onStarted(this);
  }

  async #openLocalReads(): Promise<LocalReadSettings | undefined> {
    const [ageMsMax, { disk }] = [this.#world.options.localReadsMs, this.machine];
    if (ageMsMax === 0) return undefined;
    await disk.makeDirectory(HEALTH_DIRECTORY);
    const place = { fileSystem: disk, directory: HEALTH_DIRECTORY, clusterId: new Uint8Array(0) };
    return { ageMsMax, store: await openAgeFile(place) };
  }

  /** In runs that can have a quarantine. */
  async #openHealth(): Promise<HealthFile | undefined> {
    const { divergenceMs, loadMs, hasDatabases } = this.#world.options;
    if (divergenceMs === 0 && loadMs === 0 && !hasDatabases) return undefined;
    const { disk } = this.machine;
    await disk.makeDirectory(HEALTH_DIRECTORY);
    return await HealthFile.open({ fileSystem: disk, directory: HEALTH_DIRECTORY });
  }

  #watchState(store: HealthFile, health: ReplicaHealth): void {
    const { node, peers, stateMachine } = this;
    const watchedLog = this.#watchedLog;
    assert(node !== undefined && peers !== undefined, "SimProcess: no node");
    assert(stateMachine !== undefined && watchedLog !== undefined, "SimProcess: no state");
    this.replicas = new SimReplicas({
      world: this.#world,
      process: this,
      node,
      peers,
      // The judge must also track the snapshot record written by a re-seed.
      log: watchedLog,
      stateMachine,
      health,
      store,
      onFatal: (error) => this.#onFatal(error),
    });
  }

  #makeNode(parts: {
    readonly log: SegmentedLog;
    readonly stateMachine: StateMachine;
    readonly peers: Peers;
    readonly health: ReplicaHealth;
    readonly localReads: LocalReadSettings | undefined;
  }): ExposedNode {
    const { log, stateMachine, peers, health, localReads } = parts;
    const { judge } = this;
    const { options } = this.#world;
    const { facts, id } = this.machine;
    this.#watchedLog = new WatchedLog({ log, facts, judge });
    return new ExposedNode({
      config: { ...productionConfig(id), ...options.raft },
      log: this.#watchedLog,
      health,
      localReads,
      leaderPriority: priorityOf(options, id),
      clusterId: new Uint8Array(0),
      stateMachine,
      clock: this.clock,
      entropy: this.#chance,
      peers,
      policy: {
        entriesMin: options.snapshotEntries,
        bytesMin: 0,
        intervalMs: options.snapshotIntervalMs,
        trailingEntries: options.trailingEntries,
      },
      applyTimeoutMs: 10_000,
      maxWriteMs: options.maxWriteMs,
      askEntryStatus: (...asked) => this.#askEntryStatus(...asked),
      onFatal: (error) => this.#onFatal(error),
    });
  }

  #askEntryStatus(to: NodeId, index: LogIndex, abortReason?: string): Promise<EntryStatus> {
    return callProcess({ world: this.#world, from: this, to }, ({ node }) => {
      if (node === undefined) throw new OperatingError("not_ready", "store not open");
      this.#world.count("statusCalls");
      return node.decisions.onStatusAsked(index, abortReason);
    });
  }

  #stateHost(): StateHost {
    const { machine, judge } = this;
    const world = this.#world;
    const { trace } = world;
    return {
      fileSystem: machine.disk,
      crashFiles: machine.crashFiles,
      isSqlite: world.options.isSqlite,
      realFolder: () => this.#world.folderOf(machine.id),
      mode: machine.mode,
      applyMs: () => this.#applyMs(),
      chance: this.#chance,
      later: (delayMs, work) => {
        this.plan(delayMs, () => this.#runOnWriter(work));
      },
      pollWriter: () => {
        const hasWorked = this.#hasWriterWorked;
        this.#hasWriterWorked = false;
        return hasWorked ? "working" : this.#blockedWork.length > 0 ? "waiting" : "idle";
      },
      onInstalled: (state) => {
        this.#world.count("snapshotsInstalled");
        this.#world.trace.note("installed", this.machine.id, [state.index, state.digest]);
        this.judge.history.loaded(state, this.machine.id);
      },
      onApplied: (entry, state) => {
        trace.note("applied", machine.id, [entry.index, entry.term, state.digest ?? 0]);
        judge.applies(entry.index, machine.facts, machine.id);
        if (state.loadId !== undefined) world.judge.history.checkLoad(entry, state);
        judge.history.apply(entry, state, machine.id);
      },
      clock: this.clock,
      onFatal: (error) => this.#onFatal(error),
      isOld: this.isOld,
      get isCalm(): boolean {
        return world.isCalm;
      },
      count: (counter) => world.count(counter),
      onStaged: (name) => world.judge.history.stage(name, machine.id),
      onOutcome: (outcome) => judge.history.outcome(outcome, machine.id),
      onDecision: ({ index, decision }) => {
        world.count("decisions");
        trace.note(decision, machine.id, [index]);
        if (decision === "abort" || this.#world.finishedEntries.has(index)) return;
        judge.fail(`node ${machine.id} runs entry ${index} without limit; it may never end`);
      },
      onFinished: (index) => void this.#world.finishedEntries.add(index),
      keepInMemory: (state) => {
        if (this.isAlive && machine.mode === "ram") machine.ram = state;
      },
    };
  }

  #makePeers(stateMachine: StateMachine, log: SegmentedLog, health: ReplicaHealth): Peers {
    return new Peers({
      stateMachine,
      log,
      clock: this.clock,
      health,
      onExportFailed: () => {},
      onFatal: (error) => this.#onFatal(error),
      carrier: {
        send: (message) => this.#send({ message, content: undefined }),
        sendSnapshot: (message, { path, skipPoints }) =>
          this.#send({ message, content: this.host.read(path), skipPoints }),
        // The content is already on its way, as if the cancellation had come too late.
        cancelSnapshot: () => undefined,
        sendReport: (to, report) => this.#world.sendReport({ from: this.machine.id, to }, report),
        isConnected: (to) => this.#world.isConnected({ from: this.machine.id, to }),
      },
    });
  }

  #send(parcel: Parcel): void {
    const { witness } = this;
    if (!this.isAlive || witness === undefined) return;
    if (parcel.content !== undefined && this.#health?.isQuarantined === true) {
      this.judge.fail(`node ${this.machine.id} spreads a state that is known to be wrong`);
    }
    this.judge.sent(witness, parcel.message);
    this.#world.send(parcel);
  }

  /** Offers a snapshot, as before its content is sent. @returns whether the process wants it. */
  offer(message: SnapshotMessage): boolean {
    let isAccepted = false;
    this.enter((node) => {
      isAccepted = node.inbox.offerSnapshot(message);
      if (!isAccepted) this.#world.count("snapshotsDeclined");
    });
    return isAccepted;
  }

  /** Delivers a message. @returns whether the process was there to receive it. */
  deliver(parcel: Parcel): boolean {
    const [{ message }, content] = [parcel, this.#wantedOf(parcel)];
    if (!this.isAlive || this.node === undefined || this.peers === undefined) return false;
    if (this.nowMs < this.pausedUntilMs) {
      // The kernel buffers it.
      this.plan(this.pausedUntilMs - this.nowMs, () => this.#take(message, content));
      return true;
    }
    this.#take(message, content);
    this.#world.settle(this);
    return true;
  }

  /** Mirrors transport/snapshot/snapshot_file.ts: the databases that are here already do not travel. */
  #wantedOf({ content, skipPoints }: Parcel): Uint8Array | undefined {
    const trustedIndex = this.peers?.trustedIndex ?? 0;
    const skipped = skipPoints?.findLast(({ index }) => index <= trustedIndex);
    if (skipped !== undefined) this.#world.count("partialTransfers");
    return content?.subarray(skipped?.offset);
  }

  #take(message: Message, content: Uint8Array | undefined): void {
    if (message.kind === "snapshot" && content !== undefined) {
      this.peers?.onReceived(message.snapshot.index, this.host.receive(content));
      this.#maybeCrashSoon();
    }
    this.#world.trace.note(
      message.kind,
      this.machine.id,
      numbersOf(message),
      () => textOf(message),
    );
    this.#heardMs.set(message.from, this.nowMs);
    this.node?.loop.receive(message);
  }

  /** Snapshot installs are rare and have many steps; a crash between any two must be harmless. */
  #maybeCrashSoon(): void {
    const { faults } = this.#world.options;
    if (this.#world.isCalm || faults.diskCrash === 0 || !this.#chance.happens(0.35)) return;
    this.machine.crashAtOperation = this.machine.disk.operationCount + this.#chance.within(1, 12);
  }

  /** Graceful shutdown: accepts no new work and finishes work in flight. */
  async stop(): Promise<void> {
    const { node, log } = this;
    if (node === undefined || log === undefined) return;
    this.#stopsUntilMs = this.nowMs + STOP_MS_MAX;
    const stopped = node.stop();
    this.awaits("stop", STOP_MS_MAX, stopped);
    await stopped;
    await log.close();
    this.die("exit");
  }

  /** Handles an unexpected error from a request to this process. */
  failed(error: unknown): void {
    this.#onFatal(error);
  }

  #onFatal(error: unknown): void {
    if (!this.isAlive) return;
    const { machine } = this;
    this.#world.trace.note("fatal", machine.id, [], () => String(error));
    this.die("exit");
    if (error instanceof SimulatedCrash) return;
    if (error instanceof OperatingError && error.code === "disk_full") return;
    if (error instanceof FatalError && error.exitStatus === 74) return;
    const mayRefuse = machine.isSuspect || machine.isRolledBack;
    if (error instanceof FatalError && mayRefuse) {
      this.#world.count("damageRefused");
      machine.isLost = true;
      return;
    }
    const text = error instanceof Error ? `${error.message}\n${error.stack}` : String(error);
    this.judge.fail(`node ${machine.id} ended: ${text}`);
  }

  #onOperation(operation: SimOperation): SimOutcome | undefined {
    const { machine } = this;
    if (!this.isAlive) return "crash";
    const { crashAtOperation } = machine;
    if (crashAtOperation !== undefined && operation.number >= crashAtOperation) {
      machine.crashAtOperation = undefined;
      return this.#crash(operation);
    }
    const isBooting = this.node === undefined;
    if (isBooting && this.#chance.happens(this.#world.bootCrash)) {
      this.#world.count("crashesInRecovery");
      return this.#crash(operation);
    }
    if (this.nowMs < machine.ioErrorsUntilMs && this.#chance.happens(0.3)) {
      const isSync = operation.kind === "sync" || operation.kind === "syncData";
      this.#world.count(isSync ? "syncErrors" : "writeErrors");
      return "EIO";
    }
    return undefined;
  }

  #crash(operation: SimOperation): SimOutcome {
    this.#world.count("diskCrashes");
    this.#world.trace.note(
      "crash_at",
      this.machine.id,
      [operation.number],
      () => `${operation.kind} ${operation.path}`,
    );
    this.die(this.#chance.happens(0.5) ? "power" : "exit");
    return "crash";
  }

  #delay(operation: SimOperation): Promise<void> {
    const { kind } = operation;
    if (kind !== "sync" && kind !== "syncData" && kind !== "syncDirectory") {
      return Promise.resolve();
    }
    const delayMs = this.#syncMs();
    return new Promise((resolve) => {
      this.plan(delayMs, () => this.#afterDisk("log", resolve));
    });
  }

  /** Keeps the writer's jobs in order while its disk is sick. */
  #runOnWriter(work: () => void): void {
    if (this.#blockedWork.push(work) > 1) return;
    this.#afterDisk("database", () => {
      this.#hasWriterWorked = true;
      for (const job of this.#blockedWork.splice(0)) job();
    });
  }

  #afterDisk(part: "log" | "database", run: () => void): void {
    const { sickness } = this.machine;
    if (sickness === `${part}_stalled`) this.plan(100, () => this.#afterDisk(part, run));
    else if (sickness === `${part}_slow`) this.plan(SLOW_DISK_MS, run);
    else run();
  }

  #applyMs(): number {
    const { options, isCalm } = this.#world;
    if (isCalm) return 1;
    return this.nowMs < this.machine.lagsUntilMs ? LAG_MS : options.applyMs;
  }

  #syncMs(): number {
    const { options, isCalm } = this.#world;
    const [min, max] = options.syncMs;
    if (isCalm) return min + 0.1;
    const usual = min + this.#chance.below(max * 100 + 1) / 100;
    if (this.nowMs < this.machine.stalledUntilMs) return usual + this.#chance.within(200, 2000);
    if (this.#chance.happens(options.syncStall)) return usual + this.#chance.within(500, 3000);
    return this.nowMs < this.machine.slowUntilMs ? usual * 30 + 20 : usual;
  }
}

function numbersOf(message: Message): readonly number[] {
  const { from, term } = message;
  switch (message.kind) {
    case "append":
      return [from, term, message.prevIndex, message.entries.length, message.commit];
    case "append_response":
      return [from, term, message.index, message.rejection === undefined ? 0 : 1];
    case "vote_request":
      return [from, term, message.lastIndex, message.lastTerm];
    case "vote_response":
      return [from, term, message.isGranted ? 1 : 0];
    case "snapshot":
      return [from, term, message.snapshot.index];
    default:
      return [from, term];
  }
}

function textOf(message: Message): string {
  const text = JSON.stringify(message, (key, value: unknown) => {
    if (key === "payload" || key === "kind" || key === "to") return undefined;
    if (key === "entries" && Array.isArray(value)) return value.length;
    return value;
  });
  assert(text !== undefined, "textOf: no text");
  return text;
}
