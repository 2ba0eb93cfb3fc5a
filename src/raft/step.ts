/**
 * The entry point for every message. It applies the term rules that all messages share (Raft
 * section 5.1), then dispatches to the handler for the message's kind.
 */
import { unreachable } from "../base/errors/assert.ts";
import { handleAppend } from "./replication/append.ts";
import { handleAppendResponse } from "./replication/append_response.ts";
import { handleHeartbeat, handleHeartbeatResponse } from "./replication/heartbeat.ts";
import { TERM_LEAD_MAX } from "./limits.ts";
import type { AppendMessage, HeartbeatMessage, Message, SnapshotMessage } from "./message.ts";
import { handlePropose } from "./replication/proposal.ts";
import { handleReadIndexRequest, handleReadIndexResponse } from "./read/read_index.ts";
import { becomeFollower } from "./roles.ts";
import { handleSnapshot, handleSnapshotRequest } from "./replication/snapshot.ts";
import type { RaftState } from "./state.ts";
import { handleTimeoutNow, handleTransferLeader } from "./election/transfer.ts";
import { NO_INDEX, NO_NODE, NO_TERM } from "./types.ts";
import {
  handleVoteRequest,
  handleVoteResponse,
  isBlockedByLease,
  rejectVote,
} from "./election/vote.ts";

/**
 * The result of stepping a message. `peer_not_found`: a response from a non-member.
 * `proposal_dropped`: a forwarded proposal was rejected. `malformed`: the message is inconsistent.
 */
export type StepOutcome = "stepped" | "peer_not_found" | "proposal_dropped" | "malformed";

/** Validates and processes a message from a peer, or a deferred self-addressed response. */
export function step(state: RaftState, message: Message): StepOutcome {
  if (isResponse(message) && !state.members.has(message.from)) return "peer_not_found";
  if (!isPossibleTerm(state, message) || !isWellFormed(message)) return "malformed";
  return stepUnchecked(state, message);
}

/** Like `step`, but without validation, for the node's own messages. */
export function stepUnchecked(state: RaftState, message: Message): StepOutcome {
  if (message.term !== NO_TERM) {
    if (message.term > state.term && !handleHigherTerm(state, message)) return "stepped";
    if (message.term < state.term) {
      handleLowerTerm(state, message);
      return "stepped";
    }
  }
  return dispatch(state, message);
}

function isResponse(message: Message): boolean {
  switch (message.kind) {
    case "append_response":
    case "vote_response":
    case "heartbeat_response":
    case "read_index_response":
      return true;
    default:
      return false;
  }
}

/**
 * Whether the message's term is plausible. A message without a term would be treated as current. A
 * term near the largest integer would prevent all future elections, because every node adopts and
 * persists it.
 */
function isPossibleTerm(state: RaftState, { kind, term }: Message): boolean {
  if (term === NO_TERM) return kind === "propose" || kind === "read_index";
  return term - state.term <= TERM_LEAD_MAX;
}

/**
 * Sanity check, even for trusted peers: entries must be contiguous, and their terms must not
 * decrease or exceed the sender's.
 */
function isWellFormed(message: Message): boolean {
  if (message.kind !== "append") return true;
  let { prevIndex: index, prevTerm: term } = message;
  for (const entry of message.entries) {
    if (entry.index !== index + 1 || entry.term < term) return false;
    index = entry.index;
    term = entry.term;
  }
  return term <= message.term;
}

/** @returns whether the message is to be handled. */
function handleHigherTerm(state: RaftState, message: Message): boolean {
  if (message.kind === "vote_request") {
    if (isBlockedByLease(state, message)) return false;
    // A pre-vote never changes the receiver's term.
    if (message.ballot === "pre_vote") return true;
  }
  // A granted pre-vote carries the proposed term, which starts only once a quorum has granted it.
  if (message.kind === "vote_response" && message.ballot === "pre_vote" && message.isGranted) {
    return true;
  }
  state.trace?.({ kind: "higher_term_seen", message, term: state.term });
  const leader = isFromLeader(message) ? message.from : NO_NODE;
  becomeFollower(state, { term: message.term, leader });
  return true;
}

function handleLowerTerm(state: RaftState, message: Message): void {
  const keepsTerms = state.config.checkQuorum || state.config.preVote;
  if (keepsTerms && (message.kind === "heartbeat" || message.kind === "append")) {
    // Ignoring this would exclude the node forever: it cannot return to the sender's lower term,
    // and leases and pre-votes keep its own campaigns from succeeding. The response forces the
    // sender up to the higher term.
    state.acceptAppend({ to: message.from, index: NO_INDEX });
  } else if (message.kind === "vote_request" && message.ballot === "pre_vote") {
    // Ignoring this could deadlock two nodes that wait for each other.
    rejectVote(state, message);
  } else {
    state.trace?.({ kind: "lower_term_ignored", message, term: state.term });
  }
}

type FromLeader = AppendMessage | HeartbeatMessage | SnapshotMessage;

function isFromLeader(message: Message): message is FromLeader {
  return message.kind === "append" || message.kind === "heartbeat" || message.kind === "snapshot";
}

function dispatch(state: RaftState, message: Message): StepOutcome {
  switch (message.kind) {
    case "append":
    case "heartbeat":
    case "snapshot":
      return stepFromLeader(state, message);
    case "vote_request":
      handleVoteRequest(state, message);
      return "stepped";
    case "vote_response":
      handleVoteResponse(state, message);
      return "stepped";
    case "propose":
      return handlePropose(state, message).kind === "refused" ? "proposal_dropped" : "stepped";
    case "timeout_now":
      handleTimeoutNow(state, message);
      return "stepped";
    case "transfer_leader":
      handleTransferLeader(state, message);
      return "stepped";
    case "read_index":
      handleReadIndexRequest(state, message);
      return "stepped";
    case "read_index_response":
      handleReadIndexResponse(state, message);
      return "stepped";
    case "append_response":
      if (state.role === "leader") handleAppendResponse(state, message);
      return "stepped";
    case "heartbeat_response":
      if (state.role === "leader") handleHeartbeatResponse(state, message);
      return "stepped";
    case "snapshot_request":
      if (state.role === "leader") handleSnapshotRequest(state, message);
      return "stepped";
    default:
      return unreachable(message);
  }
}

/**
 * Handles a message that only the term's leader sends. It ends any campaign in that term (Raft
 * section 5.2).
 */
function stepFromLeader(state: RaftState, message: FromLeader): StepOutcome {
  // Two leaders in one term would violate Election Safety, and a leader never receives its own
  // messages.
  if (state.role === "leader") return "malformed";
  if (state.role !== "follower") {
    becomeFollower(state, { term: message.term, leader: message.from });
  }
  state.electionElapsed = 0;
  state.setLeader(message.from);
  if (message.kind === "append") handleAppend(state, message);
  else if (message.kind === "heartbeat") handleHeartbeat(state, message);
  else handleSnapshot(state, message);
  return "stepped";
}
