/**
 * Frees the buffers of a large transfer early. V8 schedules its minor collections by the size of its
 * own heap, to which a buffer adds almost nothing, so it would let 64 MiB of them accumulate. Needs
 * `--expose-gc`, which the `start` task and the executable set; without it nothing happens.
 */

const COLLECT_BYTES = 4 * 1024 * 1024;

const { gc } = globalThis as { readonly gc?: (options?: { readonly type: "minor" }) => void };

let garbageBytes = 0;

/** Reports a buffer that is no longer needed, or soon will not be. */
export function countGarbage(sizeBytes: number): void {
  garbageBytes += sizeBytes;
  if (garbageBytes < COLLECT_BYTES) return;
  garbageBytes = 0;
  gc?.({ type: "minor" });
}

/** For a thread that has released many old buffers and may now be idle, so that V8 would never collect them. */
export function collectAllGarbage(): void {
  // `RegExp.input` holds the subject of the last match, which may be a whole request.
  /./.test(".");
  gc?.();
}
