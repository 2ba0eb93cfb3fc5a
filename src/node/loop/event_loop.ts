/**
 * The node's event loop, the only driver of the Raft core. Every event (a proposal, a tick, a
 * completed fsync, an applied batch) enters here and is stepped into the core. The loop then
 * carries out the core's output through the ports.
 *
 * A turn runs to completion without awaiting. Turns are microtasks, so writes that arrive together
 * are proposed together. While an fsync is in flight, proposals wait for it: one large batch is
 * cheaper than many small ones, both on disk and on the network. A turn steps all received messages
 * before it ticks, and ticks at most once (Raft timers, E1).
 *
 * The path of a write: `propose` queues it; `#proposeQueued` passes it to the core; `#handle` sends
 * it to the followers and appends it locally in parallel; `#acknowledge` tells the core that it is
 * durable. Once it is committed, the apply queue runs it and `#onApplied` returns the result.
 */
import { assert, assertDefined } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { notLeader, OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../../base/names/ids.ts";
import { APPEND_BATCH_BYTES_MAX } from "../../base/limits.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { allMembers, allVoters } from "../../raft/membership/configuration.ts";
import type { ConfChange } from "../../raft/membership/conf_change.ts";
import {
  carriesWallClock,
  isLeaderMessageFrom,
  type Message,
  type SnapshotMessage,
} from "../../raft/message.ts";
import type { RefusalReason } from "../../raft/replication/proposal.ts";
import { Raft } from "../../raft/raft.ts";
import type { RaftConfig } from "../../raft/config.ts";
import type { SnapshotReport } from "../../raft/replication/snapshot.ts";
import type { TransferOutcome } from "../../raft/election/transfer.ts";
import type { Ready, StorageAppend, StorageApply } from "../../raft/ready.ts";
import type { MemberStatus } from "../../raft/status.ts";
import {
  type Entry,
  type HardState,
  NO_NODE,
  NO_TERM,
  type ReadContext,
  type SnapshotMetadata,
  type SoftState,
} from "../../raft/types.ts";
import { TICK_MS } from "../limits.ts";
import { AppendQueue } from "./log/append_queue.ts";
import { switchDatabase, type SwitchPort } from "./log/database_switch.ts";
import { AppliedMembers, readChange } from "./membership/applied_members.ts";
import { type ApplyListener, ApplyQueue } from "./apply/apply_queue.ts";
import type { DecisionSource } from "./apply/pending_decision.ts";
import { applyVersionAt, FEATURE_LEVEL_FIRST } from "../../command/feature_level.ts";
import { MembershipGate } from "./membership/membership_gate.ts";
import { DelayedAppends } from "./write/delayed_appends.ts";
import { DataAge } from "./read/data_age.ts";
import { EntryStamps, type TimeInputs } from "./write/entry_stamps.ts";
import { DropReserve } from "./log/drop_reserve.ts";
import { EntryTail } from "./log/entry_tail.ts";
import { ProposalBatching } from "./write/proposal_batching.ts";
import { LogView, payloadOf, toLogEntry } from "./log/log_view.ts";
import type { ApplyEntry, ApplyOutcome, ApplyPort } from "../ports/apply.ts";
import type { LogEntry, LogPort } from "../ports/log.ts";
import type { PeersPort } from "../ports/peers.ts";
import type { QueryPort } from "../ports/queries.ts";
import { type Proposal, Proposals } from "./write/proposals.ts";
import { LeaderLease, type LeaseRequest } from "./read/leader_lease.ts";
import { LeasePromise } from "./read/lease_promise.ts";
import { notifyReplicaListener, type ReplicaListener } from "./apply/replica_entries.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/** A batch smaller than this may wait for more writes. */
const BATCH_BYTES_MIN = 8 * 1024;

/** The maximum number of received messages that wait for the next turn. */
const INBOX_MESSAGES_MAX = 65_536;

const TWO_TO_32 = 2 ** 32;

const RESOLVED = Promise.resolve();

export interface EventLoopOptions {
  readonly config: RaftConfig;
  readonly log: LogPort;
  readonly stateMachine: ApplyPort & SwitchPort & Pick<QueryPort, "readers" | "named">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly peers: PeersPort;
}

/** Callbacks from the loop to the node. */
export interface EventLoopListener extends ReplicaListener {
  /** Whether any read waits for committed entries to be applied. */
  hasReadsWaiting(): boolean;
  /** Entries up to `index` are applied and visible to new reads. */
  onApplied(index: LogIndex): void;
  /** Reads whose ReadIndex is at most `index` may run, although it is not applied (A4). */
  onReadable(index: LogIndex): void;
  /** The read may run once `index` is applied. Undefined: the request was dropped; retry it. */
  onReadIndex(context: ReadContext, index: LogIndex | undefined): void;
  /** The ReadIndex request was rejected because too many are pending. */
  onReadOverload(context: ReadContext): void;
  onRoleChanged(state: SoftState): void;
  /** A change to the configuration or the member table was applied. */
  onMembersChanged?(): void;
  /** Applied entries that a peer needs are unreadable; `damage` says why. Called repeatedly. */
  onLogDamaged?(damage: string): void;
  /** A member has responded to a heartbeat of this term. */
  onFollowerHeard?(member: NodeId): void;
  /** @see ProgressWatch.distanceMs */
  distanceMs?(): number;
  /** Whether the next heartbeat to a member need not be sent (N5). */
  omitsHeartbeat?(member: NodeId): boolean;
  /** Called when the Raft core has processed a turn's input, before its messages are sent. */
  onStepped?(): void;
  /**
   * Called just before the result of an early entry is returned, while that entry is not yet
   * applied.
   */
  onAnswering?(): void;
  /**
   * Backpressure: returns a promise that delays the results of an applied batch, or undefined for
   * no delay.
   */
  paceResults?(outcome: ApplyOutcome): Promise<void> | undefined;
  /** Called about every TICK_MS with the monotonic time, to expire deadlines. */
  onTick(nowMs: number): void;
  onFatal(error: unknown): void;
}

/** For the parts that watch or move the leadership. */
export type LeadershipControl =
  & Pick<EventLoop, "role" | "isTransferring" | "leaderContactMs" | "progress" | "successors">
  & Pick<EventLoop, "transferLeadership" | "forgetLeader" | "campaign" | "requestSnapshot">;

/** For the transport. */
export type PeerInbox = Pick<
  EventLoop,
  "receive" | "offerSnapshot" | "reportSnapshot" | "reportUnreachable"
>;

/** For reports and alarms. */
export type LoopGauges = Pick<EventLoop, "lastIndex" | "hasFreeSpace"> & {
  readonly stamps: Pick<EntryStamps, "aheadMs" | "agreedMs">;
  readonly appendQueue: Pick<AppendQueue, "syncTimes" | "isDiskFull">;
  readonly proposals: Pick<Proposals, "count">;
};

export class EventLoop {
  readonly #raft: Raft;
  readonly #membershipGate: MembershipGate;
  readonly #delayedAppends: DelayedAppends;
  readonly #batching: ProposalBatching;
  readonly #log: LogPort;
  readonly #dropReserve: DropReserve;
  readonly #stateMachine: EventLoopOptions["stateMachine"];
  readonly #view: LogView;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #peers: PeersPort;
  #owner: EventLoopListener | undefined;
  readonly #lease = new LeaderLease();
  readonly #promise: LeasePromise;
  readonly appendQueue: AppendQueue;
  readonly applyQueue: ApplyQueue;
  readonly members: AppliedMembers;
  readonly proposals = new Proposals();
  readonly dataAge = new DataAge();
  readonly stamps: EntryStamps;
  #hardState: HardState;
  #softState: SoftState = { leader: 0 as SoftState["leader"], role: "follower" };
  #leaderContactMs: number | undefined;
  #inbox: Message[] = [];
  /** Initially true, so that no turn runs before `start`. */
  #turnScheduled = true;
  #tickDue = false;
  #timer: Timer | undefined;
  /** Whether the entry cache still holds applied entries. */
  #holdsApplied = false;
  #stopped = false;

  constructor(options: EventLoopOptions) {
    const { log, stateMachine, clock } = options;
    this.#log = log;
    this.#dropReserve = new DropReserve(log);
    this.#stateMachine = stateMachine;
    this.#clock = clock;
    this.#entropy = options.entropy;
    this.stamps = new EntryStamps(options, () => this.#timeInputs());
    this.#peers = options.peers;
    // The database may be ahead of the logged commit index (durable commit index, D2).
    const commit = logIndex(Math.max(log.hardState.commit, stateMachine.applied.index));
    this.#hardState = { ...log.hardState, commit };
    this.members = new AppliedMembers(options.config.id, stateMachine.applied);
    const tail = new EntryTail({
      from: logIndex(log.lastIndex + 1),
      sizeBytesMax: options.config.applySizeBytesMax,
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
    const onIdleSync = (entry: LogEntry): void => this.#applyEarly(entry);
    const isAlone = (): boolean => this.members.isAlone;
    this.appendQueue = new AppendQueue({ log, tail, clock, isAlone, isIdle, onIdleSync, onFatal });
    const listener = this.#applyListener();
    this.applyQueue = new ApplyQueue({ stateMachine, log, clock, listener });
    this.#raft = new Raft({
      config: options.config,
      storage: this.#view,
      configuration: this.members.configuration,
      hardState: log.hardState,
      applied: stateMachine.applied.index,
      random: () => this.#entropy.below(TWO_TO_32) / TWO_TO_32,
      trace: undefined,
    });
    this.#membershipGate = new MembershipGate(this.#raft);
    this.#delayedAppends = new DelayedAppends(this.#raft, clock, () => this.scheduleTurn());
    this.#batching = new ProposalBatching(clock, () => this.scheduleTurn());
    this.#promise = new LeasePromise(clock, (vote) => {
      if (vote.to === this.#raft.id) this.receive(vote);
      else this.#send([vote]);
    });
  }

  /** Call once, before any other method. The listener's parts are built on this loop, so they come later. */
  listen(listener: EventLoopListener): void {
    this.#owner = listener;
  }

  get #listener(): EventLoopListener {
    return assertDefined(this.#owner, "EventLoop: no listener");
  }

  /** For tests and the simulator only (tests/lint/tidy_imports.ts). */
  get raft(): Raft {
    return this.#raft;
  }

  get term(): Term {
    return this.#raft.term;
  }

  /** Includes the entries that are not written to the log yet. */
  get lastIndex(): LogIndex {
    return this.#raft.state.log.lastIndex;
  }

  /** Whether a leadership transfer (E5) is in progress. */
  get isTransferring(): boolean {
    return this.#raft.state.transferee !== NO_NODE;
  }

  /**
   * Until when, on the monotonic clock, no other node can be elected (leases, E3); 0 without a lease.
   * There is none during a change of the members: a node that has applied the change may be the sole
   * voter, which needs no vote that could be held back.
   */
  get leaseEndMs(): number {
    const { role, pendingConfIndex, log, members } = this.#raft.state;
    if (role !== "leader" || pendingConfIndex > log.applied) return 0;
    return this.#lease.endMs(members.configuration, this.#raft.id);
  }

  /** Whether there was enough free space for writes at the last check. */
  get hasFreeSpace(): boolean {
    const { appendQueue, applyQueue } = this;
    // Each check fails while some space is still left: a logged entry that runs out of space blocks
    // all later entries, even a DELETE.
    return !appendQueue.isDiskFull && !applyQueue.isDiskFull &&
      this.#stateMachine.hasFreeSpace;
  }

  /** The hard state that was last passed to the log. */
  get hardState(): HardState {
    return this.#hardState;
  }

  get role(): SoftState {
    return this.#softState;
  }

  /** Starts ticking. A single node campaigns without waiting for an election timeout. */
  start(decisions: DecisionSource): void {
    this.#turnScheduled = false;
    this.applyQueue.start(decisions);
    this.#armTick();
    this.applyQueue.advanceCommitted(this.#hardState.commit);
    this.#campaignIfAlone();
    this.scheduleTurn();
  }

  /** Queues a write. @throws {OperatingError} `overloaded`; the write was not queued. */
  propose(proposal: Proposal): void {
    this.proposals.add(proposal);
    this.scheduleTurn();
  }

  /**
   * Queues a message from a peer. For a snapshot message, the content must already have arrived.
   * Messages are dropped when the inbox is full; Raft retransmits what is missing.
   */
  receive(message: Message): void {
    if (this.#stopped || this.#inbox.length >= INBOX_MESSAGES_MAX) return;
    // A snapshot without a term is a follower's copy for re-seeding (V2), not a Raft message.
    if (message.kind === "snapshot" && message.term === NO_TERM) return;
    // A node without a leader follows the sender, unless the message is from an earlier term.
    const isFirstContact = this.#softState.leader === NO_NODE && message.term >= this.#raft.term;
    if (isLeaderMessageFrom(isFirstContact ? message.from : this.#softState.leader, message)) {
      const ms = this.#clock.monotonicMs();
      this.#leaderContactMs = ms;
      const { appliedIndex } = this.applyQueue;
      if (message.kind === "heartbeat") this.dataAge.onHeartbeat(message, { ms, appliedIndex });
    }
    if (message.kind === "heartbeat_response" && message.term === this.#raft.term) {
      this.#lease.onPromise(message.from, message.leaseEndMs ?? 0);
      this.#listener.onFollowerHeard?.(message.from);
    }
    if (carriesWallClock(message) && message.wallMs !== undefined) {
      this.stamps.recordClock(message.from, message.wallMs);
    }
    this.#inbox.push(message);
    this.scheduleTurn();
  }

  /**
   * Requests a read index. The listener receives it, or the rejection, under `context`. Call this
   * from `onStepped`.
   */
  readIndex(context: ReadContext): void {
    const outcome = this.#raft.readIndex(context);
    if (outcome === "overloaded") this.#listener.onReadOverload(context);
    else if (outcome === "no_leader") this.#listener.onReadIndex(context, undefined);
  }

  /** Proposes a membership change. `proposal` receives the outcome; its payload is ignored. */
  proposeChange(change: ConfChange, proposal: Proposal): void {
    this.#membershipGate.add(change, proposal);
    this.scheduleTurn();
  }

  /** Starts a leadership transfer to a voter. */
  transferLeadership(to: NodeId): TransferOutcome {
    this.scheduleTurn();
    try {
      return this.#raft.transferLeadership(to);
    } catch (error) {
      // The caller is a request handler, but the node must stop: the Raft core must not be used
      // again.
      this.#fail(error);
      throw error;
    }
  }

  /** Ends this node's leadership without a transfer, and tells `successor` to campaign. */
  stepDown(successor: NodeId): void {
    this.#raft.stepDown(successor);
    this.scheduleTurn();
  }

  /**
   * Forgets a leader whose process appears to have exited (dead-leader detection, E2).
   * @returns whether a leader was known.
   */
  forgetLeader(): boolean {
    const isForgotten = this.#raft.forgetLeader();
    this.scheduleTurn();
    return isForgotten;
  }

  /** Starts an election with a pre-vote, unless campaigning is suppressed on this node. */
  campaign(): void {
    if (this.#raft.state.avoidsLeadership) return;
    this.#raft.campaign();
    this.scheduleTurn();
  }

  /** Sets whether this node refrains from campaigning. */
  setAvoidsLeadership(options: { readonly avoidsLeadership: boolean }): void {
    this.#raft.setAvoidsLeadership(options);
  }

  /** Reports that a message to `peer` was definitely lost. */
  reportUnreachable(peer: NodeId): void {
    if (this.#stopped) return;
    this.#raft.reportUnreachable(peer);
    this.scheduleTurn();
  }

  /** Reports the outcome of a snapshot transfer, and whether the receiver had accepted the offer. */
  reportSnapshot(
    peer: NodeId,
    outcome: SnapshotReport,
    offer: { readonly wasAccepted: boolean },
  ): void {
    this.#peers.endSnapshot(peer, offer);
    this.#endSnapshot(peer, outcome);
  }

  #endSnapshot(peer: NodeId, outcome: SnapshotReport): void {
    if (this.#stopped) return;
    this.#raft.reportSnapshot({ peer, outcome });
    this.scheduleTurn();
  }

  /**
   * Decides on an offered snapshot. The sender of an unneeded snapshot has an outdated view of this
   * node's log, and would offer the snapshot forever. The offer proves the same as an empty append
   * after the snapshot's last entry, so the Raft core gets that append, and responds with this
   * node's log position.
   * @returns whether this node wants the snapshot.
   */
  offerSnapshot({ from, to, term, snapshot }: SnapshotMessage): boolean {
    if (this.#peers.acceptOffer(snapshot.index)) return true;
    if (term === NO_TERM) return false;
    const position = { prevIndex: snapshot.index, prevTerm: snapshot.term, commit: snapshot.index };
    this.receive({ kind: "append", from, to, term, ...position, entries: [] });
    return false;
  }

  /** Asks the leader for a snapshot, unless a request is already pending. */
  requestSnapshot(): void {
    if (!this.#raft.state.wantsSnapshot) this.#raft.requestSnapshot();
  }

  /** @see CoreView.awaitsSnapshot */
  get awaitsSnapshot(): boolean {
    const { wantsSnapshot, log } = this.#raft.state;
    return wantsSnapshot || log.unstable.snapshot !== undefined;
  }

  /** All members as the leader sees them, by ascending id; empty on other nodes. */
  progress(): readonly MemberStatus[] {
    return this.#raft.status().members;
  }

  /** The other voters that the leader has heard from recently, the longest log first. */
  successors(): readonly NodeId[] {
    return this.progress()
      .filter(({ id, isActive, isLearner }) => id !== this.#raft.id && isActive && !isLearner)
      .sort((left, right) => right.match - left.match).map(({ id }) => id);
  }

  /** The monotonic time of the last message from the leader; undefined before the first. */
  get leaderContactMs(): number | undefined {
    return this.#leaderContactMs;
  }

  /**
   * Stops ticking and applying, and waits for pending log writes. No more results are delivered.
   */
  async stop(): Promise<void> {
    this.#endTimers();
    this.applyQueue.stop();
    await this.appendQueue.untilIdle();
  }

  #endTimers(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#delayedAppends.stop();
    this.#batching.stop();
    this.#promise.dropHeld();
  }

  #armTick(): void {
    this.#timer = this.#clock.startTimer(TICK_MS, () => {
      this.#tickDue = true;
      this.#armTick();
      this.scheduleTurn();
    });
  }

  /** Schedules a turn as a microtask, unless one is already scheduled. */
  scheduleTurn(): void {
    if (this.#turnScheduled || this.#stopped) return;
    this.#turnScheduled = true;
    // A promise is cheaper than Deno's `queueMicrotask`, which wraps each callback and calls into
    // the runtime.
    RESOLVED.then(this.#runTurn, this.#runTurn);
  }

  readonly #runTurn = (): void => {
    this.#turnScheduled = false;
    if (this.#stopped) return;
    try {
      this.#turn();
    } catch (error) {
      this.#fail(error);
    }
  };

  #turn(): void {
    const inbox = this.#inbox;
    this.#inbox = [];
    for (const message of inbox) this.#step(message);
    const isTick = this.#tickDue;
    if (isTick) this.#tick();
    this.#membershipGate.proposeWaiting(this.proposals);
    if (isTick || this.#peers.slowsWrites !== true) this.#proposeQueued({ isTick });
    this.#listener.onStepped?.();
    while (this.#raft.hasReady()) this.#handle(this.#raft.ready());
    this.#delayedAppends.onTurn();
    if (!this.#raft.hasDelayed) this.#dropApplied();
    this.#fetchWanted();
  }

  #step(message: Message): void {
    if (this.#promise.maybeHold(message)) return;
    this.#raft.step(message);
    const isAccepted = message.term === this.#raft.term && message.from === this.#raft.leader;
    if (message.kind === "heartbeat" && isAccepted) this.#promise.onHeartbeat(message);
  }

  #tick(): void {
    this.#tickDue = false;
    this.#raft.tick();
    const nowMs = this.#clock.monotonicMs();
    this.proposals.expire(nowMs, { hasLongWrite: this.applyQueue.longWrite !== undefined });
    this.#membershipGate.expire(nowMs);
    if (this.appendQueue.isDiskFull || this.applyQueue.isDiskFull) {
      this.proposals.refuseQueued(
        new OperatingError("disk_full", "Cannot accept write: the disk is full"),
      );
      const { appliedIndex } = this.applyQueue;
      this.#dropReserve.releaseForDrop({ appliedIndex, isQueued: this.proposals.hasQueuedDrop });
    } else if (this.#stateMachine.named.hasCatalog && this.hasFreeSpace) this.#dropReserve.fill();
    this.applyQueue.pollDecision();
    this.#listener.onTick(nowMs);
    this.#peers.onTick(nowMs, this);
  }

  #proposeQueued({ isTick }: { readonly isTick: boolean }): void {
    if (!this.proposals.hasQueued || this.#shouldLinger({ isTick })) return;
    if (this.#membershipGate.isClosed && !this.proposals.hasUrgent) return;
    const batch = this.proposals.takeQueued(APPEND_BATCH_BYTES_MAX);
    this.#batching.onProposed(batch.length);
    const { featureLevel = FEATURE_LEVEL_FIRST } = this.#stateMachine.applied;
    this.stamps.stamp(batch, applyVersionAt(featureLevel));
    const outcome = this.#raft.propose(
      batch.map(({ payload, isUrgent }) => {
        // Size 0 exempts the entry from the core's limit on proposed but unapplied bytes.
        const size = isUrgent === true ? 0 : payload.length;
        return { kind: "normal", size, payload };
      }),
    );
    assert(outcome.kind !== "forwarded", "EventLoop: the Raft core forwarded a proposal");
    if (outcome.kind === "refused") {
      this.proposals.refuse(batch, refusal(outcome.reason));
      return;
    }
    batch.forEach((proposal, place) => {
      this.proposals.place(logIndex(outcome.index + place), proposal);
    });
  }

  /**
   * Whether to delay the queued proposals to form a larger batch. Each batch costs two thread
   * switches and an fsync regardless of its size. On a single node, a small batch therefore waits
   * for the batches being applied, for at most one tick, while a large one is synced concurrently.
   * Otherwise `ProposalBatching` decides for a small batch. Every such wait ends by scheduling a
   * turn.
   */
  #shouldLinger({ isTick }: { readonly isTick: boolean }): boolean {
    if (this.appendQueue.isBusy) return true;
    const isSmall = this.proposals.queuedBytes < BATCH_BYTES_MIN && !this.proposals.hasUrgent;
    if (isTick || !isSmall) return false;
    if (this.members.isAlone) {
      return this.applyQueue.isBusy || this.#batching.shouldAwaitEndOfTurn(this.proposals);
    }
    return this.#batching.shouldLinger(this.proposals, { isDistant: this.#distanceMs > 0 });
  }

  get #distanceMs(): number {
    return this.#listener.distanceMs?.() ?? 0;
  }

  /** Whether at most one write needs this thread: there are no peers, reads or other writes. */
  #isIdle(): boolean {
    return this.proposals.count <= 1 && this.members.isAlone &&
      !this.#stateMachine.readers.isReading;
  }

  /**
   * A leader without other members commits every entry that becomes durable, so it can run the
   * entry during the fsync.
   */
  #applyEarly({ index, term, kind, payload }: LogEntry): void {
    if (this.#softState.role !== "leader" || !this.#stateMachine.hasFreeSpace) return;
    this.applyQueue.addEarly({ index, term, kind, payload, size: payload.length });
  }

  #timeInputs(): TimeInputs {
    const others = allVoters(this.members.configuration).filter((id) => id !== this.#raft.id);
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
    this.#dropReserve.onAppend(entries);
    if (snapshot !== undefined) this.#install(snapshot, hardState);
    this.appendQueue.add({
      entries: entries.map(toLogEntry),
      hardState,
      // A snapshot record is synced separately.
      mustSync: snapshot === undefined ? append.mustSync : entries.length > 0,
      onDurable: () => this.#acknowledge(append, hardState),
    });
  }

  /**
   * Advances the apply queue's commit index only now that the log holds the committed entries.
   * Before, the same indexes may still hold an older leader's entries, including a different
   * decision.
   */
  #acknowledge(append: StorageAppend, { commit }: HardState): void {
    if (append.entries.length > 0) this.applyQueue.onDurable();
    this.#send(this.#raft.appended(append));
    this.applyQueue.advanceCommitted(commit);
    this.scheduleTurn();
  }

  #send(messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.kind === "heartbeat" && this.#listener.omitsHeartbeat?.(message.to)) continue;
      if (this.#promise.maybeHold(message)) continue;
      if (message.kind !== "snapshot") this.#peers.send(this.#annotate(message));
      else if (!this.#peers.maybeSendSnapshot(message)) {
        // Report later: the core is still in its turn.
        queueMicrotask(() => this.#endSnapshot(message.to, "failed"));
      }
    }
  }

  /**
   * Adds the wall clock to messages for a leader or candidate (replicated time, T1), and the
   * leader's commit index to heartbeats, so that a follower knows what it lacks. Heartbeats and
   * their responses also carry the lease (E3).
   */
  #annotate(message: Message): Message {
    if (message.kind === "heartbeat") {
      return { ...message, leaderCommit: this.#commitToAnnounce(), ...this.#leaseRequest() };
    }
    if (!carriesWallClock(message)) return message;
    const wallMs = this.#clock.wallMs();
    if (message.kind === "vote_response") return { ...message, wallMs };
    return { ...message, wallMs, leaseEndMs: this.#promise.leaseEndMsIn(message.term) };
  }

  #leaseRequest(): LeaseRequest | undefined {
    return this.#lease.request({ nowMs: this.#clock.monotonicMs(), distanceMs: this.#distanceMs });
  }

  /**
   * A new leader does not know its commit index yet (Raft section 8), so it reports its last index:
   * the whole log may be committed.
   */
  #commitToAnnounce(): LogIndex {
    const { term, log } = this.#raft.state;
    return log.termOrZero(log.commit) === term ? log.commit : log.lastIndex;
  }

  /** Replaces the database with a snapshot from the leader. */
  #install(snapshot: SnapshotMetadata, { term, vote }: HardState): void {
    // The commit index may cover entries that follow the snapshot, which are not written yet.
    const hardState = { term, vote, commit: snapshot.index };
    const installed = this.appendQueue.runExclusive(async () => {
      await this.applyQueue.drain();
      const snapshotPoint = await this.#peers.stage(snapshot);
      const parts = { log: this.#log, stateMachine: this.#stateMachine };
      await switchDatabase(parts, snapshotPoint, { hardState });
      this.members.replace(snapshot.configuration, this.#stateMachine.applied);
      this.#onMembersChanged();
      this.#view.skipTo(snapshotPoint.index);
      EXPVAR.store.num_restores += 1;
      this.#listener.onStateReplaced?.(snapshotPoint.index);
      this.applyQueue.resumeAt(snapshotPoint.index);
      this.proposals.forget(snapshotPoint.index);
      this.#listener.onApplied(snapshotPoint.index);
    });
    runInBackground(installed, (error) => this.#fail(error));
  }

  #onSoftState(state: SoftState): void {
    const wasLeader = this.#softState.role === "leader";
    this.#softState = state;
    if (state.role !== "follower") this.applyQueue.endDelay();
    if (!wasLeader) this.#lease.reset();
    if (!wasLeader && state.role === "leader") this.stamps.lead(this.#raft.state.log.lastIndex);
    if (state.role === "follower") this.stamps.reset();
    if (wasLeader && state.role !== "leader") {
      this.#membershipGate.abandon();
      this.proposals.abandon({
        refused: notLeader(),
        unknown: "leadership lost while committing log",
        // The commit index from while this node led. Entries committed in this turn may be the next
        // leader's, at the same indexes.
        committed: this.#hardState.commit,
      });
    }
    this.#listener.onRoleChanged(state);
  }

  #applyListener(): ApplyListener {
    return {
      isAwaited: () =>
        this.#softState.role !== "follower" || this.members.isAlone ||
        this.#listener.hasReadsWaiting(),
      prepareEntry: (entry) => this.#prepareEntry(entry),
      onApplied: (entries, outcome) => this.#onApplied(entries, outcome),
      onResult: (index, result) => {
        this.#listener.onAnswering?.();
        this.proposals.settle(index, result);
      },
      onItemApplied: (item) => this.#onItemApplied(item),
      onReadable: (index) => this.#listener.onReadable(index),
      onFatal: (error) => this.#fail(error),
    };
  }

  #prepareEntry(entry: Entry): ApplyEntry {
    const { format } = this.proposals.at(entry.index) ?? { format: undefined };
    if (entry.kind === "normal") {
      const { index, term, kind, payload } = toLogEntry(entry);
      return { index, term, kind, payload, format, configuration: undefined };
    }
    return { ...toLogEntry(entry), format, ...this.members.after(payloadOf(entry)) };
  }

  #onApplied(entries: readonly ApplyEntry[], outcome: ApplyOutcome): void {
    this.dataAge.onApplied(outcome.appliedIndex);
    if (this.members.fillTable(this.#stateMachine.applied)) this.#onMembersChanged();
    const hold = this.#listener.paceResults?.(outcome);
    for (const [place, entry] of entries.entries()) {
      if (entry.index > outcome.appliedIndex) break;
      if (entry.kind === "conf_change") this.#changeConfiguration(entry);
      notifyReplicaListener(this.#listener, entry);
      const result = outcome.results[place];
      if (result !== undefined) this.proposals.settle(entry.index, result, hold);
    }
    this.proposals.forget(outcome.appliedIndex);
    this.#listener.onApplied(outcome.appliedIndex);
    if (this.proposals.hasQueued) this.scheduleTurn();
  }

  /**
   * Runs as soon as the entry is applied, not when its whole item is: the next batch may hold a
   * change that builds on it.
   */
  #changeConfiguration(entry: ApplyEntry): void {
    const change = readChange(entry.payload);
    this.members.change(change, this.#raft.applyConfChange(change));
    if (change.changes.length > 0) this.#membershipGate.onMembersChanged();
    this.proposals.onMembersChanged();
    this.#onMembersChanged();
  }

  #onMembersChanged(): void {
    const members = allMembers(this.members.configuration);
    this.#lease.onMembersChanged(members);
    this.stamps.onMembersChanged(members);
    this.#listener.onMembersChanged?.();
  }

  #onItemApplied(item: StorageApply): void {
    this.#raft.applied(item);
    this.#holdsApplied = true;
    this.#campaignIfAlone();
    this.scheduleTurn();
  }

  /**
   * Drops applied entries from the cache. Call only after delayed appends have been sent, or their
   * entries would be read back from disk.
   */
  #dropApplied(): void {
    if (this.#holdsApplied) this.#view.dropBefore(logIndex(this.applyQueue.appliedIndex + 1));
    this.#holdsApplied = false;
  }

  #fetchWanted(): void {
    const fetched = this.#view.fetchNext()?.then((shouldNotify) => {
      if (shouldNotify) this.#raft.entriesFetched();
      this.scheduleTurn();
    });
    if (fetched !== undefined) runInBackground(fetched, (error) => this.#fail(error));
  }

  /**
   * A node without other members campaigns as soon as it has applied all entries known to be
   * committed (durable commit index, D2).
   */
  #campaignIfAlone(): void {
    if (!this.members.isAlone || this.#softState.role === "leader") return;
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
    ? new OperatingError("overloaded", "Cannot accept write: too much uncommitted data is pending")
    : notLeader();
}
