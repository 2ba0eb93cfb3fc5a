/**
 * Deduplication ids, which make a retried write apply only once: forwarded-write deduplication (X1)
 * and idempotency keys (X2). The id is an optional section of the command (command_format.ts):
 *
 *   key       u32 format | u32 length, user | u32 length, key
 *   session   u32 format | u64 node id | u64 boot nonce | u64 sequence | u64 lowest outstanding
 *
 * The id includes the result format, because every replica stores the result in that format.
 * See state_machine/shared/system_tables/dedup_store.ts for what the database stores.
 */
import { assert } from "../base/assert.ts";
import { OperatingError } from "../base/errors.ts";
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

/** A command carries at most one deduplication id. */
export type DedupId = ClientKey | ForwardingSession;

/** Size of an encoded session section. */
export const SESSION_BYTES = 36;

/** Size of an encoded key section, excluding the user and the key. */
export const KEY_BYTES_MIN = 12;

/** Visible ASCII except the comma, which HTTP uses to join repeated headers. */
const KEY_PATTERN = /^[\x21-\x2b\x2d-\x7e]+$/;
const UTF8 = new TextEncoder();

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

/** The header flag for this kind of id. */
export function dedupFlag(name: DedupId): number {
  return name.kind === "key" ? FLAG.key : FLAG.session;
}

export function encodeDedupId(name: DedupId): Uint8Array<ArrayBuffer> {
  if (name.kind === "session") return encodeSession(name);
  const user = UTF8.encode(name.user);
  const key = UTF8.encode(name.key);
  const bytes = new Uint8Array(KEY_BYTES_MIN + user.length + key.length);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, name.format, LITTLE_ENDIAN);
  view.setUint32(4, user.length, LITTLE_ENDIAN);
  bytes.set(user, 8);
  view.setUint32(8 + user.length, key.length, LITTLE_ENDIAN);
  bytes.set(key, KEY_BYTES_MIN + user.length);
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
