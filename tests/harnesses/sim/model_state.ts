/**
 * A model of the replicated database: one register per key, plus a digest over all applied entries
 * so that any difference between two states shows. Also the checksummed encoding of states and the
 * encoding of commands.
 *
 * Command = real command header (command_format.ts), so that the node can stamp and classify it |
 * key u32 | id u32 | weight u8 | fails u8 | padding. Ids are never reused.
 */
import { assert } from "../../../src/base/errors/assert.ts";
import { crc32c } from "../../../src/base/checksums/crc32c.ts";
import {
  type EntryChain,
  entryChainText,
  nextEntryChain,
} from "../../../src/base/checksums/entry_chain.ts";
import { type LogIndex, logIndex, type Term, term } from "../../../src/base/names/ids.ts";
import { decodeCommand } from "../../../src/command/command_decoder.ts";
import {
  FLAG,
  FORMAT_VERSION,
  HEADER_BYTES,
  KIND,
  OFFSET,
} from "../../../src/command/command_format.ts";
import { ROWID_RUN_BYTES } from "../../../src/command/rowid_runs.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import type { LogEntry } from "../../../src/node/ports/log.ts";

/** A register's value and the entry that wrote it. */
export interface Register {
  readonly id: number;
  readonly index: LogIndex;
}

/** A state. Immutable but for `values`, which `applyEntry` copies on write. */
export interface ModelState {
  readonly index: LogIndex;
  readonly term: Term;
  readonly chain: EntryChain;
  /** The encoded Raft configuration. */
  readonly configuration: Uint8Array;
  readonly featureLevel: number;
  readonly digest: number;
  readonly values: ReadonlyMap<number, Register>;
  /** Injected corruption that no log entry explains; 0 for none. It is copied with the state. */
  readonly taint: number;
}

/**
 * The cost of a command: long writes (A4).
 *
 *   borderline   long on some replicas and in some runs, and never abortable
 *   heavy        long and abortable everywhere
 *   huge         the same, but some replicas run short of memory or disk
 *   endless      never finishes
 *   vacuum       does not start before its decision
 */
export const HEAVY_WEIGHTS = ["borderline", "heavy", "huge", "endless", "vacuum"] as const;
export type Weight = "light" | typeof HEAVY_WEIGHTS[number];

const WEIGHTS: readonly Weight[] = ["light", ...HEAVY_WEIGHTS];

/** A write. */
export interface ModelCommand {
  readonly key: number;
  readonly id: number;
  readonly weight: Weight;
  /** Whether it returns an error, which is an ordinary result. */
  readonly fails: boolean;
}

const BODY_BYTES = 10;
const LITTLE_ENDIAN = true;

/** Encodes a command, followed by `padding` bytes. */
export function encodeModelCommand(command: ModelCommand, padding: number): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + BODY_BYTES + padding);
  const view = new DataView(bytes.buffer);
  bytes[OFFSET.formatVersion] = FORMAT_VERSION;
  bytes[OFFSET.kind] = KIND.execute;
  view.setUint32(HEADER_BYTES, command.key, LITTLE_ENDIAN);
  view.setUint32(HEADER_BYTES + 4, command.id, LITTLE_ENDIAN);
  bytes[HEADER_BYTES + 8] = WEIGHTS.indexOf(command.weight);
  bytes[HEADER_BYTES + 9] = command.fails ? 1 : 0;
  return bytes;
}

/** The command in an entry; undefined for all other entries. */
export function decodeModelCommand(
  entry: Pick<LogEntry, "kind" | "payload">,
): ModelCommand | undefined {
  const { kind, payload } = entry;
  if (kind !== "normal" || payload.length < HEADER_BYTES + BODY_BYTES) return undefined;
  if (payload[OFFSET.kind] !== KIND.execute || loadOf(entry) !== undefined) return undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  if (view.getUint32(OFFSET.statementCount, LITTLE_ENDIAN) > 0) {
    // Those of transactions.ts have a check of their own.
    if ((view.getUint8(OFFSET.flags) & FLAG.connection) !== 0) return undefined;
    // A SQL command (sql_commands.ts).
    const runBytes = view.getUint32(OFFSET.rowidRunCount, LITTLE_ENDIAN) * ROWID_RUN_BYTES;
    const id = view.getUint32(payload.length - runBytes - 4, LITTLE_ENDIAN);
    return { key: 0, id, weight: "light", fails: false };
  }
  return {
    key: view.getUint32(HEADER_BYTES, LITTLE_ENDIAN),
    id: view.getUint32(HEADER_BYTES + 4, LITTLE_ENDIAN),
    weight: WEIGHTS[payload[HEADER_BYTES + 8] as number] ?? "light",
    fails: payload[HEADER_BYTES + 9] === 1,
  };
}

/** Applies an entry. `isAborted`: the decision in the log was to abort it. */
export function applyEntry(
  state: ModelState,
  entry: Pick<ApplyEntry, "index" | "term" | "kind" | "payload" | "configuration">,
  options: { readonly isAborted: boolean },
): ModelState {
  const { index, term, payload } = entry;
  assert(index === state.index + 1, "applyEntry: not the next entry");
  const command = decodeModelCommand(entry);
  const chain = nextEntryChain(state.chain, { index, term, payload });
  let digest = Math.imul(state.digest ^ index, 0x01000193) ^ state.digest >>> 13;
  digest = Math.imul(digest ^ chain.low, 0x85ebca6b) ^ (options.isAborted ? 1 : 0);
  let { values } = state;
  if (command !== undefined && !command.fails && !options.isAborted) {
    const next = new Map(values);
    const old = next.get(command.key);
    digest = Math.imul(digest ^ command.id ^ (old?.id ?? 0) << 7, 0x01000193);
    next.set(command.key, { id: command.id, index });
    values = next;
  }
  const configuration = entry.configuration ?? state.configuration;
  const featureLevel = Math.max(state.featureLevel, levelRaisedBy(entry));
  const position = { index, term, chain, featureLevel };
  return { ...position, configuration, digest: digest >>> 0, values, taint: state.taint };
}

/** The options of an entry that loads a file (S6); undefined for all other entries. */
export function loadOf({ kind, payload }: Pick<LogEntry, "kind" | "payload">) {
  if (kind !== "normal" || ((payload[OFFSET.flags] ?? 0) & FLAG.load) === 0) return undefined;
  const command = decodeCommand(payload);
  return command.kind === "execute" ? command.options : undefined;
}

/** A load replaces all registers with one that has its id. */
export function applyLoad(state: ModelState, entry: ApplyEntry, id: number): ModelState {
  const next = applyEntry(state, entry, { isAborted: false });
  return {
    ...next,
    digest: (next.digest ^ id) >>> 0,
    values: new Map([[0, { id, index: entry.index }]]),
  };
}

export function lastWriteIndexOf({ values }: ModelState): number {
  return Math.max(0, ...values.values().map(({ index }) => index));
}

/** The feature level that an entry raises the cluster to; 0 for all other entries. */
export function levelRaisedBy({ kind, payload }: Pick<LogEntry, "kind" | "payload">): number {
  if (kind !== "normal" || payload[OFFSET.kind] !== KIND.raiseLevel) return 0;
  const command = decodeCommand(payload);
  return command.kind === "raise_level" ? command.level : 0;
}

/** The apply version (F3) of an entry; 0 if it is not a command. */
export function applyVersionOf({ kind, payload }: Pick<LogEntry, "kind" | "payload">): number {
  return kind === "normal" ? payload[OFFSET.applyVersion] ?? 0 : 0;
}

const HEAD_BYTES = 52;

/** Encodes a state: CRC-32C u32 of the rest | length u32 | fields, padded to a multiple of 512. */
export function encodeState(state: ModelState): Uint8Array {
  const { values, configuration, chain } = state;
  const length = HEAD_BYTES + configuration.length + values.size * 16;
  const bytes = new Uint8Array(Math.ceil(length / 512) * 512);
  const view = new DataView(bytes.buffer);
  view.setUint32(4, length);
  view.setFloat64(8, state.index);
  view.setFloat64(16, state.term);
  view.setUint32(24, chain.high);
  view.setUint32(28, chain.low);
  view.setUint32(32, state.digest);
  view.setUint32(36, configuration.length);
  view.setUint32(40, values.size);
  view.setUint32(44, state.taint);
  view.setUint32(48, state.featureLevel);
  bytes.set(configuration, HEAD_BYTES);
  let at = HEAD_BYTES + configuration.length;
  for (const [key, { id, index }] of values) {
    view.setUint32(at, key);
    view.setUint32(at + 4, id);
    view.setFloat64(at + 8, index);
    at += 16;
  }
  view.setUint32(0, crc32c(bytes, 0, 4, bytes.length));
  return bytes;
}

/** Decodes the state at `bytes[at]` and returns its length too; undefined if it is incomplete. */
export function decodeState(
  bytes: Uint8Array,
  at: number,
): { readonly state: ModelState; readonly sizeBytes: number } | undefined {
  if (at + 512 > bytes.length) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset + at, bytes.length - at);
  const length = view.getUint32(4);
  const sizeBytes = Math.ceil(length / 512) * 512;
  if (length < HEAD_BYTES || at + sizeBytes > bytes.length) return undefined;
  if (crc32c(bytes, 0, at + 4, at + sizeBytes) !== view.getUint32(0)) return undefined;
  const values = new Map<number, Register>();
  const configurationEnd = HEAD_BYTES + view.getUint32(36);
  for (let i = 0, place = configurationEnd; i < view.getUint32(40); i++, place += 16) {
    const index = logIndex(view.getFloat64(place + 8));
    values.set(view.getUint32(place), { id: view.getUint32(place + 4), index });
  }
  const state = {
    index: logIndex(view.getFloat64(8)),
    term: term(view.getFloat64(16)),
    chain: { high: view.getUint32(24), low: view.getUint32(28) },
    digest: view.getUint32(32),
    configuration: bytes.slice(at + HEAD_BYTES, at + configurationEnd),
    values,
    taint: view.getUint32(44),
    featureLevel: view.getUint32(48),
  };
  return { state, sizeBytes };
}

/** The state's applied position, in the form that the ports expect. */
export function appliedOf(state: ModelState): {
  readonly index: LogIndex;
  readonly term: Term;
  readonly entryChain: string;
  readonly configuration: Uint8Array;
  readonly featureLevel: number;
} {
  const { index, term, configuration, featureLevel } = state;
  return { index, term, entryChain: entryChainText(state.chain), configuration, featureLevel };
}
