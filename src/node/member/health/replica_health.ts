/**
 * What this node knows about the health of its own and other replicas from the consistency
 * check (V1) results in the log, and the consequences under quarantine (V2): whether it may serve
 * reads and send snapshots.
 *
 * The durable part is the health record. As node-local data (S4) it lives in the data directory,
 * never in the database. It makes a quarantine survive a restart. Its `cleanIndex` is the index up
 * to which the database came from another node; digests that this node reported at or before that
 * index no longer describe its database.
 */
import type { LogIndex, NodeId } from "../../../base/names/ids.ts";
import type { ConfState } from "../../../raft/types.ts";
import { allMembers } from "../../../raft/membership/configuration.ts";
import type { ConsistencyResult } from "./consistency_result.ts";

/**
 * The durable health record. Indexes are log indexes, 0 for none. The property names are stored on
 * disk (health_file.ts).
 */
export interface HealthRecord {
  /** The index up to which the database was copied from another node. */
  readonly cleanIndex: number;
  /**
   * Set if the database diverged at `index`, according to the check result at `verdictIndex`, or lacks
   * the load (S6) at `index`. Both are 0 for a corrupt file.
   */
  readonly quarantine:
    | { readonly index: number; readonly verdictIndex: number; readonly hasMissedLoad?: true }
    | undefined;
  /** The index at which a database came from another member, until a full comparison confirms it (V4). */
  readonly copyIndex?: number | undefined;
  /** Set from the start of a rolling upgrade until the replicas are equal (mixed_builds.ts). */
  readonly isUpgrading?: true | undefined;
}

export type QuarantineCause = "diverged" | "corrupt" | "missed_load";

/** What clients and operators are told. */
export const QUARANTINE_REASONS: Readonly<Record<QuarantineCause, string>> = {
  diverged: "this node has diverged from the other replicas and is being re-seeded",
  corrupt: "this node found a corrupt file and is catching up by copying the leader's database",
  missed_load: "this node is catching up: it missed a load and is copying the leader's database",
};

/** Persists the health record. */
export interface HealthStore {
  /** The record loaded at startup, or the last one saved. */
  readonly record: HealthRecord;
  /**
   * The record is durable when the promise resolves.
   * @throws {OperatingError} `disk_full`, leaving the old record in place.
   */
  save(record: HealthRecord): Promise<void>;
}

/** The record of a node that was never quarantined or re-seeded. */
export const CLEAN_RECORD: HealthRecord = { cleanIndex: 0, quarantine: undefined };

/** The in-memory health status of the replicas. One per node. */
export class ReplicaHealth {
  /**
   * Whether a member may have a good copy of a database that this node lacks (V3). The log is then
   * retained: this node's snapshot would leave that copy without the later entries.
   */
  awaitsCopy = false;
  /** The last check result that has found another member to have diverged, but not this node; 0 for none. */
  divergenceIndex = 0;
  /** Durably sets `copyIndex`. Call it before a file from another member is installed. quarantine.ts provides it. */
  markCopy: (index: number) => Promise<void> = () => Promise.resolve();
  #record: HealthRecord;
  #isUndecided = false;
  #areSnapshotsBlocked = false;
  #hasNoHealthyReplica = false;
  readonly #diverged = new Set<NodeId>();

  constructor(record: HealthRecord = CLEAN_RECORD) {
    this.#record = record;
  }

  get record(): HealthRecord {
    return this.#record;
  }

  /**
   * Whether this node's database is known to be wrong or to lack a load. Only the integrity checks and
   * reports ask this. Other code asks what it may do.
   */
  get isQuarantined(): boolean {
    return this.#record.quarantine !== undefined;
  }

  get mayRead(): boolean {
    return !this.isQuarantined;
  }

  /** Otherwise it avoids elections. If elected anyway, it accepts no writes and hands over. */
  get mayLead(): boolean {
    return !this.isQuarantined;
  }

  /** Whether a snapshot need replace only the databases that are out of date. */
  get mayKeepFiles(): boolean {
    return !this.isQuarantined || this.quarantineCause === "missed_load";
  }

  /** Undefined outside quarantine. */
  get quarantineCause(): QuarantineCause | undefined {
    const { quarantine } = this.#record;
    if (quarantine === undefined) return undefined;
    if (quarantine.hasMissedLoad === true) return "missed_load";
    return quarantine.index === 0 ? "corrupt" : "diverged";
  }

  /** Whether the last check found different digests and none had a majority. */
  get isUndecided(): boolean {
    return this.#isUndecided;
  }

  /**
   * Whether this node is in quarantine with no healthy replica to re-seed from, so that the
   * operator must choose a database.
   */
  get hasNoHealthyReplica(): boolean {
    return this.#hasNoHealthyReplica && this.isQuarantined;
  }

  /** Records the result of polling the voters. */
  setNoHealthyReplica({ hasNoHealthyReplica }: { readonly hasNoHealthyReplica: boolean }): void {
    this.#hasNoHealthyReplica = hasNoHealthyReplica;
  }

  /** Members whose last reported digest differed from the majority's. */
  get diverged(): ReadonlySet<NodeId> {
    return this.#diverged;
  }

  /** Quarantine (V2): a database that may be wrong must not spread to other nodes. */
  get maySendSnapshot(): boolean {
    return !this.isQuarantined && !this.#areSnapshotsBlocked;
  }

  /**
   * Whether to retain the log so that lagging members replay it instead of receiving a snapshot,
   * because it is unknown which database is correct.
   */
  get mustRetainLog(): boolean {
    return this.#areSnapshotsBlocked;
  }

  /**
   * Allows snapshots again when no check has completed for a while because nothing commits: a
   * member that is needed for a quorum may need a snapshot first. The alarm stays raised.
   */
  unblockSnapshots(): void {
    this.#areSnapshotsBlocked = false;
  }

  /** Sets the in-memory record. The caller must persist it. */
  setRecord(record: HealthRecord): void {
    this.#record = record;
  }

  /** Records a consistency check result from the log. */
  recordResult(result: ConsistencyResult, configuration: ConfState): void {
    const members = allMembers(configuration);
    for (const id of this.#diverged) if (!members.includes(id)) this.#diverged.delete(id);
    if (result.kind === "unknown") return;
    this.#isUndecided = result.kind === "undecided";
    this.#areSnapshotsBlocked = this.#isUndecided;
    if (result.kind === "undecided") return;
    if (result.kind === "tie_break") {
      // A member that reported is in service, whatever was found earlier.
      for (const id of result.reported) this.#diverged.delete(id);
      this.#diverged.add(result.member);
      return;
    }
    for (const id of result.healthy) this.#diverged.delete(id);
    for (const id of result.diverged) this.#diverged.add(id);
  }

  /** Whether committing this result would add information. */
  isWorthCommitting(result: ConsistencyResult): boolean {
    if (result.kind === "unknown") return false;
    if (result.kind !== "decided" || result.diverged.length > 0) return true;
    return this.#isUndecided || result.healthy.some((id) => this.#diverged.has(id));
  }

  /**
   * Whether this node may enter quarantine: fewer than half of the voters must be out of service
   * afterwards.
   */
  mayQuarantine(self: NodeId, configuration: ConfState): boolean {
    return this.#outOfServiceShares(self, configuration).every((share) => share < 0.5);
  }

  /**
   * Whether this node may stay in quarantine. Removing members can leave a majority out of service,
   * with no replica to re-seed from.
   */
  mayStayQuarantined(self: NodeId, configuration: ConfState): boolean {
    return this.#outOfServiceShares(self, configuration).every((share) => share <= 0.5);
  }

  #outOfServiceShares(self: NodeId, { voters, votersOutgoing }: ConfState): readonly number[] {
    const isOutOfService = (id: NodeId): boolean => id === self || this.#diverged.has(id);
    const sets = [voters, votersOutgoing].filter((set) => set.length > 0);
    return sets.map((set) => set.filter(isOutOfService).length / set.length);
  }

  /**
   * Returns the record to save after the database was replaced by another node's copy at `index`.
   */
  replacedAt(index: LogIndex): HealthRecord {
    const cleanIndex = Math.max(this.#record.cleanIndex, index);
    return { ...this.#record, cleanIndex, quarantine: undefined };
  }
}
