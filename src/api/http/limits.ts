/**
 * Limits of the HTTP API. A request that exceeds one is rejected at once with a matching status.
 * Deno's parser itself rejects a URL and headers over 64 KiB in total (400), conflicting lengths
 * and folded headers.
 */
import { ENTRY_SIZE_BYTES_MAX } from "../../base/limits.ts";

/** Upper bound on the configurable body size: a request must fit in one log entry. */
export const BODY_BYTES_MAX = ENTRY_SIZE_BYTES_MAX;

/** A body whose Content-Length is at most this is "small" and read in one call, not in chunks. */
export const SMALL_BODY_BYTES_MAX = 65_536;

/** Total bytes of the small bodies in flight, which count in full from the start; beyond it, 503. */
export const SMALL_BODIES_BYTES_MAX = 4 * BODY_BYTES_MAX;

/** The same for large bodies, which count as they arrive. It protects V8's heap on a node with ample memory. */
export const LARGE_BODIES_BYTES_MAX = 3 * BODY_BYTES_MAX;

/** How long a client may take to send a small body, or each BODY_PACE_BYTES of a large one. */
export const BODY_IDLE_MS_MAX = 30_000;

/** Bytes of a large body that must arrive within each BODY_IDLE_MS_MAX. */
export const BODY_PACE_BYTES = 1024 * 1024;

/** Size limit of the URL and headers in server/nodejs_server.ts, to match Deno's own parser. */
export const HEAD_BYTES_MAX = 64 * 1024;

/** How long a client may leave a streamed response unread before it is disconnected. */
export const RESPONSE_STALL_MS_MAX = 30_000;

/**
 * The same limit for a backup. It can be longer because the backup is a file by then, and is
 * evicted when others need its place (state_machine/main/backup_downloads.ts). It must be longer
 * because nginx buffers the first GB at once, then reads nothing until its own client has all that.
 */
export const BACKUP_STALL_MS_MAX = 15 * 60_000;

/** A response up to this length is sent as one string, a longer one as a stream of chunks. */
export const RESPONSE_TEXT_CHARACTERS_MAX = 256 * 1024;
export const RESPONSE_CHUNK_CHARACTERS = 256 * 1024;

/**
 * Total size of the long responses that clients have not finished reading, for HTTP and again for
 * WebSockets. One response may exceed it.
 */
export const UNREAD_BYTES_MAX = 128 * 1024 * 1024;

/** Bytes of a response that are pretty-printed at a time: arrays of short numbers grow 20-fold. */
export const INDENTED_BYTES_MAX = 64 * 1024;

/** How long a request runs before the API starts to watch for its client disconnecting. */
export const DISCONNECT_WATCH_DELAY_MS = 25;

/** How long a libSQL stream with a transaction or stored SQL may be idle, by default. */
export const STREAM_IDLE_MS_DEFAULT = 10_000;

/** Limits of one libSQL WebSocket: open streams, and requests that have no response yet. */
export const SOCKET_STREAMS_MAX = 1024;
export const SOCKET_REQUESTS_MAX = 4096;

/** The size of a WebSocket's first message, which comes before any password was checked. */
export const SOCKET_HELLO_BYTES_MAX = 64 * 1024;

/** The number of SQL texts that a WebSocket may store, and their total length. */
export const SOCKET_TEXTS_MAX = 1024;
export const SOCKET_TEXTS_CHARACTERS_MAX = 4 * 1024 * 1024;

/** Size of the cache of parsed query strings, and the longest string that is cached. */
export const QUERY_STRINGS_CACHED_MAX = 64;
export const QUERY_STRING_CACHED_LENGTH_MAX = 256;

/** rqlite's default for waits on other nodes and on the queue. Milliseconds. */
export const TIMEOUT_MS_DEFAULT = 30_000;

/** The default for a load, which every member must receive and run. */
const LOAD_TIMEOUT_MS_DEFAULT = 600_000;

/** How long a load without `timeout` waits for its result. It outwaits its own `db_timeout`. */
export function loadWaitMs(dbTimeoutMs: number): number {
  return Math.min(LOAD_TIMEOUT_MS_DEFAULT + dbTimeoutMs, DURATION_MS_MAX);
}

/** Timeout of a linearizable read: the default on /db/query, and the fixed one on /db/request. */
export const LINEARIZABLE_TIMEOUT_MS_DEFAULT = 10_000;
export const LINEARIZABLE_TIMEOUT_MS_ON_REQUEST = 1_000;

/** The longest wait a client can request (12 days): half the limit of timers and gRPC deadlines. */
export const DURATION_MS_MAX = 2 ** 30;

/**
 * Size limits of the write queue: one request; the whole queue (approximate), and separately the
 * requests waiting to enter it; one batch, which becomes one log entry.
 */
export const QUEUED_REQUEST_BYTES_MAX = 1024 * 1024;
export const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
export const QUEUE_BATCH_BYTES_MAX = 8 * 1024 * 1024;

/**
 * The queues of all databases together, in bytes and in multiples of `--write-queue-capacity`. One
 * database can take twice its limits, with the requests that wait for a slot, and a batch.
 */
export const ALL_QUEUES_BYTES_MAX = 4 * QUEUE_BYTES_MAX;
export const ALL_QUEUES_CAPACITIES = 16;

/** The delay between the attempts to write a rejected batch. */
export const QUEUE_RETRY_DELAY_MS = 1_000;
