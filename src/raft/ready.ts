/**
 * A Ready is the batch of work that the Raft core gives its driver. This file defines it and the
 * order in which its parts must become durable. The driver loop in asynchronous mode (production):
 *
 *   while (raft.hasReady()) { const ready = raft.ready(); ... }
 *   1. Send `messages` immediately, even while earlier appends are being written (thesis 10.2.1).
 *   2. Add `append` to the append queue. When it and all earlier appends are written, and synced if
 *      any of them has `mustSync`: `for (const m of raft.appended(append)) send(m)`.
 *   3. Add `apply` to the apply queue. Pass each configuration change in it to
 *      `raft.applyConfChange`, and when all its entries are applied: `raft.applied(apply)`.
 *
 * Both queues are strictly ordered and drop nothing; they run independently of each other.
 *
 * In synchronous mode, process one Ready at a time: write and sync `append`, send `messages` and
 * the `append.responses` addressed to other nodes, apply `apply.entries`, then call
 * `raft.advance()`.
 */
import type { LogIndex, Term } from "../base/names/ids.ts";
import type { Message } from "./message.ts";
import type {
  Entry,
  HardState,
  ReadContext,
  ReadState,
  SnapshotMetadata,
  SoftState,
} from "./types.ts";

/** Confirms that an append is durable, and names the part of the unstable log that it covers. */
export interface AppendAcknowledgement {
  /**
   * The term in which it was issued. In a later term it is not valid for entries (the ABA problem).
   */
  readonly term: Term;
  /** The last entry of the log when it was issued; 0 and 0 when nothing was unstable. */
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** The snapshot that was installed with it. */
  readonly snapshot: SnapshotMetadata | undefined;
}

/**
 * One item of the append queue. With both, the snapshot is installed first and the entries follow
 * it.
 */
export interface StorageAppend {
  /** To be written after the entries; undefined if unchanged. */
  readonly hardState: HardState | undefined;
  /** Written at `entries[0].index`; whatever the log holds from there on is discarded. */
  readonly entries: readonly Entry[];
  /** To be installed, replacing the state machine and the log. */
  readonly snapshot: SnapshotMetadata | undefined;
  /** False if no fsync is needed because only the commit index changed. */
  readonly mustSync: boolean;
  /**
   * To be delivered once this and everything before it is durable; some are for this node itself.
   */
  readonly responses: readonly Message[];
  /** For `raft.appended`; undefined when there is nothing to acknowledge. */
  readonly acknowledgement: AppendAcknowledgement | undefined;
}

/**
 * One item of the apply queue: committed, durable entries that directly follow the previous item's.
 */
export interface StorageApply {
  /** At least one. */
  readonly entries: readonly Entry[];
}

/** One batch of work for the driver. Absent or empty parts need no action. */
export interface Ready {
  /** Set when it changed. */
  readonly softState: SoftState | undefined;
  /** May be sent immediately. Preserving their order only reduces retries. */
  readonly messages: readonly Message[];
  readonly append: StorageAppend | undefined;
  readonly apply: StorageApply | undefined;
  /** Reads that may run once their index is applied. */
  readonly readStates: readonly ReadState[];
  /** Reads dropped because the term or the leader changed. The caller may retry them. */
  readonly readsDropped: readonly ReadContext[];
}
