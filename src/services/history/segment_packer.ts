/** Packs a node's applied entries into segments, from a given position on. */
import { logIndex } from "../../base/names/ids.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import type { LogEntry } from "../../node/ports/log.ts";
import type { DecisionScan } from "../../node/loop/apply/decision_scan.ts";
import type { HistorySource, Position } from "./history_source.ts";
import type { PackedSegment } from "./history_store.ts";
import { type Check, encodeEntries, isLoad, timeAfter } from "./segment.ts";

/** The payloads of one segment, unless a single entry is larger. */
const SEGMENT_BYTES_MAX = 2 * 1024 * 1024;

/** It must not be used again after an error, or once one of its segments could not be stored. */
export class SegmentPacker {
  readonly #source: HistorySource;
  readonly #decisions: DecisionScan;
  /** The last entry that is packed. */
  #position: Position;
  /** The last change of extensions that this object has packed; 0 for none. */
  extensionsIndex = 0;

  constructor(source: HistorySource, position: Position) {
    this.#source = source;
    this.#decisions = source.newDecisionScan();
    this.#position = position;
  }

  /** The next segment, which ends at `last` or earlier. */
  async next(last: number, checks: readonly Check[]): Promise<PackedSegment> {
    const commitIndex = this.#source.commitIndex();
    const read = await this.#read(this.#position.index + 1, last);
    this.#decisions.add(read);
    while (this.#decisions.index < commitIndex) {
      this.#decisions.add(await this.#read(this.#decisions.index + 1, commitIndex));
    }
    const loadAt = read.findIndex(isLoad);
    const packed = await this.#pack(loadAt < 0 ? read : read.slice(0, loadAt || 1), checks);
    this.#position = { index: packed.file.last, timeMs: packed.file.timeMs };
    return packed;
  }

  async #read(first: number, last: number): Promise<readonly LogEntry[]> {
    const range = { from: logIndex(first), to: logIndex(last + 1) };
    const entries = await this.#source.log.read({ ...range, sizeBytesMax: SEGMENT_BYTES_MAX });
    if (entries.length === 0) throw compactedError(first);
    return entries;
  }

  async #pack(entries: readonly LogEntry[], allChecks: readonly Check[]): Promise<PackedSegment> {
    const { clusterId, build, log } = this.#source;
    const { index, timeMs: startMs } = this.#position;
    const [first, last] = [index + 1, index + entries.length];
    const entryChain = await log.entryChain(logIndex(last));
    if (entryChain === undefined) throw compactedError(last);
    const change = entries.findLast(({ kind, payload }) =>
      kind === "normal" && kindByteOf(payload) === KIND.useExtensions
    );
    this.extensionsIndex = change?.index ?? this.extensionsIndex;
    const records = encodeEntries(entries);
    const aborts = this.#decisions.take({ first, last });
    const checks = allChecks.filter((check) => check.index >= first && check.index <= last)
      .map(({ index, entryChain, resultChain, databases }) => ({
        index,
        entryChain,
        resultChain,
        ...databases && { databases },
      }));
    const kind = entries.length === 1 && entries.some(isLoad) ? "load" : "log";
    const timeMs = entries.reduce(timeAfter, startMs);
    return {
      file: { kind, clusterId, first, last, timeMs, sizeBytes: records.length, entryChain },
      head: { clusterId, first, last, startMs, build, aborts, checks },
      parts: [records],
    };
  }
}

function compactedError(index: number): Error {
  return new Error(`entry ${index} was compacted out of the log before it could be stored`);
}
