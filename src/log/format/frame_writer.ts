/**
 * Encodes records as frames, ready to be written to a segment in a single call.
 * Invariant: the bytes depend only on the records and their position. Gaps and padding are zero
 * even though the buffer is reused. segment_files.ts chooses the position.
 */
import { assert } from "../../base/errors/assert.ts";
import { ByteView } from "./byte_view.ts";
import {
  FRAME_HEADER_BYTES,
  frameBytes,
  type FrameContext,
  frameStart,
  sealFrame,
} from "./frame.ts";
import { FRAME_BODY_BYTES_MAX } from "../limits.ts";
import { encodeRecord, type LogRecord, recordBytes } from "./record.ts";

/** The size of the reused buffer. Larger batches get their own. */
const SCRATCH_BYTES = 1024 * 1024;

/** A frame that is yet to be encoded: its records and its position. */
export interface PlannedFrame {
  readonly records: readonly LogRecord[];
  readonly bodyBytes: number;
  /** Offset in the file. */
  readonly offset: number;
}

/** Consecutive frames that fill `[startOffset, endOffset)` of a file, possibly after a gap. */
export interface FramePlan {
  readonly frames: readonly PlannedFrame[];
  readonly startOffset: number;
  readonly endOffset: number;
}

/**
 * Splits records into frames, starting at or just after `startOffset`. Each group starts a new
 * frame. A frame's body exceeds FRAME_BODY_BYTES_MAX only if it is a single record.
 */
export function planFrames(
  groups: readonly (readonly LogRecord[])[],
  startOffset: number,
): FramePlan {
  const frames: PlannedFrame[] = [];
  let endOffset = startOffset;
  const addFrame = (records: readonly LogRecord[], bodyBytes: number): void => {
    if (records.length === 0) return;
    const offset = frameStart(endOffset);
    frames.push({ records, bodyBytes, offset });
    endOffset = offset + frameBytes(bodyBytes);
  };
  for (const group of groups) {
    let from = 0;
    let bodyBytes = 0;
    for (const [at, record] of group.entries()) {
      const size = recordBytes(record);
      if (bodyBytes > 0 && bodyBytes + size > FRAME_BODY_BYTES_MAX) {
        addFrame(group.slice(from, at), bodyBytes);
        from = at;
        bodyBytes = 0;
      }
      bodyBytes += size;
    }
    addFrame(from === 0 ? group : group.slice(from), bodyBytes);
  }
  return { frames, startOffset, endOffset };
}

/** Encodes planned frames into a reused buffer. */
export class FrameWriter {
  readonly #scratch = new ByteView(new Uint8Array(SCRATCH_BYTES));

  /**
   * Returns the bytes of `[plan.startOffset, plan.endOffset)`, valid until the next call, and the
   * checksum chain after them.
   */
  encode(
    plan: FramePlan,
    context: Omit<FrameContext, "offset">,
  ): { readonly bytes: Uint8Array; readonly chain: number } {
    const size = plan.endOffset - plan.startOffset;
    const data = size <= SCRATCH_BYTES ? this.#scratch : new ByteView(new Uint8Array(size));
    const window = { data, offset: plan.startOffset, sequence: context.sequence };
    let chain = context.chain;
    let end = 0;
    for (const frame of plan.frames) {
      const at = frame.offset - plan.startOffset;
      data.bytes.fill(0, end, at);
      let bodyEnd = at + FRAME_HEADER_BYTES;
      for (const record of frame.records) bodyEnd = encodeRecord(data, bodyEnd, record);
      assert(bodyEnd === at + FRAME_HEADER_BYTES + frame.bodyBytes, "FrameWriter: body size");
      end = at + frameBytes(frame.bodyBytes);
      data.bytes.fill(0, bodyEnd, end);
      const { offset, bodyBytes } = frame;
      chain = sealFrame(window, { ...context, chain, offset, at, bodyBytes });
    }
    assert(end === size, "FrameWriter: plan size");
    return { bytes: data.bytes.subarray(0, size), chain };
  }
}
