/**
 * The callbacks through which the transport delivers peer traffic to the node, on the main thread.
 * Raft messages come only from streams with a valid handshake (peer_identity.ts). If a call handler
 * throws an `OperatingError`, its code and message are sent as the response. Any other error is a
 * bug and goes to `onBug`.
 */
import type { NodeId } from "../base/names/ids.ts";
import type { ForwardedWrite } from "../node/requests/forwarding/forwarded_writes.ts";
import type { ProgressReport } from "../node/ports/peers.ts";
import type { SkipPoint } from "../node/ports/snapshots.ts";
import type { WriteOutcome } from "../node/loop/write/proposals.ts";
import type { Message, SnapshotMessage } from "../raft/message.ts";
import type { PeerRequest, PeerResponses } from "./rpc/peer_calls.ts";
import type { RemoteIdentity } from "./peer_identity.ts";

/**
 * `finished`: the receiver has stored the snapshot durably. `failed`: the Raft core decides whether
 * to retry.
 */
export type SnapshotTransferOutcome = "finished" | "failed";

/** The caller's self-reported identity. Its cluster id, if any, matches this node's. */
export interface CallContext {
  readonly caller: RemoteIdentity;
  /** Aborts when the caller disconnects or its deadline passes. */
  readonly signal: AbortSignal;
}

/** The description of a snapshot, sent before its content. */
export interface SnapshotOffer {
  readonly message: SnapshotMessage;
  /** Size of the content. */
  readonly sizeBytes: number;
  /**
   * CRC-32C of the content. Together with the index, it identifies the partial file from which a
   * transfer can resume (snapshot transfer, N3).
   */
  readonly checksum: number;
  /** Opaque metadata from the sender, such as the entry chain at the snapshot's index. */
  readonly note: Uint8Array;
  readonly skipPoints?: readonly SkipPoint[] | undefined;
}

/** Receives the content of one snapshot, in order and without gaps. Calls never overlap. */
export interface SnapshotSink {
  /** Bytes already stored by an earlier transfer of the same content. Writing resumes here. */
  readonly resumeOffset: number;
  /**
   * Writes a chunk whose checksum has been verified. The sink may keep `chunk`.
   * @throws {OperatingError} `disk_full`
   */
  write(chunk: Uint8Array, position: number): Promise<void>;
  /**
   * Verifies the complete content and makes it durable.
   * @throws {OperatingError} if it does not match the offer.
   */
  commit(): Promise<void>;
  /** Ends an incomplete transfer, possibly keeping its data for `resumeOffset`. The last call. */
  abort(): Promise<void>;
}

/** Implemented by the node. */
export interface PeerServices {
  /**
   * Delivers a Raft message from a member. A snapshot message is delivered after its sink's
   * `commit`. Must not throw.
   */
  receive(message: Message): void;
  /** Delivers a member's report, with the count of bytes that have arrived on its bulk streams. */
  onReport(from: NodeId, report: ProgressReport, bulkBytes: number): void;
  /**
   * A message to this member was dropped, or its stream broke. The Raft core resends once the
   * member responds.
   */
  onUnreachable(nodeId: NodeId): void;
  /**
   * Reports the outcome of sending a snapshot. `wasAccepted` is true if the receiver accepted the
   * offer, which it does only if it has enough free space.
   */
  onSnapshotReport(
    nodeId: NodeId,
    outcome: SnapshotTransferOutcome,
    options: { readonly wasAccepted: boolean },
  ): void;
  /**
   * Reports evidence that a member's process has exited (dead-leader detection, E2): its streams
   * ended and its address refused two connections, or another process now has its identity.
   * `bootNonce` identifies the dead process, in hex.
   */
  onLeaderGone(nodeId: NodeId, bootNonce: string): void;
  /** A process of the member is reachable: any evidence against `bootNonce` no longer holds. */
  onLeaderBack(nodeId: NodeId, bootNonce: string): void;
  /** Two live processes have the same identity. Repeated at most every few seconds. */
  onDuplicate(nodeId: NodeId): void;
  /** This node or the member refused a stream. `reason` gives the cause and the remedy. */
  onRefused(nodeId: NodeId, reason: string): void;
  /** A member of another cluster, or of any if this node has none, takes this node for one of its members. */
  onForeignCall(caller: RemoteIdentity): void;
  /** A snapshot from this member was refused, for example for lack of space. Repeats on retries. */
  onSnapshotRefused(nodeId: NodeId, reason: string): void;
  /** A snapshot is offered to this node. Returns a sink, or undefined to decline it for now. */
  receiveSnapshot(offer: SnapshotOffer): Promise<SnapshotSink | undefined>;
  /** Handles an RPC call. @throws {OperatingError} */
  answer<Kind extends PeerRequest["kind"]>(
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    context: CallContext,
  ): Promise<PeerResponses[Kind]>;
  /** Runs a write that a member has forwarded. @throws {OperatingError} */
  write(write: ForwardedWrite): Promise<WriteOutcome>;
  /** Reports an unexpected error. The process must exit. */
  onBug(error: unknown): void;
}
