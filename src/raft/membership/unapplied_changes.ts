/**
 * Tracks the indexes of unapplied configuration changes in the log. A node must know them before it
 * campaigns (durable commit index, D2), without reading a backlog that may be long and only on
 * disk.
 *
 * Entries appended since startup are recorded as they arrive. Entries that were in storage at
 * startup, `[unreadFrom, unreadTo)`, are scanned lazily, page by page and at most once.
 */
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { CONF_CHANGE_SCAN_BYTES } from "../limits.ts";
import type { EntriesRange, EntriesResult } from "../log/log_storage.ts";
import type { Entry } from "../types.ts";

export class UnappliedChanges {
  /** In no particular order. */
  #indexes: LogIndex[] = [];
  #unreadFrom: number;
  #unreadTo: number;

  /** All entries after `applied` start out unscanned. */
  constructor(start: { readonly applied: LogIndex; readonly lastIndex: LogIndex }) {
    this.#unreadFrom = start.applied + 1;
    this.#unreadTo = start.lastIndex + 1;
  }

  /** Records appended entries, which replace any entries at or after the first one's index. */
  appended(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    this.#keep((index) => index < first.index);
    this.#unreadTo = Math.min(this.#unreadTo, first.index);
    this.#record(entries);
  }

  /** Forgets all changes, because a snapshot replaced the log. */
  restored(): void {
    this.#indexes = [];
    this.#unreadTo = this.#unreadFrom;
  }

  /** Forgets the changes up to the new applied index. */
  applied(applied: LogIndex): void {
    this.#keep((index) => index > applied);
    this.#unreadFrom = Math.max(this.#unreadFrom, applied + 1);
  }

  /**
   * Whether there may be a change at or before `commit`. Also true if entries cannot be read now.
   */
  mayExistUpTo(commit: LogIndex, read: (range: EntriesRange) => EntriesResult): boolean {
    const to = Math.min(this.#unreadTo, commit + 1);
    while (this.#unreadFrom < to) {
      const page = read({
        from: logIndex(this.#unreadFrom),
        to: logIndex(to),
        sizeBytesMax: CONF_CHANGE_SCAN_BYTES,
      });
      if (typeof page === "string") return true;
      this.#record(page);
      this.#unreadFrom += page.length;
    }
    return this.#indexes.some((index) => index <= commit);
  }

  #record(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.kind === "conf_change") this.#indexes.push(entry.index);
    }
  }

  #keep(isKept: (index: LogIndex) => boolean): void {
    if (this.#indexes.length > 0) this.#indexes = this.#indexes.filter(isKept);
  }
}
