/**
 * Quarantine (V2): what a node does when its database is known to be wrong. Only the database is
 * out of service, not the log, so the node keeps voting and acknowledging entries. It serves no
 * reads, sends no snapshots, lets other nodes campaign first, and transfers leadership if it is
 * elected anyway. It re-seeds itself by fetching a copy of the leader's database and replaying its
 * own log from there. The copy's index lies within the local log, so no acknowledged entry is
 * discarded.
 *
 * Re-seeding is an atomic snapshot install (S2), in this order: the new database is complete and
 * durable; the log's snapshot record names it; the threads open it; the quarantine is cleared from
 * the health record. A crash before the snapshot record is written leaves the quarantine unchanged.
 * A crash after it leaves a quarantined node with a correct database, which is re-seeded once more.
 *
 * If several disks are corrupt, no healthy replica may remain. The operator must then choose a
 * database, and the node reports that.
 *
 * Apply is paused during quarantine, so that the copy is ahead of the applied index. It resumes
 * while there is no leader: this node may be the only electable one, and it must apply committed
 * entries before it can campaign (durable commit index, D2). After a missed load (S6) it cannot
 * apply them, so without a leader it takes the copy from any healthy voter.
 */
import { assert } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { switchDatabase, type SwitchPort } from "../../loop/log/database_switch.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { Peers } from "../../member/peers.ts";
import type { LogPort, SnapshotPoint } from "../../ports/log.ts";
import type { StateMachinePort } from "../../ports/state_machine.ts";
import { QuarantineCensus, type QuarantineCensusOptions } from "./quarantine_census.ts";
import type {
  HealthRecord,
  HealthStore,
  ReplicaHealth,
} from "../../member/health/replica_health.ts";

/** Pause between two steps, such as requesting a copy or transferring leadership. */
const QUARANTINE_STEP_MS = 500;

/** How often the other voters are asked whether they are also in quarantine. */
export const CENSUS_INTERVAL_MS = 5_000;

/**
 * Three election timeouts. After this long without a leader the node resumes apply, because it may
 * have to campaign (durable commit index, D2).
 */
const QUARANTINE_LEADERLESS_MS = 2_400;

export interface QuarantineOptions
  extends
    Pick<Node, "status" | "members" | "leadership" | "apply" | "runExclusive" | "onHealthChanged"> {
  readonly health: ReplicaHealth;
  readonly store: HealthStore;
  readonly log: LogPort;
  readonly stateMachine: SwitchPort & Pick<StateMachinePort, "applied" | "isPlaceholder">;
  readonly peers: Pick<Peers, "receivedState" | "stageReceived" | "keptOwnFiles">;
  readonly clock: Clock;
  /**
   * Requests a copy of a member's database at or after `indexMin`.
   * @throws {OperatingError} if the request fails.
   */
  readonly requestDatabaseCopy: (source: NodeId, indexMin: LogIndex) => Promise<void>;
  readonly isMemberQuarantined: QuarantineCensusOptions["ask"];
  readonly onChanged: (change: QuarantineChange) => void;
  readonly onFatal: (error: unknown) => void;
}

/** A quarantine event to report to the operator. */
export type QuarantineChange =
  | { readonly kind: "entered" | "missed_load"; readonly index: LogIndex }
  /** The database was replaced by another node's copy as of `index`. */
  | { readonly kind: "left"; readonly index: LogIndex }
  | { readonly kind: "file_found"; readonly index: LogIndex }
  /** The unchanged database serves again: so many members were removed that none can re-seed it. */
  | { readonly kind: "given_up"; readonly index: LogIndex }
  /** Too many other voters are in quarantine, and no healthy replica can re-seed this node. */
  | { readonly kind: "stranded"; readonly index: LogIndex };

/** The progress of re-seeding. */
export type QuarantineStep =
  | "none"
  | "handing_over"
  | "waiting_for_leader"
  | "fetching"
  | "switching";

/** Enters quarantine and drives re-seeding. One per node; idle while the node is healthy. */
export class Quarantine implements NodeObserver {
  readonly #options: QuarantineOptions;
  #isSaved = true;
  #saving: Promise<void> | undefined;
  #isWorking = false;
  #nextMs = -Infinity;
  readonly #census: QuarantineCensus;
  #nextCensusMs = -Infinity;
  #leaderSeenMs = -Infinity;
  #failureCount = 0;
  #step: QuarantineStep = "none";
  #lastError: string | undefined;

  /**
   * Must be constructed before the node starts, so that no entry is applied to a quarantined
   * database.
   */
  constructor(options: QuarantineOptions) {
    this.#options = options;
    const { health, status, members, apply } = options;
    this.#census = new QuarantineCensus({
      self: status.id,
      configuration: () => members.configuration,
      ask: options.isMemberQuarantined,
    });
    health.markCopy = (index) => this.#markCopy(index);
    if (!health.isQuarantined) return;
    if (!health.mayKeepFiles) apply.hold();
    this.#leaderSeenMs = options.clock.monotonicMs();
    this.#step = "waiting_for_leader";
  }

  /** The current re-seeding step. */
  get step(): QuarantineStep {
    return this.#step;
  }

  /** Why the last re-seeding attempt failed; undefined if none has failed. */
  get lastError(): string | undefined {
    return this.#lastError;
  }

  /**
   * Whether a starting node may enter quarantine because SQLite cannot use its database. False if
   * other voters are in quarantine and no healthy replica can supply a replacement: the readable
   * part of this database is then all that is left.
   */
  async mayBegin(): Promise<boolean> {
    await this.#census.poll();
    return !this.#census.hasNoReseedSource;
  }

  /**
   * Whether this node may discard a corrupt database that is still serving. Only one node at a time
   * may do so, and only while another is healthy. Always false in quarantine.
   */
  async mayDiscardState(): Promise<boolean> {
    const { health } = this.#options;
    if (health.isQuarantined) return false;
    await this.#census.poll();
    return this.#census.hasFreeReseedSource && !health.isQuarantined;
  }

  /**
   * Call after `mayDiscardState` has refused. Only the leader re-seeds others, so a damaged one hands over.
   * @returns whether an intact voter can re-seed this node later.
   */
  awaitTurn(): boolean {
    const { status, leadership, health } = this.#options;
    const intact = this.#census.intact.difference(health.diverged);
    const mayHandOver = status.isLeader && !leadership.isTransferring;
    const best = mayHandOver ? leadership.successors().find((id) => intact.has(id)) : undefined;
    if (best !== undefined) leadership.transferLeadership(best);
    return intact.size > 0;
  }

  /** Enters quarantine because this node's database is wrong, or lacks the file of a load (S6). */
  begin(
    found: { readonly index: LogIndex; readonly verdictIndex: LogIndex },
    kind: "entered" | "missed_load" = "entered",
  ): void {
    const { health, onHealthChanged, onChanged, clock } = this.#options;
    assert(!health.isQuarantined, "Quarantine.begin: already in quarantine");
    this.#leaderSeenMs = clock.monotonicMs();
    this.#step = "waiting_for_leader";
    this.#lastError = undefined;
    const quarantine = kind === "missed_load" ? { ...found, hasMissedLoad: true } as const : found;
    this.#setRecord({ ...health.record, quarantine });
    onHealthChanged();
    onChanged({ kind, index: found.index });
  }

  /**
   * Leaves quarantine without re-seeding. A majority must never be in quarantine: with no healthy
   * replica left, this database is the best available.
   */
  #leaveWithoutReseed(): void {
    const { health, status } = this.#options;
    this.#end({ ...health.record, quarantine: undefined });
    this.#options.onChanged({ kind: "given_up", index: status.appliedIndex });
  }

  /** Ends the quarantine for a missed load, whose file healing (V3) has found. Call it until it has. */
  onLoadPossible(): void {
    const { health, status, onChanged } = this.#options;
    // The load would delete the generation that is being staged.
    if (health.quarantineCause !== "missed_load" || this.#isWorking && this.#step === "switching") {
      return;
    }
    this.#end({ ...health.record, quarantine: undefined });
    onChanged({ kind: "file_found", index: status.appliedIndex });
  }

  /** The database was replaced by another node's copy, by any mechanism. That ends a quarantine. */
  onStateReplaced(index: LogIndex): void {
    const { health, peers, onChanged } = this.#options;
    // The transfer began before the quarantine, and may have left the wrong file in place.
    if (peers.keptOwnFiles && !health.mayKeepFiles) return;
    const record = health.replacedAt(index);
    if (!health.isQuarantined) return this.#setRecord(record);
    this.#end(record);
    onChanged({ kind: "left", index });
  }

  async #markCopy(index: number): Promise<void> {
    const { record } = this.#options.health;
    this.#setRecord({ ...record, copyIndex: Math.max(record.copyIndex ?? 0, index) });
    await this.#saving;
  }

  /** A full comparison that began at `index` has confirmed the copies before it (V4). */
  onCopyConfirmed(index: number): void {
    const { copyIndex = Infinity, ...record } = this.#options.health.record;
    if (copyIndex < index) this.#setRecord(record);
  }

  /** Stores whether an upgrade is in progress. This class is the health record's only writer. */
  setUpgrading({ isUpgrading }: { readonly isUpgrading: boolean }): void {
    this.#setRecord({ ...this.#options.health.record, isUpgrading: isUpgrading || undefined });
  }

  #end(record: HealthRecord): void {
    const { apply, onHealthChanged } = this.#options;
    this.#setRecord(record);
    this.#step = "none";
    this.#lastError = undefined;
    apply.release();
    onHealthChanged();
  }

  onTick(nowMs: number): void {
    const { health, status, members } = this.#options;
    // Retry a save that failed on a full disk.
    if (!this.#isSaved && nowMs >= this.#nextMs) this.#save();
    if (status.appliedIndex >= (health.record.quarantine?.index ?? Infinity)) this.onLoadPossible();
    if (!health.isQuarantined) return;
    // Apply cannot pass the entry of a missed load, and a placeholder has no data to fall back on.
    const needsCopy = health.quarantineCause === "missed_load" ||
      this.#options.stateMachine.isPlaceholder === true;
    if (!needsCopy && !health.mayStayQuarantined(status.id, members.configuration)) {
      return this.#leaveWithoutReseed();
    }
    if (nowMs >= this.#nextCensusMs) this.#pollVoters(nowMs);
    this.#pauseOrResumeApply(nowMs);
    if (nowMs < this.#nextMs || this.#isWorking) return;
    this.#nextMs = nowMs + QUARANTINE_STEP_MS;
    const source = needsCopy && this.#isLeaderless(nowMs) ? this.#healthyVoter() : status.leaderId;
    if (status.isLeader) this.#transferLeadership();
    else if (source === NO_NODE) this.#step = "waiting_for_leader";
    else {
      this.#isWorking = true;
      const reseeded = this.#reseed(source).finally(() => {
        this.#isWorking = false;
      });
      runInBackground(reseeded, this.#options.onFatal);
    }
  }

  #pollVoters(nowMs: number): void {
    const { health, status, onChanged, onFatal } = this.#options;
    this.#nextCensusMs = nowMs + CENSUS_INTERVAL_MS;
    const polled = this.#census.poll().then(() => {
      // A placeholder learns the members' addresses from a leader, so without one it can ask nobody.
      const isAbandoned = this.#options.stateMachine.isPlaceholder === true &&
        this.#census.healthy.size === 0 && nowMs - this.#leaderSeenMs > 2 * CENSUS_INTERVAL_MS;
      const hasNoHealthyReplica = isAbandoned || this.#census.hasNoHealthyReplica;
      const hadNoHealthyReplica = health.hasNoHealthyReplica;
      health.setNoHealthyReplica({ hasNoHealthyReplica });
      if (health.hasNoHealthyReplica && !hadNoHealthyReplica) {
        onChanged({ kind: "stranded", index: status.appliedIndex });
      }
    });
    runInBackground(polled, onFatal);
  }

  /**
   * Pauses or resumes apply. A leader keeps applying, so that its waiting clients get responses
   * before the leadership transfer.
   */
  #pauseOrResumeApply(nowMs: number): void {
    const { status, leadership, apply, stateMachine } = this.#options;
    if (status.isLeader && !stateMachine.isPlaceholder) return apply.release();
    this.#leaderSeenMs = Math.max(this.#leaderSeenMs, leadership.leaderContactMs ?? -Infinity);
    if (stateMachine.isPlaceholder) return;
    const isLeaderless = this.#isLeaderless(nowMs);
    // After a missed load, apply stops at its entry, and healing looks for the file from there.
    if (this.#options.health.mayKeepFiles || isLeaderless && !this.#isWorking) apply.release();
    else if (!isLeaderless && status.leaderId !== NO_NODE) apply.hold();
  }

  /** A node that cannot campaign never forgets its leader, even a dead one. */
  #isLeaderless(nowMs: number): boolean {
    return nowMs - this.#leaderSeenMs > QUARANTINE_LEADERLESS_MS;
  }

  /** The next one after each failure, because a voter may not have applied the load yet. */
  #healthyVoter(): NodeId {
    const voters = [...this.#census.healthy.difference(this.#options.health.diverged)];
    return voters[this.#failureCount % voters.length] ?? NO_NODE;
  }

  /** Transfers leadership to the healthy, recently active voter with the highest match index. */
  #transferLeadership(): void {
    const { leadership, health } = this.#options;
    this.#step = "handing_over";
    if (leadership.isTransferring) return;
    const best = leadership.successors().find((id) =>
      !health.diverged.has(id) && !this.#census.isOutOfService(id)
    );
    if (best !== undefined) leadership.transferLeadership(best);
  }

  async #reseed(source: NodeId): Promise<void> {
    const { peers, stateMachine, requestDatabaseCopy } = this.#options;
    const { applied } = stateMachine;
    try {
      const received = peers.receivedState(applied.index);
      if (received === undefined) {
        this.#step = "fetching";
        // The copy must be newer than the check result: before that, the leader's own database may
        // have been the wrong one.
        const verdictIndex = this.#options.health.record.quarantine?.verdictIndex ?? 0;
        return await requestDatabaseCopy(
          source,
          logIndex(Math.max(applied.index, verdictIndex) + 1),
        );
      }
      // If the copy's index is not in the local log yet, a later step retries.
      if (this.#canReplayFrom(received)) await this.#switchTo(received);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#lastError = error.message;
      this.#failureCount += 1;
    }
  }

  /** Whether `index` is committed and in the local log, so that replay can continue from it. */
  #canReplayFrom(index: LogIndex): boolean {
    const { log, status } = this.#options;
    return index <= log.lastIndex && index >= log.firstIndex && index <= status.commitIndex;
  }

  async #switchTo(index: LogIndex): Promise<void> {
    const { peers, log } = this.#options;
    this.#step = "switching";
    const snapshotPoint = await peers.stageReceived(index);
    if (snapshotPoint === undefined || !this.#options.health.isQuarantined) return;
    const chain = await log.entryChain(index);
    if (log.term(index) !== snapshotPoint.term || chain !== snapshotPoint.entryChain) {
      const state = `the copy at index ${index} has a different history than this node's log`;
      throw new OperatingError("conflict", `Cannot re-seed the database: ${state}`);
    }
    // A quarantined node does not compact its log, so on a full disk only this switch can free
    // space.
    await this.#options.runExclusive(() => this.#switch(snapshotPoint));
  }

  async #switch(snapshotPoint: SnapshotPoint): Promise<void> {
    const { log, apply, stateMachine } = this.#options;
    await apply.drain();
    // During staging the Raft core may have installed a newer snapshot, or apply may have advanced
    // while there was no leader.
    if (
      snapshotPoint.index <= stateMachine.applied.index ||
      snapshotPoint.index <= log.snapshotPoint.index
    ) {
      return apply.resumeAt(apply.appliedIndex);
    }
    await switchDatabase(this.#options, snapshotPoint);
    this.onStateReplaced(snapshotPoint.index);
    apply.skipTo(snapshotPoint.index);
  }

  #setRecord(record: HealthRecord): void {
    this.#options.health.setRecord(record);
    this.#isSaved = false;
    this.#save();
  }

  #save(): void {
    if (this.#saving !== undefined) return;
    this.#saving = this.#saveNewest().finally(() => {
      this.#saving = undefined;
    });
    runInBackground(this.#saving, this.#options.onFatal);
  }

  /**
   * Saves until the latest record is durable. On a full disk a later tick retries, and the
   * in-memory record applies until then.
   */
  async #saveNewest(): Promise<void> {
    const { health, store } = this.#options;
    while (!this.#isSaved) {
      const { record } = health;
      try {
        await store.save(record);
      } catch (error) {
        if (!isCode(error, "disk_full")) throw error;
        return;
      }
      this.#isSaved = record === health.record;
    }
  }
}
