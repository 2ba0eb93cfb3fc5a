/**
 * Handles AppendEntries on a follower (Raft figure 2). The follower either appends the entries or
 * rejects them with a hint of where the leader should retry.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { logIndex } from "../../base/names/ids.ts";
import type { AppendMessage } from "../message.ts";
import type { RaftState } from "../state.ts";

/** The caller has verified that the sender is the leader of the current term. */
export function handleAppend(state: RaftState, message: AppendMessage): void {
  const { log } = state;
  const { from: leader, prevIndex, prevTerm } = message;
  if (prevIndex < log.commit) {
    // A stale message: its entries are already committed here or will be sent again.
    assertSameHistory(state, message);
    state.acceptAppend({ to: leader, index: log.commit });
    return;
  }
  const prev = { index: prevIndex, term: prevTerm };
  const { entries, commit } = message;
  const verified = log.maybeAppend({ prev, entries, commit });
  if (verified !== undefined) {
    state.acceptAppend({ to: leader, index: verified });
    return;
  }
  rejectAppend(state, message);
}

/**
 * Checks that the leader's entries match the locally committed ones. Every leader has all committed
 * entries (Raft section 5.4), unless a majority has lost them. Responding to such a leader would
 * acknowledge entries that this node does not have.
 * @throws {FatalError} on a mismatch.
 */
function assertSameHistory({ log }: RaftState, { entries }: AppendMessage): void {
  const other = entries.find(({ index, term }) =>
    index <= log.commit && (log.term(index) ?? term) !== term
  );
  if (other === undefined) return;
  throw new FatalError(
    65,
    `Cannot follow the leader: its entry ${other.index} conflicts with the entry committed here, so the other nodes have ` +
      "lost acknowledged writes, for example by starting from an old data directory. This node still has them: move its " +
      "data directory aside, keep it, and restart the node with -join and an empty directory",
  );
}

/**
 * Rejects with a hint at the last index where the logs can match, so that the leader skips whole
 * terms.
 */
function rejectAppend(state: RaftState, message: AppendMessage): void {
  const { log } = state;
  const { prevIndex, prevTerm } = message;
  state.trace?.({
    kind: "append_rejected",
    from: message.from,
    prev: { index: prevIndex, term: prevTerm },
    ownTerm: log.termOrZero(prevIndex),
  });
  const from = logIndex(Math.min(prevIndex, log.lastIndex));
  const hint = log.findConflictByTerm({ index: from, term: prevTerm });
  state.sendWhenDurable({
    kind: "append_response",
    from: state.id,
    to: message.from,
    term: state.term,
    index: prevIndex,
    rejection: { hintIndex: hint.index, hintTerm: hint.term },
  });
}
