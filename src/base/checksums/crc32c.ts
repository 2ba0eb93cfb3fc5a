/**
 * CRC-32C (Castagnoli), as used by iSCSI, ext4 and etcd's log: reflected polynomial 0x82F63B78.
 * Checksums can be chained: `crc32c(b, crc32c(a))` equals `crc32c` of a followed by b.
 *
 * A thread that has opened the pinned SQLite uses the processor's instructions through it. Others use
 * eight tables ("slicing by 8"), with which a megabyte takes about a millisecond.
 */
import { assert } from "../errors/assert.ts";

const LITTLE_ENDIAN = true;
const SLICES = 8;

/**
 * Inputs of at least this size are read word by word. At this size, creating the `DataView` costs
 * as much as it saves.
 */
const WORDWISE_BYTES_MIN = 128;

/** 256 values per slice. Slice n holds the contribution of a byte that n more bytes follow. */
const TABLE = makeTable();

type NativeCrc = (bytes: BufferSource, seed: number, from: number, size: number) => number;

let nativeCrc: NativeCrc | undefined;

export function useNativeCrc(crc: NativeCrc): void {
  nativeCrc = crc;
}

function makeTable(): Int32Array {
  const table = new Int32Array(SLICES * 256);
  for (let at = 0; at < table.length; at++) {
    let value = at < 256 ? at : table[at - 256] as number;
    for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ ((value & 1) === 1 ? 0x82f63b78 : 0);
    table[at] = value;
  }
  return table;
}

/**
 * Checksum of `bytes[from, to)`, continued from `seed` (0, or an earlier result).
 * @returns an unsigned 32-bit number.
 */
export function crc32c(bytes: Uint8Array, seed = 0, from = 0, to = bytes.length): number {
  let crc = ~seed;
  let at = from;
  if (to - from >= WORDWISE_BYTES_MIN) {
    assert(from >= 0 && to <= bytes.length, "crc32c: range outside");
    if (nativeCrc !== undefined) return nativeCrc(bytes as BufferSource, seed, from, to - from);
    at = to - (to - from) % SLICES;
    crc = addWords(crc, new DataView(bytes.buffer, bytes.byteOffset + from, at - from));
  }
  for (; at < to; at++) crc = (crc >>> 8) ^ (TABLE[(crc ^ (bytes[at] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

/**
 * A separate function because V8 optimizes a long loop while it runs, and deoptimized each time it
 * reached the code after the loop.
 */
function addWords(before: number, words: DataView): number {
  const { byteLength } = words;
  let crc = before;
  for (let at = 0; at < byteLength; at += SLICES) {
    const low = crc ^ words.getInt32(at, LITTLE_ENDIAN);
    const high = words.getInt32(at + 4, LITTLE_ENDIAN);
    crc = (TABLE[0x700 | low & 0xff] as number) ^ (TABLE[0x600 | low >>> 8 & 0xff] as number) ^
      (TABLE[0x500 | low >>> 16 & 0xff] as number) ^ (TABLE[0x400 | low >>> 24] as number) ^
      (TABLE[0x300 | high & 0xff] as number) ^ (TABLE[0x200 | high >>> 8 & 0xff] as number) ^
      (TABLE[0x100 | high >>> 16 & 0xff] as number) ^ (TABLE[high >>> 24] as number);
  }
  return crc;
}
