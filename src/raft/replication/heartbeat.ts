/**
 * Handles heartbeats and their responses. A response shows that the peer is alive and still follows
 * this leader, and prompts the leader to resend appends that the peer may have missed.
 */
import type { HeartbeatMessage, HeartbeatResponse } from "../message.ts";
import { finishConfirmedReads } from "../read/read_index.ts";
import { maybeSendAppend } from "./replication.ts";
import { sendSnapshotRequest } from "./snapshot.ts";
import type { RaftState } from "../state.ts";

/** Runs on a follower. The response acknowledges no durable state, so it does not wait for disk. */
export function handleHeartbeat(state: RaftState, message: HeartbeatMessage): void {
  state.log.commitTo(message.commit);
  state.send({
    kind: "heartbeat_response",
    from: state.id,
    to: message.from,
    term: state.term,
    readRound: message.readRound,
  });
  sendSnapshotRequest(state);
}

/**
 * Runs on the leader. One append is sent even if the window is full, so that lost messages cannot
 * stall a peer.
 */
export function handleHeartbeatResponse(state: RaftState, message: HeartbeatResponse): void {
  const progress = state.members.progress(message.from);
  if (progress === undefined) return;
  progress.isActive = true;
  progress.isFetching = false;
  progress.resume();
  if (progress.match < state.log.lastIndex || progress.state === "probe") {
    maybeSendAppend(state, { to: message.from, mode: "always" });
  }
  if (message.readRound === 0) return;
  state.reads.answered({ from: message.from, round: message.readRound });
  finishConfirmedReads(state);
}
