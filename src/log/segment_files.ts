/**
 * Manages the segment files: which one is written to, rotation, publishing and purging.
 * Invariant: published segments have consecutive sequence numbers at every instant. Files are added
 * at the new end and removed at the old end one at a time, each change durable before the next.
 * Pending segments follow the published ones and hold only unacknowledged data.
 * This module sees only the sizes of records, not their meaning.
 */
import { assert } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import {
  type File,
  type FileSystem,
  joinPath,
  type SyncOptions,
} from "../base/os/files/file_system.ts";
import { frameBytes, type FrameContext } from "./format/frame.ts";
import {
  type FramePlan,
  FrameWriter,
  planFrames,
  type PlannedFrame,
} from "./format/frame_writer.ts";
import { isLargeFrame, writeLargeFrame } from "./format/large_frame.ts";
import { RESERVE_BYTES, SEGMENT_SIZE_BYTES_URGENT } from "./limits.ts";
import type { LogPoint, LogRecord } from "./format/record.ts";
import { Segment } from "./segment.ts";
import { SegmentPreparer, TEMPORARY_SUFFIX } from "./segment_preparer.ts";
import { BROKEN_SUFFIX } from "./tail_repair.ts";

/** The size of the seal frame, including the padding that may precede it. */
const SEAL_BYTES = 112;
const BLOCK_BYTES = 4096;

/** Records to write together, plus what is needed to start a new segment for them. */
export interface RecordBatch {
  readonly records: readonly LogRecord[];
  /** Votes and snapshot records may use the reserve; entries may not. */
  readonly mayUseReserve: boolean;
  /** The log's last point before the batch. */
  readonly previous: LogPoint;
  /** Builds the first records of a segment of this size. Their own size must not depend on it. */
  readonly headRecords: (sizeBytes: number) => readonly LogRecord[];
}

/** Where a batch was written. */
export interface WrittenBatch {
  readonly sequence: number;
  readonly plan: FramePlan;
}

export class SegmentFiles {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #segmentSizeBytes: number;
  readonly #reserveBytes: number;
  readonly #preparer: SegmentPreparer;
  readonly spare: SegmentPreparer;
  readonly #writer = new FrameWriter();
  #published: Segment[];
  #pending: Segment[] = [];
  /** The next batch starts a new segment. */
  #isCut = false;

  /** Takes ownership of `segments`, oldest first. A new log has none. */
  constructor(options: {
    readonly fileSystem: FileSystem;
    readonly directory: string;
    readonly segmentSizeBytes: number;
    readonly segments: readonly Segment[];
  }) {
    const { fileSystem, directory, segmentSizeBytes } = options;
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.#segmentSizeBytes = segmentSizeBytes;
    this.#reserveBytes = Math.min(RESERVE_BYTES, Math.floor(segmentSizeBytes / 8));
    this.#preparer = new SegmentPreparer({ fileSystem, directory, sizeBytes: segmentSizeBytes });
    this.spare = new SegmentPreparer({
      fileSystem,
      directory,
      sizeBytes: segmentSizeBytes,
      purpose: "spare",
    });
    this.#published = [...options.segments];
  }

  /** Published segments, oldest first. */
  get published(): readonly Segment[] {
    return this.#published;
  }

  /** Bytes in frames, over all segments. */
  get usedBytes(): number {
    let bytes = 0;
    for (const segment of this.#published) bytes += segment.endOffset;
    for (const segment of this.#pending) bytes += segment.endOffset;
    return bytes;
  }

  /** Preallocated bytes available for frames of entries, even if the disk is full. */
  get preallocatedBytes(): number {
    const current = this.#current;
    const here = current === undefined ? 0 : current.sizeBytes - current.endOffset;
    return Math.max(0, here - this.#reservedTailBytes) +
      Math.max(0, this.#preparer.readyBytes - this.#reservedTailBytes);
  }

  /** Free space on the file system that holds the log. */
  async freeBytes(): Promise<number> {
    return await this.#fileSystem.freeBytes(this.#directory);
  }

  /** The segment with this number, published or pending. */
  find(sequence: number): Segment | undefined {
    const first = this.#published[0]?.sequence ?? sequence;
    return this.#published[sequence - first] ??
      this.#pending[sequence - first - this.#published.length];
  }

  /** Starts preallocating the next segment file. */
  prepare(): void {
    this.#preparer.start();
  }

  /** @throws {FatalError} if background preallocation hit a disk error. */
  assertHealthy(): void {
    this.#preparer.assertHealthy();
    this.spare.assertHealthy();
  }

  /**
   * Starts a new segment with the next batch, so the current one can be purged. Needs disk space.
   */
  cut(): void {
    this.#isCut = true;
  }

  /**
   * Writes a batch to the page cache. No other write may run concurrently.
   * @throws {OperatingError} `disk_full`: nothing has changed. @throws {FatalError}
   */
  async write(batch: RecordBatch, options?: SyncOptions): Promise<WrittenBatch> {
    const current = this.#current;
    if (current === undefined) return await this.#writeToNext(batch, { sequence: 1, chain: 0 });
    const { sequence, chain, durableOffset } = current;
    const plan = planFrames([batch.records], current.endOffset);
    const kept = batch.mayUseReserve ? SEAL_BYTES : this.#reservedTailBytes;
    const isFull = plan.endOffset + kept > current.sizeBytes;
    if (this.#isCut || isFull) {
      try {
        return await this.#writeToNext(batch, { sequence: sequence + 1, chain });
      } catch (error) {
        if (isFull || !(error instanceof OperatingError)) throw error;
        // No space for a new segment, but the current one has some. A later cut can try again.
        this.#isCut = false;
      }
    }
    await current.write(this.#writer.encode(plan, { sequence, chain, durableOffset }), options);
    return { sequence, plan };
  }

  /**
   * Like `write`, but writes in chunks, yielding between them, and into a new segment. If the
   * process dies midway, only a temporary file is left.
   */
  async writeLarge(batch: RecordBatch): Promise<WrittenBatch> {
    const current = this.#current;
    assert(current !== undefined, "SegmentFiles.writeLarge: an empty log");
    await current.clear();
    const sequence = current.sequence + 1;
    const needed = planFrames([batch.headRecords(0), batch.records], 0).endOffset +
      this.#reservedTailBytes;
    const sizeBytes = this.#urgentSize(needed);
    const plan = planFrames([batch.headRecords(sizeBytes), batch.records], 0);
    const name = `${sequence}${TEMPORARY_SUFFIX}`;
    const file = await this.#fileSystem.create(joinPath(this.#directory, name));
    let { chain } = current;
    try {
      for (const frame of plan.frames) {
        const context = { sequence, chain, durableOffset: 0 };
        chain = isLargeFrame(frame)
          ? await writeLargeFrame(file, frame, context)
          : await this.#writeFrame(file, frame, context);
      }
      await file.write(new Uint8Array(sizeBytes - plan.endOffset), plan.endOffset);
    } catch (error) {
      await this.#abandon(file, error);
      throw error;
    }
    this.#addPending({ batch, sequence, sizeBytes, name, chain, plan, file });
    return { sequence, plan };
  }

  async #writeFrame(
    file: File,
    frame: PlannedFrame,
    context: Omit<FrameContext, "offset">,
  ): Promise<number> {
    const { offset } = frame;
    const plan = {
      frames: [frame],
      startOffset: offset,
      endOffset: offset + frameBytes(frame.bodyBytes),
    };
    const { bytes, chain } = this.#writer.encode(plan, context);
    await file.write(bytes, offset);
    return chain;
  }

  /** Makes all that was written durable and publishes what is pending. @throws {FatalError} */
  async sync(options?: SyncOptions): Promise<readonly Segment[]> {
    const replaced: Segment[] = [];
    let current = this.#published.at(-1);
    if (this.#pending.length === 0) {
      if (current?.isDirty) await current.syncData(options);
      return replaced;
    }
    for (let next = this.#pending[0]; next !== undefined; next = this.#pending[0]) {
      // Sync in log order: an entry is durable only if all earlier ones are.
      if (current?.isDirty) await current.syncData();
      await next.publish();
      this.#pending.shift();
      this.#published.push(next);
      if (current !== undefined) {
        await this.#seal(current);
        current.closeWriter();
        replaced.push(current);
      }
      current = next;
    }
    this.#preparer.start();
    return replaced;
  }

  /**
   * Durably deletes the segments before `sequence`, one by one, oldest first.
   * @throws {FatalError}
   */
  async removeBefore(sequence: number): Promise<void> {
    for (let oldest = this.#published[0]; oldest !== undefined; oldest = this.#published[0]) {
      if (oldest.sequence >= sequence) return;
      assert(this.#published.length > 1, "SegmentFiles.removeBefore: the last one");
      this.#published.shift();
      await this.#fileSystem.remove(oldest.path);
      const brokenPath = oldest.path + BROKEN_SUFFIX;
      if (await this.#fileSystem.exists(brokenPath)) await this.#fileSystem.remove(brokenPath);
      await this.#fileSystem.syncDirectory(this.#directory);
    }
  }

  /** Closes all handles. Pending segments are lost, as in a crash. */
  async close(): Promise<void> {
    await this.#preparer.close();
    await this.spare.close();
    for (const segment of [...this.#published, ...this.#pending]) {
      segment.closeWriter();
      segment.closeReader();
    }
  }

  get #current(): Segment | undefined {
    return this.#pending.at(-1) ?? this.#published.at(-1);
  }

  /** Bytes at the end of a segment that entries must leave free. */
  get #reservedTailBytes(): number {
    return SEAL_BYTES + this.#reserveBytes;
  }

  /** Starts a pending segment that contains the batch. */
  async #writeToNext(
    batch: RecordBatch,
    before: { readonly sequence: number; readonly chain: number },
  ): Promise<WrittenBatch> {
    const { sequence, chain } = before;
    await this.#current?.clear();
    const needed = planFrames([batch.headRecords(0), batch.records], 0).endOffset +
      this.#reservedTailBytes;
    const prepared = this.#preparer.take(needed);
    const sizeBytes = prepared?.sizeBytes ?? this.#urgentSize(needed);
    const plan = planFrames([batch.headRecords(sizeBytes), batch.records], 0);
    assert(plan.endOffset <= sizeBytes, "SegmentFiles: the new segment is too small");
    const frames = this.#writer.encode(plan, { sequence, chain, durableOffset: 0 });
    const name = prepared?.name ?? `${sequence}${TEMPORARY_SUFFIX}`;
    const path = joinPath(this.#directory, name);
    const writer = prepared?.file ?? await this.#fileSystem.create(path);
    try {
      const { bytes } = frames;
      await writer.write(bytes, 0);
      if (prepared === undefined) {
        await writer.write(new Uint8Array(sizeBytes - bytes.length), bytes.length);
      }
    } catch (error) {
      await this.#abandon(writer, error);
      throw error;
    }
    this.#addPending({ batch, sequence, sizeBytes, name, chain: frames.chain, plan, file: writer });
    return { sequence, plan };
  }

  #addPending(begun: {
    readonly batch: RecordBatch;
    readonly sequence: number;
    readonly sizeBytes: number;
    readonly name: string;
    readonly chain: number;
    readonly plan: FramePlan;
    readonly file: File;
  }): void {
    const { batch, sequence, sizeBytes, name, chain, plan, file: writer } = begun;
    this.#isCut = false;
    this.#pending.push(
      new Segment({
        fileSystem: this.#fileSystem,
        directory: this.#directory,
        name,
        sequence,
        previous: batch.previous,
        sizeBytes,
        endOffset: plan.endOffset,
        durableOffset: 0,
        chain,
        writer,
      }),
    );
  }

  async #abandon(file: File, error: unknown): Promise<void> {
    file.close();
    if (error instanceof OperatingError) await this.#fileSystem.remove(file.path);
  }

  /** Keeps an on-demand segment small, since it must be zero-filled before the batch is durable. */
  #urgentSize(needed: number): number {
    const usual = Math.min(SEGMENT_SIZE_BYTES_URGENT, this.#segmentSizeBytes);
    return Math.max(usual, Math.ceil(needed / BLOCK_BYTES) * BLOCK_BYTES);
  }

  /**
   * Records in a segment that the next one exists, so that recovery detects the next one's loss.
   */
  async #seal(segment: Segment): Promise<void> {
    const { sequence, chain, durableOffset } = segment;
    const plan = planFrames([[{ kind: "sealed" }]], segment.endOffset);
    try {
      await segment.write(this.#writer.encode(plan, { sequence, chain, durableOffset }));
    } catch (error) {
      // Disk full, only possible with copy-on-write. The segment is valid without a seal.
      if (error instanceof OperatingError) return;
      throw error;
    }
    await segment.syncData();
  }
}
