/** The port to the other members, which src/transport implements. */
import type { LogIndex, NodeId } from "../../base/names/ids.ts";
import type { Message, SnapshotMessage } from "../../raft/message.ts";
import type { MemberStatus } from "../../raft/status.ts";
import type { SnapshotMetadata } from "../../raft/types.ts";
import type { SnapshotPoint } from "./log.ts";

/** What the Raft core knows about snapshots in transit. */
export interface CoreView {
  /** Empty unless this node leads. */
  progress(): readonly MemberStatus[];
  /**
   * Whether the core has requested or accepted a snapshot. That snapshot may be at the applied
   * index.
   */
  readonly awaitsSnapshot: boolean;
}

/** The node's connection to the other members. */
export interface PeersPort {
  /**
   * Queues a message for `message.to`. Delivery is not guaranteed, and order is kept only within
   * each stream (control and bulk streams, N1).
   */
  send(message: Message): void;
  /**
   * Returns a snapshot at or past `indexMin` that is ready to send. If there is none, starts
   * creating one and returns undefined; the Raft core asks again later.
   */
  snapshotToSend(indexMin: LogIndex): SnapshotMetadata | undefined;
  /** Whether a snapshot would be quicker for a member than the entries after `index`. */
  prefersSnapshot?(member: NodeId, index: LogIndex): boolean;
  /**
   * Prepares a received snapshot as a new generation: complete, verified and fsynced (atomic
   * snapshot install, S2). Nothing is applied meanwhile. The live database is unchanged until
   * `switchDatabase`.
   */
  stage(snapshot: SnapshotMetadata): Promise<SnapshotPoint>;
  /**
   * Entries after this index must stay in the log, because a member is receiving a snapshot at this
   * index (snapshot transfer, N3).
   */
  readonly heldIndex?: LogIndex | undefined;
  /** Whether writes must be throttled so that a snapshot's receiver can catch up (N3). */
  readonly slowsWrites?: boolean;
  /**
   * Sends the message with the snapshot's content.
   * @returns false if the export was deleted after the Raft core chose it.
   */
  maybeSendSnapshot(message: SnapshotMessage): boolean;
  /** The transfer to `to` has ended, successfully or not. */
  endSnapshot(to: NodeId, offer: { readonly wasAccepted: boolean }): void;
  /** Decides on an offered snapshot. An accepted transfer takes ownership of any partial file. */
  acceptOffer(index: LogIndex): boolean;
  onTick(nowMs: number, core: CoreView): void;
  /** Sends a report on the control stream. It is dropped if the member is not connected. */
  sendReport(to: NodeId, report: ProgressReport): void;
  isConnected(member: NodeId): boolean;
}

/**
 * A node's progress and health. Members exchange this report several times a second (impaired
 * nodes, E7).
 */
export interface ProgressReport {
  /** The sender's monotonic clock; 0 while it sends a snapshot, which delays its other packets. */
  readonly sentMs: number;
  /** The sender's wall clock, for the replicated time (T1). */
  readonly wallMs: number;
  /** A high percentile of the sender's recent waits for the log's disk, and for the database's. */
  readonly logWaitMs: number;
  readonly databaseWaitMs: number;
  /**
   * The sender's applied index, or one less while it runs a long write, whose commit it has not
   * reached yet.
   */
  readonly passedIndex: number;
  /** Whether the sender's log is stalled now. `logWaitMs` remembers a stall until new entries arrive. */
  readonly isLogStalled?: boolean | undefined;
  /** Whether the sender is unimpaired and may lead. */
  readonly isFit: boolean;
  /** The sender's measurements of the link from the receiver; see member/health/link_meter.ts. */
  readonly isLinkStalled: boolean;
  readonly isLinkLossy: boolean;
  readonly transitMsMin?: number | undefined;
  /** Whether the sender's process is stopping. */
  readonly isLeaving?: boolean | undefined;
  /**
   * The sender's leader priority (E9); absent if it is 0, or if leadership should not be
   * transferred to the sender.
   */
  readonly priority?: number | undefined;
  /**
   * Set if the sender has transferred leadership to the receiver at an operator's request: the term
   * for which the receiver was chosen.
   */
  readonly chosenTerm?: number | undefined;
  /** Whether the sender is an idle read replica (N5). */
  readonly isIdle?: boolean | undefined;
  /** Whether the sender leads, and its loss would probably interrupt a transaction (F7). */
  readonly hasTransactions?: boolean | undefined;
}
