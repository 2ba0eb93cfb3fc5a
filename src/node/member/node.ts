/**
 * One member of the cluster. Builds the event loop and the parts around it, and passes the loop's
 * events to them and to the observers. A collaborator takes only the parts that it needs.
 */
import { runInBackground } from "../../base/async/background.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import type { NodeId } from "../../base/names/ids.ts";
import { allMembers } from "../../raft/membership/configuration.ts";
import type { ApplyControl } from "../loop/apply/apply_queue.ts";
import type { DecisionSource } from "../loop/apply/pending_decision.ts";
import {
  EventLoop,
  type EventLoopListener,
  type EventLoopOptions,
  type LeadershipControl,
  type LoopGauges,
  type PeerInbox,
} from "../loop/event_loop.ts";
import { Handover } from "./health/handover.ts";
import { type Impairment, isDiskStall, stallError } from "./health/impairment.ts";
import { LeaderPriority } from "./health/leader_priority.ts";
import { type Claims, ProgressWatch } from "./health/progress_watch.ts";
import type { ReplicaListener } from "../loop/apply/replica_entries.ts";
import type { ReplicaHealth } from "./health/replica_health.ts";
import { TICK_MS } from "../limits.ts";
import type { Members } from "../loop/membership/applied_members.ts";
import { IdleReplicas } from "./health/idle_replicas.ts";
import type { ProgressReport } from "../ports/peers.ts";
import type { LocalReadSettings } from "./read/local_reads.ts";
import { MemberReadGate, type MemberReads } from "./read/member_reads.ts";
import { type NodeStatus, StatusTracker } from "./status/node_status.ts";
import { WritePacer } from "./write/write_pacer.ts";
import {
  MemberWriteGate,
  type MemberWriteGateOptions,
  type MemberWrites,
} from "./write/member_writes.ts";

export interface NodeOptions
  extends EventLoopOptions, Pick<MemberWriteGateOptions, "applyTimeoutMs" | "maxWriteMs"> {
  readonly clusterId: Uint8Array;
  readonly health: ReplicaHealth;
  /** @see StatusTrackerOptions */
  readonly announcedLevel?: () => number;
  /** `--local-reads`. */
  readonly localReads?: LocalReadSettings | undefined;
  /** `--leader-priority`. */
  readonly leaderPriority?: number;
  /** Called when the node cannot continue. It should log the error, clean up and exit. */
  readonly onFatal: (error: unknown) => void;
}

/** Receives the node's events. Called within a turn of the event loop, so it must not block. */
export interface NodeObserver extends ReplicaListener {
  onStart?(): void;
  /** The node accepts no more work, and stops applying once this resolves. */
  onStop?(): Promise<void>;
  onTick?(nowMs: number): void;
  /** The known leader or this node's role has changed. */
  onRoleChanged?(): void;
  onMembersChanged?(): void;
  /** Which reads need no confirmation may have changed. Other nodes cannot know that yet. */
  onReadRulesChanged?(): void;
  /** This node has become impaired (E7), or with undefined, well again. */
  onImpairment?(impairment: Impairment | undefined): void;
  /** This leader has begun to hand over, because of its impairment or the successor's priority (E9). */
  onHandover?(successor: NodeId, cause: Impairment | "priority"): void;
  /** Whether a load or a fork needs this node to stay the leader. */
  readonly isLoading?: boolean;
  /** Applied entries that a peer needs are unreadable; `damage` says why. Called repeatedly. */
  onLogDamaged?(damage: string): void;
}

export class Node {
  readonly status: NodeStatus;
  readonly writes: MemberWrites;
  readonly reads: MemberReads;
  readonly members: Members;
  readonly leadership: LeadershipControl;
  readonly inbox: PeerInbox;
  readonly apply: ApplyControl;
  readonly gauges: LoopGauges;
  /** What the members report about themselves and their links (E7). */
  readonly links: Pick<ProgressWatch, "reportOf" | "linkTo" | "earlierAppliedIndex" | "isLeaving">;
  readonly #options: NodeOptions;
  readonly #loop: EventLoop;
  readonly #progress: ProgressWatch;
  readonly #handover: Handover;
  readonly #priority: LeaderPriority;
  readonly #idle: IdleReplicas;
  readonly #status: StatusTracker;
  readonly #reads: MemberReadGate;
  readonly #writes: MemberWriteGate;
  readonly #pacer: WritePacer;
  #isStopping = false;
  #observers: readonly NodeObserver[] = [];
  #wasLeader = false;

  /** Each part gets only those before it. Events come back up through `#listener`. */
  constructor(options: NodeOptions) {
    const { config, log, stateMachine, peers, health, clock, entropy } = this.#options = options;
    const { clusterId, applyTimeoutMs, maxWriteMs, announcedLevel, localReads, onFatal } = options;
    const loop = new EventLoop({ config, log, stateMachine, clock, entropy, peers });
    this.#loop = this.leadership = loop;
    this.inbox = this.gauges = loop;
    this.members = loop.members;
    this.apply = loop.applyQueue;
    const idle = this.#idle = new IdleReplicas({ loop, clock });
    const progress = this.links = this.#progress = new ProgressWatch({
      stateMachine,
      peers,
      clock,
      health,
      loop,
      idle,
      electionTimeoutMs: config.electionTicks * TICK_MS,
    });
    const onRulesChanged = (): void => this.#onReadRulesChanged();
    const status = this.status = this.#status = new StatusTracker({
      clusterId,
      log,
      stateMachine,
      health,
      clock,
      onFatal,
      loop,
      progress,
      announcedLevel,
      onReadyChecked: onRulesChanged,
    });
    const reads = this.reads = this.#reads = new MemberReadGate({
      health,
      clock,
      loop,
      status,
      onFatal,
      idle,
      distanceMs: () => progress.distanceMs,
      localReads,
      onRulesChanged,
    });
    const writes = this.writes = this.#writes = new MemberWriteGate({
      health,
      log,
      clock,
      applyTimeoutMs,
      maxWriteMs,
      loop,
      status,
      reads,
      links: progress,
      named: stateMachine.named,
    });
    this.#pacer = new WritePacer((index) =>
      !status.isLeader || this.#isStopping || progress.hasMajorityApplied(index)
    );
    const priority = this.#priority = new LeaderPriority({
      loop,
      watch: progress,
      priority: options.leaderPriority ?? 0,
    });
    this.#handover = new Handover({
      loop,
      watch: progress,
      priority,
      isLoading: () => this.#observers.some(({ isLoading }) => isLoading),
      hasTransactions: () => writes.transactionCounts.open.size > 0,
      onHandover: (successor, cause) => {
        for (const observer of this.#observers) observer.onHandover?.(successor, cause);
      },
    });
    status.useCatchUp(() => reads.confirm(Infinity));
    stateMachine.pending.onCostlyWork((work) => writes.throttle.onCostlyWork(work));
    loop.listen(this.#listener());
  }

  /** Starts ticks, elections and apply. There is no event before. Observers are called in order. */
  start(decisions: DecisionSource, observers: readonly NodeObserver[]): void {
    this.#observers = observers;
    this.#progress.start();
    this.#loop.start(decisions);
    for (const observer of observers) observer.onStart?.();
  }

  /** Runs `work` between two appends (D6), even on a full disk, where it may free space. */
  readonly runExclusive = (work: () => Promise<void>): Promise<void> =>
    this.#loop.appendQueue.runExclusive(work, { mayFreeSpace: true });

  /** Call when this replica has entered or left quarantine (V2). */
  readonly onHealthChanged = (): void => {
    this.#progress.avoidLeadershipIfUnfit();
    this.#status.onHealthChanged();
  };

  /** @param bulkBytes counts what has arrived on the member's bulk streams. */
  readonly onReport = (from: NodeId, report: ProgressReport, bulkBytes: number): void => {
    this.#progress.onReport(from, report, bulkBytes);
    this.#priority.onReport(report);
    this.#writes.interruptions.onReport(from, report);
  };

  /** Call before an operator's transfer, which priorities (E9) then respect; with undefined, if it has failed. */
  readonly setChosenLeader = (member: NodeId | undefined): void => {
    this.#priority.setChoice(member);
    // On the stream of the message that starts the election, and before it.
    if (member !== undefined) {
      this.#progress.sendReport(member, { claims: (to) => this.#claimsTo(to) });
    }
  };

  /** Stops accepting work, finishes log writes, and then fails pending requests. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#pacer.poll(Infinity);
    this.#writes.onStopping();
    this.#status.onStopping();
    this.#loop.appendQueue.stop();
    for (const observer of this.#observers) if (observer.onStop) await observer.onStop();
    await this.#loop.stop();
    const stopped = new OperatingError("not_ready", "raft is already shutdown");
    this.#writes.onStopped(stopped);
    this.#reads.onStopped(stopped);
    await this.#reads.local?.close();
  }

  #listener(): EventLoopListener {
    return {
      hasReadsWaiting: () => this.#reads.isWaiting,
      onReadable: (index) => this.#reads.onReadable(index),
      onApplied: (index) => {
        this.#reads.onApplied(index);
        this.#writes.poll();
        this.#status.onApplied();
      },
      onReadIndex: (context, index) => this.#reads.confirmations.settle(context, index),
      onReadOverload: (context) => this.#reads.confirmations.refuse(context, tooManyReads()),
      onRoleChanged: () => this.#onRoleChanged(),
      onMembersChanged: () => {
        this.#writes.relayLeases.onMembersChanged(allMembers(this.members.configuration));
        for (const observer of this.#observers) observer.onMembersChanged?.();
      },
      onReplicaCommand: (index, command) => {
        for (const observer of this.#observers) observer.onReplicaCommand?.(index, command);
      },
      onStateReplaced: (index) => {
        this.#writes.onStateReplaced();
        for (const observer of this.#observers) observer.onStateReplaced?.(index);
      },
      onLogDamaged: (damage) => {
        for (const observer of this.#observers) observer.onLogDamaged?.(damage);
      },
      onFollowerHeard: (member) => this.#writes.relayLeases.onHeard(member),
      omitsHeartbeat: (member) =>
        this.#idle.omitsHeartbeat(member, this.#progress.reportOf(member)),
      distanceMs: () => this.#progress.distanceMs,
      onStepped: () => {
        this.#reads.confirmations.onTurn();
        this.#onReadRulesChanged();
      },
      onAnswering: () => this.#onReadRulesChanged(),
      paceResults: (outcome) => this.#pacer.onApplied(outcome, this.#options.clock),
      onTick: (nowMs) => this.#onTick(nowMs),
      onFatal: this.#options.onFatal,
    };
  }

  #onRoleChanged(): void {
    const { isLeader, term } = this.#status;
    const wasLeader = this.#wasLeader;
    this.#wasLeader = isLeader;
    if (wasLeader !== isLeader) {
      const peers = allMembers(this.members.configuration).filter((id) => id !== this.#status.id);
      this.#writes.relayLeases.reset({ isLeader, peers });
      if (isLeader) this.#writes.interruptions.onElected();
    }
    this.#writes.poll();
    const { stateMachine, onFatal } = this.#options;
    if (isLeader) runInBackground(stateMachine.crashes.onLeading(term), onFatal);
    this.#status.onRoleChanged({ wasLeader });
    for (const observer of this.#observers) observer.onRoleChanged?.();
  }

  /** A node claims no priority while it heals a database, or could not hand over again soon. */
  #claimsTo(member: NodeId): ReturnType<Claims> {
    const { stateMachine: { named }, clock } = this.#options;
    const claims = this.#priority.reportFor(
      member,
      () =>
        named.defaultDamage.cause === undefined && named.faults().length === 0 &&
        !this.#loop.applyQueue.isStalled && !this.#handover.isPausing(clock.monotonicMs()),
    );
    return { ...claims, hasTransactions: this.#writes.interruptions.hasTransactions || undefined };
  }

  #onImpairmentChanged(): void {
    const { stall, impairment } = this.#status;
    this.#onReadRulesChanged();
    if (isDiskStall(stall)) this.#options.stateMachine.readers.failQueries(stallError(stall));
    for (const observer of this.#observers) observer.onImpairment?.(impairment);
  }

  #onReadRulesChanged(): void {
    for (const observer of this.#observers) observer.onReadRulesChanged?.();
  }

  #onTick(nowMs: number): void {
    this.#progress.onTick(nowMs, {
      claims: (member) => this.#claimsTo(member),
      onChanged: () => this.#onImpairmentChanged(),
    });
    this.#priority.onTick(nowMs);
    this.#handover.onTick(nowMs);
    this.#pacer.poll(nowMs);
    const { stall } = this.#status;
    if (stall !== undefined) {
      // A stall would make their waits endless.
      this.#reads.onStall(stallError(stall));
      this.#writes.onStall(stallError(stall));
    }
    this.#options.stateMachine.readers.setQueryTimeMs(this.#loop.stamps.correctedMs);
    this.#reads.onTick(nowMs);
    this.#writes.onTick(nowMs);
    this.#status.onTick(nowMs);
    for (const observer of this.#observers) observer.onTick?.(nowMs);
  }
}

function tooManyReads(): OperatingError {
  return new OperatingError("overloaded", "Cannot confirm read: too many reads are pending");
}
