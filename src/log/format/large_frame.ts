/**
 * Writes a frame that is too large to build and write at once. It is written in chunks, so the
 * event loop keeps running and no second copy of the entry is needed.
 * Invariant: the bytes are the same as `FrameWriter` would produce. The header is written last, so
 * an unfinished frame is never valid. Use only on a pending segment, which has no readers yet.
 */
import { assert, assertDefined } from "../../base/errors/assert.ts";
import { crc32c } from "../../base/checksums/crc32c.ts";
import { LARGE_ENTRY_BYTES, LARGE_PIECE_BYTES } from "../../base/limits.ts";
import type { File } from "../../base/os/files/file_system.ts";
import { ByteView } from "./byte_view.ts";
import {
  applyMask,
  firstMaskWord,
  FRAME_HEADER_BYTES,
  frameBytes,
  type FrameContext,
  hasNearlyBlankSector,
  noMask,
  SALT_MAX,
  sealHeader,
  SECTOR_BYTES,
  writeHeader,
} from "./frame.ts";
import type { PlannedFrame } from "./frame_writer.ts";
import { encodeFixedPart, type EntryRecord, recordBytes } from "./record.ts";

/** Whether a frame holds a single large entry and should be written in chunks. */
export function isLargeFrame(frame: PlannedFrame): boolean {
  const [record] = frame.records;
  return record?.kind === "entry" && record.payload.length >= LARGE_ENTRY_BYTES;
}

/** Returns the checksum chain after the frame. @throws {OperatingError} `disk_full`. */
export async function writeLargeFrame(
  file: File,
  frame: PlannedFrame,
  context: Omit<FrameContext, "offset">,
): Promise<number> {
  const record = assertDefined(frame.records[0], "writeLargeFrame: no record");
  assert(frame.records.length === 1 && record.kind === "entry", "writeLargeFrame: not one entry");
  const writer = new LargeFrame({ file, frame, record, context: { ...context, ...frame } });
  for (let salt = 0; salt <= SALT_MAX; salt++) {
    const chain = await writer.write(salt);
    if (chain !== undefined) return chain;
  }
  throw noMask();
}

class LargeFrame {
  readonly #file: File;
  readonly #record: EntryRecord;
  readonly #context: FrameContext & { readonly bodyBytes: number };
  readonly #size: number;
  readonly #piece = new ByteView(new Uint8Array(LARGE_PIECE_BYTES));
  readonly #header = new ByteView(new Uint8Array(FRAME_HEADER_BYTES));
  /** Bytes of the frame before the entry's payload. */
  readonly #headSize: number;

  constructor(options: {
    readonly file: File;
    readonly frame: PlannedFrame;
    readonly record: EntryRecord;
    readonly context: FrameContext & { readonly bodyBytes: number };
  }) {
    const { file, frame, record, context } = options;
    this.#file = file;
    this.#record = record;
    this.#context = context;
    this.#size = frameBytes(frame.bodyBytes);
    this.#headSize = FRAME_HEADER_BYTES + recordBytes(record) - record.payload.length;
  }

  /** @returns the chain after the frame; undefined when this mask leaves a sector nearly blank. */
  async write(salt: number): Promise<number | undefined> {
    const context = this.#context;
    const { bytes } = this.#piece;
    writeHeader(this.#header, { ...context, at: 0, salt });
    let chain = crc32c(this.#header.bytes, context.chain, 16, FRAME_HEADER_BYTES);
    let word = firstMaskWord(salt, context.chain);
    for (let from = 0; from < this.#size;) {
      const offset = context.offset + from;
      // Chunks end at sector boundaries, so that each sector is checked as a whole.
      const size = Math.min(LARGE_PIECE_BYTES - offset % SECTOR_BYTES, this.#size - from);
      this.#fill(from, size);
      const bodyAt = from === 0 ? FRAME_HEADER_BYTES : 0;
      if (salt !== 0) word = applyMask(this.#piece, { from: bodyAt, to: size, word });
      const headerAt = from === 0 ? 0 : undefined;
      if (hasNearlyBlankSector(this.#piece, { at: 0, end: size, offset, headerAt })) {
        return undefined;
      }
      chain = crc32c(bytes, chain, bodyAt, size);
      await this.#file.write(bytes.subarray(bodyAt, size), offset + bodyAt);
      from += size;
    }
    sealHeader(this.#header, { at: 0, chain });
    await this.#file.write(this.#header.bytes, context.offset);
    return chain;
  }

  /** Fills the buffer with the frame's unmasked bytes `[from, from + size)`, except the header. */
  #fill(from: number, size: number): void {
    const { bytes } = this.#piece;
    const { payload } = this.#record;
    let at = 0;
    if (from === 0) {
      at = encodeFixedPart(this.#piece, FRAME_HEADER_BYTES, this.#record);
      assert(at === this.#headSize, "LargeFrame: size of the head");
    }
    const payloadFrom = from + at - this.#headSize;
    const part = payload.subarray(payloadFrom, payloadFrom + size - at);
    bytes.set(part, at);
    bytes.fill(0, at + part.length, size);
  }
}
