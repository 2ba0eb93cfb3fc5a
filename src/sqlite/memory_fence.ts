/**
 * Bounds what SQLite may allocate in this thread, and how deep it may go (build/memory_source.ts). Past the fence it reports NOMEM, or, where
 * it can do with less, nothing. Other libraries than the pinned one have none.
 */
import { assert } from "../base/assert.ts";
import type { Library } from "./library.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const MIB_COUNT_MAX = 2 ** 31 - 1;

/**
 * From now on so many bytes more than now, and so many of stack from here on; what was refused before is forgotten.
 * `Infinity` is no fence.
 */
export function fenceMemory(
  library: Library,
  sizeBytes: number,
  options: { readonly stackBytes: number } = { stackBytes: Infinity },
): void {
  const { stackBytes } = options;
  const stackKib = stackBytes === Infinity ? 0 : Math.ceil(stackBytes / KIB);
  library.symbols.dust_memory_fence?.(mibCount(sizeBytes), stackKib);
}

/**
 * From the next fence on, what this thread takes within its fences, but for some MiB, is part of `sizeBytes` that all
 * threads which share may take together. `Infinity` is for a thread by itself.
 */
export function shareMemory(library: Library, sizeBytes: number): void {
  library.symbols.dust_memory_share?.(mibCount(sizeBytes));
}

/** Whether SQLite was refused memory since the fence was put up, whatever it has made of that. */
export function hasMetFence(library: Library): boolean {
  return library.symbols.dust_memory_refused?.() === 1;
}

/** 0 for `Infinity`. */
function mibCount(sizeBytes: number): number {
  assert(sizeBytes >= MIB, "fenceMemory: less than a MiB");
  return sizeBytes === Infinity ? 0 : Math.min(Math.floor(sizeBytes / MIB), MIB_COUNT_MAX);
}
