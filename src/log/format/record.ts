/**
 * A frame's body is a sequence of records. Format 1, little-endian. Every record starts with
 * kind u8 | detail u8 | zero u16 | size of the variable part u32. A "point" is index u64, term u64,
 * and the entry's hash chain (S3) value: high u32, low u32. All u64 values are safe integers.
 *
 *     1 entry       detail: 0 normal, 1 conf_change | point of the entry | payload
 *     2 hard state  term, vote, commit, each u64
 *     3 truncate    point of the new last entry
 *     4 marker      (snapshot record) detail: 1 = discard all entries and continue here | point |
 *                   generation u64 | configuration
 *     5 head        detail: format version | cluster id 16 bytes | incarnation 16 bytes |
 *                   node id u64 | size of the file u64 | point before the segment
 *     6 sealed      no fields; records that the next segment exists
 *
 * A segment's first frame holds a head, a hard state and a snapshot record. `sealed` is the last
 * record of a segment. log_contents.ts checks that a record is consistent with earlier ones.
 */
import { unreachable } from "../../base/errors/assert.ts";
import type { EntryChain } from "../../base/checksums/entry_chain.ts";
import { type LogIndex, logIndex, nodeId, type Term, term } from "../../base/names/ids.ts";
import type { EntryKind, HardState } from "../../node/ports/log.ts";
import type { ByteView } from "./byte_view.ts";
import { LogDamageError, type LogPosition } from "../damage.ts";

/** The version that is written, and the only one that is read. */
export const FORMAT_VERSION = 1;
/** Bytes of cluster ids and incarnations. */
export const ID_BYTES = 16;

/** Identifies an entry and its history: logs with an equal point are equal up to that point. */
export interface LogPoint {
  readonly index: LogIndex;
  readonly term: Term;
  readonly chain: EntryChain;
}

/** Identifies the log's owner. Every segment repeats it. */
export interface LogIdentity {
  /** 16 bytes. */
  readonly clusterId: Uint8Array;
  /** The unique node id (M1) used by the Raft core. */
  readonly nodeId: number;
  /** 16 random bytes, generated when the data directory is created. */
  readonly incarnation: Uint8Array;
}

export type EntryRecord = {
  readonly kind: "entry";
  readonly point: LogPoint;
  readonly entryKind: EntryKind;
  /** In a decoded record, a view of the buffer that was read. */
  readonly payload: Uint8Array;
};
/** A snapshot record, which ties a database generation to the log: atomic snapshot install (S2). */
export type SnapshotRecord = {
  readonly kind: "marker";
  /** True if all entries were discarded and the log continues after `point`. */
  readonly isReset: boolean;
  readonly point: LogPoint;
  readonly generation: number;
  readonly configuration: Uint8Array;
};
/** The first record of a segment: its owner, its size, and the point before its first entry. */
export type HeadRecord = {
  readonly kind: "head";
  readonly identity: LogIdentity;
  /** The file's size, fixed at creation. A shorter file has lost data. */
  readonly sizeBytes: number;
  readonly previous: LogPoint;
};
export type LogRecord =
  | EntryRecord
  | SnapshotRecord
  | HeadRecord
  | { readonly kind: "hard_state"; readonly hardState: HardState }
  | { readonly kind: "truncate"; readonly point: LogPoint }
  | { readonly kind: "sealed" };

const KIND_BYTES = { entry: 1, hard_state: 2, truncate: 3, marker: 4, head: 5, sealed: 6 } as const;
const ENTRY_KINDS: readonly EntryKind[] = ["normal", "conf_change"];
const PREFIX_BYTES = 8;
const POINT_BYTES = 24;
/** Bytes of each record kind before its variable part. */
const FIXED_BYTES = {
  entry: PREFIX_BYTES + POINT_BYTES,
  hard_state: PREFIX_BYTES + 24,
  truncate: PREFIX_BYTES + POINT_BYTES,
  marker: PREFIX_BYTES + POINT_BYTES + 8,
  head: PREFIX_BYTES + 2 * ID_BYTES + 16 + POINT_BYTES,
  sealed: PREFIX_BYTES,
} as const satisfies Record<LogRecord["kind"], number>;

/** Bytes of a record in a body. */
export function recordBytes(record: LogRecord): number {
  return FIXED_BYTES[record.kind] + variablePart(record).length;
}

const NOTHING = new Uint8Array(0);

function variablePart(record: LogRecord): Uint8Array {
  if (record.kind === "entry") return record.payload;
  return record.kind === "marker" ? record.configuration : NOTHING;
}

/** Writes a record at `bytes[at]`; returns the offset after it. */
export function encodeRecord(data: ByteView, at: number, record: LogRecord): number {
  const variable = variablePart(record);
  const variableAt = encodeFixedPart(data, at, record);
  data.bytes.set(variable, variableAt);
  return variableAt + variable.length;
}

/** Writes a record up to its variable part; returns the offset of that part. */
export function encodeFixedPart(data: ByteView, at: number, record: LogRecord): number {
  data.setU32(at, KIND_BYTES[record.kind] | detailOf(record) << 8);
  data.setU32(at + 4, variablePart(record).length);
  const fixedAt = at + PREFIX_BYTES;
  switch (record.kind) {
    case "entry":
    case "truncate":
      writePoint(data, fixedAt, record.point);
      break;
    case "hard_state":
      data.setU53(fixedAt, record.hardState.term);
      data.setU53(fixedAt + 8, record.hardState.vote);
      data.setU53(fixedAt + 16, record.hardState.commit);
      break;
    case "marker":
      writePoint(data, fixedAt, record.point);
      data.setU53(fixedAt + POINT_BYTES, record.generation);
      break;
    case "head":
      data.bytes.set(record.identity.clusterId, fixedAt);
      data.bytes.set(record.identity.incarnation, fixedAt + ID_BYTES);
      data.setU53(fixedAt + 2 * ID_BYTES, record.identity.nodeId);
      data.setU53(fixedAt + 2 * ID_BYTES + 8, record.sizeBytes);
      writePoint(data, fixedAt + 2 * ID_BYTES + 16, record.previous);
      break;
    case "sealed":
      break;
    default:
      unreachable(record);
  }
  return at + FIXED_BYTES[record.kind];
}

function detailOf(record: LogRecord): number {
  if (record.kind === "entry") return ENTRY_KINDS.indexOf(record.entryKind);
  if (record.kind === "marker") return record.isReset ? 1 : 0;
  return record.kind === "head" ? FORMAT_VERSION : 0;
}

/**
 * Decodes the records in `[from, to)`. Payloads are views of `data`; configurations are copies.
 * @throws {LogDamageError} for data that passed its checksum but that this version never writes.
 */
export function decodeRecords(
  data: ByteView,
  range: { readonly from: number; readonly to: number },
  place: LogPosition,
): readonly LogRecord[] {
  const records: LogRecord[] = [];
  let at = range.from;
  while (at < range.to) {
    const kind = at + PREFIX_BYTES <= range.to ? RECORD_KINDS[data.bytes[at] as number] : undefined;
    if (kind === undefined) throw new LogDamageError("damaged", place, "unknown kind of record");
    const variableAt = at + FIXED_BYTES[kind];
    const end = variableAt + data.u32(at + 4);
    if (end > range.to) {
      throw new LogDamageError("damaged", place, "a record extends past the end of its frame");
    }
    const record = decodeRecord(data, { kind, at, variableAt, end });
    if (typeof record === "string") throw new LogDamageError("damaged", place, record);
    records.push(record);
    at = end;
  }
  return records;
}

const RECORD_KINDS: readonly (LogRecord["kind"] | undefined)[] = [
  undefined,
  "entry",
  "hard_state",
  "truncate",
  "marker",
  "head",
  "sealed",
];

/** Returns the record, or what is wrong with it. */
function decodeRecord(
  data: ByteView,
  range: {
    readonly kind: LogRecord["kind"];
    readonly at: number;
    readonly variableAt: number;
    readonly end: number;
  },
): LogRecord | string {
  const detail = data.bytes[range.at + 1] as number;
  const fixedAt = range.at + PREFIX_BYTES;
  switch (range.kind) {
    case "entry": {
      const entryKind = ENTRY_KINDS[detail];
      if (entryKind === undefined) return `unknown kind of entry: ${detail}`;
      const payload = data.bytes.subarray(range.variableAt, range.end);
      return { kind: "entry", point: readPoint(data, fixedAt), entryKind, payload };
    }
    case "hard_state": {
      const vote = nodeId(data.u53(fixedAt + 8));
      const commit = logIndex(data.u53(fixedAt + 16));
      return {
        kind: "hard_state",
        hardState: { term: term(data.u53(fixedAt)), vote, commit },
      };
    }
    case "truncate":
      return { kind: "truncate", point: readPoint(data, fixedAt) };
    case "marker":
      return {
        kind: "marker",
        isReset: detail === 1,
        point: readPoint(data, fixedAt),
        generation: data.u53(fixedAt + POINT_BYTES),
        // Copied because it is long-lived: a view would keep the whole segment in memory.
        configuration: data.bytes.slice(range.variableAt, range.end),
      };
    case "head":
      if (detail !== FORMAT_VERSION) return `unsupported format version ${detail}`;
      return decodeHead(data, fixedAt);
    case "sealed":
      return { kind: "sealed" };
    default:
      return unreachable(range.kind);
  }
}

function decodeHead(
  data: ByteView,
  at: number,
): HeadRecord {
  const identity = {
    clusterId: data.bytes.slice(at, at + ID_BYTES),
    incarnation: data.bytes.slice(at + ID_BYTES, at + 2 * ID_BYTES),
    nodeId: data.u53(at + 2 * ID_BYTES),
  };
  const sizeBytes = data.u53(at + 2 * ID_BYTES + 8);
  return { kind: "head", identity, sizeBytes, previous: readPoint(data, at + 2 * ID_BYTES + 16) };
}

function writePoint(data: ByteView, at: number, point: LogPoint): void {
  data.setU53(at, point.index);
  data.setU53(at + 8, point.term);
  data.setU32(at + 16, point.chain.high);
  data.setU32(at + 20, point.chain.low);
}

function readPoint(data: ByteView, at: number): LogPoint {
  const index = logIndex(data.u53(at));
  const chain = { high: data.u32(at + 16), low: data.u32(at + 20) };
  return { index, term: term(data.u53(at + 8)), chain };
}
