/**
 * Trace events that the Raft core emits for logs, metrics and the scenario files. Emit them with
 * `trace?.({...})`, so that nothing is allocated when there is no sink. testing/trace_text.ts
 * formats them.
 */
import type { LogIndex, NodeId, Term } from "../base/names/ids.ts";
import type { ConfChange } from "./membership/conf_change.ts";
import type { Ballot, Message } from "./message.ts";
import type { ConfState, Role } from "./types.ts";

/** Receives events in the order in which they occur. Must not call into the Raft core. */
export type TraceSink = (event: TraceEvent) => void;

/** The index and term that identify a log entry. */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
}

/** Any trace event, discriminated by `kind`. */
export type TraceEvent =
  | LifecycleEvent
  | ElectionEvent
  | LogEvent
  | ReplicationEvent
  | TransferEvent;

/** Events about startup, roles, terms and membership. */
export type LifecycleEvent =
  | {
    readonly kind: "started";
    readonly configuration: ConfState;
    readonly term: Term;
    readonly commit: LogIndex;
    readonly applied: LogIndex;
    readonly last: LogPosition;
  }
  | { readonly kind: "role_changed"; readonly role: Role; readonly term: Term }
  | { readonly kind: "configuration_switched"; readonly configuration: ConfState }
  | {
    readonly kind: "conf_change_ignored";
    readonly change: ConfChange;
    readonly configuration: ConfState;
    readonly reason: string;
  }
  | {
    readonly kind: "auto_leave_proposed" | "auto_leave_postponed";
    readonly configuration: ConfState;
  }
  | {
    readonly kind: "higher_term_seen" | "lower_term_ignored";
    readonly message: Message;
    readonly term: Term;
  }
  | { readonly kind: "quorum_lost" }
  | { readonly kind: "leader_forgotten"; readonly leader: NodeId; readonly term: Term }
  | { readonly kind: "forget_leader_refused" }
  | {
    readonly kind: "proposal_dropped";
    readonly reason: "no_leader" | "not_leader" | "transferring" | "uncommitted_limit";
    readonly term: Term;
    /** The leader or transferee that caused the drop, or 0. */
    readonly peer: NodeId;
  };

/** The outcome of a (pre-)vote request. `ignored`: the current leader's lease is still valid. */
export type VoteDecision =
  | { readonly kind: "cast" | "rejected" }
  | { readonly kind: "ignored"; readonly leaseTicksLeft: number };

/** Campaigns and votes. */
export type ElectionEvent =
  | { readonly kind: "election_started"; readonly term: Term }
  | {
    readonly kind: "election_refused";
    readonly reason: "leader" | "unpromotable" | "unapplied_conf_change";
    readonly term: Term;
  }
  | {
    readonly kind: "vote_requested";
    readonly ballot: Ballot;
    readonly to: NodeId;
    readonly term: Term;
    readonly last: LogPosition;
  }
  | {
    readonly kind: "vote_received";
    readonly ballot: Ballot;
    readonly from: NodeId;
    readonly isGranted: boolean;
    readonly term: Term;
  }
  | {
    readonly kind: "votes_counted";
    readonly ballot: Ballot;
    readonly granted: number;
    readonly rejected: number;
  }
  | {
    readonly kind: "vote_answered";
    readonly ballot: Ballot;
    readonly candidate: NodeId;
    readonly candidateLast: LogPosition;
    readonly decision: VoteDecision;
    /** This node's last entry and vote, before the decision. */
    readonly last: LogPosition;
    readonly vote: NodeId;
    readonly term: Term;
  };

/** The log and its acknowledgements from storage. */
export type LogEvent =
  | {
    readonly kind: "log_conflict";
    readonly index: LogIndex;
    readonly existingTerm: Term;
    readonly conflictingTerm: Term;
  }
  | { readonly kind: "unstable_replaced" | "unstable_truncated"; readonly index: LogIndex }
  | { readonly kind: "acknowledgement_missing"; readonly index: LogIndex }
  | { readonly kind: "acknowledgement_of_snapshot"; readonly index: LogIndex }
  | {
    readonly kind: "acknowledgement_mismatched";
    readonly acknowledged: LogPosition;
    readonly found: LogPosition;
  }
  | {
    readonly kind: "acknowledgement_of_older_term";
    readonly term: Term;
    readonly acknowledgedTerm: Term;
  }
  | {
    readonly kind: "restore_started";
    readonly snapshot: LogPosition;
    readonly commit: LogIndex;
    readonly applied: LogIndex;
    readonly applying: LogIndex;
    readonly unstableOffset: LogIndex;
    readonly unstableOffsetInProgress: LogIndex;
    readonly unstableCount: number;
  }
  | {
    readonly kind: "restored" | "restore_fast_forwarded";
    readonly snapshot: LogPosition;
    readonly commit: LogIndex;
    readonly last: LogPosition;
  }
  | {
    readonly kind: "snapshot_accepted" | "snapshot_ignored";
    readonly snapshot: LogPosition;
    readonly commit: LogIndex;
  }
  | { readonly kind: "snapshot_refused"; readonly configuration: ConfState };

/** Events about log replication between leader and follower. `progress` is preformatted text. */
export type ReplicationEvent =
  | {
    readonly kind: "append_rejected";
    readonly from: NodeId;
    readonly prev: LogPosition;
    /** The term of this node's own entry there, 0 if none. */
    readonly ownTerm: Term;
  }
  | {
    readonly kind: "rejection_received";
    readonly from: NodeId;
    readonly rejected: LogIndex;
    readonly hint: LogPosition;
  }
  | {
    readonly kind: "snapshot_sent";
    readonly peer: NodeId;
    readonly snapshot: LogPosition;
    readonly firstIndex: LogIndex;
    readonly commit: LogIndex;
    readonly progress: string;
  }
  | { readonly kind: "snapshot_not_sent"; readonly peer: NodeId; readonly reason: string }
  | {
    readonly kind:
      | "progress_decreased"
      | "progress_paused"
      | "progress_recovered"
      | "snapshot_succeeded"
      | "snapshot_failed"
      | "peer_unreachable";
    readonly peer: NodeId;
    readonly progress: string;
  };

/** Leadership transfer (Raft thesis 3.10). */
export type TransferEvent =
  | {
    readonly kind:
      | "transfer_started"
      | "transfer_repeated"
      | "transfer_replaced"
      | "transfer_refused";
    readonly to: NodeId;
    readonly term: Term;
  }
  | { readonly kind: "timeout_now_sent"; readonly to: NodeId; readonly isImmediate: boolean }
  | { readonly kind: "timeout_now_received"; readonly from: NodeId; readonly term: Term };
