/**
 * The leader commits entries that a quorum has stored (Raft section 5.3) and broadcasts the new
 * commit index. Only entries of its own term are committed by counting replicas (section 5.4.2).
 */
import { logIndex } from "../../base/names/ids.ts";
import { startPostponedReads } from "../read/read_index.ts";
import { broadcastAppend } from "./replication.ts";
import type { RaftState } from "../state.ts";

/** @returns whether the commit index advanced. */
export function maybeCommit(state: RaftState): boolean {
  const index = state.members.quorumMatch();
  if (!Number.isFinite(index)) return false;
  if (!state.log.maybeCommit({ index: logIndex(index), term: state.term })) return false;
  for (const id of state.members.ids) {
    const progress = state.members.progress(id);
    if (progress !== undefined) progress.isLate = progress.match < index;
  }
  startPostponedReads(state);
  broadcastAppend(state);
  return true;
}
