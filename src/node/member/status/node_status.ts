/**
 * Where this node stands: who leads, how far the log is committed and applied, and whether the node
 * can serve. It decides when the node is ready, and wakes the requests that wait for a leader.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { notLeader } from "../../../base/errors/errors.ts";
import type { LogIndex, NodeId, Term } from "../../../base/names/ids.ts";
import { FEATURE_LEVEL_FIRST, FEATURE_LEVEL_MIN } from "../../../command/feature_level.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { EventLoop } from "../../loop/event_loop.ts";
import { type Impairment, IMPAIRMENTS, stallError } from "../health/impairment.ts";
import type { ProgressWatch } from "../health/progress_watch.ts";
import type { ReplicaHealth } from "../health/replica_health.ts";
import { LeaderWaiters } from "./leader_waiters.ts";
import type { ApplyPort, UsedExtensions } from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";
import { MissedEntries } from "./missed_entries.ts";

/** How long after a long write its result, and those of the writes behind it, may take to arrive. */
const STALL_GRACE_MS = 5_000;

/** What the rest of the program may ask. None of it changes the node. */
export interface NodeStatus {
  readonly id: NodeId;
  readonly clusterId: Uint8Array;
  readonly clock: Clock;
  /**
   * Lets requests wait for a leader. This node counts as an available leader only when it is ready
   * and not transferring leadership (E5).
   */
  readonly leaderWaiters: LeaderWaiters;
  readonly term: Term;
  readonly isLeader: boolean;
  /** The known leader of the current term, or NO_NODE. */
  readonly leaderId: NodeId;
  /**
   * The time since this node last heard from a leader or was the leader itself. 0 on the leader;
   * undefined if neither has happened.
   */
  readonly leaderContactAgeMs: number | undefined;
  /**
   * Whether a leader is known and this node has applied both an entry of that leader's term (weak
   * reads, E4) and every write acknowledged before this process found the leader.
   * A node does not become ready before `hasAppliedLevel`.
   */
  readonly isReady: boolean;
  /** Resolves once the node is ready. */
  untilReady(): Promise<void>;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  /** Whether all entries that this node has received are applied. */
  readonly isQuiet: boolean;
  /** Whether the entry at `index` is from the current term. */
  isOfOwnTerm(index: LogIndex): boolean;
  /**
   * The cluster's feature level (F1). A node that is behind, or has lost its database, learns it from
   * its peers, so that it forwards requests by the current rules.
   */
  readonly featureLevel: number;
  /** The feature level as of the applied index. */
  readonly appliedLevel: number;
  /** Whether this node has applied the cluster's level, and that is `FEATURE_LEVEL_MIN` or more. */
  readonly hasAppliedLevel: boolean;
  /** The SQLite extensions in use, as of the applied index. */
  readonly extensions: UsedExtensions;
  /** Whether the log has entries that ran with other extensions, which a new member may lack. */
  readonly needsOldExtensions: boolean;
  readonly impairment: Impairment | undefined;
  /** The impairment (E7) that keeps this node from serving, if it has one. */
  readonly stall: Impairment | undefined;
  /**
   * @throws {OperatingError} if this node is stalled: `not_leader` while it hands over, so that the
   * request goes to its successor, and otherwise `overloaded`.
   */
  assertNotStalled(): void;
  /** Whether a long write (A4) holds up apply, or did so recently enough to still delay results. */
  readonly wasStalled: boolean;
  /** When the last entry was applied, in milliseconds since 1970; undefined before the first. */
  readonly updateTimeMs: number | undefined;
}

export interface StatusTrackerOptions {
  readonly loop: EventLoop;
  readonly clusterId: Uint8Array;
  readonly log: LogPort;
  readonly stateMachine: Pick<ApplyPort, "applied" | "extensions">;
  readonly health: Pick<ReplicaHealth, "mayRead">;
  readonly progress: Pick<ProgressWatch, "impairment">;
  readonly clock: Clock;
  /** The highest feature level of the cluster that a peer has announced. */
  readonly announcedLevel?: (() => number) | undefined;
  /** `isReady` may have changed. */
  readonly onReadyChecked: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node, which calls the `on` methods. */
export class StatusTracker implements NodeStatus {
  readonly id: NodeId;
  readonly clusterId: Uint8Array;
  readonly clock: Clock;
  readonly leaderWaiters: LeaderWaiters;
  readonly #options: StatusTrackerOptions;
  readonly #loop: EventLoop;
  readonly #missed: MissedEntries;
  #catchUp: (() => Promise<unknown>) | undefined;
  #ready = false;
  #onReady: (() => void)[] = [];
  #updateTimeMs: number | undefined;
  /** When this node was last the leader; -Infinity if never. */
  #ledUntilMs = -Infinity;
  #stalledAtMs = -Infinity;
  #isStopping = false;

  constructor(options: StatusTrackerOptions) {
    const { loop, clock, onFatal } = options;
    this.#options = options;
    this.#loop = loop;
    this.id = loop.members.self;
    this.clusterId = options.clusterId;
    this.clock = clock;
    this.leaderWaiters = new LeaderWaiters(clock, () => ({
      leaderId: this.leaderId,
      isKnown: this.isLeader
        ? this.#ready && !loop.isTransferring
        : this.leaderId !== NO_NODE && this.featureLevel >= FEATURE_LEVEL_MIN,
      isStopping: this.#isStopping,
    }));
    const onChanged = (): void => this.#checkReady();
    this.#missed = new MissedEntries({ onFatal, status: this, onChanged });
  }

  /** Call once, before the node starts. `catchUp` resolves once all that is committed now has been applied here. */
  useCatchUp(catchUp: () => Promise<unknown>): void {
    this.#catchUp = catchUp;
  }

  get term(): Term {
    return this.#loop.term;
  }

  get isLeader(): boolean {
    return this.#loop.role.role === "leader";
  }

  get leaderId(): NodeId {
    return this.#loop.role.leader;
  }

  get leaderContactAgeMs(): number | undefined {
    if (this.isLeader) return 0;
    const contactMs = Math.max(this.#loop.leaderContactMs ?? -Infinity, this.#ledUntilMs);
    return contactMs === -Infinity ? undefined : this.clock.monotonicMs() - contactMs;
  }

  get isReady(): boolean {
    return this.#ready;
  }

  untilReady(): Promise<void> {
    if (this.#ready) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onReady.push(resolve);
    });
  }

  /** The monotonic time since which committed entries may be missing here; Infinity if none are. */
  get missingSinceMs(): number {
    return this.#missed.sinceMs;
  }

  get commitIndex(): LogIndex {
    return this.#loop.hardState.commit;
  }

  get appliedIndex(): LogIndex {
    return this.#loop.applyQueue.appliedIndex;
  }

  get isQuiet(): boolean {
    return this.appliedIndex >= this.#loop.lastIndex;
  }

  isOfOwnTerm(index: LogIndex): boolean {
    return this.#options.log.term(index) === this.term;
  }

  get featureLevel(): number {
    return Math.max(this.appliedLevel, this.#options.announcedLevel?.() ?? 0);
  }

  get appliedLevel(): number {
    return this.#options.stateMachine.applied.featureLevel ?? FEATURE_LEVEL_FIRST;
  }

  get hasAppliedLevel(): boolean {
    return this.appliedLevel >= Math.max(this.featureLevel, FEATURE_LEVEL_MIN);
  }

  get extensions(): UsedExtensions {
    return this.#options.stateMachine.extensions;
  }

  get needsOldExtensions(): boolean {
    const { stateMachine: { extensions }, log } = this.#options;
    return log.firstIndex <= extensions.replacedAt;
  }

  get impairment(): Impairment | undefined {
    return this.#options.progress.impairment;
  }

  get stall(): Impairment | undefined {
    const { impairment } = this.#options.progress;
    return impairment !== undefined && IMPAIRMENTS[impairment].isStall ? impairment : undefined;
  }

  assertNotStalled(): void {
    const { stall } = this;
    if (stall === undefined) return;
    throw this.#loop.isTransferring ? notLeader() : stallError(stall);
  }

  get wasStalled(): boolean {
    return this.clock.monotonicMs() - this.#stalledAtMs < STALL_GRACE_MS;
  }

  get updateTimeMs(): number | undefined {
    return this.#updateTimeMs;
  }

  onApplied(): void {
    this.#updateTimeMs = this.clock.wallMs();
    if (!this.#ready) this.#checkReady();
  }

  onRoleChanged({ wasLeader }: { readonly wasLeader: boolean }): void {
    if (wasLeader && !this.isLeader) {
      this.#ledUntilMs = this.clock.monotonicMs();
      if (this.#ready) this.#loop.dataAge.onComplete(this.#ledUntilMs);
    }
    this.#missed.poll(this.clock.monotonicMs());
    this.#checkReady();
    this.leaderWaiters.poll();
  }

  onHealthChanged(): void {
    this.#missed.onGap(this.clock.monotonicMs());
    this.#checkReady();
  }

  onTick(nowMs: number): void {
    if (this.#loop.applyQueue.isStalled && this.stall === undefined) this.#stalledAtMs = nowMs;
    this.#missed.tick(nowMs);
    if (!this.#ready) this.#checkReady();
    // No event reports an abandoned leadership transfer, so poll for it.
    this.leaderWaiters.poll();
  }

  onStopping(): void {
    this.#isStopping = true;
    this.leaderWaiters.poll();
  }

  #checkReady(): void {
    const hasOwnTerm = this.leaderId !== NO_NODE && this.isOfOwnTerm(this.appliedIndex) &&
      this.#options.health.mayRead;
    if (hasOwnTerm && this.isLeader) this.#missed.onLeading(this.#loop.term);
    this.#ready = hasOwnTerm && this.#missed.isCaughtUp && this.hasAppliedLevel;
    this.#options.onReadyChecked();
    if (hasOwnTerm && !this.#missed.isCaughtUp) {
      this.#missed.ask(assertDefined(this.#catchUp, "StatusTracker: no way to catch up"));
    }
    if (!this.#ready) return;
    for (const resolve of this.#onReady.splice(0)) resolve();
    this.leaderWaiters.poll();
  }
}
