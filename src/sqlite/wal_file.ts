/**
 * Parses the `-wal` file of a closed database: how many frames are valid, and whether more frames
 * with the same salts follow the first invalid one. SQLite stops at the first invalid frame and
 * silently ignores the rest, so corruption in the middle of the file would go unnoticed.
 *
 *     header, 32 bytes  magic | format | page size | checkpoint | salt 1 | salt 2 | checksum
 *     frame, 24 bytes   page number | page count after a commit, else 0 | salt 1 | salt 2 |
 *                       checksum; followed by the page
 *
 * All fields are big-endian. A checksum is two u32 and is cumulative over the header and frames, in
 * words of the byte order that the magic specifies (sqlite.org/fileformat2.html, section 4).
 */

const HEADER_BYTES = 32;
const FRAME_HEADER_BYTES = 24;
const MAGIC = 0x377f0682;
const BIG_ENDIAN_MAGIC = 0x377f0683;

/** Fills `into` from `position`. Returns the bytes read, which are fewer only at end of file. */
export type ReadAt = (into: Uint8Array, position: number) => number;

export interface WalSummary {
  /** Frames that SQLite would read. */
  readonly validFrames: number;
  /** Where those frames end. The file may be longer, with stale frames from before a WAL reset. */
  readonly endOffset: number;
  /** Frames past `endOffset` with the current salts; 0 unless a frame was lost or corrupted. */
  readonly framesAfterGap: number;
}

/** Reads the whole file. Reports 0 frames if the header is invalid. */
export function readWalFile(readAt: ReadAt): WalSummary {
  const header = new Uint8Array(HEADER_BYTES);
  const view = new DataView(header.buffer);
  const isWhole = readAt(header, 0) === HEADER_BYTES;
  const magic = view.getUint32(0);
  if (!isWhole || (magic !== MAGIC && magic !== BIG_ENDIAN_MAGIC)) {
    return { validFrames: 0, endOffset: 0, framesAfterGap: 0 };
  }
  const sum = new WalChecksum(magic === MAGIC);
  sum.add(view, { from: 0, to: 24 });
  if (!sum.isAt(view, 24)) return { validFrames: 0, endOffset: 0, framesAfterGap: 0 };
  const frame = new DataView(new ArrayBuffer(FRAME_HEADER_BYTES + view.getUint32(8)));
  const bytes = new Uint8Array(frame.buffer);
  let validFrames = 0;
  let framesAfterGap = 0;
  let endOffset = HEADER_BYTES;
  for (let at = HEADER_BYTES; readAt(bytes, at) === bytes.length; at += bytes.length) {
    const hasCurrentSalts = frame.getUint32(8) === view.getUint32(16) &&
      frame.getUint32(12) === view.getUint32(20);
    if (at === endOffset && hasCurrentSalts) {
      sum.add(frame, { from: 0, to: 8 });
      sum.add(frame, { from: FRAME_HEADER_BYTES, to: bytes.length });
      if (sum.isAt(frame, 16)) {
        validFrames += 1;
        endOffset += bytes.length;
        continue;
      }
    }
    if (hasCurrentSalts) framesAfterGap += 1;
  }
  return { validFrames, endOffset, framesAfterGap };
}

class WalChecksum {
  readonly #isLittleEndian: boolean;
  #first = 0;
  #second = 0;

  constructor(isLittleEndian: boolean) {
    this.#isLittleEndian = isLittleEndian;
  }

  add(view: DataView, range: { readonly from: number; readonly to: number }): void {
    let [first, second] = [this.#first, this.#second];
    for (let at = range.from; at < range.to; at += 8) {
      first = (first + view.getUint32(at, this.#isLittleEndian) + second) >>> 0;
      second = (second + view.getUint32(at + 4, this.#isLittleEndian) + first) >>> 0;
    }
    this.#first = first;
    this.#second = second;
  }

  isAt(view: DataView, at: number): boolean {
    return view.getUint32(at) === this.#first && view.getUint32(at + 4) === this.#second;
  }
}
