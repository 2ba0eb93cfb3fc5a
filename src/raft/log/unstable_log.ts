/**
 * The unstable log: the part of the log that storage has not yet acknowledged. It holds a snapshot
 * to install, or entries from `offset` on, of which those before `offsetInProgress` are being
 * written.
 *
 * Invariants: entries are contiguous from `offset`; offset <= offsetInProgress <= offset + count;
 * below `offset`, storage (or the snapshot) is authoritative. An acknowledgement counts only if it
 * names an entry that is still present with the same term, because the log may have been
 * overwritten in the meantime, even twice.
 */
import { assert } from "../../base/errors/assert.ts";
import { type LogIndex, logIndex, type Term } from "../../base/names/ids.ts";
import { type EntriesRange, entrySizeBytes } from "./log_storage.ts";
import type { LogPosition, TraceSink } from "../trace.ts";
import type { Entry, SnapshotMetadata } from "../types.ts";

export class UnstableLog {
  #entries: Entry[] = [];
  #offset: LogIndex;
  #offsetInProgress: LogIndex;
  #snapshot: SnapshotMetadata | undefined;
  #isSnapshotInProgress = false;
  readonly #trace: TraceSink | undefined;

  /** Starts empty, after the last entry in storage. */
  constructor(options: { readonly lastIndex: LogIndex; readonly trace: TraceSink | undefined }) {
    this.#offset = logIndex(options.lastIndex + 1);
    this.#offsetInProgress = this.#offset;
    this.#trace = options.trace;
  }

  /** The first index that storage has not acknowledged. */
  get offset(): LogIndex {
    return this.#offset;
  }

  /** The first index that has not been passed to storage. */
  get offsetInProgress(): LogIndex {
    return this.#offsetInProgress;
  }

  /** Number of unacknowledged entries. */
  get count(): number {
    return this.#entries.length;
  }

  /** The last index of the whole log. */
  get lastIndex(): LogIndex {
    return logIndex(this.#offset + this.#entries.length - 1);
  }

  /** The pending snapshot, whether or not it has been passed to storage. */
  get snapshot(): SnapshotMetadata | undefined {
    return this.#snapshot;
  }

  /** The term at `index` if it is known here. */
  term(index: LogIndex): Term | undefined {
    if (index < this.#offset) {
      return this.#snapshot?.index === index ? this.#snapshot.term : undefined;
    }
    return this.#entries[index - this.#offset]?.term;
  }

  /**
   * Returns a copy of entries `[from, to)`, which must all be unstable: at least one, then up to
   * `sizeBytesMax`.
   */
  slice(range: EntriesRange): Entry[] {
    const { from, to, sizeBytesMax } = range;
    assert(from >= this.#offset, "UnstableLog.slice: starts before the unstable log");
    assert(to <= this.lastIndex + 1, "UnstableLog.slice: ends past the last index");
    const start = from - this.#offset;
    let end = start;
    let sizeBytes = 0;
    while (end < to - this.#offset) {
      sizeBytes += entrySizeBytes(this.#entries[end] as Entry);
      if (sizeBytes > sizeBytesMax && end > start) break;
      end++;
    }
    return this.#entries.slice(start, end);
  }

  /** Whether any entries have not been passed to storage. */
  get hasNewEntries(): boolean {
    return this.#offsetInProgress < this.#offset + this.#entries.length;
  }

  /** A copy of the entries that have not been passed to storage. */
  newEntries(): Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset);
  }

  /** The pending snapshot, if it has not been passed to storage. */
  newSnapshot(): SnapshotMetadata | undefined {
    return this.#isSnapshotInProgress ? undefined : this.#snapshot;
  }

  /** Marks all new entries and the snapshot as being written. */
  acceptInProgress(): void {
    this.#offsetInProgress = logIndex(this.#offset + this.#entries.length);
    if (this.#snapshot !== undefined) this.#isSnapshotInProgress = true;
  }

  /**
   * Marks entries up to `acknowledged` as stable, if that entry is still present with that term.
   */
  stableTo(acknowledged: LogPosition): void {
    const { index, term } = acknowledged;
    const found = this.term(index);
    if (found === undefined) {
      this.#trace?.({ kind: "acknowledgement_missing", index });
    } else if (index < this.#offset) {
      this.#trace?.({ kind: "acknowledgement_of_snapshot", index });
    } else if (found !== term) {
      this.#trace?.({
        kind: "acknowledgement_mismatched",
        acknowledged,
        found: { index, term: found },
      });
    } else {
      this.#entries.splice(0, index + 1 - this.#offset);
      this.#offset = logIndex(index + 1);
      this.#offsetInProgress = logIndex(Math.max(this.#offsetInProgress, this.#offset));
    }
  }

  /** Marks the snapshot at `index` as installed. Does nothing if another one has arrived since. */
  stableSnapshotTo(index: LogIndex): void {
    if (this.#snapshot?.index !== index) return;
    this.#snapshot = undefined;
    this.#isSnapshotInProgress = false;
  }

  /** Replaces the whole log with a snapshot. */
  restore(snapshot: SnapshotMetadata): void {
    this.#offset = logIndex(snapshot.index + 1);
    this.#offsetInProgress = this.#offset;
    this.#entries = [];
    this.#snapshot = snapshot;
    this.#isSnapshotInProgress = false;
  }

  /** Appends contiguous entries, discarding existing entries at or after the first one's index. */
  truncateAndAppend(entries: readonly Entry[]): void {
    const first = entries[0];
    assert(first !== undefined, "UnstableLog.truncateAndAppend: no entries");
    const from = first.index;
    const end = this.#offset + this.#entries.length;
    assert(from <= end, "UnstableLog.truncateAndAppend: a gap");
    if (from === end) {
      for (const entry of entries) this.#entries.push(entry);
    } else if (from <= this.#offset) {
      this.#trace?.({ kind: "unstable_replaced", index: from });
      this.#entries = [...entries];
      this.#offset = from;
      this.#offsetInProgress = from;
    } else {
      this.#trace?.({ kind: "unstable_truncated", index: from });
      this.#entries = [...this.#entries.slice(0, from - this.#offset), ...entries];
      this.#offsetInProgress = logIndex(Math.min(this.#offsetInProgress, from));
    }
  }
}
