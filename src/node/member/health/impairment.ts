/** What can be wrong with a node that is running (impaired nodes, E7), and the words for it. */
import { OperatingError } from "../../../base/errors/errors.ts";

interface Description {
  /** A stalled node cannot serve, and is not ready. Any other still serves what it can. */
  readonly isStall: boolean;
  /** Follows the node's name and a colon. */
  readonly text: string;
}

/** The keys appear in /status and as metric labels. */
export const IMPAIRMENTS = {
  log_stalled: { isStall: true, text: "its disk does not complete a write to the Raft log" },
  database_stalled: {
    isStall: true,
    text: "its writer is blocked, probably by the database's disk",
  },
  network_stalled: {
    isStall: true,
    text: "heartbeats pass between it and other nodes, but entries do not; check the network's MTU",
  },
  disk_full: {
    isStall: false,
    text: "its disk is full, or its database has reached the memory limit",
  },
  log_slow: { isStall: false, text: "its disk syncs the Raft log far slower than the others" },
  database_slow: {
    isStall: false,
    text: "its writer waits for the database's disk far longer than the others",
  },
  network_lossy: { isStall: false, text: "packets between it and other nodes are being lost" },
} as const satisfies Record<string, Description>;

export type Impairment = keyof typeof IMPAIRMENTS;

/** Whether a query on this node's database might never return, or see ever older data. */
export function isDiskStall(
  impairment: Impairment | undefined,
): impairment is "log_stalled" | "database_stalled" {
  return impairment === "log_stalled" || impairment === "database_stalled";
}

/** The error of a request that a stalled node can neither serve nor forward. */
export function stallError(stall: Impairment): OperatingError {
  return new OperatingError("overloaded", `The node is stalled: ${IMPAIRMENTS[stall].text}`);
}
