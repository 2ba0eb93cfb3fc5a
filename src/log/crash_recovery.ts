/**
 * Reads and validates the log at startup. Each frame records how much of its file was durable
 * before the frame was written, so only the frames written after the last sync can be torn. What
 * follows a segment's last valid frame decides the outcome:
 *
 *     after the last valid frame                     in the last segment
 *     only zeros                                     the normal end of the log
 *     a blank header, then more data                 torn: save a copy, then clear
 *     a header whose body has unwritten sectors      torn: save a copy, then clear
 *     either, but later frames prove it was durable  missing: fail
 *     anything else                                  damaged: fail
 *
 * An earlier segment may end in any way, provided that the next segment continues the checksum
 * chain from its last valid frame. Otherwise it is reported as missing or damaged.
 *
 * Recovery also fails on a gap in the sequence numbers, on a file whose head, size or name differs
 * from what was published, and on a sealed last segment. Failures are `LogDamageError`s and change
 * no segment. Recovery is idempotent: running it again after a crash midway gives the same log.
 */
import { assertDefined } from "../base/errors/assert.ts";
import { FatalError } from "../base/errors/errors.ts";
import { isSameEntryChain } from "../base/checksums/entry_chain.ts";
import { type File, type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { ByteView } from "./format/byte_view.ts";
import { LogDamageError, type LogDamageKind } from "./damage.ts";
import {
  type FrameFinding,
  frameStart,
  type FrameWindow,
  type GoodFrame,
  isProvenDurable,
  readFrame,
} from "./format/frame.ts";
import { SEGMENT_SIZE_BYTES_MAX } from "./limits.ts";
import { LogContents } from "./log_contents.ts";
import {
  decodeRecords,
  type HeadRecord,
  type LogIdentity,
  type LogRecord,
} from "./format/record.ts";
import { parseSegmentName, Segment } from "./segment.ts";
import { TEMPORARY_SUFFIX } from "./segment_preparer.ts";
import { makeTailDurable, repairTornTail } from "./tail_repair.ts";

/** A repair that recovery made, to be reported to the operator. */
export type LogFinding =
  /** A temporary file left by a crash was removed. */
  | { readonly kind: "leftover_removed"; readonly file: string }
  /** A crash tore the last, unsynced frames; `[offset, offset + bytes)` was cleared. */
  | {
    readonly kind: "torn_tail_cleared";
    readonly file: string;
    readonly offset: number;
    readonly bytes: number;
    /** False if there was no disk space for the `.broken` copy. */
    readonly hasCopy: boolean;
  };

/** The recovered log. All of it is durable. */
export interface RecoveredLog {
  readonly identity: LogIdentity;
  readonly contents: LogContents;
  /** Oldest first, at least one. The last one is open for writing. */
  readonly segments: readonly Segment[];
  readonly findings: readonly LogFinding[];
}

interface SegmentFile {
  readonly name: string;
  readonly sequence: number;
  readonly firstIndex: number;
}

/** Where reading a segment stopped. */
interface Stop {
  readonly file: string;
  readonly offset: number;
  readonly finding: Exclude<FrameFinding, GoodFrame>;
  /** The durable offset recorded in the last valid frame; 0 if the whole file was durable. */
  readonly durableOffset: number;
  readonly isSealed: boolean;
}

/**
 * Reads the log in `directory`.
 * @throws {LogDamageError} if the log cannot be trusted. Only temporary files have been removed.
 * @throws {FatalError} (1) if there is no log, (74) on an I/O error.
 */
export async function recoverLog(options: {
  readonly fileSystem: FileSystem;
  readonly directory: string;
}): Promise<RecoveredLog> {
  const recovery = new Recovery(options.fileSystem, options.directory);
  return await recovery.run();
}

/** Lists the segment files in a directory, in sequence order. Other files are ignored. */
export async function listSegments(
  fileSystem: FileSystem,
  directory: string,
): Promise<readonly SegmentFile[]> {
  const files: SegmentFile[] = [];
  for (const name of await fileSystem.listFiles(directory)) {
    const parsed = parseSegmentName(name);
    if (parsed !== undefined) files.push({ name, ...parsed });
  }
  return files.sort((left, right) => left.sequence - right.sequence);
}

/** Removes temporary files left by a crash. Not durable until the directory is synced. */
export async function removeLeftovers(
  fileSystem: FileSystem,
  directory: string,
): Promise<readonly LogFinding[]> {
  const findings: LogFinding[] = [];
  for (const name of await fileSystem.listFiles(directory)) {
    if (!name.endsWith(TEMPORARY_SUFFIX)) continue;
    await fileSystem.remove(joinPath(directory, name));
    findings.push({ kind: "leftover_removed", file: name });
  }
  return findings;
}

class Recovery {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #findings: LogFinding[] = [];
  readonly #segments: Segment[] = [];
  #identity: LogIdentity | undefined;
  /** The state built from the records read so far. */
  #contents: LogContents | undefined;
  /** The checksum chain after the frames read so far; undefined before the first. */
  #chain: number | undefined;

  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
  }

  async run(): Promise<RecoveredLog> {
    this.#findings.push(...await removeLeftovers(this.#fileSystem, this.#directory));
    const files = await listSegments(this.#fileSystem, this.#directory);
    this.#assertGapless(files);
    // If only the process crashed, file names may be visible but not yet durable.
    await this.#fileSystem.syncDirectory(this.#directory);
    await this.#readAll(files);
    return {
      identity: assertDefined(this.#identity, "Recovery: no identity"),
      contents: assertDefined(this.#contents, "Recovery: no contents"),
      segments: this.#segments,
      findings: this.#findings,
    };
  }

  #assertGapless(files: readonly SegmentFile[]): void {
    if (files.length === 0) {
      throw new FatalError(1, `Cannot open log ${this.#directory}: no segment files found`);
    }
    for (const [at, file] of files.entries()) {
      const before = files[at - 1];
      if (before === undefined || file.sequence === before.sequence + 1) continue;
      if (file.sequence === before.sequence) {
        throw this.#damage("foreign", file.name, 0, `same sequence number as ${before.name}`);
      }
      throw this.#damage("missing", file.name, 0, `the previous segment is missing`);
    }
  }

  /** Reads all segments in order, loading the next one while the current one is checked. */
  async #readAll(files: readonly SegmentFile[]): Promise<void> {
    let stop: Stop | undefined;
    let loading: Promise<FrameWindow> | undefined;
    try {
      for (const [at, file] of files.entries()) {
        const window: FrameWindow = await (loading ?? this.#load(file));
        const next = files[at + 1];
        loading = next === undefined ? undefined : this.#load(next);
        const start = this.#readHead(window, file, stop);
        stop = this.#readFrames(window, { file: file.name, offset: start.endOffset });
        if (next === undefined) await this.#finish(window, stop, { ...start, file });
        else this.#segments.push(this.#segment(file, start.head, stop.offset, undefined));
      }
    } finally {
      // After an error, wait for the read-ahead. Its own failure would add no information.
      if (loading !== undefined) await Promise.allSettled([loading]);
    }
  }

  async #load(file: SegmentFile): Promise<FrameWindow> {
    const handle = this.#fileSystem.openSync(joinPath(this.#directory, file.name), "read");
    try {
      const size = handle.sizeSync();
      if (size > SEGMENT_SIZE_BYTES_MAX) {
        throw this.#damage("damaged", file.name, SEGMENT_SIZE_BYTES_MAX, "the file is too large");
      }
      const bytes = new Uint8Array(size);
      const count = await handle.read(bytes, 0);
      return { data: new ByteView(bytes.subarray(0, count)), offset: 0, sequence: file.sequence };
    } finally {
      handle.close();
    }
  }

  /** Checks a segment's first frame against the file name and the preceding segments. */
  #readHead(
    window: FrameWindow,
    file: SegmentFile,
    stop: Stop | undefined,
  ): { readonly head: HeadRecord; readonly endOffset: number } {
    const frame = readFrame(window, { at: 0, chain: undefined });
    if (frame.kind !== "good") {
      const kind = frame.kind === "wrong" && window.data.bytes.length > 0 ? "damaged" : "missing";
      throw this.#damage(kind, file.name, 0, "the segment has no valid header");
    }
    const records = this.#records(window, frame, { file: file.name, offset: 0 });
    const foreign = this.#problemWithOwner(records, file);
    if (foreign !== undefined) throw this.#damage("foreign", file.name, 0, foreign);
    if (stop !== undefined && frame.chainBefore !== this.#chain) {
      const reason = stop.finding.kind === "wrong" ? stop.finding.reason : "records are missing";
      const kind = stop.finding.kind === "wrong" ? "damaged" : "missing";
      const offset = frameStart(stop.offset);
      throw this.#damage(kind, stop.file, offset, `${reason}, and ${file.name} follows`);
    }
    const problem = this.#problemWithHead(records);
    if (problem !== undefined) throw this.#damage("damaged", file.name, 0, problem);
    this.#chain = frame.chainAfter;
    const [head] = records;
    if (head?.kind !== "head") throw this.#damage("damaged", file.name, 0, "no head record");
    return { head, endOffset: frame.endOffset };
  }

  /** Checks that the segment belongs to this log. The first segment defines the log's identity. */
  #problemWithOwner(records: readonly LogRecord[], file: SegmentFile): string | undefined {
    const [head] = records;
    if (head?.kind !== "head") return "the first frame is not a head";
    if (head.previous.index + 1 !== file.firstIndex) return "the file name does not match its head";
    this.#identity ??= head.identity;
    return isSameIdentity(this.#identity, head.identity) ? undefined : "it is from another log";
  }

  /**
   * Initializes the contents from the first segment's head, and checks later heads against them.
   */
  #problemWithHead(records: readonly LogRecord[]): string | undefined {
    const [head, state, snapshotPoint] = records;
    if (head?.kind !== "head" || state?.kind !== "hard_state" || snapshotPoint?.kind !== "marker") {
      return "the head is not complete";
    }
    if (this.#contents === undefined) {
      const { previous: base } = head;
      this.#contents = new LogContents({ base, hardState: state.hardState, snapshotPoint });
      return undefined;
    }
    const { last, hardState, snapshotPoint: known } = this.#contents;
    const isSame = head.previous.index === last.index && head.previous.term === last.term &&
      isSameEntryChain(head.previous.chain, last.chain) &&
      state.hardState.term === hardState.term && state.hardState.vote === hardState.vote &&
      state.hardState.commit === hardState.commit &&
      snapshotPoint.point.index === known.point.index &&
      snapshotPoint.generation === known.generation;
    return isSame ? undefined : "its head does not agree with the segments before it";
  }

  /** Applies frames from `offset` up to the first one that is not valid. */
  #readFrames(window: FrameWindow, from: { readonly file: string; readonly offset: number }): Stop {
    const contents = assertDefined(this.#contents, "Recovery: no head was read");
    const { file } = from;
    let offset = from.offset;
    let durableOffset = 0;
    for (;;) {
      const at = frameStart(offset);
      const frame = readFrame(window, { at, chain: this.#chain });
      if (frame.kind !== "good") {
        return { file, offset, finding: frame, durableOffset, isSealed: false };
      }
      if (frame.durableOffset > at) {
        throw this.#damage(
          "damaged",
          file,
          at,
          "the frame's durable offset is past its own offset",
        );
      }
      for (const record of this.#records(window, frame, { file, offset: at })) {
        if (record.kind === "sealed") {
          return { file, offset, finding: { kind: "blank" }, durableOffset, isSealed: true };
        }
        const problem = contents.problemWith(record);
        if (problem !== undefined) throw this.#damage("damaged", file, at, problem);
        contents.apply(record, { sequence: window.sequence, offset: at });
      }
      this.#chain = frame.chainAfter;
      offset = frame.endOffset;
      durableOffset = frame.durableOffset;
    }
  }

  #records(
    window: FrameWindow,
    frame: GoodFrame,
    place: { readonly file: string; readonly offset: number },
  ): readonly LogRecord[] {
    const range = { from: frame.bodyAt, to: frame.bodyAt + frame.bodyBytes };
    return decodeRecords(window.data, range, this.#place(place.file, place.offset));
  }

  /** Validates the end of the last segment, clears a torn tail, and opens the file for writing. */
  async #finish(
    window: FrameWindow,
    stop: Stop,
    last: { readonly file: SegmentFile; readonly head: HeadRecord },
  ): Promise<void> {
    const { name } = last.file;
    const size = window.data.bytes.length;
    if (size < last.head.sizeBytes) {
      throw this.#damage("missing", name, size, `truncated: expected ${last.head.sizeBytes} bytes`);
    }
    if (size > last.head.sizeBytes) {
      throw this.#damage("damaged", name, last.head.sizeBytes, "the file is larger than expected");
    }
    if (stop.isSealed) {
      throw this.#damage("missing", name, stop.offset, "the next segment is missing");
    }
    const { finding, offset } = stop;
    if (finding.kind === "wrong") {
      throw this.#damage("damaged", name, frameStart(offset), finding.reason);
    }
    const usedEnd = window.data.usedEnd(offset, size);
    let isCleared = true;
    if (usedEnd > offset) {
      if (isProvenDurable(window, offset)) {
        throw this.#damage("missing", name, frameStart(offset), "durable records are missing");
      }
      isCleared = await this.#repair(name, { from: offset, to: usedEnd });
    }
    const writer = this.#fileSystem.openSync(joinPath(this.#directory, name), "write");
    const range = { from: stop.durableOffset === 0 ? offset : stop.durableOffset, to: offset };
    await makeTailDurable(writer, range);
    const residueBytes = isCleared ? 0 : usedEnd - offset;
    this.#segments.push(this.#segment(last.file, last.head, offset, writer, residueBytes));
  }

  /** @returns false if the disk was full. The tail is then cleared before the first write. */
  async #repair(
    file: string,
    range: { readonly from: number; readonly to: number },
  ): Promise<boolean> {
    const { hasCopy, isCleared } = await repairTornTail({
      fileSystem: this.#fileSystem,
      directory: this.#directory,
      name: file,
      ...range,
    });
    const bytes = range.to - range.from;
    this.#findings.push({ kind: "torn_tail_cleared", file, offset: range.from, bytes, hasCopy });
    return isCleared;
  }

  #segment(
    file: SegmentFile,
    head: HeadRecord,
    endOffset: number,
    writer: File | undefined,
    residueBytes = 0,
  ): Segment {
    return new Segment({
      fileSystem: this.#fileSystem,
      directory: this.#directory,
      name: file.name,
      sequence: file.sequence,
      previous: head.previous,
      sizeBytes: head.sizeBytes,
      endOffset,
      durableOffset: endOffset,
      chain: assertDefined(this.#chain, "Recovery: no chain"),
      writer,
      residueBytes,
    });
  }

  #place(file: string, offset: number): { readonly file: string; readonly offset: number } {
    return { file: joinPath(this.#directory, file), offset };
  }

  #damage(kind: LogDamageKind, file: string, offset: number, reason: string): LogDamageError {
    return new LogDamageError(kind, this.#place(file, offset), reason);
  }
}

function isSameIdentity(left: LogIdentity, right: LogIdentity): boolean {
  return left.nodeId === right.nodeId && isSameBytes(left.clusterId, right.clusterId) &&
    isSameBytes(left.incarnation, right.incarnation);
}

function isSameBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && left.every((byte, at) => byte === right[at]);
}
