/**
 * Handles responses to appends and snapshots on the leader (Raft section 5.3), including the
 * leader's responses to itself. Stale or duplicate responses never move a peer's progress below its
 * match index.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import type { NodeId } from "../../base/names/ids.ts";
import { NO_INDEX } from "../types.ts";
import { maybeCommit } from "./commit.ts";
import type { AppendResponse } from "../message.ts";
import type { Progress } from "./progress.ts";
import { fillWindow, maybeSendAppend, memberProgressText, requestAppend } from "./replication.ts";
import type { RaftState } from "../state.ts";
import { sendTimeoutNow } from "../election/transfer.ts";

interface Peer {
  readonly id: NodeId;
  readonly progress: Progress;
}

/** Updates the sender's progress from an acknowledgement or a rejection. */
export function handleAppendResponse(state: RaftState, message: AppendResponse): void {
  const progress = state.members.progress(message.from);
  // No peer can be ahead of this term's leader. Accepting such an index would stop replication to
  // that peer.
  if (progress === undefined || message.index > state.log.lastIndex) return;
  progress.isActive = true;
  // The answer to a message of an earlier term says nothing about the log (E6).
  if (message.index === NO_INDEX && message.rejection === undefined) return;
  const peer = { id: message.from, progress };
  if (message.rejection === undefined) handleAccepted(state, peer, message);
  else handleRejected(state, peer, message);
}

function handleRejected(state: RaftState, peer: Peer, message: AppendResponse): void {
  const { hintIndex, hintTerm } = assertDefined(message.rejection, "handleRejected: accepted");
  const hint = { index: hintIndex, term: hintTerm };
  const from = peer.id;
  state.trace?.({ kind: "rejection_received", from, rejected: message.index, hint });
  // Also skip the leader's entries whose term is above the follower's term at the hint.
  const next = hintTerm > 0 ? state.log.findConflictByTerm(hint).index : hintIndex;
  if (!peer.progress.maybeDecrease({ rejected: message.index, hint: next })) return;
  const progress = memberProgressText(state, from);
  state.trace?.({ kind: "progress_decreased", peer: from, progress });
  if (peer.progress.state === "replicate") peer.progress.becomeProbe();
  maybeSendAppend(state, { to: from, mode: "always" });
}

function handleAccepted(state: RaftState, peer: Peer, message: AppendResponse): void {
  const { id, progress } = peer;
  const didAdvance = progress.maybeUpdate(message.index);
  if (!didAdvance && !(progress.match === message.index && endsWait(progress))) return;
  advanceState(state, peer, message);
  if (!maybeCommit(state) && id !== state.id && progress.canBumpCommit(state.log.commit)) {
    requestAppend(state, { to: id, mode: "always" });
  }
  if (id === state.id) return;
  fillWindow(state, id);
  if (id === state.transferee && progress.match === state.log.lastIndex) {
    sendTimeoutNow(state, { to: id, isImmediate: false });
  }
}

/** Whether a response that only repeats `match` ends the probe or snapshot state. */
function endsWait(progress: Progress): boolean {
  if (progress.state === "snapshot") return progress.match >= progress.pendingSnapshot;
  return progress.state === "probe";
}

/**
 * Advances the progress state: the peer's log now connects to the leader's, whichever node its
 * snapshot came from.
 */
function advanceState(state: RaftState, peer: Peer, message: AppendResponse): void {
  const { id, progress } = peer;
  switch (progress.state) {
    case "probe":
      progress.becomeReplicate();
      return;
    case "snapshot":
      if (progress.match + 1 < state.log.firstIndex) return;
      state.trace?.({
        kind: "progress_recovered",
        peer: id,
        progress: memberProgressText(state, id),
      });
      progress.becomeProbe();
      progress.becomeReplicate();
      return;
    case "replicate":
      progress.inflights.freeTo(message.index);
      return;
  }
}
