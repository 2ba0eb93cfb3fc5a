/**
 * The Raft log as one sequence, made of stable storage followed by the unstable log, and its
 * indexes:
 *
 *   first ... applied <= applying <= commit <= last
 *
 * `commit` is the last committed entry, `applying` the last one passed to the state machine, and
 * `applied` the last one that the state machine has acknowledged.
 *
 * Invariants: committed entries never change. Apply after fsync (D1): in asynchronous mode no entry
 * is passed to the state machine before storage has acknowledged it, so the state machine is never
 * ahead of the durable log.
 */
import { assert, assertDefined } from "../../base/errors/assert.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../../base/names/ids.ts";
import {
  type EntriesRange,
  type EntriesResult,
  entrySizeBytes,
  limitEntries,
  type LogStorage,
} from "./log_storage.ts";
import type { LogPosition, TraceSink } from "../trace.ts";
import { type Entry, NO_TERM, type SnapshotMetadata } from "../types.ts";
import { UnappliedChanges } from "../membership/unapplied_changes.ts";
import { UnstableLog } from "./unstable_log.ts";

export interface RaftLogOptions {
  readonly storage: LogStorage;
  readonly trace: TraceSink | undefined;
  /** See `RaftConfig.applySizeBytesMax`. */
  readonly applySizeBytesMax: number;
  /** True in synchronous mode, where the driver writes a Ready's entries before it applies any. */
  readonly mayApplyUnstable: boolean;
  /** The state machine's applied index, and the commit index from the stored hard state. */
  readonly applied: LogIndex;
  readonly commit: LogIndex;
}

export class RaftLog {
  readonly unstable: UnstableLog;
  readonly #changes: UnappliedChanges;
  readonly #storage: LogStorage;
  readonly #trace: TraceSink | undefined;
  readonly #mayApplyUnstable: boolean;
  readonly #applySizeBytesMax: number;
  #commit: LogIndex;
  #applying: LogIndex;
  #applied: LogIndex;
  #applyingSizeBytes = 0;
  #isApplyPaused = false;
  #isApplyFetching = false;

  /** @throws {FatalError} if the applied index, the hard state and the log are inconsistent. */
  constructor(options: RaftLogOptions) {
    const { storage, applied } = options;
    this.#storage = storage;
    this.#trace = options.trace;
    this.#mayApplyUnstable = options.mayApplyUnstable;
    this.#applySizeBytesMax = options.applySizeBytesMax;
    this.unstable = new UnstableLog({ lastIndex: storage.lastIndex, trace: options.trace });
    this.#changes = new UnappliedChanges({ applied, lastIndex: storage.lastIndex });
    const commit = logIndex(Math.max(options.commit, applied));
    if (applied < storage.firstIndex - 1 || commit > storage.lastIndex) {
      throw new FatalError(
        65,
        `Cannot start: entries ${applied + 1} to ${commit} are needed but the log holds ` +
          `${storage.firstIndex} to ${storage.lastIndex}`,
      );
    }
    this.#commit = commit;
    this.#applying = applied;
    this.#applied = applied;
  }

  get commit(): LogIndex {
    return this.#commit;
  }

  get applying(): LogIndex {
    return this.#applying;
  }

  get applied(): LogIndex {
    return this.#applied;
  }

  /** The index of the first readable entry. */
  get firstIndex(): LogIndex {
    const { snapshot } = this.unstable;
    return snapshot === undefined ? this.#storage.firstIndex : logIndex(snapshot.index + 1);
  }

  get lastIndex(): LogIndex {
    return this.unstable.lastIndex;
  }

  /** Everything up to here has been acknowledged by storage. */
  get stableIndex(): LogIndex {
    return logIndex(this.unstable.offset - 1);
  }

  /** The position of the last entry, or the position before the first entry if the log is empty. */
  last(): LogPosition {
    const index = this.lastIndex;
    return { index, term: assertDefined(this.term(index), "RaftLog.last: its term is unknown") };
  }

  /** The term at `index`; undefined when it is compacted or past the end. */
  term(index: LogIndex): Term | undefined {
    if (index > this.lastIndex) return undefined;
    const term = this.unstable.term(index);
    if (term !== undefined) return term;
    return index >= this.unstable.offset || index < this.firstIndex - 1
      ? undefined
      : this.#storage.term(index);
  }

  /** The term at `index`, 0 when unknown. */
  termOrZero(index: LogIndex): Term {
    return this.term(index) ?? NO_TERM;
  }

  /** Whether the log has an entry with this index and term (Raft figure 3, Log Matching). */
  matches(position: LogPosition): boolean {
    return this.term(position.index) === position.term;
  }

  /** Whether a candidate's log is at least as up-to-date as this one (Raft section 5.4.1). */
  isUpToDate(candidateLast: LogPosition): boolean {
    const own = this.last();
    return candidateLast.term > own.term ||
      (candidateLast.term === own.term && candidateLast.index >= own.index);
  }

  /**
   * Returns entries of the non-empty range `[from, to)`: at least one, then up to `sizeBytesMax`.
   */
  entries(range: EntriesRange): EntriesResult {
    const { from, to, sizeBytesMax } = range;
    assert(from < to && to <= this.lastIndex + 1, "RaftLog.entries: not within the log");
    if (from < this.firstIndex) return "compacted";
    const { offset } = this.unstable;
    if (from >= offset) return this.unstable.slice(range);
    const storedTo = logIndex(Math.min(to, offset));
    const stored = this.#storage.entries({ from, to: storedTo, sizeBytesMax });
    if (typeof stored === "string") return stored;
    assert(stored[0]?.index === from, "RaftLog.entries: storage returned the wrong entries");
    if (to <= offset || stored.length < storedTo - from) return stored;
    const rest = this.unstable.slice({ from: offset, to, sizeBytesMax });
    return limitEntries([...stored, ...rest], sizeBytesMax);
  }

  /** A snapshot for a peer, if storage has one now. */
  snapshot(options: { readonly indexMin: LogIndex }): SnapshotMetadata | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot(options);
  }

  prefersSnapshot(peer: NodeId, index: LogIndex): boolean {
    return this.#storage.prefersSnapshot?.(peer, index) === true;
  }

  /** Appends entries, replacing any uncommitted entries at or after the first one's index. */
  append(entries: readonly Entry[]): void {
    const first = assertDefined(entries[0], "RaftLog.append: no entries");
    assert(first.index > this.#commit, "RaftLog.append: would overwrite a committed entry");
    this.unstable.truncateAndAppend(entries);
    this.#changes.appended(entries);
  }

  /**
   * Appends the leader's entries after `prev` (Raft figure 2, AppendEntries steps 2 to 5). Entries
   * that are already present are kept, along with those after them, because the message may be
   * stale. The commit index advances no further than the message verified.
   * @returns the last verified index, or undefined if the log does not contain `prev`.
   * @throws {FatalError} if a committed entry would be overwritten.
   */
  maybeAppend(
    append: {
      readonly prev: LogPosition;
      readonly entries: readonly Entry[];
      readonly commit: LogIndex;
    },
  ): LogIndex | undefined {
    const { prev, entries } = append;
    if (!this.matches(prev)) return undefined;
    const verified = logIndex(prev.index + entries.length);
    const conflict = entries.findIndex((entry) => !this.matches(entry));
    if (conflict >= 0) this.#overwrite(entries.slice(conflict));
    this.commitTo(logIndex(Math.min(append.commit, verified)));
    return verified;
  }

  #overwrite(entries: readonly Entry[]): void {
    const { index, term } = assertDefined(entries[0], "RaftLog.overwrite: no entries");
    if (index <= this.#commit) {
      throw new FatalError(
        65,
        `Cannot append entry ${index} of term ${term}: it conflicts with a committed entry (commit index ${this.#commit})`,
      );
    }
    if (index <= this.lastIndex) {
      this.#trace?.({
        kind: "log_conflict",
        index,
        existingTerm: this.termOrZero(index),
        conflictingTerm: term,
      });
    }
    this.append(entries);
  }

  /**
   * Finds the largest index at or below `position.index` whose term is at most `position.term`. No
   * later entry can match a log that has that term at that index. The returned term is 0 if it is
   * no longer known.
   */
  findConflictByTerm(position: LogPosition): LogPosition {
    for (let index = position.index; index > 0; index = logIndex(index - 1)) {
      const term = this.term(index);
      if (term === undefined) return { index, term: NO_TERM };
      if (term <= position.term) return { index, term };
    }
    return { index: logIndex(0), term: NO_TERM };
  }

  /**
   * Raises the commit index. Stale targets are ignored, because messages arrive in any order.
   * @throws {FatalError} if the log ends before `target`: this node lost acknowledged entries.
   */
  commitTo(target: LogIndex): void {
    if (target <= this.#commit) return;
    if (target > this.lastIndex) {
      throw new FatalError(
        65,
        `Cannot commit entry ${target}: the log ends at ${this.lastIndex}, so durable entries are missing; ` +
          "empty the data directory and restart this node with -join; the other nodes have all entries",
      );
    }
    this.#commit = target;
  }

  /** Commits by counting replicas, but only an entry of the leader's term (Raft section 5.4.2). */
  maybeCommit(position: LogPosition): boolean {
    if (position.index <= this.#commit || !this.matches(position)) return false;
    this.commitTo(position.index);
    return true;
  }

  /** Replaces the log with a snapshot. */
  restore(snapshot: SnapshotMetadata): void {
    assert(
      snapshot.index >= this.#commit,
      "RaftLog.restore: the snapshot is behind the commit index",
    );
    this.#trace?.({
      kind: "restore_started",
      snapshot,
      commit: this.#commit,
      applied: this.#applied,
      applying: this.#applying,
      unstableOffset: this.unstable.offset,
      unstableOffsetInProgress: this.unstable.offsetInProgress,
      unstableCount: this.unstable.count,
    });
    this.#commit = snapshot.index;
    this.unstable.restore(snapshot);
    this.#changes.restored();
  }

  /**
   * Whether a configuration change is committed but not applied. Also true if the entries cannot be
   * read right now.
   */
  hasUnappliedChange(): boolean {
    return this.#changes.mayExistUpTo(this.#commit, (range) => this.entries(range));
  }

  /** The last index that may be applied now. */
  #applicable(): LogIndex {
    if (this.#mayApplyUnstable) return this.#commit;
    return logIndex(Math.min(this.#commit, this.unstable.offset - 1));
  }

  /** Whether `nextToApply` would return entries, unless storage has to fetch them. */
  get hasNextToApply(): boolean {
    return !this.#isApplyPaused && !this.#isApplyFetching &&
      this.unstable.snapshot === undefined && this.#applying < this.#applicable();
  }

  /**
   * The next entries to apply. Empty while a snapshot is pending or too many bytes are in flight.
   */
  nextToApply(): readonly Entry[] {
    if (!this.hasNextToApply) return [];
    const result = this.entries({
      from: logIndex(this.#applying + 1),
      to: logIndex(this.#applicable() + 1),
      sizeBytesMax: this.#applySizeBytesMax - this.#applyingSizeBytes,
    });
    assert(result !== "compacted", "RaftLog.nextToApply: unapplied entries were compacted");
    if (result !== "unavailable") return result;
    this.#isApplyFetching = true;
    return [];
  }

  /** Resumes apply after storage has fetched the unavailable entries. */
  entriesFetched(): void {
    this.#isApplyFetching = false;
  }

  /** Records that these entries were passed to the state machine. */
  acceptApplying(entries: readonly Entry[]): void {
    const last = assertDefined(entries.at(-1), "RaftLog.acceptApplying: no entries").index;
    assert(last <= this.#commit, "RaftLog.acceptApplying: not committed");
    this.#applying = last;
    this.#applyingSizeBytes += sizeOf(entries);
    this.#isApplyPaused = this.#applyingSizeBytes >= this.#applySizeBytesMax ||
      (last < this.#applicable() && !this.#fitsNextToApply());
  }

  /**
   * Whether the next entry fits the limit. Storage may have returned fewer entries than fit; more
   * can then follow immediately.
   */
  #fitsNextToApply(): boolean {
    const from = logIndex(this.#applying + 1);
    const result = this.entries({ from, to: logIndex(from + 1), sizeBytesMax: 0 });
    if (typeof result === "string") return true;
    return this.#applyingSizeBytes + sizeOf(result) <= this.#applySizeBytesMax;
  }

  /** Advances the applied index to `index`, and stops counting `entries` as in flight. */
  appliedTo(options: { readonly index: LogIndex; readonly entries: readonly Entry[] }): void {
    const { index, entries } = options;
    assert(index <= this.#commit, "RaftLog.appliedTo: not committed");
    assert(index >= this.#applied, "RaftLog.appliedTo: the applied index decreased");
    this.#applied = index;
    this.#changes.applied(index);
    this.#applying = logIndex(Math.max(this.#applying, index));
    this.#applyingSizeBytes = Math.max(0, this.#applyingSizeBytes - sizeOf(entries));
    this.#isApplyPaused = this.#applyingSizeBytes >= this.#applySizeBytesMax;
  }
}

function sizeOf(entries: readonly Entry[]): number {
  return entries.reduce((size, entry) => size + entrySizeBytes(entry), 0);
}
