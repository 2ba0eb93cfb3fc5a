/**
 * Role transitions (Raft figure 4). Becoming leader also appends an entry, and is in
 * election/election.ts.
 */
import { assert } from "../base/errors/assert.ts";
import { type NodeId, type Term, term as toTerm } from "../base/names/ids.ts";
import type { RaftState } from "./state.ts";
import { NO_NODE } from "./types.ts";

/** Becomes a follower in `term`. `leader` is `NO_NODE` if it is not known yet. */
export function becomeFollower(
  state: RaftState,
  options: { readonly term: Term; readonly leader: NodeId },
): void {
  state.reset(options.term);
  state.role = "follower";
  state.setLeader(options.leader);
  state.trace?.({ kind: "role_changed", role: "follower", term: state.term });
}

/** Becomes a candidate in the next term and votes for itself. */
export function becomeCandidate(state: RaftState): void {
  assert(state.role !== "leader", "becomeCandidate: a leader does not campaign");
  state.reset(toTerm(state.term + 1));
  state.role = "candidate";
  state.vote = state.id;
  state.trace?.({ kind: "role_changed", role: "candidate", term: state.term });
}

/** Becomes a pre-candidate, leaving term and vote unchanged (Raft thesis 9.6). */
export function becomePreCandidate(state: RaftState): void {
  assert(state.role !== "leader", "becomePreCandidate: a leader does not campaign");
  state.role = "pre_candidate";
  state.votes.clear();
  state.wantsSnapshot = false;
  state.setLeader(NO_NODE);
  state.trace?.({ kind: "role_changed", role: "pre_candidate", term: state.term });
}
