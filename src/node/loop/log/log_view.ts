/**
 * The log as the Raft core sees it. Terms come from the log's in-memory index, and entries from the
 * tail cache or from a window read back from disk. Other entries are "unavailable" until the event
 * loop has fetched them.
 *
 * A read may find corruption. An applied entry is needed only by a slow peer, and its effects are
 * in the database, so the corruption is reported and the peer waits: the corrupt part is compacted,
 * and the peer gets a snapshot. Corruption in an unapplied entry is fatal, because this node cannot
 * continue without it.
 */
import { assert } from "../../../base/errors/assert.ts";
import { FatalError } from "../../../base/errors/errors.ts";
import type { LogIndex, NodeId, Term } from "../../../base/names/ids.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX, APPLY_BATCH_ENTRIES_MAX } from "../../../base/limits.ts";
import type { EntriesRange, EntriesResult, LogStorage } from "../../../raft/log/log_storage.ts";
import type { Entry, SnapshotMetadata } from "../../../raft/types.ts";
import { EntryTail } from "./entry_tail.ts";
import { MEMBERS_MAX } from "../../limits.ts";
import type { LogEntry, LogPort } from "../../ports/log.ts";
import type { PeersPort } from "../../ports/peers.ts";

/** The maximum number of ranges waiting to be read: enough for each slow member and for apply. */
const WANTED_RANGES_MAX = 2 * MEMBERS_MAX;

export class LogView implements LogStorage {
  readonly #log: LogPort;
  readonly #tail: EntryTail;
  readonly #peers: PeersPort | undefined;
  readonly #appliedIndex: () => LogIndex;
  readonly #onDamage: (damage: string) => void;
  #window: EntryTail;
  /** Ranges that the Raft core missed, by first index, oldest first; at most one per slow peer. */
  readonly #wanted = new Map<LogIndex, EntriesRange>();
  #isFetching = false;

  constructor(options: {
    readonly log: LogPort;
    readonly tail: EntryTail;
    readonly peers: PeersPort | undefined;
    readonly appliedIndex: () => LogIndex;
    /** Applied entries are unreadable. Called again each time they are requested. */
    readonly onDamage: (damage: string) => void;
  }) {
    this.#log = options.log;
    this.#peers = options.peers;
    this.#appliedIndex = options.appliedIndex;
    this.#onDamage = options.onDamage;
    this.#tail = options.tail;
    this.#window = emptyWindow(options.log.firstIndex);
  }

  get firstIndex(): LogIndex {
    return this.#log.firstIndex;
  }

  get lastIndex(): LogIndex {
    return this.#log.lastIndex;
  }

  term(index: LogIndex): Term | undefined {
    return this.#log.term(index);
  }

  entries(range: EntriesRange): EntriesResult {
    if (range.from < this.#log.firstIndex) return "compacted";
    const held = this.held(range);
    if (held.length > 0) return held.map(toEntry);
    if (this.#wanted.size < WANTED_RANGES_MAX) this.#wanted.set(range.from, range);
    return "unavailable";
  }

  /** Returns up to one batch of cached entries; empty if `range.from` is not cached. */
  held(range: EntriesRange): readonly LogEntry[] {
    const options = { ...range, countMax: APPLY_BATCH_ENTRIES_MAX };
    const recent = this.#tail.slice(options);
    if (recent.length > 0) return recent;
    const older = this.#window.slice(options);
    // Entries may have been replaced since they were read. Index and term identify an entry (Raft
    // section 5.3).
    return older.every(({ index, term }) => this.#log.term(index) === term) ? older : [];
  }

  snapshot({ indexMin }: { readonly indexMin: LogIndex }): SnapshotMetadata | undefined {
    return this.#peers?.snapshotToSend(indexMin);
  }

  prefersSnapshot(member: NodeId, index: LogIndex): boolean {
    return this.#peers?.prefersSnapshot?.(member, index) === true;
  }

  /**
   * Reads the next range that the Raft core missed. Reads are sequential because there is one
   * window. A range that is requested again during its read must not be read twice, or reads would
   * trigger each other forever.
   * @returns undefined if nothing is missing or a read is in flight. Otherwise a promise that
   * resolves when the read ends, and this method should be called again. Its value says whether to
   * notify the core. After corruption it is false, or the core would ask again immediately; it asks
   * when it next hears from the peer.
   */
  fetchNext(): Promise<boolean> | undefined {
    const [wanted] = this.#wanted.values();
    if (wanted === undefined || this.#isFetching) return undefined;
    this.#isFetching = true;
    const { from } = wanted;
    const isApplied = from <= this.#appliedIndex();
    const fetched = isApplied ? this.#fetchApplied(wanted) : this.fetch(wanted).then(() => true);
    return fetched.finally(() => {
      this.#isFetching = false;
      this.#wanted.delete(from);
    });
  }

  /** Fetches applied entries only, for a peer. @returns false if they are corrupt. */
  async #fetchApplied({ from, to, sizeBytesMax }: EntriesRange): Promise<boolean> {
    const applied = logIndex(this.#appliedIndex() + 1);
    try {
      await this.fetch({ from, to: applied < to ? applied : to, sizeBytesMax });
      return true;
    } catch (error) {
      if (!(error instanceof FatalError)) throw error;
      this.#onDamage(error.message);
      return false;
    }
  }

  /** Reads a range into the window, replacing its content. */
  async fetch(range: EntriesRange): Promise<void> {
    const sizeBytesMax = Math.min(range.sizeBytesMax, APPLY_BATCH_BYTES_MAX);
    // The log may have been truncated since the range was requested.
    const to = logIndex(Math.min(range.to, this.#log.lastIndex + 1));
    if (to <= range.from) return;
    const entries = await this.#log.read({ from: range.from, to, sizeBytesMax });
    this.#window = emptyWindow(range.from);
    this.#window.add(entries);
  }

  /** A snapshot has replaced the entries up to `index`. */
  skipTo(index: LogIndex): void {
    this.#tail.skipTo(index);
    this.#window.skipTo(index);
  }

  /** Drops cached entries below `index`. */
  dropBefore(index: LogIndex): void {
    this.#tail.dropBefore(index);
    this.#window.dropBefore(index);
  }
}

function emptyWindow(from: LogIndex): EntryTail {
  return new EntryTail({ from: logIndex(from), sizeBytesMax: Number.MAX_SAFE_INTEGER });
}

export function toLogEntry(entry: Entry): LogEntry {
  return { index: entry.index, term: entry.term, kind: entry.kind, payload: payloadOf(entry) };
}

/** Every entry that was proposed here, received or read from disk has a payload. */
export function payloadOf({ payload }: Entry): Uint8Array {
  assert(payload !== undefined, "LogView: an entry without its payload");
  return payload;
}

function toEntry(entry: LogEntry): Entry {
  const { index, term, kind, payload } = entry;
  return { index, term, kind, size: payload.length, payload };
}
