/**
 * Snapshots (Raft section 7): a follower's handling of InstallSnapshot, the transport's delivery
 * reports to the leader, and snapshot requests from followers. The snapshot data is transferred and
 * installed outside the Raft core.
 */
import { assert } from "../../base/errors/assert.ts";
import { type NodeId, term as toTerm } from "../../base/names/ids.ts";
import { allMembers } from "../membership/configuration.ts";
import { switchConfiguration } from "../membership/membership.ts";
import type { SnapshotMessage, SnapshotRequest } from "../message.ts";
import { maybeSendAppend, memberProgressText, requestAppend } from "./replication.ts";
import { becomeFollower } from "../roles.ts";
import type { RaftState } from "../state.ts";
import { NO_INDEX, NO_NODE, type SnapshotMetadata } from "../types.ts";

/** The caller has verified that the sender is the leader of the current term. */
export function handleSnapshot(state: RaftState, message: SnapshotMessage): void {
  const { snapshot } = message;
  const isRestored = maybeRestore(state, snapshot);
  state.trace?.({
    kind: isRestored ? "snapshot_accepted" : "snapshot_ignored",
    snapshot,
    commit: state.log.commit,
  });
  const index = isRestored ? state.log.lastIndex : state.log.commit;
  state.acceptAppend({ to: message.from, index });
}

/**
 * Replaces the log and configuration with the snapshot, unless that is unnecessary or would lose
 * entries.
 */
function maybeRestore(state: RaftState, snapshot: SnapshotMetadata): boolean {
  const { log } = state;
  // This node's entries may already have counted toward a quorum; a snapshot must not discard them.
  const isRequested = state.wantsSnapshot && snapshot.index >= log.lastIndex;
  if (snapshot.index < log.commit || (snapshot.index === log.commit && !isRequested)) return false;
  if (state.role !== "follower") {
    // Defensive: only followers should get here. Moving to a new term makes any error harmless.
    becomeFollower(state, { term: toTerm(state.term + 1), leader: NO_NODE });
    return false;
  }
  if (!allMembers(snapshot.configuration).includes(state.id)) {
    state.trace?.({ kind: "snapshot_refused", configuration: snapshot.configuration });
    return false;
  }
  if (!isRequested && log.matches(snapshot)) {
    state.trace?.({
      kind: "restore_fast_forwarded",
      snapshot,
      commit: log.commit,
      last: log.last(),
    });
    log.commitTo(snapshot.index);
    return false;
  }
  log.restore(snapshot);
  state.wantsSnapshot = false;
  switchConfiguration(state, { configuration: snapshot.configuration, resetIds: [] });
  state.trace?.({ kind: "restored", snapshot, commit: log.commit, last: log.last() });
  assert(log.lastIndex === snapshot.index, "maybeRestore: the log does not end at the snapshot");
  return true;
}

/** The outcome of a snapshot that this leader sent. */
export type SnapshotReport = "installed" | "failed";

/** Handles the transport's report on a sent snapshot. Stale reports are ignored. */
export function reportSnapshot(
  state: RaftState,
  report: { readonly peer: NodeId; readonly outcome: SnapshotReport },
): void {
  const progress = state.members.progress(report.peer);
  if (state.role !== "leader" || progress?.state !== "snapshot") return;
  if (report.outcome === "failed") progress.forgetPendingSnapshot();
  progress.becomeProbe();
  const kind = report.outcome === "failed" ? "snapshot_failed" : "snapshot_succeeded";
  state.trace?.({ kind, peer: report.peer, progress: memberProgressText(state, report.peer) });
  // Wait for the acknowledgement, or for a heartbeat response, before the next append.
  progress.pause();
}

/** Requests a snapshot to rebuild this follower. @returns false if no leader is known. */
export function requestSnapshot(state: RaftState): boolean {
  if (state.role !== "follower" || state.leader === NO_NODE) return false;
  if (state.log.unstable.snapshot !== undefined) return true;
  state.wantsSnapshot = true;
  sendSnapshotRequest(state);
  return true;
}

/**
 * Sends the pending request. Repeated on every heartbeat, because the request or the snapshot may
 * be lost.
 */
export function sendSnapshotRequest(state: RaftState): void {
  if (!state.wantsSnapshot || state.leader === NO_NODE) return;
  state.send({
    kind: "snapshot_request",
    from: state.id,
    to: state.leader,
    term: state.term,
    indexMin: state.log.lastIndex,
  });
}

/**
 * Sends the entries withheld for a requested snapshot, after an election timeout. The snapshot may
 * depend on an entry that can only commit once they are sent, such as the decision on a runaway
 * write (A4). The follower repeats its request on the next heartbeat.
 */
export function releaseWithheldEntries(state: RaftState): void {
  for (const id of state.members.ids) {
    const progress = state.members.progress(id);
    if (progress === undefined || progress.requestedSnapshot === NO_INDEX) continue;
    progress.requestedSnapshot = NO_INDEX;
    requestAppend(state, { to: id, mode: "if_entries" });
  }
}

/**
 * Handles a follower's snapshot request. The leader withholds entries after `indexMin`, so that a
 * snapshot can catch up with the follower's log. It must be able to commit up to that index without
 * sending more, but entries of earlier terms are only committed through later ones (Raft section
 * 5.4.2). If it cannot, it ignores this request and waits for the next.
 */
export function handleSnapshotRequest(state: RaftState, message: SnapshotRequest): void {
  const { log } = state;
  const { from, indexMin } = message;
  const progress = state.members.progress(from);
  if (progress === undefined) return;
  progress.isActive = true;
  if (progress.state === "snapshot" && progress.pendingSnapshot >= indexMin) return;
  const canReach = indexMin <= log.commit || log.termOrZero(indexMin) === state.term;
  progress.requestedSnapshot = canReach ? indexMin : NO_INDEX;
  if (!canReach) return;
  if (progress.state === "snapshot") progress.becomeProbe();
  progress.resume();
  maybeSendAppend(state, { to: from, mode: "if_entries" });
}
