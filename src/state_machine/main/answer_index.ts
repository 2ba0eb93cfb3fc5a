/** The log index that an answer reports. */
import type { LogIndex } from "../../base/names/ids.ts";
import type { QueryOutcome } from "../../node/ports/queries.ts";

/** A file's own index stands still while other databases are written, so an answer gets the node's. */
export function withIndexAtLeast(outcome: QueryOutcome, index: LogIndex): QueryOutcome {
  return outcome.kind === "answer" && outcome.index < index
    ? Object.assign(outcome, { index })
    : outcome;
}
