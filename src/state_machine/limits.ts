/**
 * Bounds of this room on one node: they may differ between nodes and builds, as no result depends on
 * them. Those that change what a statement computes are in determinism/replicated_limits.ts.
 */

/** Prepared statements kept by each connection. */
export const STATEMENTS_CACHED_MAX = 256;

/** Steps between two looks at the limits while a statement runs. */
export const PROGRESS_STEPS = 10_000;

/** A result that is longer leaves as a stream. */
export const STREAM_BYTES_MIN = 256 * 1024;

/** Size of the pieces of a stream, about. */
export const STREAM_CHUNK_BYTES = 64 * 1024;

/** Pieces of that size that may be under way to a client who does not read; a larger one counts as several. */
export const STREAM_CHUNKS_IN_FLIGHT_MAX = 8;

/** So much of a piece is given to a client at a time. */
export const STREAM_PART_BYTES = 256 * 1024;

/** Bytes of streams that readers may send ahead of slow clients, all together, to be free for the queries that wait. */
export const STREAM_AHEAD_BYTES_MAX = 128 * 1024 * 1024;

/** About so many of them each time that it is looked who waits. */
export const STREAM_AHEAD_AT_ONCE_BYTES = 512 * 1024;

/** Bytes of streams, all together, that clients may leave untaken before other queries wait for that. */
export const STREAM_QUEUED_BYTES_MAX = 2 * STREAM_AHEAD_BYTES_MAX;

/** How long others wait for that before the stream that has the most of them is ended. */
export const STREAM_YIELD_MS = 1_000;

/** A stream whose reader takes nothing for so long is ended (fault L5). */
export const STREAM_STALL_MS_MAX = 30_000;

/** Queries that wait for a reader thread; one more is refused. */
export const QUERIES_WAITING_MAX = 16_384;

/** How long one waits for a thread unless it has a time of its own; then it is refused. */
export const QUERY_WAIT_MS_MAX = 30_000;

/** How long reads may go on that began before extensions of SQLite change: all others wait for them, and writes. */
export const READS_FINISH_MS_MAX = 5_000;

/** Queries and characters in one message to a reader thread; one longer query still goes alone. */
export const QUERY_BATCH_COUNT_MAX = 64;
export const QUERY_BATCH_CHARACTERS_MAX = 1024 * 1024;

/** Reader threads beyond the configured ones, for when all of those are held up by long queries. */
export const READERS_EXTRA_MAX = 6;

/**
 * How long a query may take on the last of those while others wait; then it begins anew on another thread. All who wait
 * together may take so long there, or a short one would come too late behind many reports.
 */
export const EXPRESS_MS_MAX = 500;
export const EXPRESS_ALL_MS_MAX = 5_000;

/** A query that takes a reader no longer than this costs less than its message: so many go together. */
export const QUICK_QUERY_MS = 0.1;
export const QUERIES_TOGETHER_MIN = 8;

/** A reader that has been on one query for so long is held up: what waits behind it goes elsewhere. */
export const READER_HELD_UP_MS = 25;

/**
 * The share of this process's memory that SQLite may take for one query, since all readers may need it at once, and
 * at least so much. The leader's trial of a write, of which there is one at a time, may take a larger one.
 */
export const QUERY_MEMORY_SHARE = 1 / 16;
export const QUERY_MEMORY_BYTES_MIN = 256 * 1024 * 1024;
/** The share that it may take for all queries together: where memory is short, each may not have the least at once. */
export const QUERIES_MEMORY_SHARE = 1 / 2;
export const TRIAL_MEMORY_SHARE = 1 / 4;

/** Pages that each connection caches, in KiB. */
export const WRITER_CACHE_KIB = 4 * 1024;
export const READER_CACHE_KIB = 4 * 1024;
/** What the writer compiles with at hand: an INSERT of a thousand rows takes most of it. */
export const WRITER_SLOT_BYTES = 512;
export const WRITER_SLOTS = 512;
/** A scan reads each page once, or at random in an index that no cache holds. */
export const SCAN_CACHE_KIB = 512;

/** Pages written since the last checkpoint that call for the next one, between batches. */
export const WAL_CHECKPOINT_PAGES = 2048;

/** Size of the `-wal` from which new reads wait until it has been emptied (rule D3). */
export const WAL_GATE_BYTES = 64 * 1024 * 1024;

/**
 * While a digest of the whole state is taken the `-wal` may grow to this share of the room that is left: at 64 MB none
 * of a large state would ever end beside many writes (rule V1).
 */
export const DIGEST_WAL_SHARE_MAX = 1 / 4;

/** How long reads may hold up that emptying before they are interrupted. */
export const WAL_GATE_MS_MAX = 2_000;

/**
 * Free bytes below which new writes are refused before they are proposed (rule A3), so that those under way find
 * room; on a small disk this share of it, if that is less.
 */
export const FREE_BYTES_MIN = 32 * 1024 * 1024;
export const FREE_SHARE_MIN = 1 / 8;

/** How often the room is looked at while it is short, though no batch comes. */
export const ROOM_LOOK_MS = 300;

/**
 * How often the writer is looked at, and how many looks in which it has not got on within an entry end the
 * process (rule A4b): steps that are counted take a millisecond or two between two beats.
 */
export const STUCK_LOOK_MS = 1_000;
export const STUCK_LOOKS_MAX = 60;

/** A file that is given up when there is no room left, so that DELETE and checkpoint can work (rule A3). */
export const BALLAST_BYTES = 8 * 1024 * 1024;

/** How long SQLite itself waits for a lock, and how long we do before we ask again (rule A3). */
export const BUSY_TIMEOUT_MS = 5_000;
export const BUSY_PAUSE_MS = 5;

/**
 * For how long the main thread begins short reads in a turn: about what it has taken to receive each, within a bound. Point
 * reads never take that long, however many clients send them; to pass some on would cost more than to run them.
 */
export const SHORT_READS_MS_EACH = 0.05;
export const SHORT_READS_MS_MAX = 10;

/** How long it may be on one of them; characters of a request's body that may be one, and what SQLite may take for it. */
export const SHORT_READ_MS_MAX = 1;
export const SHORT_READ_CHARACTERS_MAX = 4096;
export const SHORT_READ_MEMORY_BYTES = 1024 * 1024;

/** What was not short after all is remembered: so many statements, for so long. */
export const LONG_READS_KNOWN_MAX = 256;
export const LONG_READS_KNOWN_MS = 10_000;

/**
 * How long it may be on reading a schema that has changed; where that takes longer, it answers nothing for a while. So many
 * looks at the time are free, enough for 300 tables: a busy machine takes ten milliseconds for anything.
 */
export const SHORT_READ_SCHEMA_MS_MAX = 10;
export const SHORT_READ_SCHEMA_LOOKS = 100;

/**
 * Steps between two looks at the time: some take as long as a thousand others. The first looks are free: SQLite takes one for
 * each SELECT that it compiles, and on a busy machine this thread may have had to wait by then.
 */
export const SHORT_READ_STEPS = 1_000;
export const SHORT_READ_LOOKS = 4;

/** How often the writer tries to empty the `-wal` behind the closed gate when it has nothing to apply. */
export const WAL_GATE_RETRY_MS = 20;

/** How long a read waits at most while the `-wal` is emptied (rule D3). */
export const READ_GATE_MS_MAX = 3_000;

/** Batches with one reader thread that are not answered yet: one runs while the next waits. */
export const READER_BATCHES_IN_FLIGHT_MAX = 2;

/** An extra reader thread that has had nothing to do for so long is ended. */
export const READER_IDLE_MS_MAX = 10_000;

/**
 * What a database in memory may take of what this process can have. tmpfs may be larger than that, and past it the kernel
 * ends the process, and the next one, which finds the file again.
 */
export const RAM_STATE_SHARE_MAX = 3 / 4;

/**
 * So much it leaves to the process and to a write of its own even where memory is small, but it takes this share of it
 * in any case.
 */
export const RAM_STATE_LEAVES_BYTES = 384 * 1024 * 1024;
export const RAM_STATE_SHARE_MIN = 1 / 4;

/** A live file goes to memory only when there is room for this many times its copy. */
export const RAM_GROWTH_FACTOR = 2;

/** Pause before a spill, or an index rebuild for other extensions, is retried after it ran out of disk space. */
export const NO_SPACE_RETRY_MS = 5_000;

/** Poll interval while a spill waits for the batches in flight. */
export const SPILL_POLL_MS = 10;

/** Folders in memory that a start looks at, whether they can be given back, and for how long. */
export const SWEEP_FOLDERS_MAX = 1_024;
export const SWEEP_MS_MAX = 300;

/** How often, and how far apart, a start tries to take its folder in memory from one who removes it. */
export const HOLD_ATTEMPTS_MAX = 50;
export const HOLD_PAUSE_MS = 20;

/**
 * Behind a few small batches in a row the writer waits a moment for the next to be given to it
 * (writer/writer_mailbox.ts), but its event loop has a turn now and then. Large ones go as messages: their cost
 * is small beside that of what is in them.
 */
export const MAILBOX_BATCH_BYTES_MAX = 64 * 1024;
export const SMALL_BATCHES_MIN = 4;
export const MAILBOX_WAIT_MS = 20;
export const GIVEN_IN_A_ROW_MAX = 256;

/** Bytes of values that the digest thread takes in before it looks whether it is in somebody's way. */
export const DIGEST_SLICE_BYTES = 4 * 1024 * 1024;

/** How long it rests behind each slice, as a multiple of what the slice took. */
export const DIGEST_REST_FACTOR = 0.5;

/**
 * A state file is read again (integrity/state_scan_worker.ts) in slices of about so many milliseconds, between which it
 * rests, as a multiple of what the slice took: a tenth of a core. So often it is looked whether it is time,
 * in steps of SQLite's: each page is one at least. Of a table that cannot be read in so many attempts, as writers are
 * in the way, the last one takes no rest.
 */
export const SCAN_SLICE_MS = 10;
export const SCAN_REST_FACTOR = 9;
export const SCAN_STEPS = 10;
export const SCAN_ATTEMPTS_MAX = 4;

/** Backups that are made, or sent to their clients, at once, and as many loads; one more is refused. */
export const BACKUPS_AT_ONCE_MAX = 4;

/** A backup whose client has taken nothing for so long leaves its place to one that would be refused. */
export const BACKUP_GIVES_WAY_MS = 30_000;

/** What a backup leaves free on its disk, where log and database have to go on; on a small disk this share of it. */
export const BACKUP_LEAVES_BYTES = 256 * 1024 * 1024;
export const BACKUP_LEAVES_SHARE = 1 / 8;

/** Changes that are read at a time, or those of one entry if they are more. */
export const CHANGES_READ_BYTES = 1024 * 1024;

/** How long a dump that is run before it is loaded may take, and how much memory; so much a database file, too. */
export const LOAD_MS_MAX = 120_000;
export const LOAD_MEMORY_BYTES = 512 * 1024 * 1024;

/** Bytes of a backup that are written, or sent, at a time; and after how many it is looked whether there is room. */
export const BACKUP_PIECE_BYTES = 256 * 1024;
export const BACKUP_LOOK_BYTES = 16 * 1024 * 1024;
