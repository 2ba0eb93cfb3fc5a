/**
 * Leader election (Raft section 5.2): when a node may campaign, and how it requests and counts
 * votes. vote.ts handles other nodes' requests.
 *
 * A vote request is not sent until the candidate's term, vote and log are durable. Otherwise a vote
 * could be granted for a log that a crash then shortens, or elect a node that forgets its term.
 * After restarting, that node campaigns in the same term, and votes for the first attempt elect the
 * second, which lacks committed entries or writes different entries in the same term.
 * tests/harnesses/raft_chaos/raft_chaos_test.ts found this. Pre-votes are not binding and are sent
 * immediately.
 *
 * Every campaign, including a leadership transfer, passes the same check. A node does not campaign
 * unless it is a voter, while a snapshot is waiting to be installed, or while a committed
 * configuration change is not yet applied locally (durable commit index, D2). It would count votes
 * under a configuration that other nodes have already left.
 */
import { assert } from "../../base/errors/assert.ts";
import { type LogIndex, type NodeId, type Term, term as toTerm } from "../../base/names/ids.ts";
import type { Ballot } from "../message.ts";
import { appendEmptyEntry } from "../replication/proposal.ts";
import { jointVote } from "../membership/quorum.ts";
import { broadcastAppend } from "../replication/replication.ts";
import { becomeCandidate, becomeFollower, becomePreCandidate } from "../roles.ts";
import type { RaftState } from "../state.ts";
import { NO_INDEX, NO_NODE, NO_TERM } from "../types.ts";

/** Why a node campaigns: an election timeout or the driver's request, or a leadership transfer. */
export type CampaignCause = "election" | "transfer";

/** Starts an election if this node is eligible. With pre-vote, first checks that it could win. */
export function campaign(state: RaftState, cause: CampaignCause): void {
  const { term } = state;
  if (state.role === "leader") {
    state.trace?.({ kind: "election_refused", reason: "leader", term });
    return;
  }
  if (!isPromotable(state)) {
    state.trace?.({ kind: "election_refused", reason: "unpromotable", term });
    return;
  }
  if (state.log.hasUnappliedChange()) {
    state.trace?.({ kind: "election_refused", reason: "unapplied_conf_change", term });
    return;
  }
  state.trace?.({ kind: "election_started", term });
  if (cause === "election" && state.config.preVote) startPreElection(state);
  else startElection(state, cause);
}

/** Whether this node can become leader: it is a voter and has no pending snapshot. */
export function isPromotable(state: RaftState): boolean {
  const { members, id } = state;
  return members.has(id) && !members.isLearner(id) && state.log.unstable.snapshot === undefined;
}

function startPreElection(state: RaftState): void {
  becomePreCandidate(state);
  requestVotes(state, { ballot: "pre_vote", term: toTerm(state.term + 1), cause: "election" });
}

function startElection(state: RaftState, cause: CampaignCause): void {
  becomeCandidate(state);
  requestVotes(state, { ballot: "vote", term: state.term, cause });
}

function requestVotes(
  state: RaftState,
  election: { readonly ballot: Ballot; readonly term: Term; readonly cause: CampaignCause },
): void {
  const { ballot, term, cause } = election;
  const last = state.log.last();
  const commitFields = commitForVote(state);
  for (const to of state.members.voters) {
    if (to === state.id) {
      voteForSelf(state, { ballot, term });
      continue;
    }
    state.trace?.({ kind: "vote_requested", ballot, to, term: state.term, last });
    const request = {
      kind: "vote_request",
      ballot,
      from: state.id,
      to,
      term,
      lastIndex: last.index,
      lastTerm: last.term,
      isTransfer: cause === "transfer",
      ...commitFields,
    } as const;
    if (ballot === "pre_vote" || state.config.areVoteRequestsImmediate) state.send(request);
    else state.sendWhenDurable(request);
  }
}

/** The candidate's own vote counts only once it is durable, like any other vote. */
function voteForSelf(
  state: RaftState,
  vote: { readonly ballot: Ballot; readonly term: Term },
): void {
  state.sendWhenDurable({
    kind: "vote_response",
    ballot: vote.ballot,
    from: state.id,
    to: state.id,
    term: vote.term,
    isGranted: true,
    commit: NO_INDEX,
    commitTerm: NO_TERM,
  });
}

/** The commit index to put in a vote message; zero unless `commitInVotes` is set. */
export function commitForVote(
  state: RaftState,
): { readonly commit: LogIndex; readonly commitTerm: Term } {
  if (!state.config.commitInVotes) return { commit: NO_INDEX, commitTerm: NO_TERM };
  const { commit } = state.log;
  return { commit, commitTerm: state.log.termOrZero(commit) };
}

/** Records one vote in the current (pre-)election, and changes role once the result is known. */
export function countVote(
  state: RaftState,
  vote: { readonly from: NodeId; readonly isGranted: boolean },
): void {
  assert(
    state.role === "candidate" || state.role === "pre_candidate",
    "countVote: there is no election",
  );
  const ballot = state.role === "candidate" ? "vote" : "pre_vote";
  const { votes } = state;
  const { from, isGranted } = vote;
  state.trace?.({ kind: "vote_received", ballot, from, isGranted, term: state.term });
  if (!votes.has(from)) votes.set(from, isGranted);
  if (state.trace !== undefined) state.trace({ kind: "votes_counted", ballot, ...tally(state) });
  const result = jointVote(state.members.configuration, (id) => votes.get(id));
  if (result === "lost") {
    // A rejected pre-vote carries the voter's term, not the proposed one, so keep the current term.
    becomeFollower(state, { term: state.term, leader: NO_NODE });
  } else if (result === "won") {
    if (ballot === "pre_vote") startElection(state, "election");
    else becomeLeader(state);
  }
}

/** Only voters count. */
function tally(state: RaftState): { readonly granted: number; readonly rejected: number } {
  const { votes, members } = state;
  const granted = members.voters.filter((id) => votes.get(id) === true).length;
  const rejected = members.voters.filter((id) => votes.get(id) === false).length;
  return { granted, rejected };
}

/** Becomes leader and appends an empty entry to learn the commit index (Raft section 8). */
function becomeLeader(state: RaftState): void {
  assert(state.role === "candidate", "becomeLeader: only candidates become leaders");
  state.reset(state.term);
  state.role = "leader";
  state.setLeader(state.id);
  const own = state.members.progress(state.id);
  assert(own !== undefined, "becomeLeader: not a member");
  own.becomeReplicate();
  own.isActive = true;
  // Any entry from an earlier leader may be a configuration change; an upper bound is enough.
  state.pendingConfIndex = state.log.lastIndex;
  appendEmptyEntry(state);
  state.trace?.({ kind: "role_changed", role: "leader", term: state.term });
  broadcastAppend(state);
}
