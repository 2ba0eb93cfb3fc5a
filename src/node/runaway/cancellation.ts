/** The operator's cancellation of a long write (A4), on the leader. */
import { isCode, notLeader, OperatingError } from "../../base/errors.ts";
import { logIndex } from "../../base/ids.ts";
import type { Cancellation } from "../../command/request.ts";
import type { Node } from "../node.ts";

/**
 * Cancels the write at `wantedIndex`, or whichever write is running.
 * @throws {OperatingError} `not_leader`; `conflict` if that write is not running or is decided.
 */
export async function cancelRunningWrite(
  node: Pick<Node, "isLeader" | "loop" | "cancelWrite">,
  wantedIndex: number | undefined,
): Promise<Cancellation> {
  if (!node.isLeader) throw notLeader();
  const { pending, longWrite } = node.loop.applyQueue;
  const index = wantedIndex ?? (pending ?? longWrite)?.index;
  if (index === undefined) {
    throw new OperatingError("conflict", "Cannot cancel a write: no long write is running");
  }
  try {
    const { decision } = await node.cancelWrite(logIndex(index));
    return { index, outcome: decision === "abort" ? "aborted" : "finished" };
  } catch (error) {
    if (isCode(error, "timeout")) return { index, outcome: "pending" };
    throw error;
  }
}
