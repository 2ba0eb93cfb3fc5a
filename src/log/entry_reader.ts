/**
 * Reads entries from the segment files and verifies their checksums again. Reads run one at a time,
 * as the file handles require. Purges use the same queue, so no file is deleted during a read.
 * Appends may replace entries while a read awaits I/O, and the replaced bytes stay in the file. A
 * read that detects this restarts, so it never mixes entries of two histories.
 */
import { assertDefined } from "../base/errors/assert.ts";
import type { EntryChain } from "../base/checksums/entry_chain.ts";
import type { LogIndex } from "../base/names/ids.ts";
import { TaskQueue } from "../base/async/task_queue.ts";
import type { LogEntry } from "../node/ports/log.ts";
import { LogDamageError } from "./damage.ts";
import type { EntryPosition } from "./entry_positions.ts";
import { frameStart, readFrame } from "./format/frame.ts";
import type { LogContents } from "./log_contents.ts";
import { decodeRecords, type EntryRecord } from "./format/record.ts";
import type { SegmentFiles } from "./segment_files.ts";

/** The entries `[from, to)`, with a limit on their total payload size. */
export interface EntryRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly sizeBytesMax: number;
}

export class EntryReader {
  readonly #contents: LogContents;
  readonly #files: SegmentFiles;
  readonly #tasks = new TaskQueue();

  constructor(options: { readonly contents: LogContents; readonly files: SegmentFiles }) {
    this.#contents = options.contents;
    this.#files = options.files;
  }

  /** Runs `task` while no read is running. */
  exclusively<T>(task: () => Promise<T>): Promise<T> {
    return this.#tasks.run(task);
  }

  /**
   * Returns the entries `[from, to)` in order, up to `sizeBytesMax` but at least one. Entries that
   * were discarded meanwhile are omitted, so the result is empty if `from` was. Payloads are views
   * of buffers that only the caller holds.
   * @throws {LogDamageError} if the data on disk differs from what was written.
   */
  async read(range: EntryRange): Promise<readonly LogEntry[]> {
    return await this.exclusively(async () => {
      for (;;) {
        const { replacedCount } = this.#contents;
        const entries = await this.#read(range);
        if (replacedCount === this.#contents.replacedCount) return entries;
      }
    });
  }

  /** The hash chain value stored with an entry, if the entry exists. @throws {LogDamageError} */
  async chain(index: LogIndex): Promise<EntryChain | undefined> {
    return await this.exclusively(async () => {
      const found = this.#find(index);
      if (found === undefined) return undefined;
      const records = await this.#entriesFrom(found);
      return records.find((record) => record.point.index === index)?.point.chain;
    });
  }

  #find(index: number): ReturnType<LogContents["positions"]["find"]> {
    const { base, last, positions } = this.#contents;
    return index > base.index && index <= last.index ? positions.find(index) : undefined;
  }

  async #read(range: EntryRange): Promise<readonly LogEntry[]> {
    const entries: LogEntry[] = [];
    let sizeBytes = 0;
    let index: number = range.from;
    while (index < range.to) {
      const found = this.#find(index);
      if (found === undefined) break;
      const before = index;
      for (const record of await this.#entriesFrom(found)) {
        if (record.point.index !== index || index >= range.to) continue;
        sizeBytes += record.payload.length;
        if (entries.length > 0 && sizeBytes > range.sizeBytesMax) return entries;
        const { point, entryKind: kind, payload } = record;
        entries.push({ index: point.index, term: point.term, kind, payload });
        index += 1;
      }
      if (index === before) throw this.#missing(index, found.at);
    }
    return entries;
  }

  /** The valid entries from one position up to the next one. */
  async #entriesFrom(
    found: { readonly at: EntryPosition; readonly next: EntryPosition | undefined },
  ): Promise<readonly EntryRecord[]> {
    const { at: { sequence, offset: from }, next } = found;
    const segment = assertDefined(this.#files.find(sequence), "EntryReader: no such segment");
    const to = next?.sequence === sequence ? next.offset : segment.endOffset;
    const indexEnd = next?.index ?? Infinity;
    const window = await segment.read({ from, to });
    const entries: EntryRecord[] = [];
    for (let at = 0; from + at < to;) {
      const place = { file: segment.path, offset: from + at };
      const frame = readFrame(window, { at, chain: undefined });
      if (frame.kind !== "good") {
        const reason = frame.kind === "wrong" ? frame.reason : `found a ${frame.kind} frame`;
        throw new LogDamageError("damaged", place, reason);
      }
      const body = { from: frame.bodyAt, to: frame.bodyAt + frame.bodyBytes };
      for (const record of decodeRecords(window.data, body, place)) {
        if (record.kind === "entry" && record.point.index < indexEnd) entries.push(record);
      }
      at = frameStart(frame.endOffset) - from;
    }
    return entries;
  }

  #missing(index: number, position: EntryPosition): LogDamageError {
    const file = this.#files.find(position.sequence)?.path ?? `segment ${position.sequence}`;
    return new LogDamageError("missing", { file, offset: position.offset }, `no entry ${index}`);
  }
}
