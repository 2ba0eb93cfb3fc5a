/**
 * Node-local limits of the state machine. They may differ between nodes and builds, because no
 * replicated result depends on them. Those that do affect results are in
 * shared/determinism/replicated_limits.ts.
 */

/** Prepared statements cached per connection. */
export const STATEMENTS_CACHED_MAX = 256;

/** VM steps between limit checks while a statement runs. */
export const PROGRESS_STEPS = 10_000;

/** Results larger than this are streamed. */
export const STREAM_BYTES_MIN = 256 * 1024;

/** A complete result of this size becomes a stream of one chunk, which costs less than a string. */
export const TRANSFERRED_BYTES_MIN = 128 * 1024;

/** Approximate size of a stream chunk. */
export const STREAM_CHUNK_BYTES = 64 * 1024;

/**
 * Backpressure: chunks in flight to a client that is not reading. A larger chunk counts as several.
 */
export const STREAM_CHUNKS_IN_FLIGHT_MAX = 8;

/** The most bytes of a chunk that are passed to a client at once. */
export const STREAM_PART_BYTES = 256 * 1024;

/** Total bytes that readers may send ahead of slow clients, to become free for waiting queries. */
export const STREAM_AHEAD_BYTES_MAX = 128 * 1024 * 1024;

/** Approximate share of that allowance granted at each check for waiting queries. */
export const STREAM_AHEAD_AT_ONCE_BYTES = 512 * 1024;

/** Total unread stream bytes at which other queries start to wait. */
export const STREAM_QUEUED_BYTES_MAX = 2 * STREAM_AHEAD_BYTES_MAX;

/** How long they wait before the stream with the most unread bytes is aborted. */
export const STREAM_YIELD_MS = 1_000;

/** The same if its client has read within that time. On a small node, one row can fill the buffer. */
export const STREAM_YIELD_READING_MS = 10_000;

/** A stream is aborted if its client reads nothing for this long. */
export const STREAM_STALL_MS_MAX = 30_000;

/** Queries that may wait for a reader thread. Further ones are rejected. */
export const QUERIES_WAITING_MAX = 16_384;

/** How long a query without its own timeout waits for a thread before it is rejected. */
export const QUERY_WAIT_MS_MAX = 30_000;

/**
 * How long running reads may delay a change of SQLite extensions. Writes and new reads wait
 * meanwhile.
 */
export const READS_FINISH_MS_MAX = 5_000;

/** Limits for one message to a reader thread. A longer query is sent on its own. */
export const QUERY_BATCH_COUNT_MAX = 64;
export const QUERY_BATCH_CHARACTERS_MAX = 1024 * 1024;

/** Extra reader threads, started when all configured ones are busy with long queries. */
export const READERS_EXTRA_MAX = 6;

/**
 * Time limit for a query on the last extra thread while others wait; the query then restarts on
 * another thread. The second limit is shared by all waiting queries, so that a short query is not
 * starved behind many long reports.
 */
export const EXPRESS_MS_MAX = 500;
export const EXPRESS_ALL_MS_MAX = 5_000;

/** The same limit for the thread that is reserved for databases without long queries. */
export const RESERVED_MS_MAX = 100;

/**
 * A query this fast costs less than its message, so such queries are sent in batches of this size.
 */
export const QUICK_QUERY_MS = 0.1;
export const QUICK_QUERY_BATCH_MIN = 8;

/** A reader that spends this long on one query counts as blocked, and its queue is reassigned. */
export const READER_BLOCKED_MS = 25;

/**
 * Share of the process's memory that SQLite may use for one query, and the minimum in bytes. The
 * share is small because all readers may need it at once. Only one long write runs at a time,
 * which may therefore use a larger share.
 */
export const QUERY_MEMORY_SHARE = 1 / 16;
export const QUERY_MEMORY_BYTES_MIN = 256 * 1024 * 1024;
export const LONG_WRITE_MEMORY_SHARE = 1 / 4;

/**
 * Page cache size per connection, in KiB. The writer's grows with the database
 * (shared/connections/cache_size.ts), and a reader's between commits (readers/reader_cache.ts).
 */
export const WRITER_CACHE_KIB = 4 * 1024;
export const READER_CACHE_KIB = 4 * 1024;
export const LARGE_READER_CACHE = {
  bytesMax: 32 * 1024 * 1024,
  memoryShare: 1 / 128,
  idleTicks: 3,
} as const;
/** The writer's lookaside memory, used for compiling. A 1,000-row INSERT needs most of it. */
export const WRITER_SLOT_BYTES = 512;
export const WRITER_SLOTS = 512;
/** Only so many named databases get that memory. */
export const LOOKASIDE_FILES_MAX = 8;
/** For a small file. In a large one, a scan gets a cache for its searches in indexes. */
export const SCAN_CACHE_KIB = 512;

/** The fewest written pages that trigger a checkpoint. A larger cache raises this. */
export const WAL_CHECKPOINT_PAGES = 2048;
/** The WALs of all open named databases share this many pages, down to a minimum for each. */
export const NAMED_WAL_PAGES = { all: 128 * WAL_CHECKPOINT_PAGES, min: 128 } as const;

/** The smallest WAL size at which new reads wait until the WAL is truncated (durable applied index, D3). */
export const WAL_GATE_BYTES = 64 * 1024 * 1024;

/**
 * Share of the free space that the WAL may fill during a consistency check (V1). With the usual 64
 * MB, the digest of a large database would never finish under heavy writes.
 */
export const DIGEST_WAL_SHARE_MAX = 1 / 4;

/** How long reads may block a WAL truncation before they are interrupted. */
export const WAL_GATE_MS_MAX = 2_000;

/**
 * Free space below which new writes are rejected before they are proposed, so that writes in flight
 * still fit (error classes, A3). On a small disk the share applies, if it is less.
 */
export const FREE_BYTES_MIN = 32 * 1024 * 1024;
export const FREE_SHARE_MIN = 1 / 8;

/** Poll interval for free space while it is low, even if no batch arrives. */
export const LOW_SPACE_POLL_MS = 300;

/**
 * Watchdog poll interval, and polls without progress in an entry before the process exits
 * (crash-loop breaker, A4b). Normally heartbeats are one or two milliseconds apart.
 */
export const WATCHDOG_POLL_MS = 1_000;
export const WATCHDOG_POLLS_MAX = 60;

/**
 * Size of a file that is deleted when the disk is full, so that DELETE and checkpoints can still
 * run (error classes, A3).
 */
export const BALLAST_BYTES = 8 * 1024 * 1024;

/** SQLite's busy timeout, and the pause before Dust retries after it (error classes, A3). */
export const BUSY_TIMEOUT_MS = 5_000;
export const BUSY_PAUSE_MS = 5;

/**
 * Time budget for starting short reads on the main thread in one event loop turn: per read, about
 * what receiving it cost, up to a maximum. Point reads never use it up, however many clients send
 * them; dispatching them to a reader would cost more than running them.
 */
export const SHORT_READS_MS_EACH = 0.05;
export const SHORT_READS_MS_MAX = 10;

/** Limits for one short read: run time, length of the request body, and SQLite memory. */
export const SHORT_READ_MS_MAX = 1;
export const SHORT_READ_CHARACTERS_MAX = 4096;
export const SHORT_READ_MEMORY_BYTES = 1024 * 1024;

/** How many statements that turned out not to be short are remembered, and for how long. */
export const LONG_READS_CACHED_MAX = 256;
export const LONG_READS_CACHED_MS = 10_000;

/** The same for a statement that needed the disk. With other parameters, it may not. */
export const UNCACHED_READS_MS = 50;

/**
 * Time limit for reloading a changed schema on the main thread; if it is exceeded, short reads are
 * suspended for a while. The first clock checks, enough for 300 tables, are exempt: on a busy
 * machine anything can take ten milliseconds.
 */
export const SHORT_READ_SCHEMA_MS_MAX = 10;
export const SHORT_READ_SCHEMA_EXEMPT_CHECKS = 2;

/**
 * VM steps between clock checks in a short read; one step can cost as much as a thousand others.
 * The first checks are exempt, because on a busy machine the thread may already have been
 * descheduled by then.
 */
export const SHORT_READ_STEPS = 1_000;
export const SHORT_READ_EXEMPT_CHECKS = 4;

/** Retry interval for WAL truncation while the read gate is closed and the writer is idle. */
export const WAL_GATE_RETRY_MS = 20;

/** The longest that a read waits for a WAL truncation (durable applied index, D3). */
export const READ_GATE_MS_MAX = 3_000;

/** Batches in flight per reader thread: one runs while the next waits. */
export const READER_BATCHES_IN_FLIGHT_MAX = 2;

/**
 * Share of the process's memory limit that an in-memory database may use. tmpfs may be larger than
 * that limit; past it the kernel kills the process, and the next one too, which finds the same
 * file.
 */
export const RAM_STATE_SHARE_MAX = 3 / 4;

/**
 * Memory reserved for the process and one write, even on a small machine. The database always gets
 * at least the minimum share.
 */
export const RAM_STATE_RESERVE_BYTES = 384 * 1024 * 1024;
export const RAM_STATE_SHARE_MIN = 1 / 4;

/** A live file is placed in memory only if this multiple of its size is free there. */
export const RAM_GROWTH_FACTOR = 2;

/**
 * Pause before retrying a spill, or an index rebuild after a change of extensions, that ran out of
 * disk space.
 */
export const NO_SPACE_RETRY_MS = 5_000;

/** Poll interval while a spill waits for the batches in flight. */
export const SPILL_POLL_MS = 10;

/** Limits on the startup sweep for abandoned tmpfs directories: how many, and for how long. */
export const SWEEP_FOLDERS_MAX = 1_024;
export const SWEEP_MS_MAX = 300;

/**
 * Attempts, and the pause between them, to lock this node's tmpfs directory at startup while
 * another process is removing it.
 */
export const LOCK_ATTEMPTS_MAX = 50;
export const LOCK_PAUSE_MS = 20;

/**
 * After several consecutive small batches, the writer briefly waits for the next one in shared
 * memory (channels/writer_mailbox.ts), but periodically returns to its event loop. Large batches are
 * sent as messages, whose overhead is small compared with their content.
 */
export const MAILBOX_BATCH_BYTES_MAX = 64 * 1024;
export const SMALL_BATCHES_MIN = 4;
export const MAILBOX_WAIT_MS = 20;
export const MAILBOX_CONSECUTIVE_BATCHES_MAX = 256;

/** Bytes of values that the digest thread reads before it checks whether it blocks other work. */
export const DIGEST_SLICE_BYTES = 4 * 1024 * 1024;

/** Pause after each slice, as a multiple of the slice's duration. */
export const DIGEST_PAUSE_FACTOR = 0.5;

/**
 * A scrub of the database file (jobs/integrity/state_scan_worker.ts) runs in slices of about
 * `SCAN_SLICE_MS`, and pauses for a multiple of each slice's duration, so it uses a tenth of a
 * core, or under a hundredth for a large file. It checks the clock every `SCAN_STEPS` VM steps; each
 * page takes at least one.
 */
export const SCAN_SLICE_MS = 10;
export const SCAN_PAUSE_FACTOR = 9;
export const SCAN_LARGE_PAUSE_FACTOR = 120;
export const SCAN_LARGE_BYTES = 32 * 1024 * 1024;
export const SCAN_STEPS = 200;
export const SCAN_ATTEMPTS_MAX = 4;

/** Backups being created or sent at once, without the history's copies. Further ones are rejected. */
export const BACKUPS_AT_ONCE_MAX = 4;

/** A backup whose client has read nothing for this long is evicted if another needs its slot. */
export const BACKUP_IDLE_EVICTION_MS = 30_000;

/**
 * Space that a backup leaves free for the log and the database. On a small disk the share applies.
 */
export const BACKUP_RESERVE_BYTES = 256 * 1024 * 1024;
export const BACKUP_RESERVE_SHARE = 1 / 8;

/** Bytes of change events read at once. The events of one entry are never split. */
export const CHANGES_READ_BYTES = 1024 * 1024;

/** Chunk size for writing or sending a backup, and bytes between checks of the free space. */
export const BACKUP_CHUNK_BYTES = 256 * 1024;
export const BACKUP_SPACE_CHECK_BYTES = 16 * 1024 * 1024;

/** Read transactions that may be open on one node. Each has its own SQLite connection. */
export const SNAPSHOTS_MAX = 256;

/** Threads for read transactions. */
export const SNAPSHOT_THREADS_MAX = 4;

/** Connections that each of those threads keeps for later transactions. */
export const SNAPSHOT_CONNECTIONS_IDLE_MAX = 8;

/** Less than `READER_CACHE_KIB`, because a reader has many of them. */
export const NAMED_READER_CACHE_KIB = 512;
