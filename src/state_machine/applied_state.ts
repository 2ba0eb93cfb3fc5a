/**
 * What the main thread knows of the state, put together from what the writer and the copying thread say of it.
 */
import { logIndex, term } from "../base/ids.ts";
import type { AppliedState } from "../node/ports.ts";
import type { WriterState } from "./writer/writer_messages.ts";

/** What a writer says now, with what it has said before and does not repeat. */
export function movedOn(before: AppliedState, state: WriterState): AppliedState {
  return appliedState(state, {
    configuration: state.configuration ?? before.configuration,
    members: state.members ?? before.members,
    featureLevel: state.featureLevel ?? before.featureLevel,
  });
}

/** Where a state stands, as part of the cluster that `cluster` says. */
export function appliedState(
  state: Pick<WriterState, "index" | "term" | "entryChain" | "timeMs">,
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
  };
}
