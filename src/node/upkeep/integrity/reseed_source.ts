/** Answers a quarantined member's request for a copy of this node's database (V2). */
import { OperatingError } from "../../../base/errors/errors.ts";
import type { LogIndex, NodeId } from "../../../base/names/ids.ts";
import { NO_TERM } from "../../../raft/types.ts";
import type { Peers } from "../../member/peers.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

/**
 * Starts the transfer. A follower's copy has no term, or the receiver would take its sender for the
 * leader.
 * @throws {OperatingError} `not_ready`, `conflict`.
 */
export function sendDatabaseCopy(
  { status, peers }: {
    readonly status: Pick<NodeStatus, "id" | "term" | "isLeader">;
    readonly peers: Pick<Peers, "maybeSendState">;
  },
  { to, indexMin }: { readonly to: NodeId; readonly indexMin: LogIndex },
): void {
  const term = status.isLeader ? status.term : NO_TERM;
  if (peers.maybeSendState({ from: status.id, to, term, indexMin })) return;
  throw new OperatingError("not_ready", "The snapshot is still being created");
}
