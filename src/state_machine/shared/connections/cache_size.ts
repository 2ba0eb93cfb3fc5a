/** How much page cache a database gets. No result and no decision on a long write depends on it. */
import { cacheMemoryBytes } from "../../../base/os/deno_memory.ts";
import { WRITER_CACHE_KIB } from "../limits.ts";

/** Of the process's memory, unless `--cache-size` is set. */
const MEMORY_SHARE = 1 / 16;

/** Usually enough for the indexes, whose pages are written at random. */
const DATABASE_SHARE = 1 / 8;

/** Changed pages reach the WAL late, and the WAL grows with the cache. Both need space. */
const FREE_SPACE_SHARE = 1 / 32;

export const BASE_CACHE_BYTES = WRITER_CACHE_KIB * 1024;

let defaultLimitBytes: number | undefined;

export function cacheBytesFor({ limitBytes, databaseBytes, freeBytes }: {
  /** `--cache-size`; 0 for the default. */
  readonly limitBytes: number;
  readonly databaseBytes: number;
  readonly freeBytes: number;
}): number {
  const wantedBytes = Math.min(databaseBytes * DATABASE_SHARE, freeBytes * FREE_SPACE_SHARE);
  if (wantedBytes <= BASE_CACHE_BYTES) return BASE_CACHE_BYTES;
  return Math.max(BASE_CACHE_BYTES, Math.min(wantedBytes, cacheBudgetBytes(limitBytes)));
}

/** The limit for the default database, and again for all named ones together. */
export function cacheBudgetBytes(limitBytes: number): number {
  return limitBytes || (defaultLimitBytes ??= cacheMemoryBytes() * MEMORY_SHARE);
}
