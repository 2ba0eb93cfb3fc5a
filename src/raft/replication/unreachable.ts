/**
 * Handles the transport's report that messages to a peer were lost. Pipelining more appends would
 * only lose more.
 */
import type { NodeId } from "../../base/ids.ts";
import { memberProgressText } from "./replication.ts";
import type { RaftState } from "../state.ts";

/** Switches the peer to probing, from the first entry that is not known to match. */
export function reportUnreachable(state: RaftState, peer: NodeId): void {
  const progress = state.members.progress(peer);
  if (state.role !== "leader" || peer === state.id || progress === undefined) return;
  if (progress.state === "replicate") progress.becomeProbe();
  state.trace?.({ kind: "peer_unreachable", peer, progress: memberProgressText(state, peer) });
}
