/**
 * Reads and writes the two number types of the log format: unsigned 32-bit integers and 8-byte safe
 * integers, both little-endian. The latter avoid bitwise operators, which truncate to 32 bits.
 */
import { assert } from "../../base/errors/assert.ts";

const LITTLE_ENDIAN = true;
const TWO_32 = 0x1_0000_0000;
const HIGH_WORD_MAX = 0x1f_ffff;

/** Wraps the caller's bytes without copying. Out-of-range access throws; callers check first. */
export class ByteView {
  readonly bytes: Uint8Array;
  readonly #view: DataView;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /** The unsigned 32-bit number at `at`. */
  u32(at: number): number {
    return this.#view.getUint32(at, LITTLE_ENDIAN);
  }

  /** Writes `value` modulo 2^32, so that signed words may be passed. */
  setU32(at: number, value: number): void {
    this.#view.setUint32(at, value, LITTLE_ENDIAN);
  }

  /** Reads what `setU53` wrote. Larger values, which it never writes, become MAX_SAFE_INTEGER. */
  u53(at: number): number {
    const high = this.u32(at + 4);
    return high > HIGH_WORD_MAX ? Number.MAX_SAFE_INTEGER : high * TWO_32 + this.u32(at);
  }

  /** Writes a safe integer of at least 0. */
  setU53(at: number, value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, "setU53: not a safe integer of at least 0");
    // Avoids the % operator, which is three times slower for numbers of this size.
    const high = Math.floor(value / TWO_32);
    this.setU32(at, value - high * TWO_32);
    this.setU32(at + 4, high);
  }

  /** Whether `[from, to)` is zero. */
  isZero(from: number, to: number): boolean {
    return this.usedEnd(from, to) === from;
  }

  /** The end of the last non-zero byte in `[from, to)`, or `from`. */
  usedEnd(from: number, to: number): number {
    let end = to;
    while (end >= from + 4 && this.u32(end - 4) === 0) end -= 4;
    while (end > from && this.bytes[end - 1] === 0) end -= 1;
    return end;
  }
}
