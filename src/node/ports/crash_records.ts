/** The port of the crash-loop breaker (A4b), and what members tell each other about an entry. */
import type { LogIndex, NodeId, Term } from "../../base/names/ids.ts";

/**
 * What a node knows of a poison entry, one that crashed or hung it, or in which SQLite has
 * raised an unexpected error.
 * `unapplied`: the node has never applied it, and never will.
 * `uncertain`: it may have applied the entry before, and has lost that state.
 */
export type PoisonState = "unapplied" | "uncertain";

/** A member's progress on one log entry. */
export interface EntryStatus {
  /**
   * `blocked`: the member needs a decision on the entry, whether or not it runs the entry
   * meanwhile. `running`: the member is applying the entry or earlier ones, and is not blocked.
   * `behind`: no other state applies.
   */
  readonly state: PoisonState | "applied" | "running" | "blocked" | "behind";
  /** Recent terms in which the member was the leader. */
  readonly ledTerms: readonly number[];
}

/**
 * Asks a member for its progress on an entry.
 * @param abortReason is set if the caller would abort the entry if it were the leader.
 * @throws {OperatingError} when the member does not respond.
 */
export type AskEntryStatus = (
  member: NodeId,
  index: LogIndex,
  abortReason?: string,
) => Promise<EntryStatus>;

/** This node's records for the crash-loop breaker (A4b). They outlive the process. */
export interface CrashRecordsPort {
  /** The poison entries. Apply stops before each one until there is a decision on it. */
  readonly poisonIndexes: readonly LogIndex[];
  /** Recent terms in which this node was the leader; some may be missing. */
  readonly ledTerms: readonly number[];
  /** Whether the entry was running at the last crash. It must be applied in a batch of its own. */
  isSuspect(index: LogIndex): boolean;
  /** Undefined for an entry that is not poison. */
  poisonState(index: LogIndex): PoisonState | undefined;
  /** The error of SQLite that has made the entry poison, if that was in this process. */
  failureOf(index: LogIndex): string | undefined;
  /** Whether the operator has ordered the abort of this poison entry. */
  isAbortForced(index: LogIndex): boolean;
  onLeading(term: Term): Promise<void>;
  /** Logs why the entry is not aborted. */
  onUndecided(index: LogIndex, reason: string): void;
  /** Drops the record of a poison entry that is no longer in the log. */
  forget(index: LogIndex): Promise<void>;
}
