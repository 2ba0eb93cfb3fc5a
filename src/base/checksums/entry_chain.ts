/**
 * The entry chain, one of the two hash chains (S3): a 64-bit running hash of the cluster id and of
 * all terms, indexes and payloads up to an entry. Both the log and the database store it; equal
 * values at an index mean equal histories. It detects divergence but is not cryptographic: it does
 * not resist deliberate collisions.
 *
 * Value at 0 = start(cluster id).
 * Value at i = mix(value at i-1; index, term, length, payload words).
 *
 * For a given word pair every step is a permutation of the 64-bit state, so histories that differ
 * in one place stay different. The algorithm must never change: its values are stored on disk.
 */
import { assert } from "../errors/assert.ts";

/** A chain value as two unsigned 32-bit halves, because bigints are too slow to use per entry. */
export interface EntryChain {
  readonly high: number;
  readonly low: number;
}

/** The fields of an entry that the chain covers. */
export interface ChainedEntry {
  /** Safe integers. */
  readonly index: number;
  readonly term: number;
  readonly payload: Uint8Array;
}

const LITTLE_ENDIAN = true;
const TWO_32 = 0x1_0000_0000;
const TEXT_PATTERN = /^[0-9a-f]{16}$/;

/** The chain before the first entry of a cluster. */
export function startEntryChain(clusterId: Uint8Array): EntryChain {
  return nextEntryChain(
    { high: 0x44757374, low: 0x4c6f6731 },
    { index: 0, term: 0, payload: clusterId },
  );
}

/**
 * The hash state being computed. Code that yields between `begin` and `end` must save and restore
 * it.
 */
let high = 0;
let low = 0;

/** Returns the chain value at `entry`, given the value at the previous entry. */
export function nextEntryChain(previous: EntryChain, entry: ChainedEntry): EntryChain {
  const { payload } = entry;
  begin(previous, entry);
  mixWords(payload, { from: 0, to: payload.length });
  return end(payload);
}

/** Like `nextEntryChain`, but calls `pause` after every `pieceBytes` bytes (a multiple of 8). */
export async function nextEntryChainInPieces(
  previous: EntryChain,
  entry: ChainedEntry,
  options: { readonly pieceBytes: number; readonly pause: () => Promise<void> },
): Promise<EntryChain> {
  const { payload } = entry;
  const { pieceBytes, pause } = options;
  assert(pieceBytes > 0 && pieceBytes % 8 === 0, "nextEntryChainInPieces: piece size");
  begin(previous, entry);
  for (let from = 0; from < payload.length; from += pieceBytes) {
    mixWords(payload, { from, to: Math.min(from + pieceBytes, payload.length) });
    const [highKept, lowKept] = [high, low];
    await pause();
    [high, low] = [highKept, lowKept];
  }
  return end(payload);
}

function begin(previous: EntryChain, { index, term, payload }: ChainedEntry): void {
  let a = Math.imul(previous.high ^ index, 0x9e3779b1);
  let b = Math.imul(previous.low ^ term, 0x85ebca77);
  a = ((a << 15 | a >>> 17) + b) | 0;
  b = (b << 13 | b >>> 19) ^ a;
  // The high halves and the length get their own round, so that payload bytes cannot cancel them.
  a = Math.imul(a ^ (index / TWO_32) << 16 ^ (term / TWO_32), 0x9e3779b1);
  b = Math.imul(b ^ payload.length, 0x85ebca77);
  high = ((a << 15 | a >>> 17) + b) | 0;
  low = (b << 13 | b >>> 19) ^ high;
}

/** Mixes in the complete 8-byte words of `payload[from, to)`. */
function mixWords(
  payload: Uint8Array,
  { from, to }: { readonly from: number; readonly to: number },
): void {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  let a = high;
  let b = low;
  for (let at = from; at + 8 <= to; at += 8) {
    a ^= view.getInt32(at, LITTLE_ENDIAN);
    b ^= view.getInt32(at + 4, LITTLE_ENDIAN);
    a = Math.imul(a, 0x9e3779b1);
    b = Math.imul(b, 0x85ebca77);
    a = ((a << 15 | a >>> 17) + b) | 0;
    b = (b << 13 | b >>> 19) ^ a;
  }
  high = a;
  low = b;
}

/**
 * Mixes in the last 0 to 7 bytes, zero-padded. The length distinguishes padding from real zeros.
 */
function end(payload: Uint8Array): EntryChain {
  let at = payload.length - payload.length % 8;
  for (let shift = 0; at < payload.length; at += 1, shift += 8) {
    if (shift < 32) high ^= (payload[at] as number) << shift;
    else low ^= (payload[at] as number) << (shift - 32);
  }
  return finish(high, low);
}

/** Spreads each bit over both halves: three more rounds and a multiply-shift on each side. */
function finish(highWord: number, lowWord: number): EntryChain {
  let a = highWord;
  let b = lowWord;
  for (let round = 0; round < 3; round++) {
    a = Math.imul(a ^ a >>> 16, 0xc2b2ae3d);
    b = Math.imul(b ^ b >>> 15, 0x27d4eb2f);
    a = ((a << 15 | a >>> 17) + b) | 0;
    b = (b << 13 | b >>> 19) ^ a;
  }
  return { high: (a ^ a >>> 16) >>> 0, low: (b ^ b >>> 15) >>> 0 };
}

export function isSameEntryChain(left: EntryChain, right: EntryChain): boolean {
  return left.high === right.high && left.low === right.low;
}

/** The value as 16 lower-case hex digits. */
export function entryChainText(chain: EntryChain): string {
  return chain.high.toString(16).padStart(8, "0") + chain.low.toString(16).padStart(8, "0");
}

/**
 * Parses the output of `entryChainText`.
 * @throws {AssertionError} for any other text, so validate external input first.
 */
export function parseEntryChain(text: string): EntryChain {
  assert(TEXT_PATTERN.test(text), "parseEntryChain: not 16 lower-case hex digits");
  return { high: parseInt(text.slice(0, 8), 16), low: parseInt(text.slice(8), 16) };
}
