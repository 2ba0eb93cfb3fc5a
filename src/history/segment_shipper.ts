/**
 * Stores the leader's applied entries as segments, from a given position on. Every hundred small
 * segments are stored again as one, so that a week of history is not a million files.
 */
import { logIndex } from "../base/ids.ts";
import { KIND, kindByteOf } from "../command/command_format.ts";
import type { LogEntry } from "../node/ports.ts";
import { AbortScan } from "./abort_scan.ts";
import type { HistoryFile, NewFile, SegmentFile } from "./history_file.ts";
import type { HistorySource, Position } from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";
import {
  type Check,
  encodeEntries,
  encodeHead,
  isLoad,
  type SegmentHead,
  timeAfter,
} from "./segment.ts";

/** The payloads of one segment, unless a single entry is larger. */
const SEGMENT_BYTES_MAX = 2 * 1024 * 1024;

const MERGED_SEGMENTS_MAX = 100;
/** Fewer segments than this are not worth a second upload. */
const MERGED_SEGMENTS_MIN = 8;

interface Packed {
  readonly file: NewFile<SegmentFile>;
  readonly head: SegmentHead;
  readonly parts: readonly Uint8Array[];
}

/** It must not be used again after an error. */
export class SegmentShipper {
  readonly #source: HistorySource;
  readonly #store: HistoryStore;
  readonly #aborts = new AbortScan();
  /** Consecutive segments that wait to be merged. */
  #recent: Packed[] = [];
  /** The last entry that is stored. */
  position: Position;
  /** The last change of extensions that this object has stored; 0 for none. */
  extensionsIndex = 0;

  constructor(options: {
    readonly source: HistorySource;
    readonly store: HistoryStore;
    readonly position: Position;
  }) {
    this.#source = options.source;
    this.#store = options.store;
    this.position = options.position;
  }

  /**
   * Stores the next segment, which ends at `last` or earlier.
   * @param commitIndex the log is searched for decisions up to here.
   * @returns the new files: the segment, and possibly a merged one.
   */
  async ship({ last, commitIndex, checks }: {
    readonly last: number;
    readonly commitIndex: number;
    readonly checks: readonly Check[];
  }): Promise<readonly HistoryFile[]> {
    const read = await this.#read(this.position.index + 1, last);
    this.#aborts.add(read);
    while (this.#aborts.index < commitIndex) {
      this.#aborts.add(await this.#read(this.#aborts.index + 1, commitIndex));
    }
    const loadAt = read.findIndex(isLoad);
    const packed = await this.#pack(loadAt < 0 ? read : read.slice(0, loadAt || 1), checks);
    const files = [await this.#save(packed)];
    this.position = { index: packed.file.last, timeMs: packed.file.timeMs };
    const merged = this.#merge(packed);
    return merged === undefined ? files : [...files, await this.#save(merged)];
  }

  async #read(first: number, last: number): Promise<readonly LogEntry[]> {
    const range = { from: logIndex(first), to: logIndex(last + 1) };
    const entries = await this.#source.log.read({ ...range, sizeBytesMax: SEGMENT_BYTES_MAX });
    if (entries.length === 0) throw compactedError(first);
    return entries;
  }

  async #pack(entries: readonly LogEntry[], allChecks: readonly Check[]): Promise<Packed> {
    const { clusterId, build, log } = this.#source;
    const { index, timeMs: startMs } = this.position;
    const [first, last] = [index + 1, index + entries.length];
    const entryChain = await log.entryChain(logIndex(last));
    if (entryChain === undefined) throw compactedError(last);
    const change = entries.findLast(({ kind, payload }) =>
      kind === "normal" && kindByteOf(payload) === KIND.useExtensions
    );
    this.extensionsIndex = change?.index ?? this.extensionsIndex;
    const records = encodeEntries(entries);
    const aborts = this.#aborts.take({ first, last });
    const checks = allChecks.filter((check) => check.index >= first && check.index <= last)
      .map(({ index, entryChain, resultChain }) => ({ index, entryChain, resultChain }));
    const kind = entries.length === 1 && entries.some(isLoad) ? "load" : "log";
    const timeMs = entries.reduce(timeAfter, startMs);
    return {
      file: { kind, clusterId, first, last, timeMs, sizeBytes: records.length, entryChain },
      head: { clusterId, first, last, startMs, build, aborts, checks },
      parts: [records],
    };
  }

  #save({ file, head, parts }: Packed): Promise<HistoryFile> {
    return this.#store.saveSegment(file, [encodeHead(head), ...parts]);
  }

  /** @returns the merged segment, if one is due. */
  #merge(newest: Packed): Packed | undefined {
    const recent = this.#recent;
    if (newest.file.kind === "log") recent.push(newest);
    const sizeBytes = recent.reduce((sum, { file }) => sum + file.sizeBytes, 0);
    const isOpen = newest.file.kind === "log" && recent.length < MERGED_SEGMENTS_MAX &&
      sizeBytes < SEGMENT_BYTES_MAX;
    if (isOpen) return undefined;
    this.#recent = [];
    const [start, end] = [recent[0], recent.at(-1)];
    if (start === undefined || end === undefined) return undefined;
    if (recent.length < MERGED_SEGMENTS_MIN || end.file.sizeBytes >= SEGMENT_BYTES_MAX) {
      return undefined;
    }
    const aborts = recent.flatMap(({ head }) => head.aborts);
    const checks = recent.flatMap(({ head }) => head.checks);
    return {
      file: { ...end.file, first: start.file.first, sizeBytes },
      head: { ...start.head, last: end.head.last, aborts, checks },
      parts: recent.flatMap(({ parts }) => parts),
    };
  }
}

function compactedError(index: number): Error {
  return new Error(`entry ${index} was compacted out of the log before it could be stored`);
}
