/** The parts of a node that exist only once its data directory is open. */
import type { Forwarding } from "./forwarding/forwarding.ts";
import type { Loads } from "./load/loads.ts";
import type { Node } from "../member/node.ts";
import type { QueryPort } from "../ports/queries.ts";

/** What requests need from the open node. */
export interface OpenedNode extends Pick<Node, "status" | "writes" | "reads" | "members"> {
  readonly stateMachine: QueryPort;
  readonly forwarding: Forwarding;
  readonly loads: Loads;
}
