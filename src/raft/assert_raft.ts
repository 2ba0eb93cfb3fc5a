/**
 * Invariants of a single Raft node that hold between any two calls. They are cheap enough to check
 * after every step in tests and simulation. Invariants across nodes (one leader per term, matching
 * logs) are checked by the harnesses that see all nodes.
 */
import { assert } from "../base/errors/assert.ts";
import type { NodeId } from "../base/names/ids.ts";
import { assertConfiguration } from "./membership/configuration.ts";
import type { Progress } from "./replication/progress.ts";
import type { Raft } from "./raft.ts";
import type { RaftState } from "./state.ts";
import { NO_NODE } from "./types.ts";

/** @throws {AssertionError} naming the first violated invariant. */
export function assertRaft(raft: Raft): void {
  const { state } = raft;
  assertRole(state);
  assertLog(state);
  assertQueues(state);
  assertMembers(state);
}

function assertRole(state: RaftState): void {
  const { role, id, leader, vote, transferee, votes } = state;
  assert((role === "leader") === (leader === id), "assertRaft: role and leader id disagree");
  assert(role !== "leader" || vote === id, "assertRaft: a leader did not vote for itself");
  assert(role !== "candidate" || vote === id, "assertRaft: a candidate did not vote for itself");
  assert(
    role === "follower" || role === "leader" || leader === NO_NODE,
    "assertRaft: a candidate has a leader",
  );
  assert(role === "leader" || transferee === NO_NODE, "assertRaft: a non-leader has a transferee");
  assert(role === "leader" || !state.areAppendsDue, "assertRaft: a non-leader has appends due");
  assert(
    role === "candidate" || role === "pre_candidate" || votes.size === 0,
    "assertRaft: votes recorded outside an election",
  );
  assert(
    role === "follower" || !state.wantsSnapshot,
    "assertRaft: a non-follower requested a snapshot",
  );
  assert(state.electionElapsed >= 0 && state.heartbeatElapsed >= 0, "assertRaft: negative timer");
}

function assertLog(state: RaftState): void {
  const { log, config } = state;
  const { unstable } = log;
  assert(log.applied <= log.applying, "assertRaft: applied index exceeds applying index");
  assert(log.applying <= log.commit, "assertRaft: applying index exceeds commit index");
  assert(log.commit <= log.lastIndex, "assertRaft: commit index exceeds last index");
  assert(log.firstIndex <= log.lastIndex + 1, "assertRaft: first index is past the end of the log");
  assert(unstable.offset <= unstable.offsetInProgress, "assertRaft: stable entry never written");
  assert(unstable.offsetInProgress <= log.lastIndex + 1, "assertRaft: writing past the last index");
  if (config.storageWrites === "asynchronous" && unstable.snapshot === undefined) {
    // Apply after fsync (D1): the state machine is never ahead of the durable log.
    assert(
      log.applying <= log.stableIndex,
      "assertRaft: applying an entry that is not durable",
    );
  }
  if (unstable.snapshot !== undefined) {
    assert(unstable.snapshot.index < unstable.offset, "assertRaft: a snapshot inside the log");
    assert(unstable.snapshot.index <= log.commit, "assertRaft: a snapshot past the commit index");
  }
  assertTerms(state);
}

/** Terms never decrease along the log and never exceed the node's current term. */
function assertTerms(state: RaftState): void {
  const { log } = state;
  let term = log.last().term;
  assert(term <= state.term, "assertRaft: an entry of a later term");
  for (let index = log.lastIndex; index >= log.unstable.offset; index--) {
    const own = log.termOrZero(index);
    assert(own > 0 && own <= term, "assertRaft: terms decrease along the log");
    term = own;
  }
  assert(
    state.role !== "leader" || log.last().term === state.term,
    "assertRaft: a leader has no entry of its own term",
  );
}

function assertQueues(state: RaftState): void {
  for (const message of state.messages) {
    assert(message.to !== state.id, "assertRaft: a self-addressed message skips the durable queue");
    assert(message.term <= state.term + 1, "assertRaft: a queued message has a future term");
  }
  for (const message of state.waiting) {
    assert(message.from === state.id, "assertRaft: a deferred message has another sender");
    // A granted pre-vote carries the candidate's next term, which may be far ahead.
    const isPreVote = message.kind === "vote_response" && message.ballot === "pre_vote";
    assert(
      isPreVote || message.term <= state.term,
      "assertRaft: a deferred message has a future term",
    );
  }
  assert(state.uncommittedBytes >= 0, "assertRaft: uncommittedBytes is negative");
  assert(state.pendingConfIndex <= state.log.lastIndex, "assertRaft: pendingConfIndex too high");
}

function assertMembers(state: RaftState): void {
  const { members, log } = state;
  assertConfiguration(members.configuration);
  assert(
    log.unstable.snapshot !== undefined || members.configuration === state.appliedConfiguration,
    "assertRaft: the configuration is not the applied one",
  );
  for (const id of members.ids) {
    const progress = members.progress(id);
    assert(progress !== undefined, "assertRaft: a member without progress");
    if (state.role === "leader") assertProgress(state, { id, progress });
  }
  const own = members.progress(state.id);
  if (state.role !== "leader" || own === undefined) return;
  assert(own.state === "replicate", "assertRaft: a leader does not replicate to itself");
  assert(own.match <= log.lastIndex, "assertRaft: a leader's match index exceeds its last index");
}

function assertProgress(
  state: RaftState,
  member: { readonly id: NodeId; readonly progress: Progress },
): void {
  const { progress } = member;
  const { lastIndex } = state.log;
  assert(progress.match < progress.next, "assertRaft: next index is not above match index");
  assert(progress.match <= lastIndex, "assertRaft: a peer's match index exceeds the last index");
  assert(
    progress.inflights.count <= state.config.inflightAppendsMax,
    "assertRaft: too many in-flight appends",
  );
  switch (progress.state) {
    case "probe":
      assert(progress.inflights.count === 0, "assertRaft: in-flight appends in the probe state");
      return;
    case "replicate":
      assert(progress.next <= lastIndex + 1, "assertRaft: sent past the end");
      assert(progress.pendingSnapshot === 0, "assertRaft: a snapshot while replicating");
      return;
    case "snapshot":
      assert(progress.pendingSnapshot > 0, "assertRaft: snapshot state without a pending snapshot");
      // A late rejection may have lowered `next`; it is not used again until the snapshot finishes.
      assert(
        progress.next <= Math.max(progress.pendingSnapshot, progress.match) + 1,
        "assertRaft: sent past a snapshot",
      );
      return;
  }
}
