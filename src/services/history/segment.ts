/**
 * The content of a history segment, format 1: consecutive committed entries, with all that a replay
 * needs besides the database before them.
 *
 *   one line of JSON: `SegmentHead`, whose property names are the keys on disk
 *   per entry: f64 term | u8 kind (0 normal, 1 configuration change) | u32 length | payload
 *
 * Little-endian. gzip's checksum detects damage, and the checks detect wrong entries or results.
 */
import {
  entryChainText,
  nextEntryChain,
  parseEntryChain,
} from "../../base/checksums/entry_chain.ts";
import { logIndex, term } from "../../base/names/ids.ts";
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import { advancesTime, KIND, kindByteOf, LITTLE_ENDIAN } from "../../command/command_format.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { isForNamedDatabase } from "../../command/database_id.ts";
import type { LogEntry } from "../../node/ports/log.ts";
import type { SegmentFile } from "./history_file.ts";

/** Both hash chains (S3) as the cluster computed them, right after the entry at `index`. */
export interface Check {
  readonly index: number;
  readonly entryChain: string;
  /** That of the default database. */
  readonly resultChain: string;
  /** The named databases that were written since the last check, each as of its last entry. */
  readonly databases?: readonly (readonly [id: number, index: number, resultChain: string])[];
}

/** A long write (A4) that the cluster aborted. */
export interface Abort {
  readonly index: number;
  readonly reason: string;
}

/** As in data_directory/build_record.ts. */
export interface Build {
  readonly version: string;
  readonly id: string | null;
  readonly options: string;
}

export interface SegmentHead {
  readonly clusterId: string;
  readonly first: number;
  readonly last: number;
  /** The replicated time (T1) before the first entry. */
  readonly startMs: number;
  /** The SQLite of the node that stored the segment. */
  readonly build: Build;
  /** Both are in index order. */
  readonly aborts: readonly Abort[];
  readonly checks: readonly Check[];
}

export interface TimedEntry extends LogEntry {
  /** The replicated time after the entry. */
  readonly timeMs: number;
}

export interface Segment extends SegmentHead {
  readonly entries: readonly TimedEntry[];
}

const KIND_AT = 8;
const LENGTH_AT = 9;
const RECORD_HEAD_BYTES = 13;
const LINE_FEED = 10;

const READER = new CommandReader();

/** Whether the entry holds a client's SQL or load. */
export function isWrite({ kind, payload }: LogEntry): boolean {
  return kind === "normal" && kindByteOf(payload) === KIND.execute;
}

/** Only that of the default database, which ends a range. */
export function isLoad(entry: LogEntry): boolean {
  if (!isWrite(entry) || isForNamedDatabase(entry.payload)) return false;
  return headerOf(entry).loadedFile !== undefined;
}

/** Whether the entry is a write, or changes the list of databases. */
export function isTimed({ kind, payload }: LogEntry): boolean {
  return kind === "normal" && advancesTime(kindByteOf(payload));
}

/** The replicated time (T1) after `entry`, as the writer computes it. */
export function timeAfter(beforeMs: number, entry: LogEntry): number {
  const isReset = entry.kind === "normal" && kindByteOf(entry.payload) === KIND.setTime;
  if (!isReset && !isTimed(entry)) return beforeMs;
  const { nowMs } = headerOf(entry);
  return isReset ? nowMs : Math.max(beforeMs, nowMs);
}

function headerOf({ payload }: LogEntry): CommandReader {
  READER.open(payload);
  READER.close();
  return READER;
}

export function encodeHead(head: SegmentHead): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(head)}\n`);
}

export function encodeEntries(entries: readonly LogEntry[]): Uint8Array {
  const sizeBytes = entries.reduce((sum, { payload }) => sum + payload.length, 0);
  const bytes = new Uint8Array(sizeBytes + entries.length * RECORD_HEAD_BYTES);
  const view = new DataView(bytes.buffer);
  let at = 0;
  for (const { term, kind, payload } of entries) {
    view.setFloat64(at, term, LITTLE_ENDIAN);
    bytes[at + KIND_AT] = kind === "normal" ? 0 : 1;
    view.setUint32(at + LENGTH_AT, payload.length, LITTLE_ENDIAN);
    bytes.set(payload, at + RECORD_HEAD_BYTES);
    at += RECORD_HEAD_BYTES + payload.length;
  }
  return bytes;
}

/** The payloads are views of `bytes`. @throws {Error} if it is not the content of `file`. */
export function decodeSegment(bytes: Uint8Array, file: SegmentFile): Segment {
  const headBytes = bytes.indexOf(LINE_FEED) + 1;
  const head = decodeHead(bytes.subarray(0, headBytes), file);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const entries: TimedEntry[] = [];
  let timeMs = head.startMs;
  let at = headBytes;
  while (at + RECORD_HEAD_BYTES <= bytes.length) {
    const from = at + RECORD_HEAD_BYTES;
    const to = from + view.getUint32(at + LENGTH_AT, LITTLE_ENDIAN);
    const entryTerm = view.getFloat64(at, LITTLE_ENDIAN);
    if (to > bytes.length || !Number.isSafeInteger(entryTerm) || entryTerm < 0) break;
    const entry = {
      index: logIndex(head.first + entries.length),
      term: term(entryTerm),
      kind: bytes[at + KIND_AT] === 0 ? "normal" as const : "conf_change" as const,
      payload: bytes.subarray(from, to),
      timeMs,
    };
    timeMs = entry.timeMs = timeAfter(timeMs, entry);
    entries.push(entry);
    at = to;
  }
  const isWhole = at === bytes.length && at - headBytes === file.sizeBytes;
  if (!isWhole || entries.at(-1)?.index !== head.last) {
    throw new Error("it does not hold the entries that its name states");
  }
  return { ...head, entries };
}

/** The segment from which the entries `first` to `last` of a merged one have come. */
export function partOf(merged: Segment, { first, last }: Pick<Segment, "first" | "last">): Segment {
  const isWithin = ({ index }: { readonly index: number }): boolean =>
    index >= first && index <= last;
  return {
    ...merged,
    first,
    last,
    startMs: merged.entries[first - merged.first - 1]?.timeMs ?? merged.startMs,
    aborts: merged.aborts.filter(isWithin),
    checks: merged.checks.filter(isWithin),
    entries: merged.entries.slice(first - merged.first, last - merged.first + 1),
  };
}

/**
 * Compares the entries with the hash chain in the file's name. A replay does not need this, because
 * its state machine computes the chain.
 * @param previous the chain starts at its end, so nothing is checked unless it is adjacent.
 * @throws {Error} if an entry was altered.
 */
export function assertChained(
  { entries, first, last }: Segment,
  { file, previous }: { readonly file: SegmentFile; readonly previous: SegmentFile | undefined },
): void {
  if (previous?.last !== first - 1 || file.last !== last) return;
  const chain = entries.reduce(nextEntryChain, parseEntryChain(previous.entryChain));
  if (entryChainText(chain) === file.entryChain) return;
  throw new Error(`${file.name} was altered: its entries do not match the hash in its name`);
}

function decodeHead(line: Uint8Array, { clusterId, first, last }: SegmentFile): SegmentHead {
  const head: SegmentHead | undefined = unlessInvalidJson(new TextDecoder().decode(line));
  const isWhole = Array.isArray(head?.aborts) && Array.isArray(head.checks) &&
    typeof head.startMs === "number" && typeof head.build?.version === "string";
  if (!isWhole) throw new Error("it is not a segment of a history");
  if (head.clusterId !== clusterId || head.first !== first || head.last !== last) {
    throw new Error("it holds other entries than its name states");
  }
  return head;
}
