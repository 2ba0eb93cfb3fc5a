/**
 * Deduplication ids, which make a retried write apply only once: forwarded-write deduplication (X1),
 * idempotency keys (X2) and request ids (X3). The id is an optional section of the command
 * (command_format.ts):
 *
 *   key       u32 format | u32 length, user | u32 length, key
 *   session   u32 format | u64 node id | u64 boot nonce | u64 sequence | u64 lowest outstanding
 *   request   u32 format | u64 since | u32 length, id | u32 length, note
 *
 * The id includes the result format, because every replica stores the result in that format.
 * See state_machine/system_tables/dedup_store.ts for what the database stores.
 */
import { utf8Length } from "../base/formats/text_encoding.ts";
import { assert } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../base/limits.ts";
import {
  FLAG,
  FORMAT_VERSION,
  FORMAT_VERSION_NAMED,
  HEADER_BYTES,
  LITTLE_ENDIAN,
  OFFSET,
} from "./command_format.ts";
import { IDEMPOTENCY_KEY_LENGTH_MAX } from "./limits.ts";

/** A client's `Idempotency-Key` header, scoped to the user who sent it. */
export interface ClientKey {
  readonly kind: "key";
  /** Empty without authentication. */
  readonly user: string;
  /** See `checkIdempotencyKey`. */
  readonly key: string;
  /** The format of the result, for the first response and for retries. */
  readonly format: number;
}

/**
 * The id that a node gives a write that it forwards (X1). Numbers are non-negative safe integers.
 */
export interface ForwardingSession {
  readonly kind: "session";
  /** The forwarder's Raft id. */
  readonly nodeId: number;
  /** Identifies the forwarder's process. Unsigned 64 bits. */
  readonly bootNonce: bigint;
  readonly sequence: number;
  /** The lowest sequence for which the forwarder still awaits a result; at most `sequence`. */
  readonly lowestOutstanding: number;
  readonly format: number;
}

/**
 * Identifies a write, or the commit of a transaction, in all attempts of its request (X3). A command
 * with this id and no statements is a lookup. Needs feature level 8.
 */
export interface RequestId {
  /** Includes the user. */
  readonly id: string;
  /**
   * No attempt was applied before this replicated time, so the database can tell whether it would
   * still remember one. 0 if that is not known: the id is then kept as long as an idempotency key.
   */
  readonly sinceMs: number;
  /** A commit stores it as its result. A lookup that finds nothing stores it as an error. */
  readonly note?: string | undefined;
}

/** A command carries at most one deduplication id. */
export type DedupId =
  | ClientKey
  | ForwardingSession
  | RequestId & { readonly kind: "request"; readonly format: number };

/** The first character of a lookup's result. What was stored follows it. */
export const LOOKUP = {
  none: "n",
  applied: "a",
  tooLarge: "l",
  failed: "f",
  forgotten: "x",
} as const;

/**
 * The id of a lookup that asks for the request with this key and all its statements, of any user. After
 * `LOOKUP.none` comes the replicated time of the lookup.
 */
export function anyPositionOf(key: string): string {
  return `${key},`;
}

/** Both bits together mark a request id. */
export const FLAG_REQUEST_ID = FLAG.key | FLAG.session;

export function isLookup(payload: Uint8Array): boolean {
  return ((payload[OFFSET.flags] ?? 0) & FLAG_REQUEST_ID) === FLAG_REQUEST_ID &&
    payload.subarray(OFFSET.statementCount, HEADER_BYTES).every((byte) => byte === 0);
}

/** The size of the section of a request id that begins at `at`. */
export function requestIdBytesAt(view: DataView, at: number): number {
  const idBytes = view.getUint32(at + 12, LITTLE_ENDIAN);
  return 20 + idBytes + view.getUint32(at + 16 + idBytes, LITTLE_ENDIAN);
}

/** Size of an encoded session section. */
export const SESSION_BYTES = 36;

/** Size of an encoded key section, excluding the user and the key. */
export const KEY_BYTES_MIN = 12;

/** Visible ASCII except the comma, which HTTP uses to join repeated headers. */
const KEY_PATTERN = /^[\x21-\x2b\x2d-\x7e]+$/;

/** Validates a client's key before it enters the log. @throws {OperatingError} `bad_request`. */
export function checkIdempotencyKey(key: string): void {
  if (key.length === 0) {
    throw new OperatingError("bad_request", "Invalid Idempotency-Key: it is empty");
  }
  if (key.length > IDEMPOTENCY_KEY_LENGTH_MAX) {
    const message = `it has over ${IDEMPOTENCY_KEY_LENGTH_MAX} characters`;
    throw new OperatingError("bad_request", `Invalid Idempotency-Key: ${message}`);
  }
  if (!KEY_PATTERN.test(key)) {
    const message = "it must be visible ASCII without commas, and must not be sent twice";
    throw new OperatingError("bad_request", `Invalid Idempotency-Key: ${message}`);
  }
}

/** The result of an interactive transaction's entry that has taken effect. */
export const COMMITTED = "[]";

const ENCODER = new TextEncoder();

/** The header flag for this kind of id. */
export function dedupFlag(name: DedupId): number {
  return name.kind === "request" ? FLAG_REQUEST_ID : FLAG[name.kind];
}

export function encodeDedupId(name: DedupId): Uint8Array<ArrayBuffer> {
  if (name.kind === "session") return encodeSession(name);
  const [first, second, at] = name.kind === "key"
    ? [name.user, name.key, 4]
    : [name.id, name.note ?? "", 12];
  const [firstBytes, secondBytes] = [utf8Length(first), utf8Length(second)];
  const bytes = new Uint8Array(at + 8 + firstBytes + secondBytes);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, name.format, LITTLE_ENDIAN);
  if (name.kind === "request") view.setBigUint64(4, BigInt(name.sinceMs), LITTLE_ENDIAN);
  view.setUint32(at, firstBytes, LITTLE_ENDIAN);
  ENCODER.encodeInto(first, bytes.subarray(at + 4));
  view.setUint32(at + 4 + firstBytes, secondBytes, LITTLE_ENDIAN);
  ENCODER.encodeInto(second, bytes.subarray(at + 8 + firstBytes));
  return bytes;
}

function encodeSession(name: ForwardingSession): Uint8Array<ArrayBuffer> {
  const { nodeId, sequence, lowestOutstanding } = name;
  assert(lowestOutstanding <= sequence, "encodeDedupId: lowest outstanding is past the sequence");
  const bytes = new Uint8Array(SESSION_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, name.format, LITTLE_ENDIAN);
  view.setBigUint64(4, BigInt(nodeId), LITTLE_ENDIAN);
  view.setBigUint64(12, name.bootNonce, LITTLE_ENDIAN);
  view.setBigUint64(20, BigInt(sequence), LITTLE_ENDIAN);
  view.setBigUint64(28, BigInt(lowestOutstanding), LITTLE_ENDIAN);
  return bytes;
}

/**
 * Returns a copy of an encoded execute command with a deduplication id added. The command must not
 * have one yet.
 * @throws {OperatingError} `too_large` if the result would exceed ENTRY_SIZE_BYTES_MAX.
 */
export function attachDedupId(payload: Uint8Array, name: DedupId): Uint8Array<ArrayBuffer> {
  const flags = payload[OFFSET.flags] ?? 0;
  const version = payload[OFFSET.formatVersion];
  assert(
    version === FORMAT_VERSION || version === FORMAT_VERSION_NAMED,
    "attachDedupId: another format",
  );
  assert((flags & (FLAG.key | FLAG.session)) === 0, "attachDedupId: already has an id");
  const section = encodeDedupId(name);
  const size = payload.length + section.length;
  if (size > ENTRY_SIZE_BYTES_MAX) {
    throw new OperatingError(
      "too_large",
      `Request too large: its log entry would exceed ${ENTRY_SIZE_BYTES_MAX} bytes`,
    );
  }
  const at = HEADER_BYTES + ((flags & FLAG.lastWriteIndexMax) === 0 ? 0 : 8);
  const bytes = new Uint8Array(size);
  bytes.set(payload.subarray(0, at));
  bytes.set(section, at);
  bytes.set(payload.subarray(at), at + section.length);
  bytes[OFFSET.flags] = flags | dedupFlag(name);
  return bytes;
}
