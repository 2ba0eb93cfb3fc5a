/**
 * An external record of one machine's log: what was written and how far it has been synced. The
 * judge checks the node's promises, and the log found at startup, against this record.
 * Invariant: entries at or below `durableUpTo` were durable when they were last written.
 */
import type { HardState, LogEntry, LogPort, SnapshotPoint } from "../../../src/node/ports/log.ts";
import { logIndex, nodeId, term } from "../../../src/base/names/ids.ts";

/** The record for one machine. It outlives the machine's processes. */
export class DurableFacts {
  /** Terms of the entries written, by index; holes at or below `base`. */
  terms: number[] = [];
  /** Indexes of configuration changes among them. */
  changes: number[] = [];
  /** Entries up to here are in the state and perhaps no longer in the log. */
  base = 0;
  durableUpTo = 0;
  /** As last written. */
  hardState: HardState = { term: term(0), vote: nodeId(0), commit: logIndex(0) };
  durableHardState: HardState = this.hardState;
  /** A snapshot record that resets the log and is not yet durable. */
  pendingReset: SnapshotPoint | undefined;

  /** Initializes the record from an existing log. */
  adopt(log: LogPort, hardState: HardState): void {
    this.terms = [];
    this.base = log.firstIndex - 1;
    for (let index = this.base; index <= log.lastIndex; index++) {
      this.terms[index] = log.term(logIndex(index)) ?? 0;
    }
    this.changes = this.changes.filter((index) => index <= log.lastIndex);
    this.durableUpTo = log.lastIndex;
    this.hardState = hardState;
    this.durableHardState = hardState;
    this.pendingReset = undefined;
  }

  get lastIndex(): number {
    return Math.max(this.base, this.terms.length - 1);
  }

  /** Records appended entries, which replace everything from the first one's index on. */
  wrote(entries: readonly LogEntry[], hardState: HardState): void {
    this.hardState = hardState;
    const first = entries[0];
    if (first === undefined) return;
    this.terms.length = first.index;
    this.durableUpTo = Math.min(this.durableUpTo, first.index - 1);
    if (this.changes.length > 0) this.changes = this.changes.filter((at) => at < first.index);
    for (const entry of entries) {
      this.terms[entry.index] = entry.term;
      if (entry.kind === "conf_change") this.changes.push(entry.index);
    }
  }

  /** Records a completed sync. Nothing was written while it ran (D6). */
  synced(): void {
    this.durableUpTo = this.lastIndex;
    this.durableHardState = this.hardState;
  }

  /** Records that the log was durably reset to start after `snapshotPoint`. */
  restarted(snapshotPoint: SnapshotPoint, hardState: HardState): void {
    this.terms = [];
    this.terms[snapshotPoint.index] = snapshotPoint.term;
    this.changes = [];
    this.base = snapshotPoint.index;
    this.durableUpTo = snapshotPoint.index;
    this.hardState = hardState;
    this.durableHardState = hardState;
    this.pendingReset = undefined;
  }

  /** Whether this machine durably holds the entry, in the log or in the state. */
  holds(entry: { readonly index: number; readonly term: number }): boolean {
    if (entry.index <= this.base) return true;
    return entry.index <= this.durableUpTo && this.terms[entry.index] === entry.term;
  }
}
