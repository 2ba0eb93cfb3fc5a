/**
 * Makes a follower forget its leader when dead-leader detection (E2), outside the Raft core, has
 * evidence that the leader is dead. The follower then grants votes immediately instead of after an
 * election timeout. No durable state changes, and the log check and the one-vote-per-term rule
 * still apply, so a false positive costs at most one election.
 */
import type { RaftState } from "../state.ts";
import { NO_NODE } from "../types.ts";

/** @returns whether there was a leader to forget. */
export function forgetLeader(state: RaftState): boolean {
  if (state.role !== "follower") return false;
  if (state.config.refuseForgetLeader) {
    state.trace?.({ kind: "forget_leader_refused" });
    return false;
  }
  if (state.leader === NO_NODE) return false;
  state.trace?.({ kind: "leader_forgotten", leader: state.leader, term: state.term });
  state.setLeader(NO_NODE);
  return true;
}
