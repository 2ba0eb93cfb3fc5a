/**
 * An in-memory cache of the newest log entries, so that applying them needs no disk read. It holds
 * the contiguous range `[from, to)`. When it exceeds its size limit, it drops all but the newest
 * entry, however large, and older entries are read from the log.
 */
import { assert } from "../../../base/errors/assert.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { LogEntry } from "../../ports/log.ts";

export class EntryTail {
  readonly #sizeBytesMax: number;
  #entries: LogEntry[] = [];
  #from: number;
  #sizeBytes = 0;

  /** Creates an empty tail. The first entry added must have index `from` or a smaller one. */
  constructor(options: { readonly from: LogIndex; readonly sizeBytesMax: number }) {
    this.#from = options.from;
    this.#sizeBytesMax = options.sizeBytesMax;
  }

  /** Index of the first entry held; equals `to` when empty. */
  get from(): LogIndex {
    return logIndex(this.#from);
  }

  /** Index after the last entry held. */
  get to(): LogIndex {
    return logIndex(this.#from + this.#entries.length);
  }

  /** Adds entries in order, replacing those from the first one's index on (Raft figure 7). */
  add(entries: readonly LogEntry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    assert(first.index <= this.to, "EntryTail.add: gap");
    if (first.index < this.#from) this.#reset(first.index);
    if (first.index < this.to) this.#truncateFrom(first.index);
    for (const entry of entries) {
      this.#entries.push(entry);
      this.#sizeBytes += entry.payload.length;
    }
    if (this.#sizeBytes > this.#sizeBytesMax) this.#keepNewest();
  }

  /**
   * Returns at most `countMax` entries of `[from, to)`, within `sizeBytesMax` except for the first.
   * Empty if `from` is not cached.
   */
  slice(options: {
    readonly from: LogIndex;
    readonly to: LogIndex;
    readonly countMax: number;
    readonly sizeBytesMax: number;
  }): readonly LogEntry[] {
    if (options.from < this.#from) return [];
    const begin = options.from - this.#from;
    const limit = Math.min(
      this.#entries.length,
      options.to - this.#from,
      begin + options.countMax,
    );
    let end = begin;
    let bytes = 0;
    while (end < limit) {
      bytes += this.#entries[end]?.payload.length ?? 0;
      if (end > begin && bytes > options.sizeBytesMax) break;
      end += 1;
    }
    return this.#entries.slice(begin, end);
  }

  /** A snapshot has replaced the entries up to `index`; the next entry follows it. */
  skipTo(index: LogIndex): void {
    if (this.to <= index) this.#reset(index + 1);
    else this.dropBefore(logIndex(index + 1));
  }

  /** Forgets entries below `index`. */
  dropBefore(index: LogIndex): void {
    const count = Math.min(index - this.#from, this.#entries.length);
    if (count <= 0) return;
    for (const entry of this.#entries.splice(0, count)) this.#sizeBytes -= entry.payload.length;
    this.#from += count;
  }

  /**
   * Keeps the newest entry even if it exceeds the limit, or it would be reread from disk at once.
   */
  #keepNewest(): void {
    const newest = this.#entries.at(-1);
    this.#reset(this.to);
    if (newest === undefined) return;
    this.#entries.push(newest);
    this.#from = newest.index;
    this.#sizeBytes = newest.payload.length;
  }

  #truncateFrom(index: number): void {
    const removed = this.#entries.splice(index - this.#from);
    for (const entry of removed) this.#sizeBytes -= entry.payload.length;
  }

  #reset(from: number): void {
    this.#entries = [];
    this.#sizeBytes = 0;
    this.#from = from;
  }
}
