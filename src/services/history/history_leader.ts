/**
 * The leader's work on the history, for one term: it finds where the stored entries end, continues
 * from there, stores a base when one is due, merges and deletes files, and checks that none is lost.
 *
 * A deposed leader does no harm. It stores only committed entries, under names that depend on their
 * content, and deletes only files that others make unnecessary. A follower may therefore `ship` too.
 */
import { logIndex } from "../../base/names/ids.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { BaseCopies } from "./base_copies.ts";
import { ClusterHistory } from "./cluster_history.ts";
import type { DatabaseFiles } from "./database_files.ts";
import type { DatabaseCopy, HistoryFile } from "./history_file.ts";
import {
  type HistorySource,
  isAvailable,
  nextWriteMs,
  type Position,
  type StateCopy,
} from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";
import type { Listings } from "./listings.ts";
import { type RestorableWindow, restorableWindow } from "./restorable_window.ts";
import type { Check } from "./segment.ts";
import { SegmentMerger } from "./segment_merger.ts";
import { SegmentPacker } from "./segment_packer.ts";
import { StoredFiles } from "./stored_files.ts";

/** A base is due once the entries after the last one are as large as the database, or this large. */
const REPLAY_BYTES_MIN = 64 * 1024 * 1024;

/** Or once they take as long to apply as this many copies of the database, and at least a minute. */
const REPLAY_COPIES = 10;
const REPLAY_MS_MIN = 60_000;

/** A base is also due this many times per retention period, so that old files can be deleted. */
const BASES_PER_RETENTION = 7;

export interface HistoryLeaderOptions {
  /** A follower's log may end before the history does. */
  readonly isLeader: boolean;
  readonly source: HistorySource;
  readonly store: HistoryStore;
  readonly listings: Listings;
  readonly bases: BaseCopies;
  readonly retentionMs: number;
  readonly logger: Logger;
}

export class HistoryLeader {
  readonly #options: HistoryLeaderOptions;
  readonly #files: StoredFiles;
  readonly #baseTag: string;
  readonly #merger = new SegmentMerger();
  /** Undefined after a failure. */
  #packer: SegmentPacker | undefined;
  /** Changes together with `#files`: a position beyond them would look like a gap. */
  #position: Position;
  /** The newest base must be at this index or later. */
  #wantedBase = { index: 0, reason: "" };
  /** The named databases that may need a copy, and what that follows from. Finding them takes a pass over all. */
  #uncopied: {
    readonly version: number;
    readonly files: DatabaseFiles;
    readonly list: readonly NamedDatabase[];
  } | undefined;
  /** The base that may have lost one of its named databases. */
  #incompleteIndex = 0;

  /** Use `HistoryLeader.begin`. */
  constructor(options: HistoryLeaderOptions, files: readonly HistoryFile[], position: Position) {
    this.#options = options;
    this.#files = new StoredFiles(files, { ...options, clusterId: options.source.clusterId });
    this.#baseTag = options.store.baseTag(options.source.build);
    this.#position = position;
    if (options.isLeader) options.bases.files = this.#files;
  }

  static async begin(options: HistoryLeaderOptions): Promise<HistoryLeader> {
    const { source: { clusterId, log }, listings, bases, isLeader } = options;
    const files = await listings.list();
    const history = new ClusterHistory(clusterId, files);
    const end = history.segments.at(-1);
    const lastIndex = Math.max(end?.last ?? 0, history.bases.at(-1)?.index ?? 0);
    const isAhead = isLeader && lastIndex > log.lastIndex;
    const chain = end && await log.entryChain(logIndex(end.last));
    if (isAhead || (chain !== undefined && chain !== end?.entryChain)) {
      const missing = end !== undefined && chain !== end.entryChain
        ? { index: end.last, entryChain: end.entryChain }
        : { index: lastIndex, entryChain: undefined };
      if (isLeader) await options.source.onEntryMissing?.(missing);
      throw new Error(
        "the history has entries that this node's log lacks; if the data directory is an older copy, give it another -history",
      );
    }
    const position = await resumedPosition(options, [
      ...end === undefined ? [] : [{ index: end.last, timeMs: end.timeMs }],
      ...history.bases.filter(({ index }) => index > (end?.last ?? 0)),
    ]);
    // The segments after an older copy may have other recipients.
    await bases.discard(position.index - 1);
    return new HistoryLeader(options, files, position);
  }

  /** The log is needed only after this position. */
  get position(): Position {
    return this.#position;
  }

  /** The index of the newest base; 0 if there is none. */
  get baseIndex(): number {
    return this.#files.bases.at(-1)?.index ?? 0;
  }

  /** Whether a base leads to the state at `position`, or to a later one. */
  get hasRange(): boolean {
    return (this.#files.ranges.at(-1)?.last ?? -1) >= this.#position.index;
  }

  get window(): RestorableWindow {
    return restorableWindow(this.#files.ranges, this.#position.index);
  }

  get needsBase(): boolean {
    return this.#baseReason() !== undefined;
  }

  /** The named databases for which `lacks` holds. */
  get uncopied(): readonly NamedDatabase[] {
    const [{ named }, files] = [this.#options.source, this.#files.databases];
    if (named === undefined) return [];
    const known = this.#uncopied;
    const isCurrent = known?.version === named.version && known.files === files;
    const list = (isCurrent ? known.list : named.list()).filter((each) => this.lacks(each));
    this.#uncopied = { version: named.version, files, list };
    return list;
  }

  /** Whether a named database needs a copy of its own, which this node can make. */
  lacks(database: NamedDatabase): boolean {
    const [{ databases }, base] = [this.#files, this.#files.bases.at(-1)];
    return base !== undefined && databases.lacks(database, base) &&
      isAvailable(this.#options.source, database.id);
  }

  /** The names of the databases that need a copy, which this node cannot make. */
  get unavailable(): readonly string[] {
    const [{ databases }, base] = [this.#files, this.#files.bases.at(-1)];
    if (base === undefined) return [];
    const { named } = this.#options.source;
    return (named?.faults() ?? []).flatMap(({ id }) => named?.find(id) ?? [])
      .filter((each) => databases.lacks(each, base) || databases.lackedBy(base).includes(each.id))
      .map(({ name }) => name);
  }

  get needsMaintenance(): boolean {
    return this.needsBase || this.#merger.hasMerged || this.#files.unneeded !== undefined;
  }

  /** Stores one segment, which ends at `last` or earlier. */
  async ship(last: number, checks: readonly Check[]): Promise<void> {
    const { source, store, bases, listings } = this.#options;
    const packer = this.#packer ?? new SegmentPacker(source, this.#position);
    this.#packer = undefined;
    if (this.#position.index + 1 < source.log.firstIndex) {
      const first = this.#position.index + 1;
      this.#position = await resumedPosition(this.#options, this.#files.bases);
      throw new Error(
        `entries ${first} to ${this.#position.index} were compacted out of the log before they could be stored`,
      );
    }
    await listings.saveLink();
    await this.#noteRecipients();
    const packed = await packer.next(last, checks);
    this.#files.onStored(await store.saveSegment(packed, { isMerged: false }));
    this.#position = { index: packed.file.last, timeMs: packed.file.timeMs };
    this.#packer = packer;
    this.#wantBase(packer.extensionsIndex, "the extensions have changed");
    this.#merger.forget(this.#files.bases[0]?.index ?? 0);
    this.#merger.add(packed);
    if (!this.needsBase) await bases.discard(this.#position.index);
  }

  /** Stores the copy of one named database. Calls may overlap with all others. */
  async saveDatabase(
    copy: Pick<DatabaseCopy, "id" | "fileIndex" | "index">,
    content: StateCopy["content"],
  ): Promise<void> {
    const { source: { clusterId }, store } = this.#options;
    await this.#noteRecipients().catch(async (error) => {
      await content.cancel();
      throw error;
    });
    const file = { kind: "database", clusterId, build: this.#baseTag, ...copy } as const;
    this.#files.onStored(await store.saveBase(file, content));
  }

  /** Stores a base or a merged segment, or deletes a file, whichever is most urgent. */
  async maintain(): Promise<void> {
    const { store, bases, listings, logger } = this.#options;
    const reason = this.#baseReason();
    if (reason !== undefined) {
      await listings.saveLink();
      // A copy from before the wanted index is of use only if it makes more moments restorable.
      const isCovered = this.hasRange && this.#files.rekeyIndex === 0 &&
        this.#files.bases.at(-1)?.build === this.#baseTag;
      if (isCovered) await bases.discard(this.#wantedBase.index - 1);
      const base = await bases.save(this.baseIndex);
      this.#files.onStored(base);
      return logger.info("Stored a base copy in the history", { name: base.name, reason });
    }
    const [merged, unneeded] = [this.#merger.take(), this.#files.unneeded];
    if (merged !== undefined) {
      const { name } = await store.saveSegment(merged, { isMerged: true });
      this.#files.onMerged({ ...merged.file, name });
    } else if (unneeded !== undefined) {
      await store.remove(unneeded);
      this.#files.onDeleted(unneeded);
    }
  }

  /** Compares the storage with what was stored. @throws {Error} once for each loss. */
  async check(): Promise<void> {
    const lost = await this.#files.refresh(() => this.#options.listings.list());
    for (const file of lost) if ("index" in file) this.#wantBase(file.index, "a file was lost");
    if (lost.some(({ kind }) => kind === "catalog" || kind === "database")) {
      this.#incompleteIndex = this.baseIndex;
    }
    const [first] = lost;
    if (first === undefined) return await this.#options.listings.saveLink();
    const subject = lost.length === 1
      ? `${first.name} is`
      : `${first.name} and ${lost.length - 1} more are`;
    throw new Error(`${subject} missing; a lifecycle rule or another program may delete files`);
  }

  /**
   * Runs before a segment or a copy is stored. If this leader fails before its base is stored, the next one
   * must store a base even if it has the recipients of the last.
   */
  async #noteRecipients(): Promise<void> {
    const { source: { clusterId }, store } = this.#options;
    const base = this.#files.bases.at(-1);
    if (base === undefined || base.build === this.#baseTag || this.#files.rekeyIndex > 0) return;
    if (!store.isEncrypted && !base.name.endsWith(".age")) return;
    const index = Math.max(this.#position.index, base.index + 1);
    this.#files.onStored(await store.saveNote({ kind: "rekey", clusterId, index }));
  }

  #wantBase(index: number, reason: string): void {
    const isApplied = index <= this.#options.source.applied().index;
    if (isApplied && index > this.#wantedBase.index) this.#wantedBase = { index, reason };
  }

  /** Why a new base is due; undefined if none is. */
  #baseReason(): string | undefined {
    const { source, retentionMs } = this.#options;
    const base = this.#files.bases.at(-1);
    if (this.#wantedBase.index > this.baseIndex) return this.#wantedBase.reason;
    if (base === undefined) return "the history is new";
    if (!this.hasRange) return "the history has a gap";
    // A second base at one index would be no better than the first.
    if (source.applied().index <= base.index) return undefined;
    if ((source.divergenceIndex?.() ?? 0) > base.index) return "a replica had diverged";
    if (this.#incompleteIndex === base.index) return "a file was lost";
    if (this.#files.databases.lackedBy(base).some((id) => isAvailable(source, id))) {
      return "an unavailable database is back, or was dropped";
    }
    if (this.#files.rekeyIndex > 0 || base.build !== this.#baseTag) {
      return "the recipients or the build of SQLite have changed";
    }
    const { index, timeMs } = this.#position;
    if (index <= base.index) return undefined;
    if (timeMs !== 0 && timeMs < base.timeMs) return "the time was set back";
    const { costs } = source;
    const isSlow = costs !== undefined &&
      costs.replayMs(base.index) >= Math.max(REPLAY_MS_MIN, REPLAY_COPIES * costs.copyMs);
    const isLong = isSlow ||
      this.#files.replayBytes >= Math.max(REPLAY_BYTES_MIN, source.databaseBytes()) ||
      timeMs - base.timeMs >= retentionMs / BASES_PER_RETENTION;
    return isLong ? "to keep replay short" : undefined;
  }
}

/** The first of `ends` that the log continues, or else the position of the next base. */
async function resumedPosition(
  { source, bases }: HistoryLeaderOptions,
  ends: readonly Position[],
): Promise<Position> {
  const end = ends.find(({ index }) => index + 1 >= source.log.firstIndex) ?? bases.nextPosition();
  const { timeMs: appliedMs = 0 } = source.applied();
  if (end.timeMs <= appliedMs) return end;
  // The base of a database without writes has a time of its own, which must not date later writes.
  return { index: end.index, timeMs: await nextWriteMs(source, end.index) ?? appliedMs };
}
