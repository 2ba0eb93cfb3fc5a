/**
 * One segment file, named `SEQUENCE-FIRST.log` with two 16-digit hex numbers. FIRST is the index
 * after the point in its head record. The file holds consecutive frames (format/frame.ts), followed
 * by zeros up to a fixed size.
 *
 * Lifecycle: written under a temporary name (pending), synced, renamed (published), sealed once the
 * next segment is published, and finally purged. A file with its final name has therefore lost data
 * if its head is invalid, its size differs from that in its head, or it is sealed but is the last.
 *
 * Invariant: `[0, durableOffset)` survives a crash; `[endOffset, sizeBytes)` is zero.
 */
import { assert, assertDefined } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import {
  type File,
  type FileSystem,
  joinPath,
  type SyncOptions,
} from "../base/os/files/file_system.ts";
import { ByteView } from "./format/byte_view.ts";
import type { FrameWindow } from "./format/frame.ts";
import type { LogPoint } from "./format/record.ts";

const NAME_PATTERN = /^([0-9a-f]{16})-([0-9a-f]{16})\.log$/;

function segmentName(segment: { sequence: number; firstIndex: number }): string {
  return `${hex16(segment.sequence)}-${hex16(segment.firstIndex)}.log`;
}

/** Parses a segment file name. Returns undefined for any other name. */
export function parseSegmentName(
  name: string,
): { readonly sequence: number; readonly firstIndex: number } | undefined {
  const match = NAME_PATTERN.exec(name);
  if (match === null) return undefined;
  return { sequence: parseInt(match[1] ?? "", 16), firstIndex: parseInt(match[2] ?? "", 16) };
}

function hex16(value: number): string {
  return value.toString(16).padStart(16, "0");
}

/** A segment file and its open handles. */
export class Segment {
  readonly sequence: number;
  /** The point before its first entry. */
  readonly previous: LogPoint;
  readonly sizeBytes: number;
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  /** The temporary name while pending. */
  #name: string;
  /** Absent once the next segment is published. */
  #writer: File | undefined;
  /** Opened along with the writer, so that reads work during a sync or a rename. */
  #reader: File | undefined;
  #endOffset: number;
  #durableOffset: number;
  /** The checksum chain after the last frame. Meaningful only if the segment was written to. */
  #chain: number;
  /** Bytes after the last frame that may be nonzero, left by a write that ran out of disk space. */
  #residueBytes: number;

  /** Takes ownership of `writer`. `durableOffset` is 0 while the segment is pending. */
  constructor(options: {
    readonly fileSystem: FileSystem;
    readonly directory: string;
    readonly name: string;
    readonly sequence: number;
    readonly previous: LogPoint;
    readonly sizeBytes: number;
    readonly endOffset: number;
    readonly durableOffset: number;
    readonly chain: number;
    readonly writer: File | undefined;
    /** Bytes after `endOffset` that must be zeroed before the next write. Default: 0. */
    readonly residueBytes?: number;
  }) {
    this.sequence = options.sequence;
    this.previous = options.previous;
    this.sizeBytes = options.sizeBytes;
    this.#fileSystem = options.fileSystem;
    this.#directory = options.directory;
    this.#name = options.name;
    this.#endOffset = options.endOffset;
    this.#durableOffset = options.durableOffset;
    this.#chain = options.chain;
    this.#residueBytes = options.residueBytes ?? 0;
    this.#writer = options.writer;
    if (options.writer !== undefined) {
      this.#reader = options.fileSystem.openSync(options.writer.path, "read");
    }
  }

  get name(): string {
    return this.#name;
  }

  get path(): string {
    return joinPath(this.#directory, this.#name);
  }

  /** The offset of the next frame. */
  get endOffset(): number {
    return this.#endOffset;
  }

  get durableOffset(): number {
    return this.#durableOffset;
  }

  /** The checksum chain after the last frame written. */
  get chain(): number {
    return this.#chain;
  }

  get isDirty(): boolean {
    return this.#durableOffset < this.#endOffset;
  }

  /**
   * Writes frames at the end, into the page cache.
   * @throws {OperatingError} `disk_full`: nothing has changed. @throws {FatalError}
   */
  async write(
    frames: { readonly bytes: Uint8Array; readonly chain: number },
    options?: SyncOptions,
  ): Promise<void> {
    const { bytes } = frames;
    const writer = assertDefined(this.#writer, "Segment.write: sealed");
    assert(this.#endOffset + bytes.length <= this.sizeBytes, "Segment.write: past the end");
    if (this.#residueBytes > 0) await this.clear();
    try {
      if (options?.mayBlock === true) writer.writeSync(bytes, this.#endOffset);
      else await writer.write(bytes, this.#endOffset, { isSyncNext: true });
    } catch (error) {
      // The file is preallocated, so only a copy-on-write file system can run out of space here.
      if (error instanceof OperatingError) {
        this.#residueBytes = bytes.length;
        await this.clear();
      }
      throw error;
    }
    this.#endOffset += bytes.length;
    this.#chain = frames.chain;
  }

  /**
   * Zeroes the remains of a write that ran out of space. Otherwise they could follow shorter
   * frames, or be read as entries that precede the next segment. Zeroing needs disk space too.
   * @throws {OperatingError} `disk_full`: call it again later. @throws {FatalError}
   */
  async clear(): Promise<void> {
    if (this.#residueBytes === 0) return;
    const writer = assertDefined(this.#writer, "Segment.clear: sealed");
    await writer.write(new Uint8Array(this.#residueBytes), this.#endOffset);
    this.#residueBytes = 0;
  }

  /** Makes written data durable. @throws {FatalError} which must never be retried. */
  async syncData(options?: SyncOptions): Promise<void> {
    const end = this.#endOffset;
    await assertDefined(this.#writer, "Segment.syncData: sealed").syncData(options);
    assert(end === this.#endOffset, "Segment.syncData: written while a sync was in flight");
    this.#durableOffset = end;
  }

  /** Makes a pending segment part of the log: content first, then the name. @throws {FatalError} */
  async publish(): Promise<void> {
    const end = this.#endOffset;
    const name = segmentName({ sequence: this.sequence, firstIndex: this.previous.index + 1 });
    await assertDefined(this.#writer, "Segment.publish: sealed").sync();
    await this.#fileSystem.rename(this.path, joinPath(this.#directory, name));
    this.#name = name;
    await this.#fileSystem.syncDirectory(this.#directory);
    assert(end === this.#endOffset, "Segment.publish: written while a sync was in flight");
    this.#durableOffset = end;
  }

  /** Called once the next segment is published. */
  closeWriter(): void {
    this.#writer?.close();
    this.#writer = undefined;
  }

  /** From now on, each read opens the file. Must not be called during a read. */
  closeReader(): void {
    this.#reader?.close();
    this.#reader = undefined;
  }

  /**
   * Reads `[from, to)`, or less if the file is shorter. One call at a time.
   * @throws {FatalError}
   */
  async read(range: { readonly from: number; readonly to: number }): Promise<FrameWindow> {
    const file = this.#reader ?? this.#fileSystem.openSync(this.path, "read");
    try {
      const bytes = new Uint8Array(range.to - range.from);
      const count = await file.read(bytes, range.from);
      const data = new ByteView(bytes.subarray(0, count));
      return { data, offset: range.from, sequence: this.sequence };
    } finally {
      if (file !== this.#reader) file.close();
    }
  }
}
