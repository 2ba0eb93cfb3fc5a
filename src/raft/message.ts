/**
 * The Raft messages, discriminated by `kind`. A queued message is never modified, so nodes in the
 * same process may share it.
 *
 * `term` is the sender's term, with two exceptions. A pre-vote is requested and granted for the
 * next term. A request that a follower forwards for a client (`propose`, `read_index`) has term 0.
 *
 * Any message may be lost, duplicated or reordered.
 */
import type { LogIndex, NodeId, Term } from "../base/names/ids.ts";
import type { Entry, ProposedEntry, SnapshotMetadata } from "./types.ts";

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
}

/** AppendEntries (Raft figure 2). Without entries it only carries the commit index. */
export interface AppendMessage extends Envelope {
  readonly kind: "append";
  /** The entry before the first of `entries`. */
  readonly prevIndex: LogIndex;
  readonly prevTerm: Term;
  /**
   * Contiguous from `prevIndex + 1`. Where `payload` is absent, the driver fetches it before it
   * sends.
   */
  readonly entries: readonly Entry[];
  readonly commit: LogIndex;
}

/**
 * The response to an append or a snapshot. Also sent, with `index` 0, to a leader of an older term.
 */
export interface AppendResponse extends Envelope {
  readonly kind: "append_response";
  /**
   * Accepted: the last entry known to match the leader's. Rejected: the `prevIndex` that was not
   * found.
   */
  readonly index: LogIndex;
  /** Where to retry: the follower's best guess and the term of its entry there, 0 if unknown. */
  readonly rejection: { readonly hintIndex: LogIndex; readonly hintTerm: Term } | undefined;
}

/** Distinguishes a real election from a pre-vote (Raft thesis 9.6). */
export type Ballot = "vote" | "pre_vote";

/** RequestVote (Raft figure 2). */
export interface VoteRequest extends Envelope {
  readonly kind: "vote_request";
  readonly ballot: Ballot;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** Set for a leadership transfer (Raft thesis 3.10), which overrides leader leases. */
  readonly isTransfer: boolean;
  /** The sender's commit index and the term of that entry; 0 if not included. */
  readonly commit: LogIndex;
  readonly commitTerm: Term;
}

export interface VoteResponse extends Envelope {
  readonly kind: "vote_response";
  readonly ballot: Ballot;
  readonly isGranted: boolean;
  /** As in the request. Only rejections include it. */
  readonly commit: LogIndex;
  readonly commitTerm: Term;
  /** As in `HeartbeatResponse`. */
  readonly wallMs?: number | undefined;
}

/** Keeps followers from campaigning, and confirms leadership for ReadIndex. */
export interface HeartbeatMessage extends Envelope {
  readonly kind: "heartbeat";
  /** The commit index, capped at the receiver's match index. */
  readonly commit: LogIndex;
  /** The leader's ReadIndex round number in this term; 0 if no read is pending. */
  readonly readRound: number;
  /**
   * How far entries may be committed, not capped at the match index. Set and read by the driver.
   */
  readonly leaderCommit?: LogIndex | undefined;
  /** For how long the receiver is to hold back elections (leases, E3). Set and read by the driver. */
  readonly leaseMs?: number | undefined;
  /** Until when the leader will rely on that, on its own monotonic clock. */
  readonly leaseEndMs?: number | undefined;
}

export interface HeartbeatResponse extends Envelope {
  readonly kind: "heartbeat_response";
  readonly readRound: number;
  /**
   * The sender's wall clock in Unix milliseconds, for replicated time (T1). Set and read by the
   * driver.
   */
  readonly wallMs?: number | undefined;
  /** The latest `leaseEndMs` of this term that the sender has promised. Set and read by the driver. */
  readonly leaseEndMs?: number | undefined;
}

/** InstallSnapshot (Raft figure 13). The driver sends the content with it. */
export interface SnapshotMessage extends Envelope {
  readonly kind: "snapshot";
  readonly snapshot: SnapshotMetadata;
}

/**
 * A follower requests a snapshot to rebuild itself. `indexMin` is its last log index: the snapshot
 * must cover it, so that no entry is lost.
 */
export interface SnapshotRequest extends Envelope {
  readonly kind: "snapshot_request";
  readonly indexMin: LogIndex;
}

/**
 * A proposal forwarded by a follower. Unused in production: Dust forwards outside the Raft core.
 */
export interface ProposeMessage extends Envelope {
  readonly kind: "propose";
  readonly entries: readonly ProposedEntry[];
}

/** A follower asks for a read index on behalf of a client. */
export interface ReadIndexRequest extends Envelope {
  readonly kind: "read_index";
  /**
   * Chosen by the sender, counting from a random start, so that ids do not repeat after a restart.
   */
  readonly requestId: number;
}

export interface ReadIndexResponse extends Envelope {
  readonly kind: "read_index_response";
  readonly requestId: number;
  readonly index: LogIndex;
}

/** The leader tells the transferee to campaign immediately (Raft thesis 3.10). */
export interface TimeoutNowMessage extends Envelope {
  readonly kind: "timeout_now";
}

/** A follower asks the leader to transfer leadership to `transferee`. */
export interface TransferLeaderMessage extends Envelope {
  readonly kind: "transfer_leader";
  readonly transferee: NodeId;
}

/** Any message between Raft nodes. */
export type Message =
  | AppendMessage
  | AppendResponse
  | VoteRequest
  | VoteResponse
  | HeartbeatMessage
  | HeartbeatResponse
  | SnapshotMessage
  | SnapshotRequest
  | ProposeMessage
  | ReadIndexRequest
  | ReadIndexResponse
  | TimeoutNowMessage
  | TransferLeaderMessage;

/** Whether the message comes from `leader` and is of a kind that only leaders send. */
export function isLeaderMessageFrom(leader: NodeId, { kind, from }: Message): boolean {
  return from === leader && (kind === "append" || kind === "heartbeat" || kind === "snapshot");
}

/**
 * Whether the message kind carries a wall clock. A leader has received such responses from a
 * majority of the voters before it proposes anything.
 */
export function carriesWallClock(message: Message): message is HeartbeatResponse | VoteResponse {
  return message.kind === "heartbeat_response" || message.kind === "vote_response";
}
