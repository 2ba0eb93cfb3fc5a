/**
 * A frame is the unit that is written and checksummed in a segment file. Format 1, little-endian:
 *
 *      0  magic u32                          24  segment sequence u32
 *      4  CRC-32C of bytes 8 to 47, u32      28  mask salt u32, 0 = body is plain
 *      8  chain before u32                   32  offset of this frame in its file, u64
 *     12  chain after u32                    40  durable offset u64: the file was durable up to
 *     16  body bytes u32                         here before this frame was written
 *     20  zero u32                           48  body, then zeros up to a multiple of 8
 *
 * "Chain after" is the CRC-32C from byte 16 to the end of the padded body, seeded with "chain
 * before", which is the previous frame's "chain after", even across segments. A frame starts at a
 * multiple of 8. Its header never crosses a 512-byte sector boundary; if it would, the frame starts
 * at the next sector instead.
 *
 * Torn write detection: unwritten space is zero, and a frame has at least two bits set in every
 * sector that it touches. A body that would violate this is XORed with a mask. An all-zero part of
 * a frame was therefore never written; neither a payload of zeros nor one flipped bit can mimic it.
 *
 * See record.ts for the body, and crash_recovery.ts for how invalid frames are handled.
 */
import { assert } from "../../base/errors/assert.ts";
import { crc32c } from "../../base/checksums/crc32c.ts";
import type { ByteView } from "./byte_view.ts";

/** Bytes before a frame's body. */
export const FRAME_HEADER_BYTES = 48;
/** The unit that a disk writes atomically. */
export const SECTOR_BYTES = 512;

const MAGIC = 0x314c4644;
/** The number of masks to try. For any body, about every second mask works. */
export const SALT_MAX = 0xffff;

/** A frame's position in the log, and the checksum chain that it continues. */
export interface FrameContext {
  /** The segment's sequence number, starting at 1. */
  readonly sequence: number;
  /** Offset of the frame in its file. */
  readonly offset: number;
  readonly durableOffset: number;
  /** The previous frame's "chain after". */
  readonly chain: number;
}

/** Part of segment `sequence`, loaded into memory. `data.bytes[0]` is at file offset `offset`. */
export interface FrameWindow {
  readonly data: ByteView;
  readonly offset: number;
  readonly sequence: number;
}

/** A valid frame. Its body is `[bodyAt, bodyAt + bodyBytes)` of the window, unmasked. */
export interface GoodFrame {
  readonly kind: "good";
  readonly bodyAt: number;
  readonly bodyBytes: number;
  readonly chainBefore: number;
  readonly chainAfter: number;
  readonly durableOffset: number;
  /** The file offset just past the frame. */
  readonly endOffset: number;
}

/**
 * The result of reading a frame. `blank`: nothing was written there. `torn`: the header is valid,
 * but some sectors of the body were never written. `wrong`: the bytes are corrupt.
 */
export type FrameFinding =
  | GoodFrame
  | { readonly kind: "blank" }
  | { readonly kind: "torn" }
  | { readonly kind: "wrong"; readonly reason: string };

/** The first offset at which a frame may start, at or after `offset` (a multiple of 8). */
export function frameStart(offset: number): number {
  assert(offset % 8 === 0, "frameStart: not a multiple of 8");
  const inSector = offset % SECTOR_BYTES;
  return inSector > SECTOR_BYTES - FRAME_HEADER_BYTES ? offset + SECTOR_BYTES - inSector : offset;
}

/** Bytes of a frame, header and padding included. */
export function frameBytes(bodyBytes: number): number {
  return FRAME_HEADER_BYTES + Math.ceil(bodyBytes / 8) * 8;
}

/**
 * Completes a frame whose zero-padded body is already at `bytes[at + 48]`: masks the body if
 * necessary and writes the header. Returns the checksum chain after the frame.
 */
export function sealFrame(
  window: FrameWindow,
  options: { readonly at: number; readonly bodyBytes: number } & FrameContext,
): number {
  const { at, bodyBytes, offset } = options;
  const { data } = window;
  assert(frameStart(offset) === offset, "sealFrame: header would cross a sector");
  assert(options.durableOffset <= offset, "sealFrame: durable past the frame");
  const end = at + frameBytes(bodyBytes);
  const salt = maskIfNearlyBlank(window, { at, end, offset, chain: options.chain });
  writeHeader(data, { ...options, salt });
  const chain = crc32c(data.bytes, options.chain, at + 16, end);
  sealHeader(data, { at, chain });
  return chain;
}

/** Writes a header except for its checksums, which `sealHeader` adds once the body is complete. */
export function writeHeader(
  data: ByteView,
  header: {
    readonly at: number;
    readonly bodyBytes: number;
    readonly salt: number;
  } & FrameContext,
): void {
  const { at } = header;
  data.setU32(at, MAGIC);
  data.setU32(at + 8, header.chain);
  data.setU32(at + 16, header.bodyBytes);
  data.setU32(at + 20, 0);
  data.setU32(at + 24, header.sequence);
  data.setU32(at + 28, header.salt);
  data.setU53(at + 32, header.offset);
  data.setU53(at + 40, header.durableOffset);
}

/** Completes the header at `at`; `chain` is the one after the frame. */
export function sealHeader(
  data: ByteView,
  header: { readonly at: number; readonly chain: number },
): void {
  const { at, chain } = header;
  data.setU32(at + 12, chain);
  data.setU32(at + 4, crc32c(data.bytes, 0, at + 8, at + FRAME_HEADER_BYTES));
}

/**
 * Reads the frame at `window.data.bytes[at]`. A masked body is unmasked in place, so each frame of
 * a window may be read only once. `chain` is the expected "chain before"; undefined accepts any.
 */
export function readFrame(
  window: FrameWindow,
  options: { readonly at: number; readonly chain: number | undefined },
): FrameFinding {
  const { at } = options;
  const { data } = window;
  if (at + FRAME_HEADER_BYTES > data.bytes.length) return { kind: "blank" };
  if (data.isZero(at, at + FRAME_HEADER_BYTES)) return { kind: "blank" };
  if (!isFrameHeader(window, at)) return { kind: "wrong", reason: "no frame begins here" };
  const chainBefore = data.u32(at + 8);
  const chainAfter = data.u32(at + 12);
  const bodyBytes = data.u32(at + 16);
  const salt = data.u32(at + 28);
  const durableOffset = data.u53(at + 40);
  const end = at + frameBytes(bodyBytes);
  if (options.chain !== undefined && chainBefore !== options.chain) {
    return { kind: "wrong", reason: "the frame does not continue the checksum chain" };
  }
  if (end > data.bytes.length) return { kind: "wrong", reason: "the file ends inside the frame" };
  if (crc32c(data.bytes, chainBefore, at + 16, end) !== chainAfter) {
    if (hasBlankSector(data, { at, end, offset: window.offset + at })) {
      return { kind: "torn" };
    }
    return { kind: "wrong", reason: "the frame's checksum does not match" };
  }
  const bodyAt = at + FRAME_HEADER_BYTES;
  if (salt !== 0) {
    applyMask(data, { from: bodyAt, to: end, word: firstMaskWord(salt, chainBefore) });
  }
  const endOffset = window.offset + end;
  return { kind: "good", bodyAt, bodyBytes, chainBefore, chainAfter, durableOffset, endOffset };
}

/** Whether `window.data.bytes[at]` holds a valid header written for this segment and offset. */
function isFrameHeader(window: FrameWindow, at: number): boolean {
  const { data } = window;
  return at + FRAME_HEADER_BYTES <= data.bytes.length && data.u32(at) === MAGIC &&
    crc32c(data.bytes, 0, at + 8, at + FRAME_HEADER_BYTES) === data.u32(at + 4) &&
    data.u32(at + 24) === window.sequence &&
    data.u53(at + 32) === window.offset + at;
}

/**
 * Whether a frame at or after `offset` proves that the file was durable past `offset`. A frame with
 * durable offset 0 was written before its file was published, and so was itself durable.
 */
export function isProvenDurable(window: FrameWindow, offset: number): boolean {
  const { data } = window;
  for (let at = offset - window.offset; at + FRAME_HEADER_BYTES <= data.bytes.length; at += 8) {
    if (data.u32(at) !== MAGIC || !isFrameHeader(window, at)) continue;
    const durableOffset = data.u53(at + 40);
    if (durableOffset === 0 || durableOffset > offset) return true;
  }
  return false;
}

/** Whether `visit` returns true for any single-sector part `[from, to)` of `bytes[at, end)`. */
function anySectorPart(
  range: { readonly at: number; readonly end: number; readonly offset: number },
  visit: (from: number, to: number) => boolean,
): boolean {
  let from = range.at;
  let to = Math.min(range.end, from + SECTOR_BYTES - range.offset % SECTOR_BYTES);
  while (from < range.end) {
    if (visit(from, to)) return true;
    from = to;
    to = Math.min(range.end, from + SECTOR_BYTES);
  }
  return false;
}

function hasBlankSector(
  data: ByteView,
  range: { readonly at: number; readonly end: number; readonly offset: number },
): boolean {
  return anySectorPart(range, (from, to) => data.isZero(from, to));
}

/** Returns the mask's salt, or 0 if no mask is needed: the usual case, one check per sector. */
function maskIfNearlyBlank(
  window: FrameWindow,
  range: {
    readonly at: number;
    readonly end: number;
    readonly offset: number;
    readonly chain: number;
  },
): number {
  const { data } = window;
  // Skip the header's sector: the header is not written yet, but will have enough bits set.
  const parts = { ...range, headerAt: range.at };
  if (!hasNearlyBlankSector(data, parts)) return 0;
  const body = { from: range.at + FRAME_HEADER_BYTES, to: range.end };
  for (let salt = 1; salt <= SALT_MAX; salt++) {
    const word = firstMaskWord(salt, range.chain);
    applyMask(data, { ...body, word });
    if (!hasNearlyBlankSector(data, parts)) return salt;
    applyMask(data, { ...body, word });
  }
  throw noMask();
}

/**
 * Whether any single-sector part of `bytes[at, end)`, except the header's, has under two bits set.
 */
export function hasNearlyBlankSector(
  data: ByteView,
  range: {
    readonly at: number;
    readonly end: number;
    readonly offset: number;
    readonly headerAt: number | undefined;
  },
): boolean {
  return anySectorPart(range, (from, to) => {
    let bits = 0;
    if (from === range.headerAt) return false;
    for (let at = from; at < to; at += 4) {
      const word = data.u32(at);
      if (word === 0) continue;
      if ((word & (word - 1)) !== 0) return false;
      bits += 1;
      if (bits > 1) return false;
    }
    return true;
  });
}

/** The error for a body that no salt up to SALT_MAX can mask. In practice it never occurs. */
export function noMask(): RangeError {
  return new RangeError("No mask for a frame's body");
}

/** The seed of the mask for `salt`. `chain` is the frame's "chain before". */
export function firstMaskWord(salt: number, chain: number): number {
  return (Math.imul(salt, 0x9e3779b1) ^ chain) | 1;
}

/**
 * XORs the words of `[from, to)` with the xorshift sequence after `word`. Masking twice undoes it.
 * @returns the last word of the sequence, from which a later call can continue.
 */
export function applyMask(
  data: ByteView,
  range: { readonly from: number; readonly to: number; readonly word: number },
): number {
  let { word } = range;
  for (let at = range.from; at < range.to; at += 4) {
    word ^= word << 13;
    word ^= word >>> 17;
    word ^= word << 5;
    data.setU32(at, data.u32(at) ^ word);
  }
  return word;
}
