/**
 * Leadership transfer (Raft thesis 3.10). The leader stops accepting proposals, brings the
 * transferee's log up to date, and sends it TimeoutNow so that it campaigns immediately. The
 * transfer is aborted after an election timeout (tick.ts), or when the transferee is removed or
 * demoted (membership/membership.ts). Voters accept this election although they know a leader.
 */
import type { NodeId } from "../../base/names/ids.ts";
import { becomeFollower } from "../roles.ts";
import { campaign } from "./election.ts";
import type { TimeoutNowMessage, TransferLeaderMessage } from "../message.ts";
import { maybeSendAppend } from "../replication/replication.ts";
import type { RaftState } from "../state.ts";
import { NO_NODE } from "../types.ts";

/** The result of a transfer request. `asked`: this node forwarded the request to the leader. */
export type TransferOutcome = "started" | "asked" | "already_leader" | "no_leader" | "not_a_voter";

/** Transfers leadership to `to`, aborting any transfer in progress to another node. */
export function transferLeadership(state: RaftState, to: NodeId): TransferOutcome {
  if (state.role === "leader") return startTransfer(state, to);
  if (state.role !== "follower" || state.leader === NO_NODE) return "no_leader";
  const { id, leader, term } = state;
  state.send({ kind: "transfer_leader", from: id, to: leader, term, transferee: to });
  return "asked";
}

/**
 * Ends the leadership when a transfer cannot complete. `successor` campaigns with whatever log it
 * has; if that is too short, it loses, and an ordinary election follows.
 */
export function stepDown(state: RaftState, successor: NodeId): void {
  if (state.role !== "leader") return;
  sendTimeoutNow(state, { to: successor, isImmediate: true });
  becomeFollower(state, { term: state.term, leader: NO_NODE });
}

/** Handles a transfer request from another member. */
export function handleTransferLeader(state: RaftState, message: TransferLeaderMessage): void {
  if (state.role === "leader") startTransfer(state, message.transferee);
  else if (state.role === "follower" && state.leader !== NO_NODE) {
    state.send({ ...message, to: state.leader });
  }
}

function startTransfer(state: RaftState, to: NodeId): TransferOutcome {
  const { term } = state;
  const progress = state.members.progress(to);
  if (progress === undefined || !state.members.isVoter(to)) {
    state.trace?.({ kind: "transfer_refused", to, term });
    return "not_a_voter";
  }
  if (state.transferee === to) {
    state.trace?.({ kind: "transfer_repeated", to, term });
    return "started";
  }
  if (state.transferee !== NO_NODE) {
    state.trace?.({ kind: "transfer_replaced", to: state.transferee, term });
    state.transferee = NO_NODE;
  }
  if (to === state.id) return "already_leader";
  state.trace?.({ kind: "transfer_started", to, term });
  state.electionElapsed = 0;
  state.transferee = to;
  if (progress.match === state.log.lastIndex) {
    sendTimeoutNow(state, { to, isImmediate: true });
  } else {
    maybeSendAppend(state, { to, mode: "always" });
  }
  return "started";
}

/** Tells the transferee to campaign. */
export function sendTimeoutNow(
  state: RaftState,
  options: { readonly to: NodeId; readonly isImmediate: boolean },
): void {
  state.send({ kind: "timeout_now", from: state.id, to: options.to, term: state.term });
  state.trace?.({ kind: "timeout_now_sent", ...options });
}

/** Starts an election on the transferee. Ignored if the node is already campaigning. */
export function handleTimeoutNow(state: RaftState, message: TimeoutNowMessage): void {
  if (state.role !== "follower") return;
  state.trace?.({ kind: "timeout_now_received", from: message.from, term: state.term });
  campaign(state, "transfer");
}
