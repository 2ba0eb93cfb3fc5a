/**
 * Packs a batch of log entries into one buffer, which is transferred to the writer thread without
 * being cloned.
 *
 *    0  f64  entry count
 *    8  ten f64 per entry: index | term | is a command | result format (-1: no client waits) |
 *       payload from | to | configuration from | to | member table from | to (both 0: none)
 *    then the bytes that these offsets refer to, counted from the start of the buffer
 *
 * The buffer never leaves the process, so it uses native byte order and is checked only by
 * assertions.
 */
import { assert } from "../../base/errors/assert.ts";
import { type EntryChain, nextEntryChain } from "../../base/checksums/entry_chain.ts";
import { FatalError, messageOf } from "../../base/errors/errors.ts";
import { APPLY_BATCH_BYTES_MAX, LARGE_PIECE_BYTES } from "../../base/limits.ts";
import { KIND, OFFSET } from "../../command/command_format.ts";
import type { CommandReader } from "../../command/command_reader.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { ApplyEntry } from "../../node/ports/apply.ts";

const FIELDS = 10;
const FIELD_BYTES = 8;
const HEAD_FIELDS = 1;
const FIELD = {
  index: 0,
  term: 1,
  isCommand: 2,
  format: 3,
  from: 4,
  to: 5,
  configurationFrom: 6,
  configurationTo: 7,
  membersFrom: 8,
  membersTo: 9,
} as const;
const NO_WAITER = -1;
const NOTHING = new Uint8Array(0);

/** Whether the batch is a single large entry that needs `packLargeEntry`. */
export function isLarge([first]: readonly ApplyEntry[]): boolean {
  return first !== undefined && first.payload.length > APPLY_BATCH_BYTES_MAX;
}

/** Packs entries; their bytes are copied. @returns a buffer to transfer. */
export function packBatch(entries: readonly ApplyEntry[]): ArrayBuffer {
  let size = (HEAD_FIELDS + entries.length * FIELDS) * FIELD_BYTES;
  const contentFrom = size;
  for (const { payload, configuration, members } of entries) {
    size += payload.length + (configuration?.length ?? 0) + (members?.length ?? 0);
  }
  const buffer = new ArrayBuffer(size);
  const fields = new Float64Array(buffer, 0, contentFrom / FIELD_BYTES);
  const bytes = new Uint8Array(buffer);
  fields[0] = entries.length;
  let at = contentFrom;
  let field = HEAD_FIELDS;
  for (const entry of entries) {
    const { payload, configuration, members } = entry;
    bytes.set(payload, at);
    fields[field + FIELD.index] = entry.index;
    fields[field + FIELD.term] = entry.term;
    fields[field + FIELD.isCommand] = entry.kind === "normal" && payload.length > 0 ? 1 : 0;
    fields[field + FIELD.format] = entry.format ?? NO_WAITER;
    fields[field + FIELD.from] = at;
    fields[field + FIELD.to] = at + payload.length;
    at += payload.length;
    if (configuration !== undefined) {
      bytes.set(configuration, at);
      fields[field + FIELD.configurationFrom] = at;
      fields[field + FIELD.configurationTo] = at + configuration.length;
      at += configuration.length;
    }
    if (members !== undefined) {
      bytes.set(members, at);
      fields[field + FIELD.membersFrom] = at;
      fields[field + FIELD.membersTo] = at + members.length;
      at += members.length;
    }
    field += FIELDS;
  }
  return buffer;
}

/** Like `packBatch` for one large entry. Copies it in chunks and awaits `pause` after each. */
export async function packLargeEntry(
  entry: ApplyEntry,
  pause: () => Promise<void>,
): Promise<ArrayBuffer> {
  const { payload } = entry;
  const head = new Uint8Array(packBatch([{ ...entry, payload: NOTHING }]));
  const buffer = new ArrayBuffer(head.length + payload.length);
  const bytes = new Uint8Array(buffer);
  bytes.set(head);
  const fields = new Float64Array(buffer, 0, HEAD_FIELDS + FIELDS);
  fields[HEAD_FIELDS + FIELD.isCommand] = entry.kind === "normal" ? 1 : 0;
  fields[HEAD_FIELDS + FIELD.from] = head.length;
  fields[HEAD_FIELDS + FIELD.to] = buffer.byteLength;
  for (let from = 0; from < payload.length; from += LARGE_PIECE_BYTES) {
    bytes.set(payload.subarray(from, from + LARGE_PIECE_BYTES), head.length + from);
    await pause();
  }
  return buffer;
}

/** The writer's view of a packed batch. Entries are numbered from 0. */
export class ApplyBatch {
  readonly count: number;
  /** The whole buffer. Payload offsets refer to it. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly #fields: Float64Array;

  constructor(buffer: ArrayBuffer) {
    this.bytes = new Uint8Array(buffer);
    this.count = new Float64Array(buffer, 0, HEAD_FIELDS)[0] ?? 0;
    this.#fields = new Float64Array(buffer, 0, HEAD_FIELDS + this.count * FIELDS);
  }

  index(entry: number): number {
    return this.#field(entry, FIELD.index);
  }

  term(entry: number): number {
    return this.#field(entry, FIELD.term);
  }

  /** False for a leader's no-op and for a configuration change. */
  isCommand(entry: number): boolean {
    return this.#field(entry, FIELD.isCommand) === 1;
  }

  /** One of `KIND`; undefined unless it is a command. */
  kind(entry: number): number | undefined {
    return this.isCommand(entry) ? this.bytes[this.from(entry) + OFFSET.kind] : undefined;
  }

  /** The cluster's own entries count as the default database's. */
  database(entry: number): number {
    if (this.kind(entry) !== KIND.execute) return DEFAULT_DATABASE;
    return databaseOf(this.bytes, this.from(entry), this.to(entry));
  }

  /** Positions `reader` at the start of a command. @throws {FatalError} if this build cannot decode it. */
  open(entry: number, reader: CommandReader): CommandReader {
    try {
      reader.open(this.bytes, { from: this.from(entry), to: this.to(entry) });
    } catch (error) {
      throw undecodable(this.index(entry), error);
    }
    return reader;
  }

  /** The result format; undefined when no client waits for the result. */
  format(entry: number): number | undefined {
    const format = this.#field(entry, FIELD.format);
    return format === NO_WAITER ? undefined : format;
  }

  /** The payload is the bytes `[from, to)`. */
  from(entry: number): number {
    return this.#field(entry, FIELD.from);
  }

  to(entry: number): number {
    return this.#field(entry, FIELD.to);
  }

  /** A view, or undefined when there is none. */
  configuration(entry: number): Uint8Array | undefined {
    const from = this.#field(entry, FIELD.configurationFrom);
    return from === 0
      ? undefined
      : this.bytes.subarray(from, this.#field(entry, FIELD.configurationTo));
  }

  /** A view of the member table as of this entry, or undefined if the entry does not change it. */
  members(entry: number): Uint8Array | undefined {
    const from = this.#field(entry, FIELD.membersFrom);
    return from === 0 ? undefined : this.bytes.subarray(from, this.#field(entry, FIELD.membersTo));
  }

  /** Extends the entry hash chain (S3) `before` with this entry. */
  chain(entry: number, before: EntryChain): EntryChain {
    return nextEntryChain(before, {
      index: this.index(entry),
      term: this.term(entry),
      payload: this.bytes.subarray(this.from(entry), this.to(entry)),
    });
  }

  #field(entry: number, field: number): number {
    const value = this.#fields[HEAD_FIELDS + entry * FIELDS + field];
    assert(value !== undefined, "ApplyBatch: no such entry");
    return value;
  }
}

/** The fatal error for an entry that this build cannot decode. It must not guess. */
export function undecodable(index: number, cause: unknown): FatalError {
  const reason = messageOf(cause);
  return new FatalError(65, `Cannot apply entry ${index}: ${reason}`, { cause });
}
