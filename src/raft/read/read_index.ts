/**
 * ReadIndex: linearizable reads without log entries (Raft thesis 6.4), for the leader and for
 * followers.
 *
 * The leader returns its commit index once both of these hold:
 * 1. An entry of its own term is committed. Before that, its commit index may not cover every
 *    acknowledged write. This also applies to a single voter, whose commit index may not have been
 *    durable.
 * 2. A quorum has responded to heartbeats sent after the read arrived.
 *
 * With `minimalReadQuorum`, a round goes only to the peers that confirmed the previous one, or else
 * to the voters, and a follower's request counts as its response. The follower sent it after the read
 * arrived, in a term that this node led, so it had not voted in any term above this node's by then.
 * Among three voters a follower's read therefore needs no heartbeats.
 *
 * No clock is involved. The leases (E3) of weak reads are kept by the driver.
 */
import { assert } from "../../base/errors/assert.ts";
import type { LogIndex, NodeId } from "../../base/names/ids.ts";
import { allVoters } from "../membership/configuration.ts";
import { jointVote } from "../membership/quorum.ts";
import type { ReadIndexRequest, ReadIndexResponse } from "../message.ts";
import type { ReadRequest } from "./read_queue.ts";
import { broadcastHeartbeat } from "../replication/replication.ts";
import type { RaftState } from "../state.ts";
import { NO_NODE, NO_TERM, type ReadContext } from "../types.ts";

/**
 * `taken`: the context is returned in a Ready, either as a read state or as dropped. A follower's
 * request may also be lost in transit; it is silently discarded after an election timeout without a
 * response.
 */
export type ReadOutcome = "taken" | "no_leader" | "overloaded";

/** For how long after a follower's request no append to it is delayed. */
const DEMAND_TICKS = 4;

/** Starts a local read. A follower forwards it to the leader. */
export function readIndex(state: RaftState, context: ReadContext): ReadOutcome {
  if (state.leader === NO_NODE) return "no_leader";
  if (state.reads.isFull) return "overloaded";
  if (state.role === "leader") {
    startRead(state, { kind: "local", context });
    return "taken";
  }
  state.send({
    kind: "read_index",
    from: state.id,
    to: state.leader,
    term: NO_TERM,
    requestId: state.reads.addForwarded(context),
  });
  return "taken";
}

/** Handles a follower's request. A non-leader ignores it, and the requester retries. */
export function handleReadIndexRequest(state: RaftState, message: ReadIndexRequest): void {
  if (state.role !== "leader" || state.reads.isFull) return;
  // The follower must apply up to the read's index, and is likely to ask again.
  const progress = state.members.progress(message.from);
  if (progress !== undefined) progress.demandTicks = DEMAND_TICKS;
  if (progress !== undefined && progress.appendDue !== "no") state.areAppendsDue = true;
  startRead(state, { kind: "remote", from: message.from, requestId: message.requestId });
}

/** Handles the leader's response on a follower. */
export function handleReadIndexResponse(state: RaftState, message: ReadIndexResponse): void {
  if (state.role !== "follower" || message.from !== state.leader) return;
  state.reads.finishForwarded(message);
}

function startRead(state: RaftState, request: ReadRequest): void {
  if (!hasCommittedInOwnTerm(state)) {
    state.reads.postpone(request);
    return;
  }
  const read = { request, index: state.log.commit };
  if (request.kind === "remote" && areEnough(state, [request.from])) {
    return completeRead(state, read);
  }
  if (state.reads.add(read)) {
    const responders = state.reads.takeResponders();
    const { members, config } = state;
    const all = config.minimalReadQuorum ? allVoters(members.configuration) : members.ids;
    broadcastHeartbeat(state, areEnough(state, responders) ? responders : all);
  }
  finishConfirmedReads(state);
}

/** Whether a read may rely on `peers` alone, because they form a quorum with this node. */
function areEnough(state: RaftState, peers: readonly NodeId[]): boolean {
  const isAsked = (voter: NodeId): boolean => voter === state.id || peers.includes(voter);
  return state.config.minimalReadQuorum &&
    jointVote(state.members.configuration, isAsked) === "won";
}

/** Whether the leader knows the commit index of all terms before its own. */
function hasCommittedInOwnTerm(state: RaftState): boolean {
  return state.log.termOrZero(state.log.commit) === state.term;
}

/** Starts the reads that were waiting for the leader's first commit in its term. */
export function startPostponedReads(state: RaftState): void {
  if (!hasCommittedInOwnTerm(state)) return;
  for (const request of state.reads.takePostponed()) startRead(state, request);
}

/**
 * Completes the reads that a quorum has confirmed. Called after a heartbeat response or a
 * configuration change.
 */
export function finishConfirmedReads(state: RaftState): void {
  if (state.role !== "leader") return;
  const confirmed = state.reads.takeConfirmed(state.members.configuration, state.id);
  for (const { request, index } of confirmed) completeRead(state, { request, index });
}

function completeRead(
  state: RaftState,
  read: { readonly request: ReadRequest; readonly index: LogIndex },
): void {
  const { request, index } = read;
  assert(index <= state.log.commit, "completeRead: past the commit index");
  if (request.kind === "local") {
    state.reads.finishLocal({ context: request.context, index });
    return;
  }
  state.send({
    kind: "read_index_response",
    from: state.id,
    to: request.from,
    term: state.term,
    requestId: request.requestId,
    index,
  });
}
