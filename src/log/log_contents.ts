/**
 * The in-memory state of the log, built from its records: first and last entry, terms, hash chain
 * values, file positions, hard state and the latest snapshot record. Appends apply the records that
 * they write, and recovery applies the records that it reads.
 *
 * Invariant: the same records always give the same contents. Data from disk is not trusted, so
 * recovery calls `problemWith` before each record; `apply` only asserts.
 *
 * Memory is bounded: there are no payloads, terms are stored as runs, chain values reach back to
 * around the commit index, and there is one position per 64 KiB.
 */
import { assert, assertDefined, unreachable } from "../base/errors/assert.ts";
import {
  type EntryChain,
  isSameEntryChain,
  nextEntryChain,
} from "../base/checksums/entry_chain.ts";
import type { LogIndex, Term } from "../base/names/ids.ts";
import type { HardState } from "../node/ports/log.ts";
import { ChainWindow } from "./chain_window.ts";
import { EntryPositions } from "./entry_positions.ts";
import { CHAINS_KEPT_COUNT } from "./limits.ts";
import type { EntryRecord, LogPoint, LogRecord, SnapshotRecord } from "./format/record.ts";
import { TermRuns } from "./term_runs.ts";

/** The location of the frame that holds a record. */
export interface FramePosition {
  readonly sequence: number;
  readonly offset: number;
}

export class LogContents {
  readonly positions = new EntryPositions();
  readonly #terms = new TermRuns();
  readonly #chains = new ChainWindow();
  /** The point before the first entry held. */
  #base: LogPoint;
  #last: LogPoint;
  #hardState: HardState;
  #snapshotPoint: SnapshotRecord;
  #replacedCount = 0;

  /** Starts with no entries; the first entry will follow `base`. */
  constructor(options: {
    readonly base: LogPoint;
    readonly hardState: HardState;
    readonly snapshotPoint: SnapshotRecord;
  }) {
    this.#base = options.base;
    this.#last = options.base;
    this.#hardState = options.hardState;
    this.#snapshotPoint = options.snapshotPoint;
    this.#terms.reset(options.base.index, options.base.term);
    this.#chains.reset(options.base.index, options.base.chain);
  }

  get base(): LogPoint {
    return this.#base;
  }

  /** The last entry's point, or `base` without entries. */
  get last(): LogPoint {
    return this.#last;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  get snapshotPoint(): SnapshotRecord {
    return this.#snapshotPoint;
  }

  /** Incremented whenever the log is truncated, so that a concurrent read can detect it. */
  get replacedCount(): number {
    return this.#replacedCount;
  }

  /** The term at an index in [base, last], or at the snapshot's index. */
  term(index: LogIndex): Term | undefined {
    if (index === this.#snapshotPoint.point.index) return this.#snapshotPoint.point.term;
    if (index < this.#base.index || index > this.#last.index) return undefined;
    return this.#terms.find(index);
  }

  /**
   * The hash chain value at an index, if in memory. Older values are on disk with their entries.
   */
  chain(index: LogIndex): EntryChain | undefined {
    if (index === this.#snapshotPoint.point.index) return this.#snapshotPoint.point.chain;
    if (index === this.#base.index) return this.#base.chain;
    return this.#chains.find(index);
  }

  /** The point at an index at or after the commit index, to which the log may be truncated. */
  pointAt(index: LogIndex): LogPoint {
    const term = assertDefined(this.#terms.find(index), "LogContents.pointAt: term unknown");
    const chain = assertDefined(this.#chains.find(index), "LogContents.pointAt: chain unknown");
    return { index, term, chain };
  }

  /** Whether the log has `point`'s index with the same term, so that later entries stay valid. */
  holds(point: LogPoint): boolean {
    if (point.index < this.#base.index || point.index > this.#last.index) return false;
    return this.#terms.find(point.index) === point.term;
  }

  /** Validates a record read from disk. Returns why it cannot come next, or undefined if it can. */
  problemWith(record: LogRecord): string | undefined {
    switch (record.kind) {
      case "entry":
        return this.#problemWithEntry(record);
      case "hard_state":
        return this.#problemWithHardState(record.hardState);
      case "truncate":
        return this.#problemWithTruncate(record.point);
      case "marker":
        return this.#problemWithSnapshotRecord(record);
      case "head":
      case "sealed":
        return `a ${record.kind} record inside a segment`;
      default:
        return unreachable(record);
    }
  }

  /** Applies a record that was written to, or read from, the frame at `place`. */
  apply(record: LogRecord, place: FramePosition): void {
    switch (record.kind) {
      case "entry":
        assert(
          record.point.index === this.#last.index + 1,
          "LogContents.apply: not the next index",
        );
        this.#terms.add(record.point.index, record.point.term);
        this.#chains.add(record.point.index, record.point.chain);
        this.positions.add({ index: record.point.index, ...place });
        this.#last = record.point;
        return;
      case "hard_state":
        this.#hardState = record.hardState;
        this.#chains.dropBelow(record.hardState.commit - CHAINS_KEPT_COUNT);
        return;
      case "truncate":
        this.#truncateAfter(record.point);
        return;
      case "marker":
        this.#snapshotPoint = record;
        if (record.isReset) this.#restart(record.point);
        return;
      case "head":
      case "sealed":
        throw new RangeError(`LogContents.apply: ${record.kind}`);
      default:
        unreachable(record);
    }
  }

  /** Drops the entries at or below `point`, whose segments are being purged. */
  dropUpTo(point: LogPoint, firstSequence: number): void {
    this.positions.dropBefore(firstSequence);
    if (point.index <= this.#base.index) return;
    assert(point.index <= this.#last.index, "LogContents.dropUpTo: past the last entry");
    this.#terms.dropBelow(point.index);
    this.#chains.dropBelow(point.index);
    this.#base = point;
  }

  #truncateAfter(point: LogPoint): void {
    if (point.index < this.#base.index) {
      // The first segment replaced entries of a segment that has since been purged.
      this.#restart(point);
      return;
    }
    this.#terms.truncateAfter(point.index);
    this.#chains.truncateAfter(point.index);
    this.positions.truncateAfter(point.index);
    this.#last = point;
    this.#replacedCount += 1;
  }

  #restart(point: LogPoint): void {
    this.#terms.reset(point.index, point.term);
    this.#chains.reset(point.index, point.chain);
    this.positions.clear();
    this.#base = point;
    this.#last = point;
    this.#replacedCount += 1;
  }

  #problemWithEntry(record: EntryRecord): string | undefined {
    const { index, term, chain } = record.point;
    if (index !== this.#last.index + 1) return `entry ${index} follows entry ${this.#last.index}`;
    if (term < this.#last.term) return `the term of entry ${index} decreases`;
    const expected = nextEntryChain(this.#last.chain, { index, term, payload: record.payload });
    if (!isSameEntryChain(chain, expected)) return `the entry chain breaks at entry ${index}`;
    return undefined;
  }

  #problemWithHardState(next: HardState): string | undefined {
    const { term, vote, commit } = this.#hardState;
    if (next.term < term) return `the term decreases from ${term} to ${next.term}`;
    if (next.term === term && vote !== 0 && next.vote !== vote) {
      return `the vote in term ${term} changes`;
    }
    if (next.commit < commit) return `the commit index decreases from ${commit} to ${next.commit}`;
    if (next.commit > this.#last.index) {
      return `commit index ${next.commit} is past entry ${this.#last.index}`;
    }
    return undefined;
  }

  #problemWithTruncate(point: LogPoint): string | undefined {
    if (point.index < this.#hardState.commit) {
      return `committed entries after ${point.index} are discarded`;
    }
    if (point.index > this.#last.index) return `entries after ${point.index} do not exist`;
    if (point.index < this.#base.index) return undefined;
    const chain = this.#chains.find(point.index);
    const isSame = this.#terms.find(point.index) === point.term && chain !== undefined &&
      isSameEntryChain(chain, point.chain);
    return isSame ? undefined : `entry ${point.index} does not match the truncation record`;
  }

  #problemWithSnapshotRecord(record: SnapshotRecord): string | undefined {
    const { index, term } = record.point;
    if (record.isReset) {
      if (index >= this.#hardState.commit) return undefined;
      return `the snapshot record at ${index} discards committed entries`;
    }
    if (index > this.#last.index) return `the snapshot record at ${index} is past the last entry`;
    if (index < this.#base.index) return undefined;
    return this.#terms.find(index) === term
      ? undefined
      : `the snapshot record at ${index} has another term`;
  }
}
