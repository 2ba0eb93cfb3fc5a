/**
 * The node's one loop: the only caller of the Raft engine. All that happens (a proposal, a tick, a
 * durable write, an applied batch) enters here, is stepped, and what the engine then wants is carried
 * out through ports.
 *
 * A turn runs to its end without an await. Turns are microtasks, so what arrives together is proposed
 * together. While an fsync runs, proposals wait for its end: one large batch costs less than many small
 * ones, on the disk and on the way to the others.
 * A turn steps all that was received before it ticks, and ticks at most once (rule E1).
 *
 * The way of a write: `propose` queues it, `#proposeQueued` gives it to the engine, `#handle` sends it to the others and
 * has it written here at once, `#acknowledge` tells the engine that it is durable. Once it is committed the apply queue
 * runs it, and `#onApplied` answers.
 */
import { assert } from "../base/assert.ts";
import { runInBackground } from "../base/background.ts";
import { notLeader, OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../base/ids.ts";
import { APPEND_BATCH_BYTES_MAX, APPLY_BACKLOG_BYTES_MAX } from "../base/limits.ts";
import type { MemberTable } from "../command/member_table.ts";
import type { Clock, Timer } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import { allVoters } from "../raft/membership/configuration.ts";
import type { ConfChange } from "../raft/membership/conf_change.ts";
import { isWordOf, type Message, tellsTime } from "../raft/message.ts";
import type { RefusalReason } from "../raft/replication/proposal.ts";
import { Raft } from "../raft/raft.ts";
import type { RaftConfig } from "../raft/config.ts";
import type { SnapshotReport } from "../raft/replication/snapshot.ts";
import type { TransferOutcome } from "../raft/election/transfer.ts";
import type { Ready, StorageAppend, StorageApply } from "../raft/ready.ts";
import type {
  ConfState,
  Entry,
  HardState,
  ReadContext,
  SnapshotMetadata,
  SoftState,
} from "../raft/types.ts";
import { AppendQueue } from "./log/append_queue.ts";
import { AppliedMembers, readChange } from "./membership/applied_members.ts";
import { type ApplyListener, ApplyQueue, type DecisionSource } from "./apply/apply_queue.ts";
import { ChangeGate } from "./membership/membership_gate.ts";
import { CommitNotice } from "./write/commit_notice.ts";
import { DataAge } from "./read/data_age.ts";
import { EntryStamps, type TimeFacts } from "./write/entry_stamps.ts";
import { EntryTail } from "./log/entry_tail.ts";
import { Gathering } from "./write/proposal_batching.ts";
import { LogView, payloadOf, toLogEntry } from "./log/log_view.ts";
import type {
  ApplyEntry,
  ApplyOutcome,
  ApplyPort,
  LogPort,
  PeersPort,
  QueryPort,
} from "./ports.ts";
import { type Proposal, Proposals } from "./write/proposals.ts";
import { QuorumClock } from "./read/quorum_clock.ts";
import { type ReplicaListener, tellOfReplicas } from "./integrity/replica_entries.ts";

/** Rule E1. */
export const TICK_MS = 50;

/** A batch waits until it has so many bytes, while others are applied. */
const BATCH_BYTES_MIN = 8 * 1024;

/** Received messages that wait for their turn. */
const INBOX_MESSAGES_MAX = 65_536;

const TWO_TO_32 = 2 ** 32;

/** What the loop is built from. */
export interface EventLoopOptions {
  readonly config: RaftConfig;
  readonly log: LogPort;
  /** The hard state as the log recovered it. */
  readonly hardState: HardState;
  readonly stateMachine: ApplyPort & Pick<QueryPort, "isReading">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Undefined for a node that has none: then any message to a peer is a bug. */
  readonly peers: PeersPort | undefined;
  /** Used by the apply queue only. */
  readonly decisions: DecisionSource;
  readonly listener: EventLoopListener;
}

/** What the loop tells the node. */
export interface EventLoopListener extends ReplicaListener {
  /** Whether reads wait for what is committed to be applied. */
  hasReadsWaiting(): boolean;
  /** Entries up to `index` are applied and visible to new reads. */
  onApplied(index: LogIndex): void;
  /** A read may run once `index` is applied; undefined: it was given up, ask again. */
  onReadIndex(context: ReadContext, index: LogIndex | undefined): void;
  /** Too many reads wait for their confirmation already: this one was not taken. */
  onReadOverload(context: ReadContext): void;
  onRoleChanged(state: SoftState): void;
  /** A change of the configuration, or of who the members are, is applied. */
  onMembersChanged?(): void;
  /** Applied entries that a peer needs cannot be read; `damage` says why. Called again and again. */
  onLogDamaged?(damage: string): void;
  /** Called every 50 ms or so, with the monotonic time: waits whose time is over are to end. */
  onTick(nowMs: number): void;
  onFatal(error: unknown): void;
}

/** See the file's header. */
export class EventLoop {
  readonly #raft: Raft;
  readonly #changeGate: ChangeGate;
  readonly #commitNotice: CommitNotice;
  readonly #gathering: Gathering;
  readonly #log: LogPort;
  readonly #stateMachine: EventLoopOptions["stateMachine"];
  readonly #view: LogView;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #peers: PeersPort | undefined;
  readonly #listener: EventLoopListener;
  readonly appendQueue: AppendQueue;
  readonly applyQueue: ApplyQueue;
  readonly proposals = new Proposals();
  readonly quorum = new QuorumClock();
  readonly dataAge = new DataAge();
  readonly #stamps: EntryStamps;
  readonly #members: AppliedMembers;
  #hardState: HardState;
  #softState: SoftState = { leader: 0 as SoftState["leader"], role: "follower" };
  #leaderContactMs: number | undefined;
  #inbox: Message[] = [];
  #turnScheduled = false;
  #tickDue = false;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: EventLoopOptions) {
    const { log, stateMachine, clock, decisions } = options;
    this.#log = log;
    this.#stateMachine = stateMachine;
    this.#clock = clock;
    this.#entropy = options.entropy;
    this.#stamps = new EntryStamps(options);
    this.#listener = options.listener;
    this.#peers = options.peers;
    // The state may be ahead of the commit index that was logged (rule D2).
    const commit = logIndex(Math.max(options.hardState.commit, stateMachine.applied.index));
    this.#hardState = { ...options.hardState, commit };
    this.#members = new AppliedMembers(stateMachine.applied);
    const tail = new EntryTail({
      from: logIndex(log.lastIndex + 1),
      sizeBytesMax: APPLY_BACKLOG_BYTES_MAX,
    });
    this.#view = new LogView({
      log,
      tail,
      peers: options.peers,
      appliedIndex: () => this.applyQueue.appliedIndex,
      onDamage: (damage) => this.#listener.onLogDamaged?.(damage),
    });
    const onFatal = (error: unknown): void => this.#fail(error);
    const isIdle = (): boolean => this.#isIdle();
    this.appendQueue = new AppendQueue({ log, tail, clock, isIdle, onFatal });
    const listener = this.#applyListener();
    this.applyQueue = new ApplyQueue({ stateMachine, log, clock, decisions, listener });
    this.#raft = new Raft({
      config: options.config,
      storage: this.#view,
      configuration: this.configuration,
      hardState: options.hardState,
      applied: stateMachine.applied.index,
      random: () => this.#entropy.below(TWO_TO_32) / TWO_TO_32,
      trace: undefined,
    });
    this.#changeGate = new ChangeGate(this.#raft);
    this.#commitNotice = new CommitNotice(this.#raft, clock, () => this.#scheduleTurn());
    this.#gathering = new Gathering(clock, () => this.#scheduleTurn());
  }

  /** The engine, to be read by others: what changes it goes through the loop. */
  get raft(): Raft {
    return this.#raft;
  }

  get configuration(): ConfState {
    return this.#members.configuration;
  }

  /** Whether this node is its own quorum, and nobody learns from it. */
  get isAlone(): boolean {
    return this.#members.isAlone(this.#raft.id);
  }

  /** The members, as of what is applied. */
  get members(): MemberTable {
    return this.#members.table;
  }

  /** The hard state as it was last handed to the log. */
  get hardState(): HardState {
    return this.#hardState;
  }

  get role(): SoftState {
    return this.#softState;
  }

  /** Begins to tick. A node that is its own quorum does not wait for a timeout to lead. */
  start(): void {
    this.#armTick();
    this.applyQueue.advanceCommitted(this.#hardState.commit);
    this.#campaignIfAlone();
    this.#scheduleTurn();
  }

  /** Queues a write. @throws {OperatingError} `overloaded`: refused. */
  propose(proposal: Proposal): void {
    this.proposals.add(proposal);
    this.#scheduleTurn();
  }

  /**
   * A message from a peer. A snapshot's content has arrived whole before it.
   * Messages beyond the inbox's bound are dropped: the engine asks again for whatever it misses.
   */
  receive(message: Message): void {
    if (this.#stopped || this.#inbox.length >= INBOX_MESSAGES_MAX) return;
    if (isWordOf(this.#softState.leader, message)) {
      const ms = this.#clock.monotonicMs();
      this.#leaderContactMs = ms;
      const { appliedIndex } = this.applyQueue;
      if (message.kind === "heartbeat") this.dataAge.onHeartbeat(message, { ms, appliedIndex });
    }
    const isAnswer = message.kind === "heartbeat_response" && message.term === this.#raft.term;
    if (isAnswer) this.quorum.answered(message.from, message.readRound);
    if (tellsTime(message) && message.wallMs !== undefined) {
      this.#stamps.heard(message.from, message.wallMs);
    }
    this.#inbox.push(message);
    this.#scheduleTurn();
  }

  /** Asks for a read index; the listener gets it under `context`, or learns at once that it was refused. */
  readIndex(context: ReadContext): void {
    const outcome = this.#raft.readIndex(context);
    if (outcome === "overloaded") this.#listener.onReadOverload(context);
    else if (outcome === "no_leader") this.#listener.onReadIndex(context, undefined);
    this.#scheduleTurn();
  }

  /** Proposes a change of the members; `proposal` waits for it, and its payload is not looked at. */
  proposeChange(change: ConfChange, proposal: Proposal): void {
    this.#changeGate.add(change, proposal);
    this.#scheduleTurn();
  }

  /** Hands leadership over to a voter; see the engine. */
  transferLeadership(to: NodeId): TransferOutcome {
    const outcome = this.#raft.transferLeadership(to);
    this.#scheduleTurn();
    return outcome;
  }

  /** There is evidence that the leader's process has ended (rule E2). @returns whether one was known. */
  forgetLeader(): boolean {
    const isForgotten = this.#raft.forgetLeader();
    this.#scheduleTurn();
    return isForgotten;
  }

  /** Stands for election now, if this node may; asks first whether it would win. */
  campaign(): void {
    if (this.#raft.state.isReluctant) return;
    this.#raft.campaign();
    this.#scheduleTurn();
  }

  /** Whether this node leaves it to others to lead; see the engine. */
  setReluctant(options: { readonly isReluctant: boolean }): void {
    this.#raft.setReluctant(options);
  }

  /** Something for `peer` was lost for certain. */
  reportUnreachable(peer: NodeId): void {
    if (this.#stopped) return;
    this.#raft.reportUnreachable(peer);
    this.quorum.lost(peer);
    this.#scheduleTurn();
  }

  /** What became of a snapshot that was sent. */
  reportSnapshot(report: { readonly peer: NodeId; readonly outcome: SnapshotReport }): void {
    if (this.#stopped) return;
    this.#raft.reportSnapshot(report);
    this.#scheduleTurn();
  }

  /** When the leader was last heard from, on the monotonic clock; undefined before the first time. */
  get leaderContactMs(): number | undefined {
    return this.#leaderContactMs;
  }

  /** Whether the entry at `index` is of the present term. */
  isOfOwnTerm(index: LogIndex): boolean {
    return this.#log.term(index) === this.#raft.term;
  }

  /** Ends ticks and apply; what was written stays written. Nothing is answered any more. */
  async stop(): Promise<void> {
    this.#endTimers();
    this.applyQueue.stop();
    await this.appendQueue.untilIdle();
  }

  #endTimers(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#commitNotice.stop();
    this.#gathering.stop();
  }

  #armTick(): void {
    this.#timer = this.#clock.startTimer(TICK_MS, () => {
      this.#tickDue = true;
      this.#armTick();
      this.#scheduleTurn();
    });
  }

  #scheduleTurn(): void {
    if (this.#turnScheduled || this.#stopped) return;
    this.#turnScheduled = true;
    queueMicrotask(() => {
      this.#turnScheduled = false;
      if (this.#stopped) return;
      try {
        this.#turn();
      } catch (error) {
        this.#fail(error);
      }
    });
  }

  #turn(): void {
    const inbox = this.#inbox;
    this.#inbox = [];
    for (const message of inbox) this.#raft.step(message);
    const isTick = this.#tickDue;
    if (isTick) this.#tick();
    this.#changeGate.proposeWaiting(this.proposals);
    if (isTick || this.#peers?.slowsWrites !== true) this.#proposeQueued({ isTick });
    while (this.#raft.hasReady()) this.#handle(this.#raft.ready());
    this.#commitNotice.onTurn();
    this.#fetchWanted();
  }

  #tick(): void {
    this.#tickDue = false;
    this.#raft.tick();
    const nowMs = this.#clock.monotonicMs();
    this.proposals.expire(nowMs);
    this.#changeGate.expire(nowMs);
    if (this.appendQueue.isDiskFull || this.applyQueue.isDiskFull) {
      this.proposals.refuseQueued(
        new OperatingError("disk_full", "Cannot accept write: the disk is full"),
      );
    }
    this.applyQueue.lookAgain();
    this.#listener.onTick(nowMs);
  }

  #proposeQueued({ isTick }: { readonly isTick: boolean }): void {
    if (!this.proposals.hasQueued || this.#isBetterLater({ isTick })) return;
    if (this.#changeGate.isClosed && !this.proposals.hasUrgent) return;
    const batch = this.proposals.takeQueued(APPEND_BATCH_BYTES_MAX);
    this.#gathering.onProposed(batch.length);
    this.#stamps.stamp(batch, this.#timeFacts());
    const outcome = this.#raft.propose(
      batch.map(({ payload, isUrgent }) => {
        // Size 0 is what the engine takes past its bound on what is proposed and not applied.
        const size = isUrgent === true ? 0 : payload.length;
        return { kind: "normal", size, payload };
      }),
    );
    assert(outcome.kind !== "forwarded", "EventLoop: the engine forwards, which is off");
    if (outcome.kind === "refused") {
      this.proposals.refuse(batch, refusal(outcome.reason));
      return;
    }
    batch.forEach((proposal, place) => {
      this.proposals.place(logIndex(outcome.index + place), proposal);
    });
  }

  /**
   * Whether to let more proposals gather. Each batch costs two thread switches and an fsync, whatever
   * its size, so on a node that is its own quorum a small one waits for those whose answers are on their
   * way, for a tick at most; a large one is synced meanwhile. What is waited for ends in a turn.
   * Besides, and with others, a small one waits as `Gathering` says.
   */
  #isBetterLater({ isTick }: { readonly isTick: boolean }): boolean {
    if (this.appendQueue.isBusy) return true;
    const isSmall = this.proposals.queuedBytes < BATCH_BYTES_MIN && !this.proposals.hasUrgent;
    if (isTick || !isSmall) return false;
    if (this.isAlone) {
      return this.applyQueue.isBusy || this.#gathering.isTurnAwaited(this.proposals);
    }
    return this.#gathering.isBetterLater(this.proposals);
  }

  /** Whether nobody but one write needs this thread: no peer, no read, no other write. */
  #isIdle(): boolean {
    return this.proposals.count <= 1 && this.isAlone && !this.#stateMachine.isReading;
  }

  /** How far the state's time is ahead of the voters' clocks, as far as this leader knows; milliseconds. */
  get timeAheadMs(): number {
    return this.#stamps.aheadMs(this.#timeFacts());
  }

  #timeFacts(): TimeFacts {
    const others = allVoters(this.configuration).filter((id) => id !== this.#raft.id);
    const { index: appliedIndex, timeMs: stateMs = 0 } = this.#stateMachine.applied;
    return { others, stateMs, appliedIndex, lastIndex: this.#raft.state.log.lastIndex };
  }

  #handle(ready: Ready): void {
    this.#send(ready.messages);
    if (ready.softState !== undefined) this.#onSoftState(ready.softState);
    if (ready.append !== undefined) this.#append(ready.append);
    if (ready.apply !== undefined) this.applyQueue.add(ready.apply);
    for (const { context, index } of ready.readStates) this.#listener.onReadIndex(context, index);
    for (const context of ready.readsDropped) this.#listener.onReadIndex(context, undefined);
  }

  #append(append: StorageAppend): void {
    const hardState = append.hardState ?? this.#hardState;
    this.#hardState = hardState;
    const { entries, snapshot } = append;
    if (snapshot !== undefined) this.#install(snapshot, hardState);
    this.appendQueue.add({
      entries: entries.map(toLogEntry),
      hardState,
      // The marker of a snapshot is synced by itself.
      mustSync: snapshot === undefined ? append.mustSync : entries.length > 0,
      onDurable: () => this.#acknowledge(append, hardState),
    });
  }

  /**
   * Only now does the log hold what is committed: before, it may still have entries of an older leader
   * at the same place, among them another verdict.
   */
  #acknowledge(append: StorageAppend, { commit }: HardState): void {
    this.#send(this.#raft.appended(append));
    this.applyQueue.advanceCommitted(commit);
    this.#scheduleTurn();
  }

  #send(messages: readonly Message[]): void {
    for (const message of messages) {
      assert(this.#peers !== undefined, "EventLoop: a message to a peer, but there are none");
      if (message.kind === "heartbeat") {
        this.quorum.sent(message.to, this.#clock.monotonicMs(), message.readRound);
      }
      this.#peers.send(this.#withFacts(message));
    }
  }

  /** Who leads, or is about to, wants to know what time it is here (rule T1); who follows, what it lacks. */
  #withFacts(message: Message): Message {
    if (message.kind === "heartbeat") return { ...message, leaderCommit: this.#commitToTell() };
    return tellsTime(message) ? { ...message, wallMs: this.#clock.wallMs() } : message;
  }

  /** A new leader does not know yet how far its log is committed (Raft section 8): all of it may be. */
  #commitToTell(): LogIndex {
    const { term, log } = this.#raft.state;
    return log.termOrZero(log.commit) === term ? log.commit : log.lastIndex;
  }

  /** Rule S2: apply stands still, the new generation is complete, the marker is the switch. */
  #install(snapshot: SnapshotMetadata, { term, vote }: HardState): void {
    const peers = this.#peers;
    assert(peers !== undefined, "EventLoop: a snapshot, but there are no peers");
    // Entries that come with it follow it: they are not there yet, and may be committed.
    const hardState = { term, vote, commit: snapshot.index };
    const installed = this.appendQueue.runExclusive(async () => {
      await this.applyQueue.drain();
      const marker = await peers.stage(snapshot);
      await this.#log.saveMarker({ marker, hardState });
      await peers.activate(marker);
      this.#members.replace(snapshot.configuration, this.#stateMachine.applied);
      this.#listener.onMembersChanged?.();
      this.#view.skipTo(marker.index);
      this.#listener.onStateReplaced?.(marker.index);
      this.applyQueue.resumeAt(marker.index);
      this.proposals.forget(marker.index);
      this.#listener.onApplied(marker.index);
    });
    runInBackground(installed, (error) => this.#fail(error));
  }

  #onSoftState(state: SoftState): void {
    const wasLeader = this.#softState.role === "leader";
    this.#softState = state;
    if (state.role !== "follower") this.applyQueue.hurry();
    if (!wasLeader) this.quorum.reset();
    if (!wasLeader && state.role === "leader") this.#stamps.lead(this.#raft.state.log.lastIndex);
    if (state.role === "follower") this.#stamps.reset();
    if (wasLeader && state.role !== "leader") {
      this.#changeGate.abandon();
      this.proposals.abandon({
        refused: notLeader(),
        unknown: "leadership lost while committing log",
        // As of when it still led: what this turn has committed may be the next leader's, at the same place.
        committed: this.#hardState.commit,
      });
    }
    this.#listener.onRoleChanged(state);
  }

  #applyListener(): ApplyListener {
    return {
      isAwaited: () =>
        this.#softState.role !== "follower" || this.isAlone || this.#listener.hasReadsWaiting(),
      prepareEntry: (entry) => this.#prepareEntry(entry),
      onApplied: (entries, outcome) => this.#onApplied(entries, outcome),
      onItemApplied: (item) => this.#onItemApplied(item),
      onFatal: (error) => this.#fail(error),
    };
  }

  #prepareEntry(entry: Entry): ApplyEntry {
    const { format } = this.proposals.at(entry.index) ?? { format: undefined };
    if (entry.kind === "normal") return { ...toLogEntry(entry), format, configuration: undefined };
    return { ...toLogEntry(entry), format, ...this.#members.behind(payloadOf(entry)) };
  }

  #onApplied(entries: readonly ApplyEntry[], outcome: ApplyOutcome): void {
    this.dataAge.onApplied(outcome.appliedIndex);
    for (const [place, entry] of entries.entries()) {
      if (entry.index > outcome.appliedIndex) break;
      if (entry.kind === "conf_change") this.#changeConfiguration(entry);
      tellOfReplicas(this.#listener, entry);
      const result = outcome.results[place];
      if (result !== undefined) this.proposals.settle(entry.index, result);
    }
    this.proposals.forget(outcome.appliedIndex);
    this.#listener.onApplied(outcome.appliedIndex);
    if (this.proposals.hasQueued) this.#scheduleTurn();
  }

  /** At once, not with its item: the next batch may hold a change that builds on it. */
  #changeConfiguration(entry: ApplyEntry): void {
    const change = readChange(entry.payload);
    this.#members.change(change, this.#raft.applyConfChange(change));
    if (change.changes.length > 0) this.#changeGate.onMembersChanged();
    this.#listener.onMembersChanged?.();
  }

  #onItemApplied(item: StorageApply): void {
    this.#raft.applied(item);
    this.#view.dropBefore(logIndex(this.applyQueue.appliedIndex + 1));
    this.#campaignIfAlone();
    this.#scheduleTurn();
  }

  #fetchWanted(): void {
    const fetched = this.#view.fetchNext()?.then((isToBeTold) => {
      if (isToBeTold) this.#raft.entriesFetched();
      this.#scheduleTurn();
    });
    if (fetched !== undefined) runInBackground(fetched, (error) => this.#fail(error));
  }

  /** Not before everything known to be committed is applied (rule D2). */
  #campaignIfAlone(): void {
    if (!this.isAlone || this.#softState.role === "leader") return;
    if (this.applyQueue.appliedIndex < this.#hardState.commit) return;
    this.#raft.campaign();
  }

  #fail(error: unknown): void {
    this.#endTimers();
    this.applyQueue.stop();
    this.#listener.onFatal(error);
  }
}

function refusal(reason: RefusalReason): OperatingError {
  return reason === "uncommitted_limit"
    ? new OperatingError("overloaded", "Cannot accept write: too much is waiting to be committed")
    : notLeader();
}
