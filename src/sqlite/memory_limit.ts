/**
 * Limits the heap and stack that SQLite may use in this thread (build/memory_limit.c). At the limit
 * SQLite reports NOMEM, or carries on silently where it can do with less. Only the pinned library
 * enforces these limits.
 */
import { assert } from "../base/errors/assert.ts";
import { newCallback } from "../base/os/deno_workarounds/deno_callbacks.ts";
import type { Library } from "./library.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const MIB_COUNT_MAX = 2 ** 31 - 1;

const GRANT = { parameters: ["i32"], result: "i32" } as const;

/**
 * Allows `sizeBytes` of heap above current use, and `stackBytes` of stack below the caller.
 * `Infinity` means no limit. Also resets `hasHitMemoryLimit`.
 */
export function setMemoryLimit(
  library: Library,
  sizeBytes: number,
  options: { readonly stackBytes: number } = { stackBytes: Infinity },
): void {
  const { stackBytes } = options;
  const stackKib = stackBytes === Infinity ? 0 : Math.ceil(stackBytes / KIB);
  library.symbols.dust_memory_fence?.(mibCount(sizeBytes), stackKib);
}

/**
 * From the next `setMemoryLimit` call on, counts this thread's limited allocations, except for a
 * few MiB, against a budget of `sizeBytes` common to all threads that call this.
 * @param grant is asked before each further part of the budget is taken. It may block, and must
 * neither throw nor call SQLite.
 */
export function shareMemoryBudget(
  library: Library,
  sizeBytes: number,
  grant: (bytes: number) => boolean,
): Disposable {
  const callback = newCallback(GRANT, (kib) => Number(grant(kib * KIB)));
  library.symbols.dust_memory_share?.(mibCount(sizeBytes), callback.pointer);
  return {
    [Symbol.dispose]: () => {
      library.symbols.dust_memory_share?.(0, null);
      callback.close();
    },
  };
}

/** Whether an allocation was refused since the limit was set, even if SQLite reported no error. */
export function hasHitMemoryLimit(library: Library): boolean {
  return library.symbols.dust_memory_refused?.() === 1;
}

/** 0 for `Infinity`. */
function mibCount(sizeBytes: number): number {
  assert(sizeBytes >= MIB, "setMemoryLimit: less than a MiB");
  return sizeBytes === Infinity ? 0 : Math.min(Math.floor(sizeBytes / MIB), MIB_COUNT_MAX);
}
