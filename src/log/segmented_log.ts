/**
 * The Raft write-ahead log: numbered segment files in one directory (segment.ts). A segment is a
 * sequence of frames (format/frame.ts), and a frame holds records (format/record.ts). Each append
 * goes into one segment in a single write. If it does not fit, it goes into a new segment, which
 * stays pending under a temporary name until `sync`.
 *
 * Invariants: no write during a sync (D6); no entry at or below the commit index is ever replaced;
 * and after any disk error other than "disk full" all further writes fail, so that the node must
 * stop and recover the log from disk.
 *
 * See segment_files.ts for rotation, crash_recovery.ts for startup, entry_reader.ts for reads and
 * log_contents.ts for the in-memory state.
 */
import { assert } from "../base/errors/assert.ts";
import {
  type EntryChain,
  entryChainText,
  isSameEntryChain,
  nextEntryChain,
  nextEntryChainInPieces,
  parseEntryChain,
  startEntryChain,
} from "../base/checksums/entry_chain.ts";
import { runInBackground } from "../base/async/background.ts";
import { FatalError, OperatingError } from "../base/errors/errors.ts";
import { type LogIndex, logIndex, nodeId, type Term, term } from "../base/names/ids.ts";
import { LARGE_ENTRY_BYTES, LARGE_PIECE_BYTES } from "../base/limits.ts";
import type { LogCheck, VerifiableLog } from "../node/upkeep/integrity/log_scrubber.ts";
import type { HardState, LogEntry, LogPort, SnapshotPoint } from "../node/ports/log.ts";
import type { FileSystem, SyncOptions } from "../base/os/files/file_system.ts";
import { type EntryRange, EntryReader } from "./entry_reader.ts";
import { CONFIGURATION_BYTES_MAX, SEGMENT_SIZE_BYTES } from "./limits.ts";
import { LogContents } from "./log_contents.ts";
import {
  ID_BYTES,
  type LogIdentity,
  type LogPoint,
  type LogRecord,
  type SnapshotRecord,
} from "./format/record.ts";
import { listSegments, type LogFinding, recoverLog, removeLeftovers } from "./crash_recovery.ts";
import { type RecordBatch, SegmentFiles, type WrittenBatch } from "./segment_files.ts";

export interface LogOptions {
  readonly fileSystem: FileSystem;
  /** A directory used only by the log. */
  readonly directory: string;
  /** Default: SEGMENT_SIZE_BYTES. At least 4 KiB, and a multiple of 512. */
  readonly segmentSizeBytes?: number;
  /** Yields to the event loop while a large entry is processed. By default, it does not yield. */
  readonly pause?: () => Promise<void>;
}

/** The initial contents of a new log. */
export interface NewLogOptions extends LogOptions {
  readonly identity: LogIdentity;
  /** The snapshot that the log continues from. Default: an empty one at index 0, generation 0. */
  readonly snapshotPoint?: SnapshotPoint;
  /** Default: the snapshot's term, its index as the commit index, and no vote. */
  readonly hardState?: HardState;
}

/** The file-based implementation of `LogPort`. */
export class SegmentedLog implements LogPort, VerifiableLog {
  readonly identity: LogIdentity;
  /** What recovery did at `open`; empty after `create`. */
  readonly findings: readonly LogFinding[];
  readonly #contents: LogContents;
  readonly #files: SegmentFiles;
  readonly #reader: EntryReader;
  readonly #pause: () => Promise<void>;
  /** The commit index at the last sync. Only entries up to it may be purged. */
  #durableCommit: LogIndex;
  /** A sync or a write is in flight; no write during a sync (D6). */
  #isBusy = false;
  #isClosed = false;
  /** The first failure that needs a restart. Every later write or sync throws it again. */
  #failure: unknown;

  /** Use `create` or `open`. */
  constructor(options: {
    readonly identity: LogIdentity;
    readonly findings: readonly LogFinding[];
    readonly contents: LogContents;
    readonly files: SegmentFiles;
    readonly pause?: (() => Promise<void>) | undefined;
  }) {
    this.#pause = options.pause ?? (() => Promise.resolve());
    this.identity = options.identity;
    this.findings = options.findings;
    this.#contents = options.contents;
    this.#files = options.files;
    this.#reader = new EntryReader(options);
    this.#durableCommit = options.contents.hardState.commit;
  }

  /** Whether a log was created in `directory`, which must exist. @throws {FatalError} */
  static async exists(options: LogOptions): Promise<boolean> {
    return (await listSegments(options.fileSystem, options.directory)).length > 0;
  }

  /**
   * Creates an empty log, and its directory if needed. The log is durable on return.
   * @throws {FatalError} (1) if a log already exists. @throws {OperatingError} `disk_full`.
   */
  static async create(options: NewLogOptions): Promise<SegmentedLog> {
    const { fileSystem, directory, identity } = options;
    assert(identity.clusterId.length === ID_BYTES, "SegmentedLog.create: cluster id");
    assert(identity.incarnation.length === ID_BYTES, "SegmentedLog.create: incarnation");
    await fileSystem.makeDirectory(directory);
    if (await SegmentedLog.exists(options)) {
      throw new FatalError(1, `Cannot create log ${directory}: it already exists`);
    }
    await removeLeftovers(fileSystem, directory);
    const contents = initialContents(options);
    const files = new SegmentFiles({ ...withDefaults(options), segments: [] });
    const log = new SegmentedLog({ ...options, identity, findings: [], contents, files });
    await log.#writeToReserve([{ kind: "hard_state", hardState: contents.hardState }]);
    await log.sync();
    return log;
  }

  /**
   * Opens the log in `directory`, recovering from a crash if necessary.
   * @throws {LogDamageError} (65) if durable data is corrupt or missing. The node must then not
   *   vote: lost log (D5).
   * @throws {FatalError} (1) if there is no log, (74) on an I/O error.
   */
  static async open(options: LogOptions): Promise<SegmentedLog> {
    const log = await SegmentedLog.openReadOnly(options);
    log.#files.prepare();
    return log;
  }

  /**
   * Like `open`, but does not preallocate a segment, and the caller must not append. For use on a
   * file system that discards writes (os/files/overlay_file_system.ts). @throws as `open` does.
   */
  static async openReadOnly(options: LogOptions): Promise<SegmentedLog> {
    const recovered = await recoverLog(options);
    const files = new SegmentFiles({ ...withDefaults(options), segments: recovered.segments });
    return new SegmentedLog({ ...options, ...recovered, files });
  }

  get firstIndex(): LogIndex {
    return logIndex(this.#contents.base.index + 1);
  }

  get lastIndex(): LogIndex {
    return this.#contents.last.index;
  }

  /** As last appended; durable after `sync`. */
  get hardState(): HardState {
    return this.#contents.hardState;
  }

  get snapshotPoint(): SnapshotPoint {
    const { point, configuration, generation } = this.#contents.snapshotPoint;
    const entryChain = entryChainText(point.chain);
    return { index: point.index, term: point.term, entryChain, configuration, generation };
  }

  /** Bytes written to all segment files, excluding preallocated space. */
  get sizeBytes(): number {
    return this.#files.usedBytes;
  }

  /**
   * Preallocated bytes available for entries even if the disk is full. The overhead is 32 bytes per
   * entry and 96 per frame.
   */
  get preallocatedBytes(): number {
    return this.#files.preallocatedBytes;
  }

  freeBytes(): Promise<number> {
    return this.#files.freeBytes();
  }

  term(index: LogIndex): Term | undefined {
    return this.#contents.term(index);
  }

  get isBusy(): boolean {
    return this.#isBusy;
  }

  append(
    { entries, hardState }: {
      readonly entries: readonly LogEntry[];
      readonly hardState: HardState;
    },
    options?: SyncOptions,
  ): Promise<void> {
    const isLarge = entries.some(({ payload }) => payload.length >= LARGE_ENTRY_BYTES);
    return this.#write(async () => {
      const records = this.#entryRecords(
        entries,
        isLarge ? await this.#chainsInPieces(entries) : [],
      );
      this.#assertHardState(hardState, entries.at(-1)?.index ?? this.#contents.last.index);
      records.push({ kind: "hard_state", hardState });
      const batch = this.#batch(records, { mayUseReserve: entries.length === 0 });
      return await (isLarge ? this.#files.writeLarge(batch) : this.#files.write(batch, options));
    });
  }

  async sync(options?: SyncOptions): Promise<void> {
    this.#assertUsable();
    this.#isBusy = true;
    const { commit } = this.#contents.hardState;
    try {
      const replaced = await this.#files.sync(options);
      this.#durableCommit = commit;
      if (replaced.length > 0) this.#closeReaders(replaced);
    } catch (error) {
      throw this.#fail(error);
    } finally {
      this.#isBusy = false;
    }
  }

  async read(options: EntryRange): Promise<readonly LogEntry[]> {
    const { from, to } = options;
    assert(from <= to, "SegmentedLog.read: from is past to");
    assert(to <= this.#contents.last.index + 1, "SegmentedLog.read: past the last entry");
    assert(!this.#isClosed, "SegmentedLog: closed");
    return await this.#reader.read(options);
  }

  async verify(range: EntryRange): Promise<LogCheck> {
    try {
      const last = (await this.read(range)).at(-1);
      return { to: last === undefined ? range.from : logIndex(last.index + 1), damage: undefined };
    } catch (error) {
      // A failed read changes nothing: the undamaged part of the log remains usable.
      if (!(error instanceof FatalError)) throw error;
      return { to: range.from, damage: error.message };
    }
  }

  get spare(): NonNullable<LogPort["spare"]> {
    return this.#files.spare;
  }

  /** Starts a new segment at the next write, space permitting, so the current one can be purged. */
  cut(): void {
    this.#files.cut();
  }

  async saveSnapshotRecord(
    options: { readonly snapshotPoint: SnapshotPoint; readonly hardState: HardState },
  ): Promise<void> {
    this.#assertUsable();
    const { snapshotPoint, hardState } = options;
    const record = snapshotRecord(snapshotPoint, {
      isReset: !this.#contents.holds(pointOf(snapshotPoint)),
    });
    if (record.isReset) {
      const { commit } = this.#contents.hardState;
      assert(
        snapshotPoint.index >= commit,
        "SegmentedLog.saveSnapshotRecord: would discard committed entries",
      );
    } else await this.#assertChain(record.point);
    const last = record.isReset ? snapshotPoint.index : this.#contents.last.index;
    this.#assertHardState(hardState, last);
    await this.#writeToReserve([record, { kind: "hard_state", hardState }]);
    await this.sync();
  }

  async purge(index: LogIndex): Promise<void> {
    assert(index <= this.#contents.hardState.commit, "SegmentedLog.purge: not committed");
    assert(!this.#isClosed, "SegmentedLog: closed");
    try {
      await this.#reader.exclusively(async () => {
        // Otherwise, after a crash, the log could start past the recovered commit index.
        const indexMax = Math.min(index, this.#durableCommit);
        // The first remaining segment's head must name an entry that has not been replaced.
        const first = this.#files.published.findLast(({ previous }) =>
          previous.index <= indexMax && this.#contents.holds(previous)
        );
        if (first === undefined) return;
        this.#contents.dropUpTo(first.previous, first.sequence);
        await this.#files.removeBefore(first.sequence);
      });
    } catch (error) {
      throw this.#fail(error);
    }
  }

  async entryChain(index: LogIndex): Promise<string | undefined> {
    const { last } = this.#contents;
    if (index > last.index) return undefined;
    const chain = this.#contents.chain(index) ?? await this.#reader.chain(index);
    return chain === undefined ? undefined : entryChainText(chain);
  }

  /**
   * Closes all files. Unsynced data may be lost, as in a crash. Must not be called during a sync.
   */
  async close(): Promise<void> {
    assert(!this.#isBusy, "SegmentedLog.close: a sync or a write is in flight");
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#reader.exclusively(() => this.#files.close());
  }

  #assertUsable(): void {
    if (this.#failure !== undefined) throw this.#failure;
    assert(!this.#isClosed, "SegmentedLog: closed");
    assert(!this.#isBusy, "SegmentedLog: a sync or a write is in flight (D6)");
    this.#files.assertHealthy();
  }

  /**
   * Builds the records of an append: a truncation if it replaces entries, then the entries with
   * their hash chain values, which are computed here unless `chains` has them.
   */
  #entryRecords(entries: readonly LogEntry[], chains: readonly EntryChain[] = []): LogRecord[] {
    const first = entries[0];
    if (first === undefined) return [];
    const records: LogRecord[] = [];
    let point = this.#pointBefore(first);
    if (point !== this.#contents.last) records.push({ kind: "truncate", point });
    for (const [at, { index, term, kind: entryKind, payload }] of entries.entries()) {
      assert(index === point.index + 1, "SegmentedLog.append: entries are not contiguous");
      assert(term >= point.term, "SegmentedLog.append: terms go back");
      const chain = chains[at] ?? nextEntryChain(point.chain, { index, term, payload });
      point = { index, term, chain };
      records.push({ kind: "entry", point, entryKind, payload });
    }
    return records;
  }

  #pointBefore(first: LogEntry): LogPoint {
    const { last, hardState } = this.#contents;
    assert(first.index <= last.index + 1, "SegmentedLog.append: gap");
    assert(first.index > hardState.commit, "SegmentedLog.append: would replace a committed entry");
    return first.index > last.index ? last : this.#contents.pointAt(logIndex(first.index - 1));
  }

  async #chainsInPieces(entries: readonly LogEntry[]): Promise<readonly EntryChain[]> {
    const first = entries[0];
    if (first === undefined) return [];
    const chains: EntryChain[] = [];
    let { chain } = this.#pointBefore(first);
    const options = { pieceBytes: LARGE_PIECE_BYTES, pause: this.#pause };
    for (const entry of entries) {
      chain = entry.payload.length >= LARGE_ENTRY_BYTES
        ? await nextEntryChainInPieces(chain, entry, options)
        : nextEntryChain(chain, entry);
      chains.push(chain);
    }
    return chains;
  }

  #assertHardState(next: HardState, last: LogIndex): void {
    const { term, vote, commit } = this.#contents.hardState;
    assert(next.term >= term, "SegmentedLog: the term goes back");
    assert(next.term > term || vote === 0 || next.vote === vote, "SegmentedLog: the vote changes");
    assert(next.commit >= commit, "SegmentedLog: the commit index goes back");
    assert(next.commit <= last, "SegmentedLog: the commit index is past the last entry");
  }

  /**
   * A snapshot within the log must have the log's hash chain value at its index. Otherwise the two
   * belong to different histories. @throws {FatalError}
   */
  async #assertChain(point: LogPoint): Promise<void> {
    const known = await this.entryChain(point.index);
    if (known === undefined || isSameEntryChain(parseEntryChain(known), point.chain)) return;
    throw new FatalError(
      65,
      `Cannot record snapshot at index ${point.index}: its entry chain is ` +
        `${entryChainText(point.chain)}, but the log has ${known}`,
    );
  }

  #writeToReserve(records: readonly LogRecord[]): Promise<void> {
    return this.#write(() => this.#files.write(this.#batch(records, { mayUseReserve: true })));
  }

  async #write(write: () => Promise<WrittenBatch>): Promise<void> {
    this.#assertUsable();
    this.#isBusy = true;
    try {
      this.#apply(await write());
    } catch (error) {
      throw error instanceof FatalError ? this.#fail(error) : error;
    } finally {
      this.#isBusy = false;
    }
  }

  #batch(
    records: readonly LogRecord[],
    { mayUseReserve }: { readonly mayUseReserve: boolean },
  ): RecordBatch {
    const { last, hardState, snapshotPoint } = this.#contents;
    const { identity } = this;
    return {
      records,
      mayUseReserve,
      previous: last,
      headRecords: (sizeBytes) => [
        { kind: "head", identity, sizeBytes, previous: last },
        { kind: "hard_state", hardState },
        { ...snapshotPoint, isReset: false },
      ],
    };
  }

  #apply({ sequence, plan }: WrittenBatch): void {
    for (const frame of plan.frames) {
      if (frame.records[0]?.kind === "head") continue;
      const place = { sequence, offset: frame.offset };
      for (const record of frame.records) this.#contents.apply(record, place);
    }
  }

  #closeReaders(segments: readonly { closeReader(): void }[]): void {
    const closing = this.#reader.exclusively(() => {
      for (const segment of segments) segment.closeReader();
      return Promise.resolve();
    });
    runInBackground(closing, (error) => this.#fail(error));
  }

  /** Records a failure, so that nothing is retried on a disk that has failed once. */
  #fail(error: unknown): unknown {
    const failure = error instanceof OperatingError
      ? new FatalError(74, error.message, { cause: error })
      : error;
    this.#failure ??= failure;
    return failure;
  }
}

function withDefaults(options: LogOptions): LogOptions & { readonly segmentSizeBytes: number } {
  const segmentSizeBytes = options.segmentSizeBytes ?? SEGMENT_SIZE_BYTES;
  assert(segmentSizeBytes >= 4096 && segmentSizeBytes % 512 === 0, "SegmentedLog: segment size");
  return { ...options, segmentSizeBytes };
}

function initialContents(options: NewLogOptions): LogContents {
  const snapshotPoint: SnapshotPoint = options.snapshotPoint ?? {
    index: logIndex(0),
    term: term(0),
    entryChain: entryChainText(startEntryChain(options.identity.clusterId)),
    configuration: new Uint8Array(0),
    generation: 0,
  };
  const { index: commit, term: snapshotTerm } = snapshotPoint;
  const hardState = options.hardState ?? { term: snapshotTerm, vote: nodeId(0), commit };
  assert(hardState.commit === commit, "SegmentedLog.create: commit is not the marker's index");
  return new LogContents({
    base: pointOf(snapshotPoint),
    hardState,
    snapshotPoint: snapshotRecord(snapshotPoint, { isReset: false }),
  });
}

function pointOf(snapshotPoint: SnapshotPoint): LogPoint {
  return {
    index: snapshotPoint.index,
    term: snapshotPoint.term,
    chain: parseEntryChain(snapshotPoint.entryChain),
  };
}

function snapshotRecord(
  snapshotPoint: SnapshotPoint,
  options: { readonly isReset: boolean },
): SnapshotRecord {
  const { configuration, generation } = snapshotPoint;
  assert(configuration.length <= CONFIGURATION_BYTES_MAX, "SegmentedLog: configuration too large");
  const { isReset } = options;
  return { kind: "marker", isReset, point: pointOf(snapshotPoint), generation, configuration };
}
