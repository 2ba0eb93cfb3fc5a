/**
 * Builds the main thread's view of the applied state from reports of the writer and copy threads.
 */
import { logIndex, term } from "../base/ids.ts";
import type { AppliedState } from "../node/ports.ts";
import type { WriterState } from "./writer/writer_messages.ts";

/** Merges a writer report into `before`. The writer omits fields that have not changed. */
export function mergeWriterState(before: AppliedState, state: WriterState): AppliedState {
  return appliedState(state, {
    configuration: state.configuration ?? before.configuration,
    members: state.members ?? before.members,
    featureLevel: state.featureLevel ?? before.featureLevel,
  });
}

/** Combines a log position with the cluster's configuration, members and feature level. */
export function appliedState(
  state:
    & Pick<WriterState, "index" | "term" | "entryChain" | "timeMs">
    & Pick<AppliedState, "resultChain">,
  cluster: Pick<AppliedState, "configuration" | "members" | "featureLevel">,
): AppliedState {
  return {
    index: logIndex(state.index),
    term: term(state.term),
    entryChain: state.entryChain,
    configuration: cluster.configuration,
    members: cluster.members,
    featureLevel: cluster.featureLevel,
    timeMs: state.timeMs,
    resultChain: state.resultChain,
  };
}
