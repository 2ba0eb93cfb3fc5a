/**
 * The logical clock, which drives election timeouts, heartbeats and quorum checks. The driver sets
 * the length of a tick (timers, E1).
 */
import { campaign, isPromotable } from "./election.ts";
import { proposeAutoLeave } from "../replication/proposal.ts";
import { broadcastHeartbeat } from "../replication/replication.ts";
import { becomeFollower } from "../roles.ts";
import { releaseWithheldEntries } from "../replication/snapshot.ts";
import type { RaftState } from "../state.ts";
import { NO_NODE } from "../types.ts";

/** A quarantined (V2) or impaired (E7) node waits this many timeouts, so that others go first. */
const AVOID_LEADERSHIP_TIMEOUTS = 3;

/** Advances the logical clock by one tick. */
export function tick(state: RaftState): void {
  if (state.role === "leader") tickLeader(state);
  else tickElection(state);
}

function tickElection(state: RaftState): void {
  state.electionElapsed++;
  state.reads.tick(state.config.electionTicks);
  const timeouts = state.avoidsLeadership ? AVOID_LEADERSHIP_TIMEOUTS : 1;
  if (state.electionElapsed < timeouts * ticksToCampaign(state) || !isPromotable(state)) return;
  state.electionElapsed = 0;
  campaign(state, "election");
}

/** A pre-vote does not disrupt the cluster, so a pre-candidate may retry sooner. */
function ticksToCampaign(state: RaftState): number {
  const { preVoteRetryTicks } = state.config;
  const isRetry = state.role === "pre_candidate" && preVoteRetryTicks > 0;
  return isRetry ? preVoteRetryTicks : state.electionTimeout;
}

function tickLeader(state: RaftState): void {
  const { config } = state;
  state.heartbeatElapsed++;
  state.electionElapsed++;
  state.quorumElapsed++;
  for (const id of state.members.ids) {
    const progress = state.members.progress(id);
    if (progress !== undefined && progress.demandTicks > 0) progress.demandTicks--;
  }
  if (state.quorumElapsed >= config.checkQuorumTicks) {
    state.quorumElapsed = 0;
    if (config.checkQuorum) checkQuorum(state);
    if (state.role !== "leader") return;
  }
  if (state.electionElapsed >= config.electionTicks) {
    state.electionElapsed = 0;
    // The transfer timed out: accept proposals again (Raft thesis 3.10), including the automatic
    // proposal to leave a joint configuration.
    if (state.transferee !== NO_NODE) {
      state.transferee = NO_NODE;
      proposeAutoLeave(state);
    }
    releaseWithheldEntries(state);
  }
  if (state.heartbeatElapsed < config.heartbeatTicks) return;
  state.heartbeatElapsed = 0;
  // The next read asks all peers again, and so finds those that are now the fastest.
  state.reads.takeResponders();
  broadcastHeartbeat(state);
}

/**
 * Steps down if no quorum has responded since the last check. Such a leader cannot commit, and
 * clients must find out (Raft thesis 6.2).
 */
function checkQuorum(state: RaftState): void {
  const { members, id, term } = state;
  const own = members.progress(id);
  if (own !== undefined) own.isActive = true;
  if (!members.isQuorumActive()) {
    state.trace?.({ kind: "quorum_lost" });
    becomeFollower(state, { term, leader: NO_NODE });
    return;
  }
  members.markInactive({ except: id });
}
