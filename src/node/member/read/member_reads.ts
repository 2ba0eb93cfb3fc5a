/**
 * When a read may run on this node's database, and the waits until it may. request_router.ts chooses
 * among them by the read's consistency level, and runs the query.
 */
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { QueryRequest } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { EventLoop } from "../../loop/event_loop.ts";
import { QUARANTINE_REASONS, type ReplicaHealth } from "../health/replica_health.ts";
import { LEADER_SILENCE_MS_MAX } from "../../limits.ts";
import { IDLE_HEARTBEAT_MS, type IdleReplicas } from "../health/idle_replicas.ts";
import type { StatusTracker } from "../status/node_status.ts";
import { AppliedWaiters } from "./applied_waiters.ts";
import { LocalReads, type LocalReadSettings } from "./local_reads.ts";
import { type IndexToSee, ReadConfirmations } from "./read_confirmations.ts";
import { StalledReads } from "./stalled_reads.ts";

type Freshness = Pick<QueryRequest, "freshnessMs" | "freshnessStrict">;

const HEARTBEAT_POLL_MS = 10;

const SUPERSEDED =
  "Cannot serve reads: this node has no leader, and its peers now belong to another cluster, " +
  "as after a quorum recovery; empty its data directory, and let it join again";

export interface MemberReads {
  /** Set while subscribers wait for writes. A follower then gets and applies them without delay. */
  isWatched: boolean;
  readonly stalled: StalledReads;
  /** Undefined without `--local-reads`. */
  readonly local: LocalReads | undefined;
  /** No response of this node has had the effect of a later entry. */
  readonly shownIndex: LogIndex;
  /** Call when a request goes to another node. Its effect then reaches this one without delay. */
  onForwarding(): void;
  /**
   * Call when a member's address answers for another cluster. If this node has no leader either, its cluster
   * was probably recovered (M3), and its copy may have rows that were lost. It then serves no read until it has a leader.
   */
  onOtherCluster(): void;
  /** The consistency level that `auto` resolves to on this node. */
  readonly automaticLevel: "weak" | "none";
  /** No read may run before this index is applied: its client already has the result (D1). */
  readonly answeredIndex: LogIndex;
  /** Whether one write holds up all later entries (A4). */
  readonly isApplyStalled: boolean;
  /** Whether quarantine (V2), a long write (A4) or an impairment (E7) holds up apply. */
  readonly isBehind: boolean;
  /** Whether only its consistency level can make a read wait or fail. */
  readonly isUnhindered: boolean;
  readonly isQuarantinedForDamage: boolean;
  /**
   * Rejects reads after `onOtherCluster`, and in quarantine (V2). A quarantined leader responds `not_leader`: it is about to
   * transfer leadership, and the request is retried with its successor.
   */
  assertReadable(): void;
  /**
   * Resolves when a read that starts now is linearizable here (ReadIndex, Raft thesis 6.4).
   * @returns the index that the read must see.
   */
  confirm(timeoutMs: number): Promise<LogIndex>;
  /**
   * Like `confirm`, for a weak read (E4). A leader has applied what it has acknowledged, so it waits
   * only for the quorum, and not for a slow write that is committed but still running.
   */
  confirmWeakly(timeoutMs: number): Promise<LogIndex>;
  /**
   * Resolves once this node has applied `index`, under any leader.
   * @throws {OperatingError} `index_not_reached` after `timeoutMs`; `canceled` if `signal` aborts.
   */
  untilApplied(index: LogIndex, timeoutMs: number, signal?: AbortSignal): Promise<void>;
  /**
   * Whether a weak read (E4) that has arrived may run without confirmation. It then sees every write
   * that was acknowledged before it arrived, however long it takes.
   * @throws {OperatingError} `not_leader`.
   */
  mayReadWeakly(): boolean;
  /** Until when, on the monotonic clock, `mayReadWeakly` holds unless something changes. */
  readonly weakReadsUntilMs: number;
  /**
   * Checks the `freshness` bound of a read at level `none`.
   * @throws {OperatingError} `stale_read` if the leader has been silent for longer than the bound.
   * With `freshness_strict`, also if this node has lacked committed entries for that long, or was
   * cut off that long ago and has not caught up yet.
   */
  assertFresh(request: Freshness): void;
  /** Call before `assertFresh`. An idle read replica (N5) may have to wait for its next heartbeat. */
  untilHeartbeat(request: Freshness): Promise<void> | undefined;
}

export interface MemberReadGateOptions {
  readonly loop: EventLoop;
  readonly status: StatusTracker;
  readonly health: Pick<ReplicaHealth, "mayRead" | "quarantineCause">;
  readonly clock: Clock;
  /** @see ProgressWatch.distanceMs */
  readonly distanceMs: () => number;
  readonly idle: Pick<IdleReplicas, "wake" | "wasIdle">;
  readonly localReads: LocalReadSettings | undefined;
  /** Which reads need no confirmation may have changed. */
  readonly onRulesChanged: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node, which calls the `on` methods. */
export class MemberReadGate implements MemberReads {
  isWatched = false;
  readonly stalled = new StalledReads();
  readonly confirmations: ReadConfirmations;
  readonly local: LocalReads | undefined;
  readonly #options: MemberReadGateOptions;
  readonly #loop: EventLoop;
  readonly #status: StatusTracker;
  readonly #waits = new AppliedWaiters(() => this.#loop.applyQueue.endDelay());
  /** Reads with a ReadIndex, which need not wait for a long write that no replica has committed. */
  readonly #confirmedWaits = new AppliedWaiters(() => this.#loop.applyQueue.endDelay());
  /** Set once no tick would end a wait. Requests may still be in flight in a rejoin (M4). */
  #isSuperseded = false;
  #stopped: OperatingError | undefined;

  constructor(options: MemberReadGateOptions) {
    this.#options = options;
    this.#loop = options.loop;
    this.#status = options.status;
    this.confirmations = new ReadConfirmations({
      clock: options.clock,
      distanceMs: options.distanceMs,
      requestTurn: () => this.#loop.scheduleTurn(),
      ask: (context) => this.#loop.readIndex(context),
      untilApplied: (index, deadlineMs) =>
        index <= this.#loop.applyQueue.readableIndex
          ? undefined
          : this.#confirmedWaits.until(index, deadlineMs),
    });
    const { localReads, clock, status, health, onFatal } = options;
    this.local = localReads && new LocalReads({
      ...localReads,
      clock,
      status,
      onFatal,
      // With a full disk the copy stands still, so it serves only while there is no better one.
      mayRead: () =>
        health.mayRead && (status.impairment !== "disk_full" || status.leaderId === NO_NODE),
      confirm: () => this.confirm(Infinity),
      onChanged: () => {
        options.onRulesChanged();
        this.#loop.applyQueue.endDelay();
      },
    });
  }

  get shownIndex(): LogIndex {
    const { commitIndex, appliedIndex } = this.#status;
    // A reader can see a batch before the writer reports it, but not an undecided long write (A4).
    const readIndex = commitIndex <= this.#loop.applyQueue.readableIndex
      ? appliedIndex
      : commitIndex;
    return logIndex(Math.max(readIndex, this.answeredIndex, this.local?.lastSeenIndex ?? 0));
  }

  onForwarding(): void {
    this.#options.idle.wake();
    if (this.local !== undefined) this.confirmations.showDemand(this.#options.clock.monotonicMs());
  }

  onOtherCluster(): void {
    if (this.#status.leaderId !== NO_NODE || this.#isSuperseded) return;
    this.#isSuperseded = true;
    this.local?.forgetAge();
    this.#options.onRulesChanged();
  }

  get automaticLevel(): "weak" | "none" {
    return this.#loop.members.configuration.voters.includes(this.#status.id) ? "weak" : "none";
  }

  get answeredIndex(): LogIndex {
    return this.#loop.applyQueue.answeredIndex;
  }

  get isApplyStalled(): boolean {
    return this.#loop.applyQueue.isStalled;
  }

  get isBehind(): boolean {
    const { impairment } = this.#status;
    const isImpaired = impairment !== undefined && impairment !== "network_lossy";
    return !this.#options.health.mayRead || this.isApplyStalled || isImpaired;
  }

  get isQuarantinedForDamage(): boolean {
    return this.#options.health.quarantineCause === "corrupt";
  }

  get isUnhindered(): boolean {
    return this.#options.health.mayRead && this.#status.stall === undefined &&
      !this.#isSuperseded &&
      this.answeredIndex <= this.#status.appliedIndex;
  }

  assertReadable(): void {
    if (this.#isSuperseded) throw new OperatingError("quarantined", SUPERSEDED);
    const cause = this.#options.health.quarantineCause;
    if (cause === undefined) return;
    if (this.#status.isLeader) throw notLeader();
    throw new OperatingError("quarantined", `Cannot serve reads: ${QUARANTINE_REASONS[cause]}`);
  }

  confirm(timeoutMs: number): Promise<LogIndex> {
    return this.#confirm(timeoutMs, undefined);
  }

  confirmWeakly(timeoutMs: number): Promise<LogIndex> {
    const { isLeader, isReady, term, appliedIndex } = this.#status;
    if (!isLeader || !isReady) return this.confirm(timeoutMs);
    const acknowledgedIndex = logIndex(Math.max(appliedIndex, this.answeredIndex));
    // In a later term, the index has come from another leader.
    return this.#confirm(
      timeoutMs,
      (index) => this.#status.term === term ? acknowledgedIndex : index,
    );
  }

  #confirm(timeoutMs: number, indexToSee: IndexToSee | undefined): Promise<LogIndex> {
    if (this.#status.leaderId === NO_NODE) throw notLeader();
    this.#status.assertNotStalled();
    return this.confirmations.confirm(timeoutMs, indexToSee);
  }

  async untilApplied(index: LogIndex, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (index <= this.#status.appliedIndex) return;
    if (this.#stopped !== undefined) throw this.#stopped;
    const nowMs = this.#options.clock.monotonicMs();
    if (!this.#status.isLeader) this.confirmations.showDemand(nowMs);
    try {
      await this.#waits.until(index, nowMs + timeoutMs, signal);
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== "timeout") throw error;
      const state = `this node has applied ${this.#status.appliedIndex}`;
      throw new OperatingError("index_not_reached", `Cannot read at index ${index}: ${state}`);
    }
  }

  mayReadWeakly(): boolean {
    if (!this.#status.isLeader) throw notLeader();
    const untilMs = this.weakReadsUntilMs;
    return untilMs === Infinity || this.#options.clock.monotonicMs() < untilMs;
  }

  get weakReadsUntilMs(): number {
    return this.#status.isLeader && this.#status.isReady ? this.#loop.leaseEndMs : -Infinity;
  }

  assertFresh(request: Freshness): void {
    if (!this.#isFresh(request)) throw new OperatingError("stale_read", "stale read");
  }

  untilHeartbeat(request: Freshness): Promise<void> | undefined {
    const { idle, clock } = this.#options;
    if (request.freshnessMs === 0 || request.freshnessMs >= LEADER_SILENCE_MS_MAX) return undefined;
    // Such a bound needs every heartbeat, and its client will be back.
    idle.wake(Infinity);
    const mustWait = (): boolean =>
      idle.wasIdle && !this.#isFresh(request) &&
      (this.#status.leaderContactAgeMs ?? Infinity) < 2 * IDLE_HEARTBEAT_MS;
    const wait = async (): Promise<void> => {
      while (mustWait()) await clock.sleep(HEARTBEAT_POLL_MS);
    };
    return mustWait() ? wait() : undefined;
  }

  #isFresh({ freshnessMs, freshnessStrict }: Freshness): boolean {
    if (freshnessMs === 0 || this.#status.isLeader) return true;
    const ageMs = this.#status.leaderContactAgeMs ?? Infinity;
    const nowMs = this.#options.clock.monotonicMs();
    const dataAgeMs = Math.max(
      this.#loop.dataAge.ageMs(nowMs),
      nowMs - this.#status.missingSinceMs,
    );
    const isBehind = freshnessStrict && dataAgeMs > freshnessMs;
    return ageMs <= freshnessMs && !isBehind;
  }

  /** Whether any read waits for committed entries to be applied. */
  get isWaiting(): boolean {
    return this.isWatched || !this.#waits.isEmpty || !this.#confirmedWaits.isEmpty ||
      this.local?.lacksAnySeen === true;
  }

  onApplied(index: LogIndex): void {
    this.#waits.advance(index);
    this.#confirmedWaits.advance(index);
  }

  onReadable(index: LogIndex): void {
    this.#confirmedWaits.advance(index);
  }

  /** Fails the confirmed reads, except those that can be forwarded. */
  onStall(error: OperatingError): void {
    this.stalled.wake();
    this.#confirmedWaits.abandon(error);
  }

  onTick(nowMs: number): void {
    this.#waits.expire(nowMs);
    this.#confirmedWaits.expire(nowMs);
    if (this.isBehind) this.stalled.wake();
    this.confirmations.tick(nowMs);
    this.local?.onTick(nowMs);
    if (this.#isSuperseded && this.#status.leaderId !== NO_NODE) {
      this.#isSuperseded = false;
      this.#options.onRulesChanged();
    }
    const hasDemand = this.isWatched || !this.#waits.isEmpty;
    if (hasDemand && !this.#status.isLeader) this.confirmations.showDemand(nowMs);
  }

  onStopped(error: OperatingError): void {
    this.#stopped = error;
    this.#waits.abandon(error);
    this.#confirmedWaits.abandon(error);
    this.confirmations.stop(error);
  }
}
