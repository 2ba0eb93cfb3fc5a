/**
 * Handles vote and pre-vote requests and their responses (Raft sections 5.2 and 5.4.1).
 */
import { commitForVote, countVote } from "./election.ts";
import type { VoteRequest, VoteResponse } from "../message.ts";
import { becomeFollower } from "../roles.ts";
import type { RaftState } from "../state.ts";
import type { VoteDecision } from "../trace.ts";
import { NO_INDEX, NO_NODE, NO_TERM } from "../types.ts";

/**
 * Whether to ignore a higher-term request because the current leader's lease is still valid (Raft
 * section 6, last part). This keeps removed or flapping nodes from disrupting the cluster. A
 * request from the leader itself shows that it has stepped down, and is not ignored.
 */
export function isBlockedByLease(state: RaftState, message: VoteRequest): boolean {
  if (!state.config.checkQuorum || message.isTransfer) return false;
  if (state.leader === NO_NODE || state.leader === message.from) return false;
  const leaseTicksLeft = state.config.electionTicks - state.electionElapsed;
  if (leaseTicksLeft <= 0) return false;
  traceVoteDecision(state, message, { kind: "ignored", leaseTicksLeft });
  return true;
}

/** Handles a request for the current term, or a pre-vote for a later term. */
export function handleVoteRequest(state: RaftState, message: VoteRequest): void {
  const candidateLast = { index: message.lastIndex, term: message.lastTerm };
  const isGranted = mayVoteFor(state, message) && state.log.isUpToDate(candidateLast);
  if (!isGranted) {
    rejectVote(state, message);
  } else {
    traceVoteDecision(state, message, { kind: "cast" });
    state.sendWhenDurable({
      kind: "vote_response",
      ballot: message.ballot,
      from: state.id,
      to: message.from,
      // A granted pre-vote carries the proposed term; the local term does not change.
      term: message.term,
      isGranted: true,
      commit: NO_INDEX,
      commitTerm: NO_TERM,
    });
    if (message.ballot === "vote") {
      state.electionElapsed = 0;
      state.vote = message.from;
    }
  }
  maybeCommitByVote(state, message);
}

/** Allows one vote per term, and none once the term's leader is known, except to repeat a vote. */
function mayVoteFor(state: RaftState, message: VoteRequest): boolean {
  if (state.vote === message.from) return true;
  if (state.vote === NO_NODE && state.leader === NO_NODE) return true;
  return message.ballot === "pre_vote" && message.term > state.term;
}

/** Rejects with the local term, so that a candidate with an older term learns the current one. */
export function rejectVote(state: RaftState, message: VoteRequest): void {
  traceVoteDecision(state, message, { kind: "rejected" });
  state.sendWhenDurable({
    kind: "vote_response",
    ballot: message.ballot,
    from: state.id,
    to: message.from,
    term: state.term,
    isGranted: false,
    ...commitForVote(state),
  });
}

/** Counts a response only in the kind of election that it belongs to. */
export function handleVoteResponse(state: RaftState, message: VoteResponse): void {
  const role = message.ballot === "vote" ? "candidate" : "pre_candidate";
  if (state.role !== role) return;
  countVote(state, message);
  maybeCommitByVote(state, message);
}

/**
 * Advances the commit index from a vote message. Otherwise a configuration change that every node
 * holds, but does not know to be committed, could keep all of them from campaigning (etcd issue
 * 12359).
 */
function maybeCommitByVote(state: RaftState, message: VoteRequest | VoteResponse): void {
  const { commit, commitTerm } = message;
  if (commit <= state.log.commit || state.role === "leader") return;
  // If both logs have this entry, they are identical up to it (Raft figure 3, Log Matching).
  if (!state.log.matches({ index: commit, term: commitTerm })) return;
  state.log.commitTo(commit);
  if (state.role === "follower" || !state.log.hasUnappliedChange()) return;
  becomeFollower(state, { term: state.term, leader: NO_NODE });
}

function traceVoteDecision(state: RaftState, message: VoteRequest, decision: VoteDecision): void {
  state.trace?.({
    kind: "vote_answered",
    ballot: message.ballot,
    candidate: message.from,
    candidateLast: { index: message.lastIndex, term: message.lastTerm },
    decision,
    last: state.log.last(),
    vote: state.vote,
    term: state.term,
  });
}
