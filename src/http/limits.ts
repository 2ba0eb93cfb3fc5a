/**
 * Limits of the HTTP API. What is past one is refused at once, with a status that says so. The runtime's
 * own parser refuses URL and headers over 64 KiB together (400), conflicting lengths and folded headers.
 */
import { ENTRY_SIZE_BYTES_MAX } from "../base/limits.ts";

/** Bytes of a request's body at most, however configured; one log entry must be able to hold what it says. */
export const BODY_BYTES_MAX = ENTRY_SIZE_BYTES_MAX;

/** Bodies that announce at most so many bytes are read in one go; longer ones piece by piece. */
export const BODY_BYTES_AT_ONCE_MAX = 65_536;

/** Bytes of the bodies of all requests in flight; past it, 503. Small ones count from their beginning, others as they arrive. */
export const BODIES_IN_FLIGHT_BYTES_MAX = 4 * BODY_BYTES_MAX;

/** The part of it that large bodies (not read in one go) may use, so that small ones still get through. */
export const LARGE_BODIES_IN_FLIGHT_BYTES_MAX = 3 * BODY_BYTES_MAX;

/** How long a client may take over a small body, or over each BODY_PACE_BYTES of a large one. */
export const BODY_IDLE_MS_MAX = 30_000;

/** Bytes of a large body that must arrive within each BODY_IDLE_MS_MAX. */
export const BODY_PACE_BYTES = 1024 * 1024;

/** A request's URL and headers, where it is not the runtime's own parser that reads them (server/nodejs_server.ts). */
export const HEAD_BYTES_MAX = 64 * 1024;

/** How long a client may leave a streamed answer unread before it is cut off. Milliseconds. */
export const ANSWER_STALL_MS_MAX = 30_000;

/**
 * The same for a backup, which is a file by then and gives way to others (state_machine/backup/backup_downloads.ts). nginx takes the first GB at
 * once, and no more until its own client has all of that.
 */
export const BACKUP_STALL_MS_MAX = 15 * 60_000;

/** An answer up to here is sent as one text, a longer one as a stream of pieces. Both in characters. */
export const ANSWER_TEXT_CHARACTERS_MAX = 256 * 1024;
export const ANSWER_PIECE_CHARACTERS = 256 * 1024;

/** Characters of all longer ones that clients have not taken to their end; a single one may have more. */
export const LONG_TEXTS_CHARACTERS_MAX = 128 * 1024 * 1024;

/** Bytes of an answer that are indented at a time: lists of short numbers grow twentyfold. */
export const INDENTED_BYTES_MAX = 64 * 1024;

/** After this long the client of a running request is watched, in case it goes away. Milliseconds. */
export const DISCONNECT_WATCH_DELAY_MS = 25;

/** Query strings whose parsed form is kept, and how long each may be. */
export const QUERY_STRINGS_KEPT_MAX = 64;
export const QUERY_STRING_KEPT_LENGTH_MAX = 256;

/** rqlite's default for waits on other nodes and on the queue. Milliseconds. */
export const TIMEOUT_MS_DEFAULT = 30_000;

/** The same for a load, which all members have to receive and run. */
export const LOAD_TIMEOUT_MS_DEFAULT = 600_000;

/** How long a linearizable read waits: on /db/query by default, and on /db/request. Milliseconds. */
export const LINEARIZABLE_TIMEOUT_MS_DEFAULT = 10_000;
export const LINEARIZABLE_TIMEOUT_MS_ON_REQUEST = 1_000;

/** The longest wait that a client can ask for: half of what timers and gRPC's deadlines take, 12 days. */
export const DURATION_MS_MAX = 2 ** 30;

/** Bytes of one queued request; of the whole queue, roughly, and of what waits for a place in it; and of the requests that share a log entry. */
export const QUEUED_REQUEST_BYTES_MAX = 1024 * 1024;
export const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
export const QUEUE_BATCH_BYTES_MAX = 8 * 1024 * 1024;

/** How often, and how far apart, the queue tries a batch again that was refused. */
export const QUEUE_ATTEMPTS_MAX = 60;
export const QUEUE_RETRY_DELAY_MS = 1_000;
