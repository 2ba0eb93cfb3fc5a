/**
 * Limits of the transport: message sizes, queues and timeouts. By default gRPC receives at most 4
 * MiB per message, so anything larger is sent in pieces (bounded frames, N1).
 */

/** An append with more payload bytes than this is followed by its payloads, in pieces. */
export const DETACH_BYTES = 256 * 1024;

/** Size of one piece of a payload, snapshot, request or response. */
export const PIECE_BYTES = 256 * 1024;

/** Maximum payload bytes of one append: the largest entry plus others sent with it. */
export const DETACHED_BYTES_MAX = 160 * 1024 * 1024;

/** Bytes of messages batched into one packet. A single larger message is sent alone. */
export const PACKET_BYTES = 512 * 1024;

/** The largest message that gRPC receives. */
export const GRPC_MESSAGE_BYTES_MAX = 4 * 1024 * 1024;

/** Bytes written to a stream but not yet accepted by the connection. The rest stays queued. */
export const WINDOW_BYTES = 1024 * 1024;

/**
 * Messages and payload bytes queued for one stream; further messages are dropped. A single message
 * may exceed the byte limit.
 */
export const QUEUE_MESSAGES_MAX = 8192;
export const CONTROL_QUEUE_BYTES_MAX = 1024 * 1024;
export const BULK_QUEUE_BYTES_MAX = 72 * 1024 * 1024;

/** Bytes that a queued message counts in addition to its payload. */
export const MESSAGE_OVERHEAD_BYTES = 64;

/** Time from the start of a connection to the end of its handshake. */
export const HANDSHAKE_TIMEOUT_MS = 3000;

/** Reconnect backoff. It doubles after each attempt; the delay is random in its upper half. */
export const REDIAL_MS_MIN = 50;
export const REDIAL_MS_MAX = 1000;

/** Reconnect backoff after a refused handshake, a condition that rarely clears soon. */
export const REFUSED_REDIAL_MS = 5000;

/** The ping interval of an open stream, and how long the stream may be silent. */
export const PING_INTERVAL_MS = 1000;
/**
 * A bulk stream is pinged only after this many reports or intervals, whichever come first. Its pings
 * show the receiver of the reports that it has not stalled, and an idle link has few reports (N5).
 */
export const BULK_PING_COUNT = 3;
export const CONTROL_SILENCE_MS_MAX = 3000;
const BULK_SILENCE_MS_MAX = 15_000;

/** A node's limits for a handshake and for silence. */
export interface LinkTimeouts {
  readonly handshakeMs: number;
  readonly controlSilenceMs: number;
  readonly bulkSilenceMs: number;
}

const LINK_TIMEOUT_MS_MAX = 60_000;

/** They grow to the election timeout, or nodes that need a long one would never stay connected. */
export function linkTimeouts(electionTimeoutMs = 0): LinkTimeouts {
  const shortestMs = Math.min(electionTimeoutMs, LINK_TIMEOUT_MS_MAX);
  return {
    handshakeMs: Math.max(HANDSHAKE_TIMEOUT_MS, shortestMs),
    controlSilenceMs: Math.max(CONTROL_SILENCE_MS_MAX, shortestMs),
    bulkSilenceMs: Math.max(BULK_SILENCE_MS_MAX, shortestMs),
  };
}

/** Concurrent streams per inbound connection. */
export const GRPC_STREAMS_MAX = 8192;

/** HTTP/2 flow control: bytes sent that the receiver has not read yet. */
export const HTTP2_WINDOW_BYTES = 1024 * 1024;

/** How often the certificate files are reloaded. */
export const TLS_RELOAD_INTERVAL_MS = 10_000;

/**
 * Dead-leader detection (E2): the delay between the two refused connections that show a process to
 * be dead, and the delay between rounds of probes.
 */
export const PROBE_GAP_MS = 20;
export const PROBE_PAUSE_MS = 50;

/** How often a peer on loopback is probed while nothing listens at its address (M7). */
export const LOOPBACK_PROBE_MS = 25;

/** Probe rounds before the election timeout is left to decide, and the timeout of one probe. */
export const PROBE_ROUNDS_MAX = 20;
export const PROBE_TIMEOUT_MS = 500;

/** When two processes claim one identity: the time the older one has to prove it is alive. */
export const CHALLENGE_TIMEOUT_MS = 1000;

/** Maximum guests: nodes that have just joined and that this node does not yet know as members. */
export const GUESTS_MAX = 64;

/** Maximum inbound Raft streams. */
export const INBOUND_STREAMS_MAX = 1024;

/** Minimum interval between alarms about two processes with the same identity. */
export const DUPLICATE_ALARM_INTERVAL_MS = 5000;

/** Maximum clients that watch this node's health. */
export const HEALTH_WATCHERS_MAX = 64;

/**
 * Snapshot bytes that may be sent but not yet written by the receiver, which may have to hold them
 * all in memory. This exceeds TCP's default window, so that TCP limits the rate between regions.
 */
export const SNAPSHOT_WINDOW_BYTES = 16 * 1024 * 1024;

/** The receiver syncs a snapshot file after every this many bytes (snapshot transfer, N3). */
export const SNAPSHOT_SYNC_BYTES = 8 * 1024 * 1024;

/** How long a transfer may make no progress. Includes verifying and syncing the last bytes. */
export const SNAPSHOT_SILENCE_MS_MAX = 30_000;

/**
 * The assumed minimum rate at which a receiver reads and checksums its partial snapshot before it
 * resumes a transfer.
 */
export const SNAPSHOT_RESUME_BYTES_PER_MS = 50_000;

/** Inbound calls in progress, and their total body bytes (less for large bodies on a small node). Further calls are refused as busy. */
export const CALLS_IN_FLIGHT_MAX = 8192;
export const CALL_BODIES_BYTES_MAX = 256 * 1024 * 1024;

/** Maximum size of a request body: the largest entry plus its framing. */
export const CALL_BODY_BYTES_MAX = 160 * 1024 * 1024;

/**
 * Timeout for the next part of a request. A host that vanishes leaves its connection open, and the
 * memory for its request reserved.
 */
export const CALL_SILENCE_MS_MAX = 30_000;

/** Cached connections for RPC calls, one per address. */
export const CALL_CHANNELS_MAX = 64;

/** Reconnect backoff of a connection for RPC calls. */
export const CALL_RECONNECT_MS_MIN = 100;
export const CALL_RECONNECT_MS_MAX = 1000;

/** Inbound snapshot streams. Only one snapshot is accepted at a time. */
export const SNAPSHOT_STREAMS_MAX = 16;

/**
 * Maximum duration of a streamed response: one day, since the client may read slowly. The call's
 * own timeout applies to the start of the response.
 */
export const STREAMED_CALL_MS_MAX = 24 * 60 * 60 * 1000;

/**
 * How long a connection may accept no bytes of a response, which keeps a query waiting. It is
 * longer than the pause allowed to an HTTP client (RESPONSE_STALL_MS_MAX), because the forwarding
 * node relays half a window at a time.
 */
export const RESPONSE_STALL_MS_MAX = 120_000;

/**
 * Small calls may share a peer's Raft streams, up to this many outstanding calls per direction and
 * this body size. Any other call gets its own stream.
 */
export const STREAM_CALLS_MAX = 64;
export const STREAM_CALL_BYTES_MAX = 256 * 1024;

/** After a change of the CAs, how long calls may still finish on this node's connections to nodes that it no longer trusts. */
export const REVOCATION_GRACE_MS = 5_000;
