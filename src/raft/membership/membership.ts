/**
 * Membership changes (Raft section 6 and thesis chapter 4). Unlike in the paper, a configuration
 * takes effect when its entry is applied, not when it is appended. A node therefore does not
 * campaign while such an entry is committed but not applied (durable commit index, D2; see
 * election/election.ts).
 */
import { AssertionError } from "../../base/errors/assert.ts";
import type { NodeId } from "../../base/names/ids.ts";
import { maybeCommit } from "../replication/commit.ts";
import type { ConfChange } from "./conf_change.ts";
import { changeConfiguration } from "./configuration_changer.ts";
import { finishConfirmedReads } from "../read/read_index.ts";
import { requestAppend } from "../replication/replication.ts";
import { becomeFollower } from "../roles.ts";
import type { RaftState } from "../state.ts";
import { type ConfState, NO_NODE } from "../types.ts";

/**
 * Applies a committed change. While a snapshot is waiting to be installed, older entries may still
 * be reaching the state machine. Their changes update the applied configuration but not the active
 * one.
 * @throws {AssertionError} if the change is invalid, since proposals are validated.
 */
export function applyConfChange(state: RaftState, change: ConfChange): ConfState {
  const outcome = changeConfiguration(state.appliedConfiguration, change);
  if (outcome.kind === "impossible") {
    throw new AssertionError(
      `applyConfChange: a committed change is impossible: ${outcome.reason}`,
    );
  }
  state.appliedConfiguration = outcome.configuration;
  if (state.log.unstable.snapshot === undefined) switchConfiguration(state, outcome);
  return outcome.configuration;
}

/** Activates a configuration and, on a leader, handles the consequences. */
export function switchConfiguration(
  state: RaftState,
  change: { readonly configuration: ConfState; readonly resetIds: readonly NodeId[] },
): void {
  const { members } = state;
  members.switchTo({ ...change, lastIndex: state.log.lastIndex });
  state.trace?.({ kind: "configuration_switched", configuration: members.configuration });
  if (state.role !== "leader") return;
  const mayLead = members.has(state.id) && !members.isLearner(state.id);
  if (!mayLead && state.config.stepDownOnRemoval) {
    becomeFollower(state, { term: state.term, leader: NO_NODE });
    return;
  }
  state.reads.onMembersChanged(members.ids);
  // The quorum may be smaller now, for both commits and reads.
  if (!maybeCommit(state)) probeMembers(state);
  finishConfirmedReads(state);
  if (state.transferee !== NO_NODE && !members.voters.includes(state.transferee)) {
    state.transferee = NO_NODE;
  }
}

/** Probes members immediately, so that new ones start catching up. */
function probeMembers(state: RaftState): void {
  for (const id of state.members.ids) {
    if (id !== state.id) requestAppend(state, { to: id, mode: "if_entries" });
  }
}
