/**
 * Per-peer transport statistics for /status and /metrics. Counters start with the process, and are
 * discarded when the peer leaves the cluster.
 */
import type { NodeId } from "../base/names/ids.ts";
import type { Outgoing } from "./raft_stream/outbound_queue.ts";

/** One of the two streams to a peer (separate control and bulk connections, N1). */
export interface StreamStatus {
  readonly isConnected: boolean;
  /** Messages waiting to be written. */
  readonly queuedMessages: number;
  readonly queuedBytes: number;
  /** The number of successful connections. */
  readonly connects: number;
  /** Packets (proto/dust.proto) sent, and their bytes. */
  readonly sentPackets: number;
  readonly sentBytes: number;
}

export interface PeerStatus {
  readonly nodeId: NodeId;
  readonly address: string;
  readonly control: StreamStatus;
  readonly bulk: StreamStatus;
  /** Round-trip time of the last ping on the control stream; undefined before the first. */
  readonly roundTripMs: number | undefined;
  /** The version that the peer reported; undefined before the first handshake. */
  readonly version: string | undefined;
  /** The build fingerprint (Q16) that the peer reported; undefined before the first handshake. */
  readonly fingerprint: string | undefined;
  /** The feature level (F1) that the peer reported; undefined before the first handshake. */
  readonly featureLevel: number | undefined;
  /** The memory limit that the peer last reported, if any. */
  readonly memoryBytes: number | undefined;
  /** The SQLite extensions that the peer last reported; undefined before the first handshake. */
  readonly extensions: string | undefined;
  readonly sentMessages: Readonly<Partial<Record<Outgoing["kind"], number>>>;
  readonly receivedMessages: Readonly<Partial<Record<Outgoing["kind"], number>>>;
  readonly sentBytes: number;
  readonly receivedPackets: number;
  readonly receivedBytes: number;
  /** Messages dropped because the queue was full or there was no connection. */
  readonly droppedMessages: number;
  /** The most recent connection error. Cleared when a stream connects. */
  readonly lastError: string | undefined;
}
