/**
 * Limits on queues, batches, bodies and waits that several modules share; each module keeps its own
 * in its limits.ts. Work that exceeds a limit is rejected immediately with a clear error.
 */

/** Bytes of SQL, parameters and overhead in one log entry; below gRPC's and V8's own limits. */
export const ENTRY_SIZE_BYTES_MAX = 128 * 1024 * 1024;

/** Default maximum size of a request body. A node of 512 MiB has room for its copies. */
export const BODY_BYTES_DEFAULT = 32 * 1024 * 1024;

/** Concurrent HTTP requests, unless configured lower. Further requests get status 503. */
export const REQUESTS_IN_FLIGHT_MAX = 16_384;

/** Writes accepted but not yet completed, across all clients. */
export const PROPOSALS_IN_FLIGHT_MAX = 65_536;

/** Total bytes of those writes. */
export const PROPOSALS_IN_FLIGHT_BYTES_MAX = 256 * 1024 * 1024;

/** Bytes that the log writes and syncs as one batch. A larger entry forms its own batch. */
export const APPEND_BATCH_BYTES_MAX = 8 * 1024 * 1024;

/** Entries and bytes in one batch for the writer thread. A larger entry forms its own batch. */
export const APPLY_BATCH_ENTRIES_MAX = 4096;
export const APPLY_BATCH_BYTES_MAX = 4 * 1024 * 1024;

/** Batches in flight to the writer thread: one runs while the next waits. */
export const APPLY_BATCHES_IN_FLIGHT_MAX = 2;

/**
 * Entries of at least this size are checked, written and copied in chunks, so that they do not
 * block the main thread.
 */
export const LARGE_ENTRY_BYTES = 2 * 1024 * 1024;

/** Size of such a chunk: one or two milliseconds of work. */
export const LARGE_PIECE_BYTES = 1024 * 1024;

/**
 * Longer bodies are parsed on a reader thread, because parsing a megabyte blocks the main thread
 * for milliseconds.
 */
export const LARGE_BODY_CHARACTERS = 64 * 1024;

/** How long such a body waits for free memory, on each node that it passes. */
export const MEMORY_WAIT_MS_MAX = 15_000;

/** The JSON result of one statement of an interactive transaction. It is built in memory. */
export const TRANSACTION_RESULT_BYTES_MAX = 16 * 1024 * 1024;

/** A limit that is a share of the node's memory, less `reserved` bytes, within two bounds. */
export interface MemoryShare {
  readonly reserved: number;
  readonly share: number;
  readonly least: number;
  readonly most: number;
}

/** The limit of such a result if its client fetches it in pages. */
export const PAGED_RESULT_BYTES: MemoryShare = {
  reserved: 0,
  share: 1 / 16,
  least: 32 * 2 ** 20,
  most: 250 * 2 ** 20,
};

/** The JSON results of one write. They take many times their size on their way to the client. */
export const WRITE_RESULT_BYTES: MemoryShare = {
  reserved: 256 * 2 ** 20,
  share: 1 / 16,
  least: 16 * 2 ** 20,
  most: 250 * 2 ** 20,
};

/** A write that takes the writer this long is costly. Cheaper ones are never throttled (A7). */
export const COSTLY_WRITE_MS_MIN = 10;
