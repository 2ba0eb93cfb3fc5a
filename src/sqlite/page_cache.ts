/** A connection's page cache and WAL, through build/page_cache.c of the pinned library. */
import type { Connection } from "./connection.ts";
import type { Library } from "./library.ts";

const COUNTS = {
  /** Changed and not yet written, and the few that cursors hold. */
  dirty: 0,
  /** In the temporary database. */
  temporary: 1,
  /** Written to the WAL by the open transaction, each counted once. */
  spilled: 2,
  /** Committed to the WAL and not yet checkpointed. */
  backlog: 3,
} as const;

export function hasPageCounts({ symbols }: Library): boolean {
  return symbols.dust_page_count !== null;
}

/** Takes constant time. 0 unless `hasPageCounts`. */
export function countPages(connection: Connection, kind: keyof typeof COUNTS): number {
  return connection.library.symbols.dust_page_count?.(connection.pointer, COUNTS[kind]) ?? 0;
}

export function resizeCache(connection: Connection, sizeBytes: number): void {
  connection.library.symbols.dust_cache_resize?.(connection.pointer, Math.ceil(sizeBytes / 1024));
}

/** Lets the cache grow beyond the memory limit. That must be set again before the connection closes. */
export function exemptCache(connection: Connection): void {
  connection.library.symbols.dust_cache_exempt?.(connection.pointer);
}

/** Keeps more of the statement journal in memory if the cache is large. Call right after `BEGIN IMMEDIATE`. */
export function widenJournal(connection: Connection): void {
  connection.library.symbols.dust_journal_widen?.(connection.pointer);
}
