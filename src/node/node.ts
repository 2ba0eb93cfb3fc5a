/**
 * One member of the cluster: the loop, the log's upkeep, and what requests may ask of them. Writes go
 * through the log; reads ask here what they must wait for, and then run on this node's state.
 */
import { notLeader, OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../base/ids.ts";
import { LARGE_ENTRY_BYTES } from "../base/limits.ts";
import { encodeCommand } from "../command/command_encoder.ts";
import { FEATURE_LEVEL_FIRST } from "../command/feature_level.ts";
import type { QueryRequest, ResultFormat } from "../command/request.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import type { RaftConfig } from "../raft/config.ts";
import type { ConfChange } from "../raft/membership/conf_change.ts";
import { isVoter } from "../raft/membership/configuration.ts";
import { type HardState, NOBODY } from "../raft/types.ts";
import { Compaction, type CompactionPolicy, type CompactionSource } from "./log/compaction.ts";
import { EventLoop } from "./event_loop.ts";
import { LeaderWaits } from "./membership/leader_waiters.ts";
import { ELECTION_TIMEOUT_MS } from "./limits.ts";
import { MissedEntries } from "./read/missed_entries.ts";
import type {
  ApplyPort,
  AskEntryStatus,
  EntryStatus,
  LogPort,
  PeersPort,
  QueryPort,
} from "./ports.ts";
import type { Proposal, WriteOutcome } from "./write/proposals.ts";
import { ReadConfirmations } from "./read/read_confirmations.ts";
import type { ReplicaListener } from "./integrity/replica_entries.ts";
import type { ReplicaHealth } from "./integrity/replica_health.ts";
import { SharedBarrier } from "./read/shared_barrier.ts";
import { Verdicts } from "./runaway/decisions.ts";
import { AppliedWaits } from "./read/applied_waiters.ts";

/** How long a write may wait for its result before the client is told that its outcome is unknown. */
const WRITE_WAIT_MS_MAX = 60_000;

/** How long a strong read may wait for its barrier. */
const BARRIER_WAIT_MS_MAX = 30_000;

/** How long a change of the members may wait to be applied. */
const MEMBER_CHANGE_WAIT_MS_MAX = 10_000;

/** A large write is written to the log, to the state's own, and to its database: so many times its size must be free. */
const LARGE_WRITE_COPIES = 3;

const NO_PAYLOAD = new Uint8Array(0);

/** What a node is built from. */
export interface NodeOptions {
  readonly config: RaftConfig;
  readonly log: LogPort;
  readonly hardState: HardState;
  readonly stateMachine: ApplyPort & Pick<QueryPort, "isReading"> & CompactionSource;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Undefined for a node on its own. */
  readonly peers: PeersPort | undefined;
  readonly policy: CompactionPolicy;
  /** Whether this node's state is right (rule V2); undefined: it is taken to be. */
  readonly health?: ReplicaHealth | undefined;
  /** How long a write may wait for its turn in the log before it is refused. */
  readonly applyTimeoutMs: number;
  /** What the smallest of the other members can have, as far as is known; absent where there is none. */
  readonly othersMemoryBytes?: () => number;
  /** Absent where there are no other members. */
  readonly askEntryStatus?: AskEntryStatus;
  /** The node cannot go on: log, close what can be closed, exit. */
  readonly onFatal: (error: unknown) => void;
}

/** Whoever wants to know what happens here; called within a turn of the loop, so it must not wait. */
export interface NodeObserver extends ReplicaListener {
  onTick?(nowMs: number): void;
  /** Another leader, or none, or another part in the term. */
  onRoleChanged?(): void;
  onMembersChanged?(): void;
  /** Applied entries that a peer needs cannot be read; `damage` says why. Called again and again. */
  onLogDamaged?(damage: string): void;
}

/** See the file's header. */
export class Node {
  readonly #options: NodeOptions;
  readonly #loop: EventLoop;
  readonly #compaction: Compaction;
  readonly #verdicts: Verdicts;
  readonly #waits = new AppliedWaits(() => this.#loop.applyQueue.hurry());
  readonly #confirmations: ReadConfirmations;
  readonly #barrier: SharedBarrier;
  #ready = false;
  readonly #missed: MissedEntries;
  #onReady: (() => void)[] = [];
  readonly #leaderWaits: LeaderWaits;
  readonly #observers: NodeObserver[] = [];
  #updateTimeMs: number | undefined;
  #strongReadTerm = 0;
  #wasLeader = false;
  /** When this node last led; -Infinity for never. */
  #ledUntilMs = -Infinity;
  #isStopping = false;

  constructor(options: NodeOptions) {
    this.#options = options;
    const { log, stateMachine, clock, policy, onFatal } = options;
    this.#leaderWaits = new LeaderWaits(clock, () => ({
      leaderId: this.leaderId,
      isKnown: this.isLeader
        ? this.#ready && this.#loop.raft.state.transferee === NOBODY
        : this.leaderId !== NOBODY,
      isStopping: this.#isStopping,
    }));
    this.#verdicts = new Verdicts({
      ...options,
      loop: () => this.#loop,
      othersMemoryBytes: options.othersMemoryBytes ?? (() => Infinity),
      propose: (payload) => this.#propose({ payload, isUrgent: true }),
    });
    this.#loop = new EventLoop({
      ...options,
      decisions: this.#verdicts,
      listener: {
        hasReadsWaiting: () => !this.#waits.isEmpty,
        onApplied: (index) => this.#onApplied(index),
        onReadIndex: (context, index) => this.#confirmations.settle(context, index),
        onReadOverload: (context) => this.#confirmations.refuse(context, tooManyReads()),
        onRoleChanged: () => this.#onRoleChanged(),
        onMembersChanged: () => this.#onMembersChanged(),
        onReplicaCommand: (index, command) => {
          for (const observer of this.#observers) observer.onReplicaCommand?.(index, command);
        },
        onStateReplaced: (index) => {
          for (const observer of this.#observers) observer.onStateReplaced?.(index);
        },
        onLogDamaged: (damage) => {
          for (const observer of this.#observers) observer.onLogDamaged?.(damage);
        },
        onTick: (nowMs) => this.#onTick(nowMs),
        onFatal,
      },
    });
    this.#confirmations = new ReadConfirmations({
      clock,
      ask: (context) => this.#loop.readIndex(context),
      untilApplied: async (index, deadlineMs) => {
        if (index > this.appliedIndex) await this.#waits.until(index, deadlineMs);
      },
    });
    this.#missed = new MissedEntries({ node: this, onChanged: () => this.#checkReady(), onFatal });
    this.#barrier = new SharedBarrier({
      propose: (entry) => this.#propose(entry, BARRIER_WAIT_MS_MAX),
      isLeader: () => this.isLeader,
      isStopping: () => this.#isStopping,
    });
    this.#compaction = new Compaction({
      log,
      stateMachine,
      clock,
      policy,
      saveMarker: (marker) => this.#saveMarker(marker),
      heldIndex: () => options.peers?.heldIndex,
      isTrusted: () => !this.isQuarantined,
      onFatal,
    });
  }

  /** The loop, for status pages. */
  get loop(): EventLoop {
    return this.#loop;
  }

  get compaction(): Compaction {
    return this.#compaction;
  }

  /** When the last entry was applied, milliseconds since 1970; undefined before the first. */
  get updateTimeMs(): number | undefined {
    return this.#updateTimeMs;
  }

  /** The last term in which a strong read went through the log; 0 for none. */
  get strongReadTerm(): number {
    return this.#strongReadTerm;
  }

  /** Joins in: ticks, elections, apply, compaction. */
  start(): void {
    this.#loop.start();
    this.#compaction.start();
  }

  /** Tells `observer` from now on what happens here. */
  observe(observer: NodeObserver): void {
    this.#observers.push(observer);
  }

  /**
   * Whether a leader is known and an entry of its own term is applied here (rule E4), and whatever was acknowledged before
   * this process found that leader.
   */
  get isReady(): boolean {
    return this.#ready;
  }

  /** Whether this node's state is known to be wrong: it is read by nobody (rule V2). */
  get isQuarantined(): boolean {
    return this.#options.health?.isQuarantined === true;
  }

  /** Whether it is, and nobody is left who could renew it. */
  get isStranded(): boolean {
    return this.#options.health?.isStranded === true;
  }

  /** The node's health has changed, and what it is ready for. */
  healthChanged(): void {
    this.#missed.onGap(this.#options.clock.monotonicMs());
    this.#checkReady();
  }

  /** This member's number. */
  get id(): NodeId {
    return this.#loop.raft.id;
  }

  /** The known leader of the present term, or 0. */
  get leaderId(): NodeId {
    return this.#loop.role.leader;
  }

  /** Milliseconds since the leader was heard from, or was this node: 0 for the leader, undefined for never. */
  get leaderContactAgeMs(): number | undefined {
    if (this.isLeader) return 0;
    const contactMs = Math.max(this.#loop.leaderContactMs ?? -Infinity, this.#ledUntilMs);
    return contactMs === -Infinity ? undefined : this.#options.clock.monotonicMs() - contactMs;
  }

  /** Whether this member has a vote, as of what is applied here. */
  get isVoter(): boolean {
    return isVoter(this.#loop.configuration, this.id);
  }

  /** Who waits for a leader. One that is this node counts only when it is ready, and not while it hands over (rule E5). */
  get leaderWaits(): Pick<LeaderWaits, "present" | "untilKnown" | "untilOther" | "whileLeading"> {
    return this.#leaderWaits;
  }

  /**
   * Changes the members: proposed here, resolved once it is applied here.
   * @throws {OperatingError} `not_leader`, `overloaded` while another change is under way, `conflict`
   * when it is not possible, `outcome_unknown`.
   */
  async changeMembers(change: ConfChange): Promise<LogIndex> {
    if (!this.isLeader) throw notLeader();
    const deadlines = this.#deadlines(MEMBER_CHANGE_WAIT_MS_MAX);
    const { raftIndex } = await new Promise<WriteOutcome>((resolve, reject) => {
      this.#loop.proposeChange(change, {
        payload: NO_PAYLOAD,
        format: 0,
        ...deadlines,
        resolve,
        reject,
      });
    });
    return raftIndex;
  }

  /** Resolves once the node is ready. */
  untilReady(): Promise<void> {
    if (this.#ready) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onReady.push(resolve);
    });
  }

  /** Where the log stands, for status pages. */
  logFacts(): {
    readonly firstLogIndex: LogIndex;
    readonly lastLogIndex: LogIndex;
    readonly lastLogTerm: number;
    readonly logBytes: number;
    readonly snapshotIndex: LogIndex;
    readonly snapshotTerm: number;
    readonly snapshotGeneration: number;
  } {
    const { log } = this.#options;
    return {
      firstLogIndex: log.firstIndex,
      lastLogIndex: log.lastIndex,
      lastLogTerm: log.term(log.lastIndex) ?? 0,
      logBytes: log.sizeBytes,
      snapshotIndex: log.marker.index,
      snapshotTerm: log.marker.term,
      snapshotGeneration: log.marker.generation,
    };
  }

  get isLeader(): boolean {
    return this.#loop.role.role === "leader";
  }

  /** What level `auto` means here. */
  get automaticLevel(): "weak" | "none" {
    return this.#loop.configuration.voters.includes(this.#loop.raft.id) ? "weak" : "none";
  }

  /** @throws {OperatingError} when a write would be refused anyway; call it before spending work on one. */
  assertWritable(): void {
    if (!this.isLeader) throw notLeader();
    if (!this.hasRoom) throw fullDisk();
  }

  /** Whether there is room for writes, as far as this node has looked. */
  get hasRoom(): boolean {
    const { appendQueue, applyQueue } = this.#loop;
    // False while there is still some: an entry in the log that finds none holds up all behind it, a DELETE too.
    return !appendQueue.isDiskFull && !applyQueue.isDiskFull &&
      this.#options.stateMachine.hasRoom;
  }

  /** Proposes an encoded command. @throws {OperatingError} refused, or `outcome_unknown`. */
  write(payload: Uint8Array, format: ResultFormat): Promise<WriteOutcome> {
    // It is about to hand over: whoever leads next knows what comes of it.
    if (this.isQuarantined) return Promise.reject(notLeader());
    const isAsked = payload.length >= LARGE_ENTRY_BYTES &&
      this.#options.log.freeBytes !== undefined;
    return isAsked ? this.#writeLarge(payload, format) : this.#propose({ payload, format });
  }

  /** One that found no room would hold up all behind it, and nothing but a new start would end that (rule A3). */
  async #writeLarge(payload: Uint8Array, format: ResultFormat): Promise<WriteOutcome> {
    const freeBytes = await this.#options.log.freeBytes?.() ?? Infinity;
    if (this.#isStopping) throw new OperatingError("not_ready", "raft is already shutdown");
    if (freeBytes < LARGE_WRITE_COPIES * payload.length) throw fullDisk();
    return await this.#propose({ payload, format });
  }

  /** Takes the state's time to that of the voters' clocks, back too (rule T1). @throws as `write`. */
  async setTime(): Promise<void> {
    this.assertWritable();
    await this.write(encodeCommand({ kind: "set_time", nowMs: 0 }), 0);
  }

  /** What comes with a feature level may be written from then on (rule F1). @throws as `write`. */
  async raiseLevel(level: number): Promise<void> {
    this.assertWritable();
    await this.write(encodeCommand({ kind: "raise_level", level }), 0);
  }

  /** Has every replica keep what later entries change, and forget what those up to `deliveredIndex` did. @throws as `write`. */
  async keepChanges(deliveredIndex: number): Promise<void> {
    this.assertWritable();
    await this.write(encodeCommand({ kind: "keep_changes", deliveredIndex }), 0);
  }

  /**
   * Statements behind this entry find these extensions of SQLite, and no others, unless an index cannot be made with them:
   * then `extensionsRefusal` says so. @throws as `write`.
   */
  async useExtensions(extensions: string): Promise<void> {
    this.assertWritable();
    await this.write(encodeCommand({ kind: "use_extensions", extensions }), 0);
  }

  /** One entry without SQL, shared by all strong reads that wait for its turn (rule A5). */
  async barrier(): Promise<LogIndex> {
    const index = await this.#barrier.wait();
    this.#strongReadTerm = this.#loop.raft.term;
    return index;
  }

  /** Resolves when a read begun now may run here: linearizable, by ReadIndex (Raft thesis 6.4). */
  confirmRead(timeoutMs: number): Promise<void> {
    if (this.leaderId === NOBODY) throw notLeader();
    return this.#confirmations.confirm(timeoutMs);
  }

  /**
   * Resolves once this node has applied `index`, of whatever leader.
   * @throws {OperatingError} `index_not_reached` when that takes longer than `timeoutMs`; `canceled` by the signal.
   */
  async untilApplied(index: LogIndex, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (index <= this.appliedIndex) return;
    try {
      await this.#waits.until(index, this.#options.clock.monotonicMs() + timeoutMs, signal);
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== "timeout") throw error;
      const state = `this node has applied ${this.appliedIndex}`;
      throw new OperatingError("index_not_reached", `Cannot read at index ${index}: ${state}`);
    }
  }

  /** The cluster's feature level, as of what is applied (rule F1). */
  get featureLevel(): number {
    return this.#options.stateMachine.applied.featureLevel ?? FEATURE_LEVEL_FIRST;
  }

  /** Of SQLite, as of what is applied; undefined where none can be used. */
  get extensions(): string {
    return this.#options.stateMachine.extensions.list;
  }

  /** Why they are not those that the last entry about them wanted, where this process has applied that. */
  get extensionsRefusal(): string | undefined {
    return this.#options.stateMachine.extensions.refusal;
  }

  /** Whether the log has entries that were run with other extensions, whose files a newcomer may lack. */
  get needsPastExtensions(): boolean {
    const { stateMachine: { extensions }, log } = this.#options;
    return log.firstIndex <= extensions.replacedAt;
  }

  /** The last entry whose effects are here. */
  get appliedIndex(): LogIndex {
    return this.#loop.applyQueue.appliedIndex;
  }

  /**
   * Whether a weak read may run at once (rule E4).
   * @throws {OperatingError} `not_leader`.
   */
  mayReadWeakly(): boolean {
    if (!this.isLeader) throw notLeader();
    return this.#ready && this.isFollowed;
  }

  /** Whether a quorum has followed this leader within an election timeout: asked again after a weak read. */
  get isFollowed(): boolean {
    // Its successor campaigns at once, and may have written by now.
    if (this.#loop.raft.state.transferee !== NOBODY) return false;
    const confirmedMs = this.#loop.quorum.confirmedMs(this.#loop.configuration, this.id);
    if (confirmedMs === Infinity) return this.isLeader;
    return this.isLeader && this.#options.clock.monotonicMs() - confirmedMs < ELECTION_TIMEOUT_MS;
  }

  /**
   * Level none: @throws {OperatingError} `stale_read` when the leader was silent for too long; strictly, also when this node
   * has lacked something for so long that the leader had committed, or was cut off so long ago and has not caught up yet.
   */
  assertFresh(request: Pick<QueryRequest, "freshnessMs" | "freshnessStrict">): void {
    const { freshnessMs, freshnessStrict } = request;
    if (freshnessMs === 0 || this.isLeader) return;
    const ageMs = this.leaderContactAgeMs ?? Infinity;
    const nowMs = this.#options.clock.monotonicMs();
    const dataAgeMs = Math.max(this.#loop.dataAge.ageMs(nowMs), nowMs - this.#missed.sinceMs);
    const isBehind = freshnessStrict && dataAgeMs > freshnessMs;
    if (ageMs > freshnessMs || isBehind) throw new OperatingError("stale_read", "stale read");
  }

  /** Answers a member that is blocked on the entry at `index`. */
  entryStatus(index: LogIndex): EntryStatus {
    return this.#verdicts.onStatusAsked(index);
  }

  /** Takes a snapshot now. @returns false when there was nothing new. */
  snapshot(trailingEntries: number | undefined): Promise<boolean> {
    return this.#compaction.snapshot({
      trailingEntries: trailingEntries ?? this.#options.policy.trailingEntries,
    });
  }

  /** Ends in order: no new work, then the log, then what waits learns its fate. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#leaderWaits.look();
    this.#loop.appendQueue.stop();
    await this.#compaction.stop();
    await this.#loop.stop();
    const stopped = new OperatingError("not_ready", "raft is already shutdown");
    this.#loop.proposals.abandon({
      refused: stopped,
      unknown: stopped.message,
      committed: 0,
    });
    this.#waits.abandon(stopped);
    this.#confirmations.stop(stopped);
  }

  /** @returns false when a newer marker came meanwhile, with a snapshot from the leader or one of this node. */
  async #saveMarker(marker: LogPort["marker"]): Promise<boolean> {
    const { log } = this.#options;
    let isSaved = false;
    await this.#loop.appendQueue.runExclusive(async () => {
      const { index, generation } = log.marker;
      // On disk a state keeps its generation: there the index alone tells.
      const isOvertaken = marker.index < index ||
        marker.index === index && marker.generation !== generation;
      if (isOvertaken) return;
      // No newer one: that may commit entries that are not written yet. What is applied is both.
      const { hardState } = log;
      const commit = logIndex(Math.max(hardState.commit, marker.index));
      await log.saveMarker({ marker, hardState: { ...hardState, commit } });
      isSaved = true;
    }, { mayMakeRoom: true });
    return isSaved;
  }

  #propose(
    proposal:
      & Pick<Proposal, "payload">
      & Partial<Pick<Proposal, "format" | "isUrgent" | "onProposed">>,
    waitMsMax = WRITE_WAIT_MS_MAX,
  ): Promise<WriteOutcome> {
    const deadlines = this.#deadlines(waitMsMax);
    return new Promise((resolve, reject) => {
      this.#loop.propose({ format: 0, ...proposal, ...deadlines, resolve, reject });
    });
  }

  /** Counted from now; the queue's own never falls behind the whole wait. */
  #deadlines(
    waitMsMax: number,
  ): { readonly queueDeadlineMs: number; readonly deadlineMs: number } {
    const nowMs = this.#options.clock.monotonicMs();
    const { applyTimeoutMs } = this.#options;
    return {
      queueDeadlineMs: nowMs + applyTimeoutMs,
      deadlineMs: nowMs + Math.max(waitMsMax, applyTimeoutMs),
    };
  }

  #onApplied(index: LogIndex): void {
    this.#updateTimeMs = this.#options.clock.wallMs();
    this.#waits.advance(index);
    if (!this.#ready) this.#checkReady();
  }

  #checkReady(): void {
    const { appliedIndex } = this.#loop.applyQueue;
    const hasOwnTerm = this.leaderId !== NOBODY && this.#loop.isOfOwnTerm(appliedIndex) &&
      !this.isQuarantined;
    if (hasOwnTerm && this.isLeader) this.#missed.onLeading(this.#loop.raft.term);
    this.#ready = hasOwnTerm && this.#missed.isNone;
    if (hasOwnTerm && !this.#ready) this.#missed.ask();
    if (!this.#ready) return;
    for (const resolve of this.#onReady.splice(0)) resolve();
    this.#leaderWaits.look();
  }

  #onRoleChanged(): void {
    if (this.#wasLeader && !this.isLeader) {
      this.#ledUntilMs = this.#options.clock.monotonicMs();
      if (this.#ready) this.#loop.dataAge.onComplete(this.#ledUntilMs);
    }
    this.#wasLeader = this.isLeader;
    if (this.isLeader) this.#options.stateMachine.crashes.onLeading(this.#loop.raft.term);
    this.#missed.look(this.#options.clock.monotonicMs());
    this.#checkReady();
    this.#leaderWaits.look();
    for (const observer of this.#observers) observer.onRoleChanged?.();
  }

  #onMembersChanged(): void {
    for (const observer of this.#observers) observer.onMembersChanged?.();
  }

  #onTick(nowMs: number): void {
    this.#waits.expire(nowMs);
    this.#confirmations.tick(nowMs);
    this.#missed.tick(nowMs);
    if (!this.#ready) this.#checkReady();
    // A hand-over that was given up is told by nothing else.
    this.#leaderWaits.look();
    for (const observer of this.#observers) observer.onTick?.(nowMs);
  }
}

function tooManyReads(): OperatingError {
  return new OperatingError("overloaded", "Cannot confirm read: too many reads wait for it");
}

function fullDisk(): OperatingError {
  const place = "the disk is full, or the memory that the database may take";
  return new OperatingError("disk_full", `Cannot accept write: ${place}`);
}
